#!/usr/bin/python3
# build: asan
"""Permissive mode on three members: what it lets through and notes, what it still refuses, and the way to enforcement."""
import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', 'lib'), os.path.join(HERE, '..', '..', 'fault')]
import certs
import claviger
import clusterauth
import console
import releases
from cluster import ROOT_PASSWORD, Cluster, call
from clusterauth import BAD_LOGIN, BAD_TOKEN, DENIED, NO_USER, outcome, reads, told, writes

TAP = claviger.Tap()
CA = certs.Authority()
NOT_ENABLED = 'authentication is not enabled'
WARNING = 'authentication is permissive: keys are not protected'
SETUP = '''
    CREATE USER root PASSWORD '%s' IN ROLE root;
    CREATE ROLE app; GRANT READWRITE ON KEY 'k' TO app; CREATE USER ann PASSWORD 'ann' IN ROLE app;
    CREATE USER bob PASSWORD 'bob' IN ROLE clav_console''' % ROOT_PASSWORD


class Member(clusterauth.Member):
    """With an audit, and a second port on which certificates are optional."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.audit = os.path.join(self.dir, 'audit')
        self.tls = claviger.Server(tls=True)    # only an address
        self.args += ['--modules=audit_log file=' + self.audit, '--listen-client-urls=%s,%s' % (self.url, self.tls.url),
                      '--cert-file=' + CA.file('server.crt'), '--key-file=' + CA.file('server.key'),
                      '--trusted-ca-file=' + CA.ca, '--client-cert-auth', '--client-cert-optional']

    def over_tls(self, name=None, token=None):
        files = [CA.file(name + suffix) for suffix in ('.crt', '.key')] if name else []
        return claviger.Client(self.tls, CA.ca, *files, token=token)


def read(client):
    return outcome(lambda: call(client, 'KV/Range', key=b'k'))


def modes(cluster):
    cluster.wait_applied()
    return {(claviger.metric(member, 'claviger_auth_enabled'), claviger.metric(member, 'claviger_auth_permissive'))
            for member in cluster}


def warns(member):
    return claviger.wait_until(lambda: WARNING in member.log_text())


def test_entering(cluster, m1, m2, m3):
    TAP.like(m1.ask('AUTH ENABLE PERMISSIVE'), 'root user does not exist', 'the mode needs the user root')
    m1.console().ask(SETUP + '; AUTH ENABLE PERMISSIVE')
    cluster.token = m2.login('root', ROOT_PASSWORD)
    TAP.equal(modes(cluster), {(0, 1)}, 'the metrics of each member show the mode')
    TAP.equal(m3.call('Auth/AuthStatus').enabled, False, 'AuthStatus says that authentication is off')
    TAP.ok(all(map(warns, cluster)), 'each member warns in its log', cluster.logs())
    m3.restart()
    TAP.ok(warns(m3), 'also after a restart', m3.log_text())
    TAP.like(str(m3.console().notices), WARNING, 'the console warns at login')
    TAP.equal([outcome(lambda: m2.login(name, 'wrong')) for name in ('ann', 'nobody')], [NOT_ENABLED] * 2,
              'a wrong password is answered as with authentication off')
    TAP.equal(m2.ask("SELECT enforced FROM denials WHERE username = 'ann'"), [['f']], 'and noted')


def test_noting(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    TAP.equal(writes(cluster, ann) + reads(cluster, ann), [None] * 6, 'a token works at each member')
    TAP.equal([claviger.metric(member, 'claviger_permission_unenforced_total') for member in cluster], [0] * 3,
              'permitted requests are not counted')
    TAP.equal(writes(cluster, ann, 'other') + writes(cluster, '', 'anonymous'), [None] * 6, 'requests without permission succeed')
    TAP.equal([m1.get('other'), m2.get('anonymous')], [b'v'] * 2, 'and are carried out')
    TAP.equal([claviger.metric(member, 'claviger_permission_unenforced_total') for member in cluster], [2] * 3,
              'each member counts them')
    TAP.equal(m3.ask('SELECT username, keys, enforced FROM denials WHERE keys IS NOT NULL ORDER BY keys'),
              [['', "KEY 'anonymous'", 'f']] * 3 + [['ann', "KEY 'other'", 'f']] * 3, 'denials has them')
    events = clusterauth.audit_events(m2.audit, user='ann', enforced=False)
    TAP.equal([(event['rpc'], event['error'], event['keys'][0]['key']) for event in events],
              [('KV/Put', 'etcdserver: ' + DENIED, 'other')], 'and so has the audit')
    TAP.equal(read(m1.over_tls('web')), None, 'a certificate needs no stored user')


def test_still_refused(cluster, m1, m2, m3):
    before = m1.ask('DUMP PERMISSIONS')
    changes = {'UserAdd': dict(name='eve', password='eve'), 'UserDelete': dict(name='bob'),
               'UserChangePassword': dict(name='root', password='eve'), 'UserGrantRole': dict(user='ann', role='root'),
               'UserRevokeRole': dict(name='ann', role='app'), 'RoleAdd': dict(name='eve'), 'RoleDelete': dict(role='app'),
               'RoleGrantPermission': dict(name='app', perm=dict(key=b'x')),
               'RoleRevokePermission': dict(role='app', key=b'k'), 'AuthDisable': {}, 'AuthEnable': {}}
    for who, token, error in ('an anonymous client', '', NO_USER), ('a plain user', m1.login('ann', 'ann'), DENIED):
        TAP.equal({name: outcome(lambda: m2.call('Auth/' + name, token=token, **fields)) for name, fields in changes.items()},
                  dict.fromkeys(changes, error), who + ' changes no user or role, and does not end the mode')
    TAP.equal(outcome(lambda: m2.call('Cluster/MemberAdd', token='', peerURLs=['http://127.0.0.1:1'], isLearner=True)), NO_USER,
              'nor does it add a member')
    TAP.equal(m2.ask("SELECT DISTINCT enforced FROM denials WHERE rpc LIKE '%RoleAdd'"), [['t']], 'these denials are enforced')
    TAP.equal([console.sqlstate(lambda: m3.console(*login)) for login in (('root', 'wrong'), ('nobody', 'x'), ('ann', 'ann'))],
              ['28P01', '28P01', '42501'], 'the console needs a password and its role')
    bob = m3.console('bob', 'bob')
    statements = ['AUTH ENABLE', 'AUTH ENABLE FORCE', 'AUTH DISABLE', 'DISCARD USAGE', "GRANT root TO bob UNTIL '1 hour'",
                  "PUT 'k' 'v'", "GET 'k'", 'DUMP PERMISSIONS']
    TAP.equal({each: bob.error(each) for each in statements}, dict.fromkeys(statements, '42501'), 'the console enforces')
    TAP.equal([bob.ask('SELECT key FROM keys'), bob.ask('SELECT DISTINCT username FROM usage WHERE keys IS NOT NULL')],
              [[], []], 'and shows no keys without permission')
    TAP.equal((m1.ask('DUMP PERMISSIONS'), modes(cluster)), (before, {(0, 1)}), 'nothing has changed')
    revoked = m1.login('ann', 'ann')
    m1.revoke(revoked)
    TAP.equal(reads(cluster, revoked) + reads(cluster, 'forged.1'), [BAD_TOKEN] * 6, 'an invalid token is refused')
    TAP.ok(read(m1.over_tls(token=cluster.token)), 'client_cert_optional lets no client in without a certificate')


def test_snapshot(cluster, m1, m2, m3):
    restored = Cluster(1, kind=clusterauth.Member)[0].restore(m2.save(cluster.token)).start()
    TAP.equal((modes(restored.cluster), writes([restored], ''), writes([restored], restored.login('ann', 'ann'))),
              ({(0, 1)}, [None], [None]), 'a snapshot has the mode and the passwords')
    restored.stop()


def test_enforcing(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    permitted = [member.watch(ann) for member in cluster]
    others = [m2.watch(ann, 'other'), m3.watch('')]
    TAP.equal({(row[1] or row[2], row[4]) for row in m1.ask('EXPLAIN AUTH ENABLE') if row[0] == 'breaks' and row[4]},
              {('ann', "KEY 'other'"), ('web', "KEY 'k'"), ('127.0.0.1', "KEY 'anonymous'"), ('127.0.0.1', "KEY 'k'")},
              'EXPLAIN AUTH ENABLE lists users, certificates and addresses')
    status, output = m2.clavsql('-c', 'AUTH ENABLE')
    TAP.like(output, r"(?s)would be refused.*without a user at 127\.0\.0\.1.*ann: .*web: .*FORCE", 'AUTH ENABLE says who would break')
    TAP.equal((status, modes(cluster)), (1, {(0, 1)}), 'and fails')
    TAP.equal((m2.ask('AUTH ENABLE FORCE'), modes(cluster)), ([], {(1, 0)}), 'AUTH ENABLE FORCE')
    m1.put('k', 'enforced', token=ann)
    m1.put('other', 'secret')
    TAP.equal([told(watch) for watch in permitted], ['enforced'] * 3, 'watches with an identity and the permission go on')
    TAP.equal([told(watch) for watch in others], [DENIED, NO_USER], 'the other watches end')
    TAP.equal(writes(cluster, ann, 'other') + writes(cluster, '') + [read(m1.over_tls('web')), outcome(lambda: m1.login('ann', 'x'))],
              [DENIED] * 3 + [NO_USER] * 3 + [DENIED, BAD_LOGIN], 'requests are refused now')
    TAP.equal(m1.console().notices, [], 'the console warns no more')


def test_back(cluster, m1, m2, m3):
    ann = m1.login('ann', 'ann')
    TAP.like(m1.ask('AUTH ENABLE PERMISSIVE', user='bob', password='bob'), '^42501', 'only an administrator ends enforcement')
    uncertified = m1.over_tls(token=ann)
    TAP.equal(read(uncertified), None, 'with enforcement a certificate is optional')
    m3.console().ask('AUTH ENABLE PERMISSIVE')
    TAP.equal((modes(cluster), writes(cluster, ann, 'other')), ({(0, 1)}, [None] * 3), 'from on to permissive; tokens stay')
    TAP.ok(read(uncertified) and read(uncertified.with_token(None)), 'a connection without a certificate gets nothing now')
    quiet = claviger.Client(m3)
    read(quiet)
    m1.console().ask('EXPLAIN AUTH ENABLE')       # waits for the reports
    m1.console().ask("GRANT WRITE ON KEY 'other' TO app; DISCARD USAGE")
    TAP.ok(claviger.wait_until(lambda: m1.ask("SELECT access FROM usage WHERE address = '127.0.0.1'") == [['ANY USER']]),
           'a quiet connection without a user is noted again after a discard')
    read(quiet.with_token(ann))
    m1.console().ask('EXPLAIN AUTH ENABLE; DISCARD USAGE FOR ANONYMOUS')
    writes(cluster, ann, 'other')
    TAP.equal((m1.ask('AUTH ENABLE'), modes(cluster)), ([], {(1, 0)}), 'AUTH ENABLE needs no FORCE if nobody would break')
    m1.console().ask('AUTH ENABLE PERMISSIVE')
    m2.call('Auth/AuthDisable')
    TAP.equal((modes(cluster), outcome(lambda: m3.login('ann', 'ann')), writes(cluster, '')),
              ({(0, 0)}, NOT_ENABLED, [None] * 3), 'from permissive to off')


def main():
    for name in 'server', 'web':
        os.chmod(CA.issue(name)[1], 0o600)
    cluster = Cluster(3, releases.ARGS, kind=Member).start()
    for test in test_entering, test_noting, test_still_refused, test_snapshot, test_enforcing, test_back:
        test(cluster, *cluster)
    cluster.stop()
    TAP.done()


main()
