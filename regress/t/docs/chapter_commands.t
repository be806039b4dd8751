#!/usr/bin/python3
"""The commands of doc/certificates.md and doc/lost-password.md, and the permissions of doc/kubernetes.md."""
import os
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import document
from document import blocks

TAP = claviger.Tap()
URL = 'https://localhost:%d' % claviger.free_port()
# with auto_tls, clav_ctl init accepts this URL before it has made the certificates
SHELL = document.Shell(CLAVIGER_AUTO_TLS='true', CLAVIGER_LISTEN_CLIENT_URLS=URL, ETCDCTL_ENDPOINTS=URL)


def works(commands):
    return SHELL.attempt(commands).returncode == 0


def connects(client, ca='ca/ca.crt'):
    return works('curl -f --noproxy localhost --cacert %s --cert %s.crt --key %s.key %s/version' % (ca, client, client, URL))


def test_lost_password():
    logs_in = lambda password: works('etcdctl --user root:%s user list' % password)
    SHELL.run(*blocks('lost-password.md', 'With another administrator'), stdin='second\n')
    TAP.ok(logs_in('second'), "root's certificate sets the password")
    SHELL.run(*blocks('lost-password.md', 'With the data directory'), stdin='third\n')
    claviger.wait_until(lambda: 'root has a new password' in open(SHELL.path('server.log')).read())
    TAP.ok(logs_in('third') and not logs_in('second'), 'so does clav_ctl rescue')


def test_apiserver_permissions():
    SHELL.run(blocks('kubernetes.md', 'The store of kube-apiserver')[0])
    requests = 'put /registry/a b', 'put compact_rev_key 2', 'compact 2', 'put /other c', 'user list'
    TAP.equal([works('ETCDCTL_CERT=ca/apiserver.crt ETCDCTL_KEY=ca/apiserver.key etcdctl ' + r) for r in requests],
              [True, True, True, False, False], 'apiserver has its keys and compaction, and no more')


def test_certificates():
    SHELL.run(blocks('certificates.md', 'More certificates')[1])
    TAP.ok(connects('ca/alice'), 'a new client connects')
    SHELL.run(*blocks('certificates.md', 'Rotating'))
    shown = SHELL.attempt('openssl s_client -connect ' + URL.removeprefix('https://')).stdout
    TAP.ok(open(SHELL.path('ca/server.crt')).read() in shown, 'the server shows its new certificate', shown)
    SHELL.run(''.join(blocks('certificates.md', 'Revoking')))
    TAP.ok(connects('ca/root') and not connects('ca/alice'), 'only the revoked certificate is refused')

    admitted = [['ca/root'], ['ca/root', 'ca2/root'], ['ca2/root']]
    for step, clients in zip(blocks('certificates.md', 'Changing the CA'), admitted, strict=True):
        SHELL.run(step)
        TAP.equal([c for c in ('ca/alice', 'ca/root', 'ca2/root') if connects(c, 'both.crt')], clients,
                  'a step of changing the CA admits ' + ' and '.join(clients))
    TAP.ok(connects('ca2/root', 'ca2/ca.crt'), 'clients need the old CA no more')
    SHELL.run(*blocks('certificates.md', 'Members'))


document.start_with_certificates(SHELL)
test_lost_password()
test_apiserver_permissions()
test_certificates()
SHELL.run('clav_ctl stop -D data')
TAP.done()
