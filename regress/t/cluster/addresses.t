#!/usr/bin/python3
"""Clusters on IPv6 addresses and on host names, with a network, an /etc/hosts
and a DNS server of their own.

All addresses are on the loopback device.  So a connection comes from the
address that it goes to, unless the dialling side binds another.
"""
import http.client
import ipaddress
import os
import socket
import ssl
import struct
import subprocess
import tempfile
import threading

import claviger
from claviger import Cluster, tool
from claviger.auth.certs import Authority
from claviger.client import peerwire
from claviger.deployment import document
from claviger.server.catchup import FLAGS, is_refused, wait_log

TAP = claviger.Tap()
document.use_own_network(TAP, own_mounts=True)


ESTABLISHED = 'established TCP streaming connection with remote peer'
DIR = tempfile.TemporaryDirectory(prefix='addresses-')
CA = Authority()
ADDRESSES = {}  # in DNS: name -> addresses
NAMES = {}  # in DNS: address -> names


def write(name, text):
    path = os.path.join(DIR.name, name)
    with open(path, 'w') as file:
        file.write(text)
    return path


def dns_reply(query):
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1 : at + 1 + query[at]].decode().lower())
        at += 1 + query[at]
    name, kind = '.'.join(labels), query[at + 2]
    records = [
        address.packed
        for address in map(ipaddress.ip_address, ADDRESSES.get(name, []))
        if kind == {4: 1, 6: 28}[address.version]
    ]
    records += [
        b''.join(
            bytes([len(label)]) + label.encode()
            for label in (target + '.').split('.')
        )
        for address, targets in NAMES.items()
        for target in targets
        if ipaddress.ip_address(address).reverse_pointer == name
    ]
    flags = 0x8580 if records or name in ADDRESSES else 0x8583
    return (
        query[:2]
        + struct.pack('>5H', flags, 1, len(records), 0, 0)
        + query[12 : at + 5]
        + b''.join(
            struct.pack('>3HIH', 0xC00C, kind, 1, 0, len(data)) + data
            for data in records
        )
    )


def serve_dns(sock):
    while True:
        query, client = sock.recvfrom(1500)
        sock.sendto(dns_reply(query), client)


def set_up_network():
    for address in ['10.0.0.%d' % n for n in range(1, 8)] + [
        'fd00::1',
        'fd00::2',
        'fd00::3',
        'fd00::4',
        'fe80::3/64',
    ]:
        if subprocess.run(
            ['ip', 'address', 'add', address, 'dev', 'lo']
            + ['nodad'] * (':' in address)
        ).returncode:
            TAP.skip('the kernel has no IPv6')
            TAP.done()
    for name, text in (
        (
            'hosts',
            '127.0.0.1 localhost\n10.0.0.3 pod3 # m1.etcd\n10.0.0.3 other m3.etcd\n',
        ),
        ('resolv.conf', 'nameserver 127.0.0.1\n'),
        ('nsswitch.conf', 'hosts: files dns\n'),
    ):
        subprocess.run(
            ['mount', '--bind', write(name, text), '/etc/' + name], check=True
        )
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.bind(('127.0.0.1', 53))
    threading.Thread(target=serve_dns, args=(sock,), daemon=True).start()


def url(member, host):
    return 'https://%s:%d' % (host, member.peer_port)


def place(member, host, san, *args):
    member.peer_url, member.listen_peer_url = url(member, host), url(
        member, '0.0.0.0'
    )
    cert, key = CA.issue(member.name, san=san)
    member.args += [
        '--peer-cert-file=' + cert,
        '--peer-key-file=' + key,
        '--peer-trusted-ca-file=' + CA.ca,
        *args,
    ]


def advertise(member, host):
    member.args.append('--initial-advertise-peer-urls=' + url(member, host))


def wait_connected(cluster):
    return cluster.wait(
        lambda: all(
            '%s %x' % (ESTABLISHED, other.id) in member.log_text()
            for member in cluster
            for other in cluster.others(member)
        ),
        'all connections',
    )


def announce(cluster, host, san, *args):
    member = cluster.new_member()
    place(member, host, san, *args)
    member.initial_state = 'existing'
    member.id = (
        cluster.leader()
        .call('Cluster/MemberAdd', peerURLs=[member.peer_url], isLearner=True)
        .member.ID
    )
    cluster.members.append(member)
    return member


def get(host, port, path):
    connection = http.client.HTTPConnection(host, port, timeout=60)
    connection.request('GET', path)
    return connection.getresponse().status


def psql(host, port, statement):
    done = subprocess.run(
        [
            'psql',
            '-XAtc',
            statement,
            'host=%s port=%d user=root sslmode=disable' % (host, port),
        ],
        env=dict(os.environ, PGPASSWORD='root-password'),
        capture_output=True,
        text=True,
    )
    return done.stdout + done.stderr


def test_ipv6():
    cluster = Cluster(3, FLAGS + ['--local-policy=listen_client_urls'])
    m1, m2, m3 = cluster
    # each certificate names one address, so a member has to dial from that one
    place(
        m1,
        '[fd00::1]',
        'IP:fd00::1,URI:claviger-peer://[fd00:0::01]:%d' % m1.peer_port,
        '--feature-gates=InitialCorruptCheck=true,SetMemberLocalAddr=true',
    )
    place(m2, '[fd00::2]', 'IP:fd00::2', '--experimental-set-member-localaddr')
    place(m3, '[fd00::3]', 'IP:fd00::3', '--set-member-localaddr')
    advertise(m1, '[FD00::0001]')
    m2.initial_cluster = cluster.initial_cluster().replace('https', 'HTTPS')
    web, metrics, console = (claviger.free_port() for _ in range(3))
    rules = write(
        'hba',
        'host all 10.0.0.5 reject\nconsole all 10.0.0.0/8 reject\n'
        'console all ::/0 reject\nhost all all password\nconsole all all password\n',
    )
    m1.args += [
        '--listen-client-urls=http://0.0.0.0:%d' % m1.port,
        '--listen-client-http-urls=http://0.0.0.0:%d' % web,
        '--listen-metrics-urls=http://0.0.0.0:%d' % metrics,
        '--listen-console=postgresql://0.0.0.0:%d' % console,
    ]
    for member in cluster:
        member.args.append('--hba-file=' + rules)
    cluster.start()
    TAP.ok(
        wait_connected(cluster),
        'members on IPv6 addresses listen on 0.0.0.0, elect a leader, and log their connections',
    )
    TAP.equal(
        {u for m in m1.call('Cluster/MemberList').members for u in m.peerURLs},
        {m.peer_url for m in cluster},
        'MemberList shows the peer URLs as initial_cluster spells them',
    )
    TAP.like(
        str(
            claviger.error_of(
                lambda: m1.call(
                    'Cluster/MemberAdd', peerURLs=[url(m2, '[fd00:0::02]')]
                )
            )
        ),
        'Peer URLs already exists',
        'MemberAdd rejects another spelling of an existing peer address',
    )

    m4 = announce(cluster, '[fd00::4]', 'IP:fd00::4', '--set-member-localaddr')
    m4.initial_cluster = cluster.initial_cluster().replace(
        'fd00::', 'fd00::000'
    )
    m4.args.append('--hba-file=' + rules)
    TAP.equal(
        m4.start().status().header.member_id,
        m4.id,
        'a member can join with differently spelled IPv6 addresses',
    )

    hosts = '127.0.0.1', 'fd00::1'
    TAP.equal(
        [
            get(host, port, '/health')
            for host in hosts
            for port in (web, metrics)
        ],
        [200] * 4,
        'the HTTP and metrics listeners accept both IPv4 and IPv6',
    )
    cluster.enable_auth()

    def log_in(host):
        return (
            claviger.etcdctl(
                '--endpoints=%s:%d' % (host, m1.port),
                '--user=root:root-password',
                'get',
                'a',
            )[0]
            == 0
        )

    TAP.equal(
        [log_in(host) for host in ('10.0.0.4', '[fd00::1]', '10.0.0.5')],
        [True, True, False],
        'the gRPC listener accepts IPv4 and IPv6, and enforces an IPv4 HBA rule',
    )
    sessions = 'select address from sessions'
    TAP.like(
        psql('127.0.0.1', console, sessions),
        r'\A(?!.*ffff)(?s:.*)127\.0\.0\.1:',
        'an IPv4 client does not match ::/0 and is shown with its IPv4 address',
    )
    TAP.ok(
        all(
            'FATAL' in psql(host, console, sessions)
            for host in ('10.0.0.1', 'fd00::1')
        ),
        'the console enforces both IPv4 and IPv6 HBA rules',
    )

    m4.stop()
    advertise(m4, '[fd00::99]')
    TAP.ok(
        wait_log(m4.launch(), 'no interface has the advertised address'),
        'an address that cannot be bound is logged',
    )
    cluster.kill9()


def greet_from(source, target):
    context = ssl.create_default_context(cafile=CA.ca)
    context.check_hostname = False
    context.load_cert_chain(CA.file('m1.crt'), CA.file('m1.key'))
    with context.wrap_socket(peerwire.connect(target, source)) as sock:
        return peerwire.greet(sock)


def test_names():
    ADDRESSES.update(
        {
            'm1.etcd': ['10.0.0.1'],
            'm2.etcd': ['fd00::2'],
            'm4.etcd': ['10.0.0.4'],
            'm2': ['fd00::2'],
            'm4': ['10.0.0.4'],
            'deep.m6.etcd': ['10.0.0.6'],
            'notetcd': ['10.0.0.7'],
        }
    )
    NAMES.update(
        {
            '10.0.0.1': ['10-0-0-1.client.test', 'm1.etcd'],
            'fd00::2': ['client.test', 'M2.etcd'],
            '10.0.0.4': ['m4.etcd'],
            '10.0.0.5': ['m1.etcd'],
            '10.0.0.6': ['deep.m6.etcd'],
            '10.0.0.7': ['notetcd'],
        }
    )
    cluster = Cluster(3, FLAGS)
    m1, m2, m3 = cluster
    for member in cluster:
        place(member, member.name + '.etcd.', 'DNS:*.etcd')
    advertise(m3, 'm2')
    TAP.ok(
        is_refused(m3.launch(), 'but missing from'),
        'a member that advertises the host name of another address refuses to start',
        m3.log_text(),
    )
    for member, host in (m1, 'm1'), (m2, '[fd00::2]'), (m3, 'POD3'):
        advertise(member, host)
    wait_log(m1.launch(), 'waiting for the host names')
    TAP.equal(
        m1.stop(),
        0,
        'a member shuts down cleanly while it waits for a host name to resolve',
    )
    wait_log(m1.launch(), 'waiting for the host names')
    ADDRESSES['m1'] = ['10.0.0.1']
    cluster.start()
    TAP.ok(
        wait_connected(cluster),
        'a cluster forms with short names, final dots, a wildcard, and two names for an address',
    )
    TAP.unlike(
        cluster.logs(),
        'names none of',
        'a wildcard certificate matches the peer URLs without a warning',
    )
    TAP.equal(
        [greet_from('10.0.0.%d' % n, m1) for n in (6, 5, 7, 2)],
        ['accepted'] + ['wrong address'] * 3,
        "a peer's reverse DNS name must match the wildcard and resolve to its address",
    )

    snapshot = os.path.join(DIR.name, 'snapshot')
    cluster.etcdctl('snapshot', 'save', snapshot, members=[m1])
    TAP.equal(
        [
            tool(
                'clav_restore',
                snapshot,
                '--data-dir',
                os.path.join(DIR.name, host),
                '--name=m1',
                '--initial-cluster=' + cluster.initial_cluster(),
                '--initial-advertise-peer-urls=' + url(m1, host),
            )[0]
            for host in ('m1', 'm2')
        ],
        [0, 1],
        'clav_restore compares peer URLs by their resolved addresses',
    )

    m4 = announce(cluster, 'm4.etcd.', 'DNS:*.etcd')
    advertise(m4, 'm2')
    m4.initial_cluster = cluster.initial_cluster().replace('m4.etcd.', 'm2')
    TAP.ok(
        is_refused(
            m4.launch(), 'no match found for existing member (%x' % m4.id
        ),
        'a member cannot join under the name of another address',
        m4.log_text(),
    )
    advertise(m4, 'm4')
    m4.initial_cluster = (
        cluster.initial_cluster()
        .replace('m4.etcd.', 'm4')
        .replace('m3.etcd.', 'pod3')
    )
    m2.kill9()
    del ADDRESSES['m2.etcd']
    TAP.equal(
        m4.start().status().header.member_id,
        m4.id,
        "a member joins with short names even if a stopped member's name does not resolve",
    )
    cluster.kill9()


def test_ambiguous_name():
    """Two members that have not started yet would both take the first id."""
    cluster = Cluster(1, FLAGS + ['--max-learners=2'])
    place(cluster[0], 'm1.etcd.', 'DNS:*.etcd')
    cluster.start()
    new = announce(cluster, '10.0.0.4', 'DNS:*.etcd')
    cluster[0].call(
        'Cluster/MemberAdd', peerURLs=[url(new, '10.0.0.6')], isLearner=True
    )
    ADDRESSES.update(
        both=['10.0.0.4', '10.0.0.6'], all=['10.0.0.4', '10.0.0.6']
    )
    new.peer_url = url(new, 'both')
    new.initial_cluster = cluster.initial_cluster() + ',m3=' + url(new, 'all')
    TAP.ok(
        is_refused(new.launch(), 'no match found'),
        'a member cannot join with a host name that matches two members',
        new.log_text(),
    )
    cluster.kill9()


def test_zone():
    """As in etcd, no certificate names an address with a zone."""
    cluster = Cluster(1, FLAGS + ['--peer-allow-unauthenticated']).start()
    new = cluster.new_member()
    new.peer_url = new.listen_peer_url = (
        'http://[fe80::3%%25lo]:%d' % new.peer_port
    )
    new.initial_state = 'existing'
    cluster[0].call(
        'Cluster/MemberAdd', peerURLs=[new.peer_url], isLearner=True
    )
    cluster.members.append(new)
    TAP.ok(
        wait_connected(cluster.start()),
        'a member on a link-local address is added and reached',
    )
    cluster.kill9()


def test_without_ipv6():
    with open('/proc/sys/net/ipv6/conf/all/disable_ipv6', 'w') as file:
        file.write('1')
    server = claviger.Server()
    server.args.append('--listen-client-urls=http://0.0.0.0:%d' % server.port)
    TAP.equal(
        get('10.0.0.1', server.start().port, '/version'),
        200,
        'with IPv6 switched off, 0.0.0.0 accepts IPv4',
    )


set_up_network()
test_ipv6()
test_names()
test_ambiguous_name()
test_zone()
test_without_ipv6()
TAP.done()
