#!/usr/bin/python3
# build: release
"""The matrix of authz/rpc_matrix.t through the JSON gateway: the same answers."""
import os
import sys

sys.argv.append('--json')
path = os.path.join(
    os.path.dirname(os.path.abspath(__file__)), '..', 'authz/rpc_matrix.t'
)
with open(path) as file:
    exec(
        compile(file.read(), path, 'exec'),
        {'__name__': '__main__', '__file__': path},
    )
