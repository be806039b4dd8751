#!/usr/bin/python3
"""claviger --check tells what a start would trip over, and changes nothing."""
import os
import subprocess

import claviger
from claviger.auth import certs

TAP = claviger.Tap()


def check(server, *flags):
    """Exit status and what is printed."""
    done = subprocess.run(
        [
            claviger.program('claviger'),
            '--check',
            '--data-dir',
            server.data,
            '--listen-client-urls',
            server.url,
            *flags,
        ],
        capture_output=True,
        text=True,
        env=server.env,
    )
    return done.returncode, done.stdout + done.stderr


def expect(name, server, status, text, *flags):
    got = check(server, *flags)
    TAP.ok(got[0] == status and text in got[1], name, '%d %s' % got)


def check_certificates(server):
    """An error where no member can accept a certificate; a warning where the
    other side may."""
    ours, other = certs.Authority(), certs.Authority(name='other CA')
    good = ours.issue('good')
    revoked = ours.issue('revoked')
    ours.revoke('revoked')
    crl = ours.crl()
    only_server, only_client = ours.issue('s', usage='serverAuth'), ours.issue(
        'c', usage='clientAuth'
    )
    expired, elsewhere = ours.issue('expired', expired=True), ours.issue(
        'elsewhere', san='DNS:elsewhere'
    )
    own = 'https://127.0.0.1:%d' % claviger.free_port()
    cluster = [
        '--initial-cluster=default=%s,b=https://127.0.0.1:1,c=https://127.0.0.1:2'
        % own
    ]

    def as_client_port(pair):
        return [
            '--cert-file',
            pair[0],
            '--key-file',
            pair[1],
            '--trusted-ca-file',
            ours.ca,
            '--client-crl-file',
            crl,
            '--listen-client-urls',
            'https://' + server.endpoint,
        ]

    def as_peer(pair):
        return [
            '--peer-cert-file',
            pair[0],
            '--peer-key-file',
            pair[1],
            '--peer-trusted-ca-file',
            ours.ca,
            '--peer-crl-file',
            crl,
            '--initial-advertise-peer-urls',
            own,
        ]

    def as_dialler(pair):
        return as_peer(only_server) + [
            '--peer-client-cert-file',
            pair[0],
            '--peer-client-key-file',
            pair[1],
        ]

    for name, flags in (
        ('one certificate for all uses', as_client_port(good) + as_peer(good)),
        (
            'a separate certificate for each use',
            as_client_port(only_server) + as_dialler(only_client),
        ),
    ):
        got = check(server, *flags, *cluster)
        TAP.ok(
            got[0] == 0 and 'refused' not in got[1],
            '--check accepts ' + name,
            got[1],
        )
    for cause, pair, status in (
        ('unknown issuer', other.issue('foreign'), 0),
        ('certificate revoked', revoked, 0),
        ('expired', expired, 1),
        ('not yet valid', ours.issue('future', future=True), 1),
        (
            'the extended key usage lacks',
            ours.issue('mail', usage='emailProtection'),
            1,
        ),
    ):
        text = 'cert_file "%s" would be refused by %%s: %s' % (pair[0], cause)
        expect(
            "--check warns about the client port's certificate: " + cause,
            server,
            0,
            text % 'clients',
            *as_client_port(pair),
        )
        expect(
            '--check reports a peer certificate that would be refused: '
            + cause,
            server,
            status,
            'peer_' + text % 'members that connect to this one',
            *as_peer(pair),
            *cluster,
        )
        expect(
            '--check reports a peer client certificate that would be refused: '
            + cause,
            server,
            status,
            'peer_client_' + text % 'members that this one connects to',
            *as_dialler(pair),
            *cluster,
        )
    expect(
        '--check fails if the only peer certificate lacks clientAuth',
        server,
        1,
        'lacks clientAuth',
        *as_peer(only_server),
        *cluster,
    )
    expect(
        'an expired peer certificate is only a warning for a single member',
        server,
        0,
        'expired',
        *as_peer(expired),
    )
    expect(
        '--check warns if the certificate does not match the advertised client URL',
        server,
        0,
        'no subject alternative name for the advertised URL https://'
        + server.endpoint,
        *as_client_port(elsewhere),
    )
    expect(
        '--check fails if the peer certificate does not match the advertised peer URL',
        server,
        1,
        'no subject alternative name for the advertised URL ' + own,
        *as_peer(elsewhere),
        *cluster,
    )
    expect(
        '--check only warns if the peer certificate matches one of two URLs',
        server,
        0,
        'advertised URL https://second:1',
        *as_peer(good),
        '--listen-peer-urls',
        own,
        '--initial-advertise-peer-urls=%s,https://second:1' % own,
        cluster[0] + ',default=https://second:1',
    )
    expect(
        "--check warns if the peer certificate's common name is not allowed",
        server,
        0,
        'its common name is not allowed',
        *as_peer(good),
        *cluster,
        '--peer-cert-allowed-cn=b,c',
    )
    expect(
        "--check warns if none of the peer certificate's host names is allowed",
        server,
        0,
        'none of its subject alternative names is allowed',
        *as_peer(good),
        *cluster,
        '--peer-cert-allowed-hostname=b',
    )
    for flags in as_client_port, as_peer, as_dialler:
        expect(
            '--check fails if a key does not match its certificate: '
            + flags.__name__,
            server,
            1,
            'the key does not match the certificate',
            *flags((good[0], revoked[1])),
            *cluster * (flags != as_client_port),
        )
    server.start().stop()
    expect(
        'a peer URL that the certificate lacks is only a warning once the member has data',
        server,
        0,
        'no subject alternative name',
        *as_peer(elsewhere),
        *cluster,
    )


def main():
    server = claviger.Server()
    pki, file = os.path.join(server.dir, 'pki'), os.path.join(
        server.dir, 'settings'
    )
    os.mkdir(pki)
    claviger.make_certificates(pki)
    expect(
        '--check accepts a data directory that does not exist yet',
        server,
        0,
        'these settings are valid',
        '--log-outputs',
        'default,systemd/journal,%s/new.log' % server.dir,
    )
    TAP.ok(
        not os.path.exists(server.data),
        '--check does not create the data directory',
    )
    TAP.ok(
        not os.path.exists(server.dir + '/new.log'),
        '--check does not create the log file',
    )

    open(file, 'w').write('name = "m";\nmax_txn_ops = 0;\n')
    expect(
        '--check reports the line of an invalid value in a settings file',
        server,
        2,
        file + ':2: setting "max_txn_ops"',
        '--config-file',
        file,
    )
    open(file, 'w').write('data-dir: %s\nlog-level: loud\n' % server.data)
    expect(
        '--check reports the line of an invalid value in an etcd YAML file',
        server,
        2,
        file + ':2: setting "log_level"',
        '--config-file',
        file,
    )
    expect(
        '--check rejects an unknown flag',
        server,
        2,
        'flag provided but not defined: -no-such-flag',
        '--no-such-flag',
    )
    expect(
        '--check rejects a listen address of another machine',
        server,
        1,
        'no interface of this machine has this address',
        '--listen-metrics-urls',
        'http://192.0.2.1:2381',
    )
    expect(
        '--check rejects a key file that contains no key',
        server,
        1,
        'key_file',
        '--cert-file',
        pki + '/server.crt',
        '--key-file',
        pki + '/ca.crt',
        '--listen-client-urls',
        'https://' + server.endpoint,
    )
    expect(
        '--check accepts a missing key with --auto-tls',
        server,
        0,
        'these settings are valid',
        '--auto-tls',
        '--listen-client-urls',
        'https://' + server.endpoint,
    )
    TAP.ok(
        not os.path.exists(server.data),
        '--check does not generate the certificates of --auto-tls',
    )
    expect(
        '--check rejects a log file that cannot be created',
        server,
        1,
        'could not write log file "/no/such/log"',
        '--log-outputs',
        '/no/such/log',
        '--log-level=fatal',
    )
    open(file, 'w').write('host all all\n')
    expect(
        '--check reports the line of an invalid HBA rule',
        server,
        1,
        'line 1',
        '--hba-file',
        file,
    )
    expect(
        '--check rejects a module that does not exist',
        server,
        1,
        'module nosuchmodule',
        '--modules',
        'nosuchmodule',
    )
    expect(
        '--check rejects invalid options of a module',
        server,
        1,
        'module password_policy',
        '--modules',
        'password_policy min_length=x',
    )
    expect(
        '--check rejects audit_required without an audit module',
        server,
        1,
        'does not include an audit module',
        '--audit-required',
    )
    os.mkdir(pki + '/tables')
    expect(
        '--check rejects a data directory that Claviger did not create',
        server,
        1,
        'not created by claviger',
        '--data-dir',
        pki,
    )
    got = check(server, '--data-dir', pki, '--log-outputs', '/no/such/log')
    TAP.ok(
        'not created by claviger' in got[1] and 'log file' in got[1],
        '--check reports several errors at once',
        got[1],
    )

    expect(
        '--check rejects an initial_cluster that omits this member',
        server,
        1,
        "couldn't find local name",
        '--initial-cluster=m1=http://localhost:2380',
    )
    for command in 'gateway', 'grpc-proxy':
        got = claviger.tool(
            'claviger', command, 'start', '--endpoints=127.0.0.1:2379'
        )
        TAP.ok(
            got[0] == 2
            and 'works in front of Claviger: run "etcd %s start' % command
            in got[1],
            'claviger points to etcd for the subcommand ' + command,
            got[1],
        )
    check_certificates(server)

    server.start()
    expect(
        '--check passes while a server is running in the directory',
        server,
        0,
        'these settings are valid',
    )
    TAP.equal(
        server.state(), 'ready', '--check does not disturb a running server'
    )
    server.stop()
    TAP.done()


main()
