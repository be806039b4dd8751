#!/usr/bin/python3
"""Members find each other by SRV records.  The test has its own network,
resolv.conf and name server."""
import os
import random
import socket
import socketserver
import struct
import subprocess
import threading

import claviger
from claviger import Cluster
from claviger.auth import certs
from claviger.deployment import document
from claviger.server.etcd import Etcd

TAP = claviger.Tap()
DOMAIN = 'example.test'
PLAIN, SSL = '_etcd-server._tcp.' + DOMAIN, '_etcd-server-ssl._tcp.' + DOMAIN
A, CNAME, SRV = 1, 5, 33
SERVFAIL, NXDOMAIN = 2, 3

zone = {}  # name: [(type, data)], or a response code
queries = []  # (name, type)


def encode(name):
    return (
        b''.join(
            bytes([len(label)]) + label.encode()
            for label in name.split('.')
            if label
        )
        + b'\0'
    )


def srv(host, port):
    return SRV, struct.pack('>HHH', 0, 0, port) + encode(host)


def respond(query, limit):
    """The records come in a new order each time."""
    labels, end = [], 12
    while query[end] != 0:
        labels.append(query[end + 1 : end + 1 + query[end]].decode())
        end += 1 + query[end]
    name, kind = '.'.join(labels), int.from_bytes(
        query[end + 1 : end + 3], 'big'
    )
    queries.append((name, kind))
    found = zone.get(name, NXDOMAIN)
    code, found = (
        (found, [])
        if isinstance(found, int)
        else (0, random.sample(found, len(found)))
    )
    records = [
        struct.pack('>HHHIH', 0xC00C, type, 1, 0, len(data)) + data
        for type, data in found
        if type in (kind, CNAME)
    ]
    if end + 5 + sum(map(len, records)) > limit:
        code, records = 0x200, []  # truncated: the resolver asks again by TCP
    return (
        query[:2]
        + struct.pack('>HHHHH', 0x8580 | code, 1, len(records), 0, 0)
        + query[12 : end + 5]
        + b''.join(records)
    )


class ByUdp(socketserver.BaseRequestHandler):
    def handle(self):
        self.request[1].sendto(
            respond(self.request[0], 512), self.client_address
        )


class ByTcp(socketserver.StreamRequestHandler):
    def handle(self):
        response = respond(
            self.rfile.read(int.from_bytes(self.rfile.read(2), 'big')), 65535
        )
        self.wfile.write(len(response).to_bytes(2, 'big') + response)


def start_name_server():
    path = claviger.path('resolv.conf')
    with open(path, 'w') as file:
        file.write('nameserver 127.0.0.1\nsearch test\n')
    subprocess.run(['mount', '--bind', path, '/etc/resolv.conf'], check=True)
    for kind, handler in (socketserver.UDPServer, ByUdp), (
        socketserver.TCPServer,
        ByTcp,
    ):
        threading.Thread(
            target=kind(('127.0.0.1', 53), handler).serve_forever, daemon=True
        ).start()


def host(member):
    return '%s.%s' % (member.name, DOMAIN)


def discovering(service, *args, **more):
    """Three members that advertise addresses; the zone has records with their
    names."""
    cluster = Cluster(
        3, ['--initial-cluster=', '--discovery-srv=' + DOMAIN, *args], **more
    )
    zone.clear()
    zone[service] = [srv(host(member), member.peer_port) for member in cluster]
    zone.update(
        {
            host(member): [(A, socket.inet_aton('127.0.0.1'))]
            for member in cluster
        }
    )
    return cluster


def listed(member):
    return {
        (m.ID, m.name, *m.peerURLs)
        for m in member.call('Cluster/MemberList').members
    }


def test_life_of_a_cluster():
    cluster = discovering(
        '_etcd-server-a._tcp.' + DOMAIN, '--discovery-srv-name=a'
    )
    m1, m2, m3 = cluster
    zone[PLAIN] = [srv('other.' + DOMAIN, 1)]
    zone['_etcd-server-ssl-a._tcp.' + DOMAIN] = SERVFAIL
    address = zone.pop(host(m3))
    cluster.start([m1, m2])
    m1.put('a', '1')
    TAP.equal(
        {row[1:] for row in listed(m1)},
        {
            (name, 'http://%s:%d' % (host(m), m.peer_port))
            for name, m in zip(('m1', 'm2', '2'), cluster)
        },
        'the SRV records for the suffix define the members, including one that does not resolve',
    )
    TAP.equal(
        listed(m2),
        listed(m1),
        'members that use SRV discovery have the same member list',
    )
    zone[host(m3)] = address
    cluster.start()
    TAP.equal(
        m3.get('a'), b'1', 'the third member can start later and gets the data'
    )

    cluster.stop()
    records = zone.pop('_etcd-server-a._tcp.' + DOMAIN)
    queries.clear()
    cluster.start()
    TAP.equal(
        [name for name, kind in queries if kind == SRV],
        [],
        'members with data start without querying the SRV records',
    )

    m4 = cluster.new_member()
    m4.initial_state = 'existing'
    cluster.change_membership(
        None,
        'Cluster/MemberAdd',
        peerURLs=['http://%s:%d' % (host(m4), m4.peer_port)],
    )
    zone['_etcd-server-a._tcp.' + DOMAIN] = records + [
        srv(host(m4), m4.peer_port)
    ]
    zone[host(m4)] = address
    TAP.equal(
        m4.start().get('a'), b'1', 'a new member joins through the SRV records'
    )
    cluster.kill9()


def test_certificates():
    authority = certs.Authority()

    def with_tls(san_of, *args, **more):
        cluster = discovering(SSL, *args, **more)
        for member in cluster:
            member.peer_url = member.listen_peer_url = member.peer_url.replace(
                'http:', 'https:'
            )
            cert, key = authority.issue(member.name, san=san_of(member))
            member.args += [
                '--peer-cert-file=' + cert,
                '--peer-key-file=' + key,
            ]
        return cluster

    cluster = with_tls(
        lambda m: 'DNS:' + host(m), '--peer-trusted-ca-file=' + authority.ca
    ).start()
    ids = ['%x' % row[0] for row in listed(cluster[0])]
    TAP.equal(
        len(ids),
        3,
        'with a CA file, a peer certificate needs to name only its SRV target',
    )
    cluster.kill9()
    twin = Etcd(cluster[0].args, cluster=cluster, name='m1')
    twin.peer_url = twin.listen_peer_url = cluster[0].peer_url
    twin.launch()
    TAP.ok(
        claviger.wait_until(lambda: all(id in twin.log_text() for id in ids)),
        'etcd derives the same member IDs from the SRV records',
        twin.log_text(),
    )
    twin.kill9()

    cluster = with_tls(
        lambda m: 'DNS:' + host(m) + (',DNS:' + DOMAIN) * (m.name != 'm3'),
        env={'SSL_CERT_FILE': authority.ca},
    )
    cluster[2].launch()
    cluster.start(cluster[:2])[0].put('a', '1')
    TAP.ok(
        claviger.wait_until(
            lambda: 'hostname mismatch' in cluster[0].log_text()
        )
        and cluster[2].state() != 'ready',
        'without a CA file, the system CAs are used and a certificate must also name the domain',
        cluster.logs(),
    )
    TAP.like(
        cluster[0].log_text,
        'WARNING: members are verified against the system CAs',
        'the log warns that members are verified against the system CAs',
    )
    reload = lambda: claviger.try_reload(cluster[0])
    TAP.equal(
        reload()[0], 0, 'a reload succeeds while the system CAs are in use'
    )
    cluster.kill9()
    member = cluster[0]
    TAP.like(
        claviger.run(
            *member.command(),
            '--check',
            '--peer-client-cert-auth',
            env=member.env,
        )[1],
        'peer_client_cert_auth requires peer_trusted_ca_file',
        'peer_client_cert_auth requires a CA file despite the system CAs',
    )
    with open(member.data + '/claviger.conf', 'w') as file:
        file.write('peer_trusted_ca_file = "%s";' % authority.ca)
    cluster.start(cluster[:2])
    os.truncate(member.data + '/claviger.conf', 0)
    TAP.like(
        reload()[1],
        'only by a restart',
        'a reload cannot replace the peer CA file with the system CAs',
    )
    cluster.kill9()


def test_refusals():
    member = discovering(PLAIN)[0]
    own = srv(host(member), member.peer_port)

    def expect(name, status, text, records, *flags):
        zone.update({PLAIN: NXDOMAIN, SSL: NXDOMAIN, **records})
        got = claviger.run(*member.command(), *flags, env=member.env)
        TAP.ok(got[0] == status and text in got[1], name, '%d %s' % got)

    expect(
        'startup fails if there are no SRV records',
        1,
        PLAIN + ': no such record',
        {},
    )
    expect(
        'startup fails if the name server fails',
        1,
        PLAIN + ': no name server responded',
        {PLAIN: SERVFAIL},
    )
    expect(
        'startup fails if the only SRV target is the root domain',
        1,
        'error querying DNS SRV records',
        {PLAIN: [srv('.', 1)]},
    )
    expect(
        'startup fails if no SRV record matches this member',
        1,
        'cannot find local etcd member "m1" in SRV records',
        {PLAIN: [srv(host(member), 1)]},
    )
    zone['far.' + DOMAIN] = [(A, socket.inet_aton('127.0.0.2'))]
    expect(
        "startup fails if the member's port is listed only for another address",
        1,
        'cannot find local',
        {PLAIN: [srv('far.' + DOMAIN, member.peer_port)]},
    )
    expect(
        "startup fails if the member's SRV record has the wrong scheme",
        1,
        'must have the scheme',
        {SSL: [own]},
    )
    for name, record in (
        ('an SRV target with a comma is rejected', srv('a,b=c', 1)),
        ('a truncated SRV record is rejected', (SRV, b'\0\0\0')),
        (
            'an SRV target that exceeds its record is rejected',
            (SRV, own[1][:-3]),
        ),
        (
            'a DNS pointer beyond the response is rejected',
            (SRV, bytes(6) + b'\xff\xff'),
        ),
    ):
        expect(name, 1, 'the response is malformed', {PLAIN: [own, record]})
    expect(
        'too many SRV records, sent over TCP, are rejected',
        1,
        'lists more than',
        {PLAIN: [own] + [srv(host(member), 1 + i) for i in range(100)]},
    )
    expect(
        '--discovery-srv cannot be combined with --initial-cluster',
        2,
        'multiple discovery or bootstrap flags are set',
        {PLAIN: [own]},
        '--initial-cluster=m1=' + member.peer_url,
    )
    expect(
        '--discovery-srv-name requires --discovery-srv',
        2,
        'needs discovery_srv',
        {},
        '--discovery-srv=',
        '--discovery-srv-name=a',
    )
    expect(
        '--check queries the SRV records', 1, 'no such record', {}, '--check'
    )
    expect(
        'SRV discovery follows the DNS search list and skips a CNAME',
        0,
        'these settings are valid',
        {PLAIN: [(CNAME, encode(PLAIN)), own]},
        '--check',
        '--discovery-srv=example',
    )
    TAP.equal(
        len(listed(member.start())),
        1,
        'a single SRV record starts a one-member cluster, even after failed starts',
    )
    member.stop()
    expect(
        '--check of a member with data needs no records',
        0,
        'these settings are valid',
        {PLAIN: SERVFAIL},
        '--check',
    )
    member.wipe()
    claviger.run(*member.command(), '--init-only', '--discovery-srv=')
    expect(
        'a directory created for a single server is refused if SRV lists more members',
        1,
        'was created for a single server',
        {PLAIN: [own, srv(host(member), 1)]},
    )


def main():
    document.use_own_network(TAP, own_mounts=True)
    start_name_server()
    test_life_of_a_cluster()
    test_certificates()
    test_refusals()
    TAP.done()


main()
