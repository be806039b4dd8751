#!/usr/bin/python3
# access checks
"""A peer certificate is good for its own member only, and the log tells where
that cannot hold."""
import os
import socket
import ssl
import struct
import tempfile

import claviger
from claviger import Cluster, tool
from claviger.client import peerwire
from claviger.server.catchup import FLAGS

TAP = claviger.Tap()
DIR = tempfile.mkdtemp(prefix='binding-')
UNKNOWN = 12345
OK, REFUSED = 'accepted', 'wrong certificate'
WARNING = 'is not bound to it: '


def use_certificate(member, stem, ca, host='127.0.0.1'):
    member.stem, member.ca, member.host = stem, ca, host
    member.peer_url = member.listen_peer_url = 'https://%s:%d' % (
        host,
        member.peer_port,
    )
    member.args += [
        '--peer-cert-file=%s.crt' % stem,
        '--peer-key-file=%s.key' % stem,
        '--peer-trusted-ca-file=' + ca,
    ]


def connect(target, stem):
    context = ssl.create_default_context(cafile=target.ca)
    context.load_cert_chain(stem + '.crt', stem + '.key')
    sock = socket.create_connection(
        (target.host, target.peer_port), 60 * claviger.SLOW
    )
    return context.wrap_socket(sock, server_hostname=target.host)


def claim(target, stem, sender, is_stream=False):
    with connect(target, stem) as sock:
        return peerwire.greet(
            sock,
            cluster=target.cluster_id if sender else 0,
            sender=sender,
            to=target.id if is_stream else 0,
        )


def claims(target, stem, other):
    """As the other member in a call and in a stream, as an unknown member in
    both, and as a member that joins."""
    return [
        claim(target, stem, sender, is_stream)
        for sender in (other.id, UNKNOWN)
        for is_stream in (False, True)
    ] + [claim(target, stem, 0)]


def start(cluster):
    cluster.start()
    for member in cluster:
        member.cluster_id = member.status().header.cluster_id
    return cluster


def remove(cluster, member):
    cluster.remove(member)
    member.wait_exit()
    for other in cluster:
        cluster.wait(
            lambda: claim(other, member.stem, member.id) == 'removed',
            'the removal',
        )


def answers_in_place_of(victim, stem):
    """Accept a stream at the port of a stopped member.  Does the dialling
    member send anything on it?"""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(stem + '.crt', stem + '.key')
    with victim.take_peer_port(victim.host) as listener:
        listener.settimeout(60 * claviger.SLOW)
        with context.wrap_socket(
            listener.accept()[0], server_side=True
        ) as sock:
            sock.recv(4096)
            body = b'CLVP' + struct.pack(
                '<BHQQ', 0, 2, victim.cluster_id, victim.id
            )
            sock.sendall(struct.pack('<IB', len(body), 129) + body)
            try:
                return sock.recv(100) != b''
            except OSError:
                return False


def test_clav_ctl():
    """All members are on one host."""
    cluster, top = Cluster(3, FLAGS), DIR + '/ctl'
    m1, m2, m3 = cluster
    m4 = cluster.new_member()
    line = lambda name, member: '%s=127.0.0.1:%d:%d' % (
        name,
        member.port,
        member.peer_port,
    )
    tool(
        'clav_ctl',
        'init',
        '-D',
        top,
        '--cluster',
        ','.join(line(member.name, member) for member in cluster),
    )
    tool('clav_ctl', 'init', '-D', top, '--add', line('m4', m4))
    tool('clav_ctl', 'renew', '-D', top)
    for member in cluster.all_members:
        use_certificate(
            member,
            '%s/%s/tls/peer' % (top, member.name),
            top + '/admin/peer-ca.crt',
        )
    start(cluster)
    TAP.equal(
        [claim(m1, m3.stem, sender) for sender in (m3.id, 0, m2.id)],
        [OK, OK, REFUSED],
        "a peer certificate is accepted for its own member ID, but not for another member's",
    )
    remove(cluster, m3)
    TAP.equal(
        claims(m1, m3.stem, m2),
        [REFUSED] * 5,
        "a removed member's certificate is rejected for every member ID",
    )
    TAP.ok(
        claviger.wait_until(lambda: claims(m1, m4.stem, m2) == [REFUSED] * 5),
        'the certificate of a member that was never added is rejected for every member ID',
    )
    TAP.ok(
        WARNING not in cluster.logs(10**6),
        'the peer certificates from clav_ctl cause no binding warning',
    )

    m2.kill9()
    TAP.equal(
        [answers_in_place_of(m2, member.stem) for member in (m3, m2)],
        [False, True],
        "a removed member that listens at another member's port receives no data",
    )
    cluster.wait(
        lambda: getattr(m1.status(), 'leader', 1) == 0, 'the loss of the leader'
    )
    TAP.equal(
        [claim(m1, member.stem, UNKNOWN) for member in (m3, m4)],
        [REFUSED, OK],
        'a member without a leader admits unknown members, but not removed ones',
    )

    with open(top + '/admin/members', 'w') as file:
        file.write(line('m1', m1) + '\n')
    status, text = tool('clav_ctl', 'init', '-D', top, '--add', line('m5', m3))
    TAP.ok(
        status == 1
        and 'earlier member' in text
        and not os.path.exists(top + '/m5'),
        "clav_ctl does not give a removed member's peer URL to a new one",
        text,
    )
    cluster.kill9()


def test_host_certificates():
    """Like those of kubeadm: the member's host, and the loopback address."""
    cluster = Cluster(3, FLAGS)
    m1, m2, m3 = cluster
    ca = claviger.make_certificates(
        DIR,
        'hostless|san|email:a@b',
        *(
            'm%d|san|IP:127.0.0.%d,DNS:localhost,IP:127.0.0.1' % (n, n + 1)
            for n in (1, 2, 3)
        ),
    )
    for n, member in enumerate(cluster, 2):
        use_certificate(member, DIR + '/' + member.name, ca, '127.0.0.%d' % n)
    start(cluster)
    TAP.ok(
        WARNING not in cluster.logs(10**6),
        'certificates of different hosts cause no warning',
    )
    with connect(m1, m3.stem) as sock:
        TAP.equal(
            peerwire.greet(
                sock, cluster=m1.cluster_id, sender=UNKNOWN, to=m1.id
            ),
            OK,
            "a current member's host certificate is admitted with an unknown member ID",
        )
        cluster.remove(m3)
        keepalive = struct.pack('<IB', 0, 130)

        def has_ended():
            try:
                return sock.sendall(keepalive) or sock.recv(100) == b''
            except OSError:
                return True

        TAP.ok(
            claviger.wait_until(has_ended),
            "a stream with an unknown member ID is closed when its certificate's member is removed",
        )
    m3.wait_exit()
    cluster.wait(lambda: claim(m1, m3.stem, m3.id) == 'removed', 'the removal')
    TAP.equal(
        claims(m1, m3.stem, m2),
        [REFUSED] * 5,
        "a removed host's certificate is rejected for every member ID",
    )

    TAP.equal(
        claim(m1, DIR + '/hostless', m2.id, is_stream=True),
        OK,
        'a peer certificate that names no host is accepted',
    )
    TAP.ok(
        WARNING + 'it names none' in m1.log_text(),
        'the log warns about a peer certificate that names no host',
    )

    again = cluster.new_member()
    again.peer_port, again.initial_state = m3.peer_port, 'existing'
    use_certificate(again, m3.stem, ca, m3.host)
    cluster.leader().call('Cluster/MemberAdd', peerURLs=[again.peer_url])
    cluster.members.append(again)
    again.start()
    TAP.ok(
        claviger.wait_until(
            lambda: WARNING + 'it also names the removed member %x' % m3.id
            in cluster.logs(10**6)
        ),
        'a removed host can be added again with its old certificate, with a warning',
    )
    cluster.kill9()


def test_one_certificate():
    cluster = Cluster(2, FLAGS, peer_tls=True).start()
    TAP.ok(
        all(
            WARNING + 'it also names member' in member.log_text()
            for member in cluster
        ),
        'one certificate for all members works, with a warning',
    )
    cluster.kill9()


test_clav_ctl()
test_host_certificates()
test_one_certificate()
TAP.done()
