#!/usr/bin/python3
"""Members compare their access policies, and a new member with another policy
serves no clients."""
import os
import pathlib
import re
import select
import urllib.request

import grpc

import claviger
from claviger import Cluster
from claviger.auth import certs

TAP = claviger.Tap()
ARGS = ['--heartbeat-interval=50', '--election-timeout=500']
CA, OTHER_CA = certs.Authority(), certs.Authority(name='other CA')
CERT, KEY = CA.issue('server')
CA.issue('eve')
RULES = 'host mallory all reject\nhost bob all auth_file file={dir}/users\nhost all all password\nlocal all password\n'
MODULES = 'abac file={dir}/abac; audit_log file={dir}/audit'


def read(path):
    return pathlib.Path(path).read_text()


def jwt_key(name):
    path = CA.file(name + '.key')
    claviger.run('openssl', 'genpkey', '-algorithm', 'ed25519', '-out', path)
    return (
        read(path),
        claviger.run('openssl', 'pkey', '-in', path, '-pubout')[1],
    )


(PRIVATE, PUBLIC), (_, NEXT_PUBLIC) = jwt_key('first'), jwt_key('next')
# Each member has these files in a directory of its own.
FILES = {
    'hba': RULES,
    'ident': 'people CN:a a\n',
    'abac': 'deny write prefix /app/ for user ann\n',
    'users': 'bob:*\n',
    'ca': read(CA.ca),
    'crl': read(CA.crl()),
    'jwt.key': PRIVATE,
    'jwt.pub': PUBLIC,
}
SETTINGS = {
    'hba_file': '{dir}/hba',
    'ident_file': '{dir}/ident',
    'modules': MODULES,
    'audit_required': True,
    'cert_file': CERT,
    'key_file': KEY,
    'trusted_ca_file': '{dir}/ca',
    'client_crl_file': '{dir}/crl',
    'auth_token': 'jwt,sign-method=EdDSA,pub-key={dir}/jwt.pub,priv-key={dir}/jwt.key',
}


def new_cluster(size):
    """Each member has the usual policy in files of its own."""
    cluster = Cluster(size, ARGS, console=True, metrics=True)
    for member in cluster:
        configure(member)
    return cluster


def configure(member):
    member.args += [
        '--config-file=%s/conf' % member.dir,
        '--listen-client-urls=%s,https://127.0.0.1:%d'
        % (member.url, claviger.free_port()),
    ]
    write_policy(member)
    return member


def write_policy(member, files={}, **settings):
    """The usual policy, with these changes."""
    lines = [
        '%s = %s;\n'
        % (
            name,
            '"%s"' % value if isinstance(value, str) else str(value).lower(),
        )
        for name, value in {**SETTINGS, **settings}.items()
    ]
    for name, text in {**FILES, 'conf': ''.join(lines), **files}.items():
        path = pathlib.Path(member.dir, name)
        text = text.replace('{dir}', member.dir)
        if not path.exists() or path.read_text() != text:
            path.with_suffix('.new').write_text(text)
            path.with_suffix('.new').chmod(0o600)
            path.with_suffix('.new').rename(path)


def reload_policy(member, files={}, **settings):
    """Returns whether the server has taken the change."""
    write_policy(member, files, **settings)
    return claviger.try_reload(member)[0] == 0


def metrics_page(member):
    return (
        urllib.request.urlopen(member.metrics_url + '/metrics', timeout=60)
        .read()
        .decode()
    )


def sees(member, other):
    """The parts in which the other member differs; None if it has not reported."""
    found = re.findall(
        r'claviger_policy_difference\{member="%x",part="(\w+)"\} (\d)'
        % other.id,
        metrics_page(member),
    )
    return {part for part, value in found if value == '1'} if found else None


def serves(member):
    """A refusal is a response too."""
    if member.state() != 'ready':
        with claviger.open_connection(member) as sock:
            sock.sendall(b'GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n')
            # the postmaster would have accepted the earlier connection by the
            # time it has served a later one
            urllib.request.urlopen(
                member.metrics_url + '/livez', timeout=60 * claviger.SLOW
            ).close()
            return bool(
                claviger.backends_of(member, [sock.getsockname()[1]])
                or select.select([sock], [], [], 0)[0]
            )
    error = claviger.error_of(lambda: member.range(b'k', token=''))
    return error is None or error[0] not in (
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.UNAVAILABLE,
    )


def expect(m1, m3, parts, name):
    claviger.wait_until(
        lambda: sees(m1, m3) == parts == sees(m3, m1), step=0.05
    )
    TAP.equal((sees(m1, m3), sees(m3, m1)), (parts, parts), name)


def test_parts(cluster, m1, m2, m3):
    """Each step undoes the one before, so a part that stays would fail the next
    step."""
    expect(
        m1,
        m3,
        set(),
        'identical files at different paths count as the same policy',
    )
    same_list = read(CA.crl('again.pem', expired=True))
    CA.revoke('eve')
    reload_policy(m3, {'hba': '# none for mallory\n' + RULES.split('\n', 1)[1]})
    expect(
        m1,
        m3,
        {'hba_file'},
        'a missing HBA rule is reported as a policy difference',
    )
    TAP.equal(
        m2.console().ask(
            'SELECT name, policy_difference FROM members ORDER BY name'
        ),
        [['m1', ''], ['m2', ''], ['m3', 'hba_file']],
        'the members table shows which member differs, and in which part of the policy',
    )
    TAP.like(
        m1.log_text,
        r'WARNING.*access policy of member %x \(m3\) differs from that of this member in hba_file'
        % m3.id,
        'the log names the member and the part of the policy that differs',
    )
    TAP.ok(
        serves(m3.restart()),
        'a member that has served before keeps serving with a different policy after a restart',
    )

    reload_policy(
        m3,
        {
            'hba': '# a comment\n\n' + RULES.replace(' ', ' \t'),
            'ident': 'people CN:b a\n',
            'crl': same_list,
        },
        modules=MODULES.replace('/audit', '/other'),
    )
    expect(
        m1,
        m3,
        {'ident_file'},
        'a changed ident map is a difference, unlike whitespace, comments, CRL dates and the audit path',
    )
    reload_policy(
        m3,
        {
            'jwt.pub': PUBLIC + NEXT_PUBLIC,
            'ca': read(CA.ca) + read(OTHER_CA.ca),
            'crl': read(CA.crl()),
        },
        modules=MODULES + ' only=denied',
        audit_required=False,
        rbac=True,
        password_grace=5,
    )
    expect(
        m1,
        m3,
        {
            'auth_token',
            'trusted_ca_file',
            'client_crl_file',
            'modules',
            'audit_required',
            'password_grace',
        },
        'changed JWT keys, CAs, CRLs, module options and settings are reported as differences',
    )
    reload_policy(
        m1,
        {
            'jwt.pub': NEXT_PUBLIC + PUBLIC,
            'ca': read(OTHER_CA.ca) + read(CA.ca),
        },
    )
    reload_policy(
        m3,
        {
            'jwt.pub': PUBLIC + NEXT_PUBLIC,
            'ca': read(CA.ca) + read(OTHER_CA.ca),
        },
        client_cert_auth=True,
        client_cert_optional=True,
        client_cert_allowed_hostname='a.example',
    )
    expect(
        m1,
        m3,
        {
            'client_cert_auth',
            'client_cert_optional',
            'client_cert_allowed_hostname',
        },
        'client certificate settings are differences, unlike the order of keys and CAs',
    )
    reload_policy(m1)
    reload_policy(m3)
    expect(
        m1, m3, set(), 'no difference is reported once the policies match again'
    )
    TAP.like(
        m1.log_text,
        r'member %x \(m3\) no longer differs' % m3.id,
        "the log reports that a member's policy no longer differs",
    )


def test_without_reload(cluster, m1, m2, m3):
    write_policy(m3, {'abac': ''})
    expect(
        m1,
        m3,
        {'modules'},
        "a change to a module's rule file is reported without a reload",
    )
    write_policy(
        m3, {'users': 'bob:*\neve:*\n', 'ca': read(OTHER_CA.ca) + read(CA.ca)}
    )
    claviger.run(
        'openssl',
        's_client',
        '-connect',
        re.findall(r'https://(\S+)', ' '.join(m3.args))[0],
    )
    expect(
        m1,
        m3,
        {'modules', 'trusted_ca_file'},
        "changes to an HBA module's file and to the CA file are reported without a reload",
    )
    reload_policy(m3)
    TAP.ok(
        not reload_policy(
            m3, {'hba': '', 'jwt.pub': PUBLIC + NEXT_PUBLIC}, nonsense=1
        ),
        'a reload with an unknown setting fails',
    )
    expect(
        m1,
        m3,
        {'auth_token'},
        'after a failed reload, the new JWT keys are compared but the new HBA rules are not',
    )
    reload_policy(m3)
    for member in m1, m3:
        os.unlink(os.path.join(member.dir, 'users'))
    TAP.ok(
        claviger.wait_until(
            lambda: all(
                '/users" to compare it' in member.log_text()
                for member in (m1, m3)
            )
        ),
        'a policy file that cannot be read is logged',
    )
    expect(
        m1,
        m3,
        {'modules'},
        'an unreadable policy file counts as different, even from another unreadable one',
    )
    write_policy(m1)
    reload_policy(
        m3,
        {'hba': RULES + 'host x all reject\n', 'ident': ''},
        local_policy='hba_file',
    )
    expect(
        m1,
        m3,
        {'ident_file'},
        'local_policy accepts a difference of the named part only',
    )
    TAP.ok(
        not reload_policy(m3, local_policy='hba'),
        'local_policy rejects an unknown part',
    )
    reload_policy(m3)


def test_replacement(cluster, m1, m2, m3):
    def join(**settings):
        new = configure(cluster.add(via=m1))
        write_policy(new, **settings)
        new.launch()
        cluster.wait(
            lambda: new.state() in ('mismatch', 'ready'), 'the comparison'
        )
        return new

    cluster.remove(m3)
    m4 = join(hba_file='')
    TAP.ok(
        not serves(m4) and m4.state() == 'mismatch',
        'a new member without the HBA rules serves no clients',
    )
    TAP.like(
        m4.log_text,
        r'serves no clients until its access policy matches(.|\n)*differ: hba_file',
        'a new member logs that it serves no clients because hba_file differs',
    )
    TAP.ok(
        claviger.wait_until(lambda: 'hba_file' in (sees(m1, m4) or ())),
        "the other members' metrics show that the new member's hba_file differs",
    )
    TAP.like(
        claviger.tool('clav_ctl', 'status', '-D', m4.data)[1],
        'access policy',
        'clav_ctl status reports the access policy mismatch',
    )
    console = m1.console()
    console.ask('SELECT * FROM sessions')
    TAP.like(
        str(console.notices),
        'member m4: the member is not serving clients yet',
        'a cluster-wide table warns that the mismatched member is not serving clients',
    )
    cluster.wait(
        lambda: m1.console().value(
            "SELECT has_vote FROM members WHERE name = 'm4'"
        )
        == 't',
        'its vote',
    )

    def has_led():
        claviger.error_of(
            lambda: cluster.leader([m1, m2]).call(
                'Maintenance/MoveLeader', targetID=m4.id
            )
        )
        return '(this one) leads' in m4.log_text()

    cluster.wait(has_led, 'the transfer')
    lease = cluster.leader([m1, m2]).call('Lease/LeaseGrant', TTL=1).ID
    TAP.ok(
        claviger.wait_until(
            lambda: m1.call('Lease/LeaseTimeToLive', ID=lease).TTL == -1,
            step=0.1,
        ),
        'a mismatched member gives up leadership, so leases still expire',
    )
    m4.kill9()
    m4.launch()
    m5 = join(hba_file='')
    cluster.wait(
        lambda: m4.state() == 'mismatch'
        and all(
            'with remote peer %x' % b.id in a.log_text()
            for a, b in ((m4, m5), (m5, m4))
        ),
        'the comparison',
    )
    TAP.ok(
        not serves(m4) and not serves(m5),
        'a mismatched member does not serve after a restart, or when a second one agrees with it',
    )
    reload_policy(m2, hba_file='', local_policy='all')
    cluster.wait(
        lambda: 'member %x (m2) no longer differs' % m2.id in m4.log_text(),
        'the report of m2',
    )
    TAP.ok(
        not serves(m4),
        'a mismatched member does not serve because it matches a member with local_policy',
    )
    reload_policy(m2)
    reload_policy(m4)
    TAP.ok(
        serves(m4.wait_ready()),
        'a mismatched member starts serving once it has the same rules',
    )
    reload_policy(m5, hba_file='', local_policy='hba_file,ident_file,modules')
    TAP.ok(
        serves(m5.wait_ready()),
        'a mismatched member starts serving once local_policy allows the difference',
    )


def test_restore(cluster):
    snapshot = os.path.join(cluster[0].dir, 'snapshot.db')
    cluster.etcdctl('snapshot', 'save', snapshot, members=[cluster[0]])
    cluster.stop()
    restored = new_cluster(5)
    for member in restored:
        claviger.tool(
            'clav_restore',
            snapshot,
            '-D',
            member.data,
            '--name',
            member.name,
            '--initial-advertise-peer-urls',
            member.peer_url,
            '--initial-cluster',
            restored.initial_cluster(),
        )
    m1, m2, m3, m4, m5 = restored
    m3.args[-1] = m3.args[-1].replace('//127.0.0.1', '//0.0.0.0', 1)
    for member in m4, m5:
        write_policy(member, modules='audit_log file={dir}/audit')
    for member in m1, m3, m4:
        member.launch()
    restored.wait(
        lambda: m1.state() == m3.state() == m4.state() == 'mismatch',
        'the comparison',
    )
    TAP.ok(
        not any(serves(member) for member in (m1, m3, m4)),
        'three restored members with different policies serve no clients',
    )
    m2.start()
    TAP.ok(
        serves(m1.wait_ready()) and not serves(m4),
        'a fourth restored member lets only the member with the same policy serve',
    )
    TAP.ok(
        claviger.wait_until(
            lambda: re.search(
                r'\(m3\) differs .* in listen_client_urls;', m1.log_text()
            )
        ),
        'a public listener without TLS is reported as a policy difference',
    )
    m5.launch()
    restored.wait(lambda: m5.state() == 'mismatch', 'the comparison')
    for member in m1, m2:
        member.kill9()
    restored.wait(
        lambda: all(
            member.log_text().count('lost the stream to') >= 2
            for member in (m4, m5)
        ),
        'the loss',
    )
    TAP.ok(
        not serves(m4) and not serves(m5),
        'two mismatched members do not start serving when the serving members are gone',
    )
    restored.kill9()


def test_move_of_single_server():
    cluster = new_cluster(1).start()
    old, new = cluster[0], configure(cluster.add())
    write_policy(new, hba_file='')
    new.launch()
    cluster.wait(
        lambda: new.state() == 'mismatch'
        and 'has caught up and is now a voter' in old.log_text(),
        'its vote',
    )
    cluster.remove(old, via=old)
    old.wait_exit()
    TAP.ok(
        not serves(new),
        'a mismatched member does not start serving when it becomes the only member',
    )
    new.stop()
    new.launch()
    TAP.ok(
        claviger.wait_until(
            lambda: 'No member that has served clients is connected'
            in new.log_text()
        ),
        'a mismatched sole member logs that no serving member is connected',
    )
    reload_policy(new, hba_file='', local_policy='all')
    TAP.ok(
        new.wait_ready().call('Maintenance/Status'),
        'a mismatched sole member starts serving once local_policy is set',
    )
    new.stop()


def main():
    cluster = new_cluster(3).start()
    cluster.enable_auth()
    for test in test_parts, test_without_reload, test_replacement:
        test(cluster, *cluster)
    test_restore(cluster)
    test_move_of_single_server()
    TAP.done()


main()
