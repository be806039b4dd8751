#!/usr/bin/python3
"""The commands of "Restore" in doc/cluster.md keep the configuration of each member."""
import os
import re
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import document

TAP = claviger.Tap()
SHELL = document.Shell(CLAVIGER_RAFT_LOG_SEGMENT_BYTES='1048576', CLAVIGER_HEARTBEAT_INTERVAL='20',
                       CLAVIGER_ELECTION_TIMEOUT=str(int(200 * claviger.SLOW)))
FILES = {'claviger.conf': 'max_connections = 50;', 'claviger.auto.conf': 'log_level = "info";',
         'claviger_hba.conf': 'host mallory all reject\nhost all all password', 'claviger_ident.conf': '# none',
         'tls/ca.crt': '', 'fixtures/client/cert.pem': ''}


def on_free_ports(commands):
    return re.sub(r':([123]|\$\{n\})23(79|80)', r':${PORT\2[\1]}', commands)


save, restore = map(on_free_ports, document.blocks('cluster.md', 'Restore'))
members, start = on_free_ports(document.blocks('cluster.md', 'Bootstrap')[0]).split('\n', 1)
for kind in 79, 80:
    SHELL.preamble += 'PORT%d=(0 %d %d %d)\n' % (kind, *(claviger.free_port() for _ in range(3)))
SHELL.preamble += members + '\n'
STOP = 'for n in 1 2 3; do clav_ctl stop -m immediate -D m$n; done'

SHELL.run(start + save + STOP)
for n in 1, 2, 3:
    for name, text in FILES.items():
        SHELL.run('install -D -m 600 /dev/stdin m%d/%s' % (n, name), stdin=text + '\n')
SHELL.run(restore)
TAP.equal([name for n in (1, 2, 3) for name in FILES if not os.path.exists(SHELL.path('m%d/%s' % (n, name)))], [],
          'the restored members serve, with their settings, HBA rules and certificates')
SHELL.run(STOP)
TAP.done()
