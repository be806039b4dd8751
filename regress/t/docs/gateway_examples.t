#!/usr/bin/python3
"""The examples of doc/applications/gateway.md do what the page says."""
import re

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
server = claviger.Server().start()
commands = document.examples(document.read('applications/gateway.md'))
assert commands[0][0].startswith('E='), commands[0]
commands[0][0] = 'E=' + server.url
for example in commands:
    # the page ends a watch after a second; the test ends it when the expected
    # number of lines has arrived
    example[0] = re.sub(
        r'^timeout 1 (.*)',
        r'head -n %d <(exec timeout %d \1); kill $!'
        % (example[1].count('\n'), 60 * claviger.SLOW),
        example[0],
    )
TAP.ok(
    len(commands) > 20,
    'doc/applications/gateway.md contains more than 20 examples (%d)'
    % len(commands),
)
document.Shell().check_examples(TAP, commands)
TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
TAP.done()
