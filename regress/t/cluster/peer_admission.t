#!/usr/bin/python3
"""The peer port with non-members, with silent members, and with members of
another cluster."""
import random
import subprocess
import urllib.request

import claviger
from claviger import Cluster, wait_until
from claviger.client import peerwire
from claviger.server import promcheck

TAP = claviger.Tap()


def logs(member, text, name):
    TAP.ok(
        wait_until(lambda: text in member.log_text(), 60),
        name,
        member.log_text()[-3000:],
    )


def can_write(member):
    return wait_until(
        lambda: claviger.error_of(lambda: member.put('a', '1')) is None, 60
    )


def ends(sock):
    try:
        return sock.recv(100) == b''
    except ConnectionError:
        return True


def garbage(m1):
    chance = random.Random(1)
    texts = [
        b'GET /members HTTP/1.1\r\n\r\n',
        b'\x01\x10\0\0\x80',
        b'\0\0\0\0\x01',
        b'\x04\0\0\0\x80CLVP',
    ]
    ended = 0
    for text in texts + [chance.randbytes(200) for _ in range(96)]:
        with peerwire.connect(m1) as sock:
            sock.sendall(text)
            ended += ends(sock)
    TAP.equal(ended, 100, 'the peer port closes connections that send garbage')
    TAP.ok(
        claviger.metric(m1, 'claviger_peer_failed_handshakes_total') >= 100,
        'failed peer handshakes are counted in the metrics',
    )
    TAP.ok(
        1 <= m1.log_text().count('refused a peer connection') <= 6,
        'log messages about refused peer connections are rate-limited',
        m1.log_text(),
    )
    TAP.equal(
        peerwire.greet(
            peerwire.connect(m1), (1, peerwire.FORMAT + 2), b'new field'
        ),
        'accepted',
        'a hello from a later release with an unknown field is accepted',
    )
    TAP.equal(
        peerwire.greet(
            peerwire.connect(m1), (peerwire.FORMAT + 1, peerwire.FORMAT + 2)
        ),
        'other format',
        'a hello from a release that no longer supports this format is rejected',
    )


def silence(cluster, m1, m2):
    slow = peerwire.connect(m1)
    silent = [peerwire.connect(m1, '127.0.0.2') for _ in range(100)]
    TAP.ok(
        all(map(ends, silent[:30])),
        'the oldest idle connections are evicted when the peer port is flooded',
    )
    TAP.equal(
        peerwire.greet(slow),
        'accepted',
        'a flood from one host does not evict an older connection from another host',
    )
    m2.pause()
    logs(
        m1,
        'stream to member %x: the member is not responding' % m2.id,
        'the log reports that a suspended member is not responding',
    )
    m2.resume()
    TAP.ok(
        can_write(m2),
        'a resumed member reconnects while non-members flood the peer port',
    )
    before = m1.log_text().count('the member is not responding')
    cluster.cut(m2, m1, both=False)
    TAP.ok(
        wait_until(
            lambda: m1.log_text().count('the member is not responding')
            > before,
            60,
        ),
        'the log reports a one-way partition',
    )
    cluster.heal()
    TAP.ok(
        can_write(m2), 'writes succeed again after a one-way partition heals'
    )
    return silent


def metrics(m1, m2):
    m2.put('large', bytes(5 << 20))
    page = urllib.request.urlopen(m1.url + '/metrics').read().decode()
    TAP.ok(
        claviger.metric(
            m1, 'etcd_network_peer_received_bytes_total{From="%x"}' % m2.id
        )
        > 5 << 20,
        'a member receives and counts an entry larger than its own max_request_bytes',
    )
    TAP.equal(promcheck.check(page)[0], [], '/metrics is well formed')


def partial_list():
    cluster = Cluster(2)
    lone, other = cluster
    lone.initial_cluster = 'm1=' + lone.peer_url
    lone.start()
    TAP.equal(
        peerwire.greet(peerwire.connect(lone)),
        'alone',
        'a single-member cluster rejects peer calls',
    )
    TAP.equal(
        list(lone.status().errors),
        [],
        'a rejected peer call causes no error in the status of a single member',
    )
    other.launch()
    for member in cluster:
        logs(
            member,
            '--initial-cluster-token',
            'with different initial clusters, %s logs which flags to compare'
            % member,
        )
    TAP.ok(
        'cluster ID mismatch' in str(lone.status().errors),
        'Status reports a cluster ID mismatch on the member that was dialled',
    )
    other.kill9()
    return lone


def wrong_settings():
    member = Cluster(2)[0]
    member.listen_peer_url = member.peer_url.replace('127.0.0.1', '0.0.0.0')
    for flags in ['--check'], []:
        done = subprocess.run(
            member.command() + flags,
            capture_output=True,
            text=True,
            timeout=60 * claviger.SLOW,
        )
        TAP.ok(
            done.returncode == 1
            and 'peer_allow_unauthenticated' in done.stderr,
            '%s refuses an unauthenticated http peer listener that other hosts can reach'
            % (flags or ['the start'])[0],
            done.stderr,
        )
    member = Cluster(1)[0]
    member.listen_peer_url = member.peer_url.replace('http:', 'https:')
    logs(
        member.start(),
        'requires peer_cert_file',
        'a single member starts despite invalid peer TLS settings, and logs them',
    )
    error = claviger.error_of(
        lambda: member.call(
            'Cluster/MemberAdd', peerURLs=['http://127.0.0.1:1']
        )
    )
    TAP.ok(
        'cannot listen for other members' in str(error),
        'MemberAdd is rejected while the peer TLS settings are invalid',
        str(error),
    )


def main():
    lone = partial_list()
    cluster = Cluster(2, links=True)
    m1, m2 = cluster
    m2.args += ['--max-request-bytes=%d' % (6 << 20)]
    cluster.start()
    logs(
        m1,
        'are not authenticated',
        'the log warns that http peers on loopback are not authenticated',
    )
    metrics(m1, m2)
    garbage(m1)
    silent = silence(cluster, m1, m2)
    wrong_settings()
    TAP.ok(
        all(map(ends, silent)),
        'all idle connections to the peer port are eventually closed',
    )
    TAP.ok(
        wait_until(lambda: not lone.status().errors, 60, 0.2),
        'the cluster ID mismatch disappears from Status after the other cluster stops',
    )
    with peerwire.connect(m1), peerwire.connect(m1) as call:
        peerwire.greet(call)
        TAP.equal(
            m1.stop(seconds=40),
            0,
            'an open peer handshake and an open peer call do not block a shutdown',
        )
    TAP.done()


main()
