#!/usr/bin/python3
"""claviger --check tells what a start would trip over, and changes nothing."""
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import certs
import claviger

TAP = claviger.Tap()


def check(server, *flags):
    """Exit status and what is printed."""
    done = subprocess.run([os.path.join(claviger.BINDIR, 'claviger'), '--check', '--data-dir', server.data,
                           '--listen-client-urls', server.url, *flags], capture_output=True, text=True, env=server.env)
    return done.returncode, done.stdout + done.stderr


def expect(name, server, status, text, *flags):
    got = check(server, *flags)
    TAP.ok(got[0] == status and text in got[1], name, '%d %s' % got)


def check_certificates(server):
    """An error where no member can accept a certificate; a warning where the other side may."""
    ours, other = certs.Authority(), certs.Authority(name='other CA')
    good = ours.issue('good')
    revoked = ours.issue('revoked')
    ours.revoke('revoked')
    crl = ours.crl()
    only_server, only_client = ours.issue('s', usage='serverAuth'), ours.issue('c', usage='clientAuth')
    expired, elsewhere = ours.issue('expired', expired=True), ours.issue('elsewhere', san='DNS:elsewhere')
    own = 'https://127.0.0.1:%d' % claviger.free_port()
    cluster = ['--initial-cluster=default=%s,b=https://127.0.0.1:1,c=https://127.0.0.1:2' % own]

    def as_client_port(pair):
        return ['--cert-file', pair[0], '--key-file', pair[1], '--trusted-ca-file', ours.ca, '--client-crl-file', crl,
                '--listen-client-urls', 'https://' + server.endpoint]

    def as_peer(pair):
        return ['--peer-cert-file', pair[0], '--peer-key-file', pair[1], '--peer-trusted-ca-file', ours.ca,
                '--peer-crl-file', crl, '--initial-advertise-peer-urls', own]

    def as_dialler(pair):
        return as_peer(only_server) + ['--peer-client-cert-file', pair[0], '--peer-client-key-file', pair[1]]

    for name, flags in (('one for all', as_client_port(good) + as_peer(good)),
                        ('one for each use', as_client_port(only_server) + as_dialler(only_client))):
        got = check(server, *flags, *cluster)
        TAP.ok(got[0] == 0 and 'refused' not in got[1], 'good certificates: ' + name, got[1])
    for cause, pair, status in (('unknown issuer', other.issue('foreign'), 0), ('certificate revoked', revoked, 0),
                                ('expired', expired, 1), ('not yet valid', ours.issue('future', future=True), 1),
                                ('the extended key usage lacks', ours.issue('mail', usage='emailProtection'), 1)):
        text = 'cert_file "%s" would be refused by %%s: %s' % (pair[0], cause)
        expect('client port: ' + cause, server, 0, text % 'clients', *as_client_port(pair))
        expect('peer: ' + cause, server, status, 'peer_' + text % 'members that connect to this one', *as_peer(pair), *cluster)
        expect('peer client: ' + cause, server, status, 'peer_client_' + text % 'members that this one connects to',
               *as_dialler(pair), *cluster)
    expect('a peer certificate must serve for dialling too', server, 1, 'lacks clientAuth', *as_peer(only_server), *cluster)
    expect('a member that is alone needs no good one', server, 0, 'expired', *as_peer(expired))
    expect('client port: another host', server, 0, 'no subject alternative name for the advertised URL https://' + server.endpoint,
           *as_client_port(elsewhere))
    expect('peer: another host', server, 1, 'no subject alternative name for the advertised URL ' + own, *as_peer(elsewhere), *cluster)
    expect('one good peer URL is enough', server, 0, 'advertised URL https://second:1', *as_peer(good), '--listen-peer-urls', own,
           '--initial-advertise-peer-urls=%s,https://second:1' % own, cluster[0] + ',default=https://second:1')
    expect('a common name that is not allowed', server, 0, 'its common name is not allowed',
           *as_peer(good), *cluster, '--peer-cert-allowed-cn=b,c')
    expect('a host name that is not allowed', server, 0, 'none of its subject alternative names is allowed',
           *as_peer(good), *cluster, '--peer-cert-allowed-hostname=b')
    for flags in as_client_port, as_peer, as_dialler:
        expect('the key of another certificate, ' + flags.__name__, server, 1, 'the key does not match the certificate',
               *flags((good[0], revoked[1])), *cluster * (flags != as_client_port))
    server.start().stop()
    expect('a member with data may have another URL by now', server, 0, 'no subject alternative name', *as_peer(elsewhere), *cluster)


def main():
    server = claviger.Server()
    pki, file = os.path.join(server.dir, 'pki'), os.path.join(server.dir, 'settings')
    os.mkdir(pki)
    claviger.make_certificates(pki)
    expect('a directory that is not there yet', server, 0, 'these settings are valid',
           '--log-outputs', 'default,systemd/journal,%s/new.log' % server.dir)
    TAP.ok(not os.path.exists(server.data), 'is not made')
    TAP.ok(not os.path.exists(server.dir + '/new.log'), 'nor is the log')

    open(file, 'w').write('name = "m";\nmax_txn_ops = 0;\n')
    expect('a mistake in a file', server, 2, file + ':2: setting "max_txn_ops"', '--config-file', file)
    open(file, 'w').write('data-dir: %s\nlog-level: loud\n' % server.data)
    expect('and in one of etcd', server, 2, file + ':2: setting "log_level"', '--config-file', file)
    expect('an unknown flag', server, 2, 'flag provided but not defined: -no-such-flag', '--no-such-flag')
    expect('an address of another machine', server, 1, 'no interface of this machine has this address',
           '--listen-metrics-urls', 'http://192.0.2.1:2381')
    expect('a key that is none', server, 1, 'key_file', '--cert-file', pki + '/server.crt', '--key-file', pki + '/ca.crt',
           '--listen-client-urls', 'https://' + server.endpoint)
    expect('no key, because the start makes one', server, 0, 'these settings are valid', '--auto-tls',
           '--listen-client-urls', 'https://' + server.endpoint)
    TAP.ok(not os.path.exists(server.data), 'which --check does not')
    expect('a log file that cannot be made', server, 1, 'could not write log file "/no/such/log"',
           '--log-outputs', '/no/such/log', '--log-level=fatal')
    open(file, 'w').write('host all all\n')
    expect('a mistake in the HBA rules', server, 1, 'line 1', '--hba-file', file)
    expect('a module that is not there', server, 1, 'module nosuchmodule', '--modules', 'nosuchmodule')
    expect('a module that refuses its options', server, 1, 'module password_policy', '--modules', 'password_policy min_length=x')
    expect('an audit that nobody keeps', server, 1, 'does not include an audit module', '--audit-required')
    os.mkdir(pki + '/tables')
    expect('a directory of somebody else', server, 1, 'not created by claviger', '--data-dir', pki)
    got = check(server, '--data-dir', pki, '--log-outputs', '/no/such/log')
    TAP.ok('not created by claviger' in got[1] and 'log file' in got[1], 'several mistakes are told at once', got[1])

    expect('a list that lacks this member', server, 1, "couldn't find local name", '--initial-cluster=m1=http://localhost:2380')
    for command in 'gateway', 'grpc-proxy':
        got = claviger.run(os.path.join(claviger.BINDIR, 'claviger'), command, 'start', '--endpoints=127.0.0.1:2379')
        TAP.ok(got[0] == 2 and 'works in front of Claviger: run "etcd %s start' % command in got[1], 'claviger ' + command, got[1])
    check_certificates(server)

    server.start()
    expect('beside a running server', server, 0, 'these settings are valid')
    TAP.equal(server.state(), 'ready', 'which goes on')
    server.stop()
    TAP.done()


main()
