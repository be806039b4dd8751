#!/usr/bin/python3
"""etcdctl's lease commands, word for word as etcd 3.4 answers them."""
import re
import subprocess

import claviger

TAP = claviger.Tap()
ERROR = re.compile(r'^Error: .*$', re.MULTILINE)


def main():
    server = claviger.Server().start()

    def ctl(*args):
        done = subprocess.run(
            ['etcdctl', '--endpoints', server.endpoint, *args],
            capture_output=True,
            text=True,
            env=claviger.etcdctl_environment(),
            timeout=60 * claviger.SLOW,
        )
        found = ERROR.search(done.stderr)
        return done.returncode, done.stdout + (found[0] + '\n' if found else '')

    code, text = ctl('lease', 'grant', '1000')
    match = re.fullmatch(
        r'lease ([0-9a-f]{16}) granted with TTL\(1000s\)\n', text
    )
    TAP.ok(
        code == 0 and match,
        'etcdctl lease grant prints the ID and the TTL',
        repr(text),
    )
    lease = match[1]
    TAP.equal(
        ctl('put', 'foo1', 'bar', '--lease=' + lease),
        (0, 'OK\n'),
        'etcdctl put --lease attaches a key to the lease',
    )
    TAP.equal(
        ctl('put', 'foo2', 'bar', '--lease=' + lease),
        (0, 'OK\n'),
        'etcdctl put --lease attaches a second key to the lease',
    )
    code, text = ctl('lease', 'timetolive', lease)
    TAP.ok(
        code == 0
        and re.fullmatch(
            r'lease %s granted with TTL\(1000s\), remaining\((9\d\d|1000)s\)\n'
            % lease,
            text,
        ),
        'etcdctl lease timetolive prints the granted and the remaining TTL',
        repr(text),
    )
    code, text = ctl('lease', 'timetolive', '--keys', lease)
    TAP.ok(
        code == 0
        and re.fullmatch(
            r'lease %s granted with TTL\(1000s\), remaining\((9\d\d|1000)s\), '
            r'attached keys\(\[foo1 foo2\]\)\n' % lease,
            text,
        ),
        'etcdctl lease timetolive --keys lists the attached keys',
        repr(text),
    )
    code, text = ctl('lease', 'timetolive', '--keys', '-w', 'fields', lease)
    fields = dict(re.findall(r'^"(\w+)" : (.*)$', text, re.MULTILINE))
    TAP.equal(
        (code, fields.get('ID'), fields.get('GrantedTTL')),
        (0, str(int(lease, 16)), '1000'),
        'etcdctl lease timetolive -w fields prints the ID and the granted TTL',
    )
    TAP.equal(
        ctl('lease', 'list'),
        (0, 'found 1 leases\n%s\n' % lease),
        'etcdctl lease list shows the lease',
    )
    TAP.equal(
        ctl('lease', 'keep-alive', '--once', lease),
        (0, 'lease %s keepalived with TTL(1000)\n' % lease),
        'etcdctl lease keep-alive --once renews the lease',
    )
    TAP.equal(
        ctl('lease', 'revoke', lease),
        (0, 'lease %s revoked\n' % lease),
        'etcdctl lease revoke revokes the lease',
    )
    TAP.equal(
        ctl('get', '--prefix', 'foo'),
        (0, ''),
        'the keys of a revoked lease are deleted',
    )
    TAP.equal(
        ctl('lease', 'revoke', lease),
        (
            1,
            'Error: failed to revoke lease (etcdserver: requested lease not found)\n',
        ),
        'revoking a lease twice fails',
    )
    TAP.equal(
        ctl('lease', 'timetolive', lease),
        (0, 'lease %s already expired\n' % lease),
        'timetolive reports a revoked lease as expired',
    )
    code, text = ctl('lease', 'keep-alive', lease)
    TAP.equal(
        (code, text),
        (0, 'lease %s expired or revoked.\n' % lease),
        'keep-alive reports a revoked lease as expired or revoked',
    )
    TAP.equal(
        ctl('put', 'foo', 'bar', '--lease=' + lease),
        (1, 'Error: etcdserver: requested lease not found\n'),
        'a put with a revoked lease fails',
    )
    TAP.equal(
        ctl('lease', 'list'),
        (0, 'found 0 leases\n'),
        'etcdctl lease list is empty after the revoke',
    )
    code, text = ctl('lease', 'grant', '9000000001')
    TAP.equal(
        (code, text),
        (1, 'Error: failed to grant lease (etcdserver: too large lease TTL)\n'),
        'a TTL above the maximum is rejected',
    )
    code, text = ctl('lease', 'grant', '1')
    TAP.ok(
        text.endswith(' granted with TTL(2s)\n'),
        'a TTL below the minimum is raised to 2 s',
        repr(text),
    )
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    TAP.done()


main()
