#!/usr/bin/python3
# build: asan
"""Members come and go, by etcdctl: the steps of doc/administration/cluster.md,
and the refusals."""
import concurrent.futures
import os
import re
import subprocess

import claviger
from claviger import ROOT_PASSWORD, Cluster, error_of, page

TAP = claviger.Tap()
NOWHERE = 'http://127.0.0.1:1'
REMOVED = 'the member has been permanently removed from the cluster'


def refused(text, name, member, method, **fields):
    error = error_of(lambda: member.call(method, **fields))
    TAP.ok(
        error is not None and text in error[1],
        '%s is rejected with "%s"' % (name, text),
        error,
    )


def ctl(cluster, pattern, *arguments, members=None):
    """etcdctl succeeds and prints the pattern.  On a slow machine a live member
    may count as down once."""

    def attempt():
        done = cluster.etcdctl(*arguments, members=members)
        return (
            None
            if re.search('unhealthy cluster|in sync with leader', done.stderr)
            else done
        )

    done = cluster.wait(attempt, 'etcdctl ' + ' '.join(arguments))
    found = re.search(pattern, done.stdout + done.stderr, re.S)
    TAP.ok(
        done.returncode == 0 and found,
        'the command succeeds with the expected output: etcdctl '
        + ' '.join(a for a in arguments if not re.search(r'\d', a)),
        done.stdout + done.stderr,
    )
    return found


def sql(member, query):
    return subprocess.run(
        [
            'psql',
            '-XAtc',
            query,
            '-h',
            member.data,
            '-p',
            '2378',
            '-U',
            'root',
            'claviger',
        ],
        env=dict(os.environ, PGPASSWORD=ROOT_PASSWORD),
        capture_output=True,
        text=True,
    ).stdout.strip()


def wait_voters(cluster, n):
    cluster.wait(
        lambda: sql(cluster[0], 'select count(*) from members where has_vote')
        == str(n),
        '%d voters' % n,
    )


def add(cluster, *options):
    """The new member takes its settings from what etcdctl prints."""
    member = cluster.new_member()
    found = ctl(
        cluster,
        r'Member (\w+) added.*ETCD_INITIAL_CLUSTER="(.*?)".*STATE="(\w+)"',
        'member',
        'add',
        member.name,
        '--peer-urls=' + member.peer_url,
        *options,
    )
    member.id, member.initial_cluster, member.initial_state = (
        int(found[1], 16),
        found[2],
        found[3],
    )
    cluster.members.append(member)
    return member


def remove(cluster, member, via):
    ctl(
        cluster,
        'removed from cluster',
        'member',
        'remove',
        '%x' % member.id,
        members=[via],
    )
    cluster.members.remove(member)


def test_second_member(cluster):
    second = add(cluster)
    TAP.ok(
        cluster[0].put('a', '1'),
        'writes succeed before the second voter has started',
    )
    refused(
        'not enough started',
        'adding a third member before the second has started',
        cluster[0],
        'Cluster/MemberAdd',
        peerURLs=[NOWHERE],
    )
    refused(
        'not enough started',
        'removing the only started member',
        cluster[0],
        'Cluster/MemberRemove',
        ID=cluster[0].id,
    )
    TAP.equal(second.start().get('a'), b'1', 'the second member has the data')
    wait_voters(cluster, 2)
    refused(
        'unhealthy',
        'a peer URL update that would break the quorum',
        second,
        'Cluster/MemberUpdate',
        ID=second.id,
        peerURLs=[NOWHERE],
    )


def test_new_address_of_one_of_two(cluster):
    first, second = cluster
    old_url = second.peer_url
    second.peer_url = second.listen_peer_url = (
        'http://127.0.0.1:%d' % claviger.free_port()
    )
    first.call(
        'Cluster/MemberUpdate',
        ID=second.id,
        peerURLs=[old_url, second.peer_url],
    )
    second.restart()
    first.call('Cluster/MemberUpdate', ID=second.id, peerURLs=[second.peer_url])
    TAP.ok(
        second.put('a', '1'),
        'one of two voters gets a new peer URL in two steps',
    )


def test_learner(cluster):
    voters = list(cluster)
    learner = add(cluster, '--learner')
    refused(
        'too many learner',
        'adding a second learner',
        voters[1],
        'Cluster/MemberAdd',
        peerURLs=[NOWHERE],
        isLearner=True,
    )
    refused(
        'in sync with leader',
        'promoting a learner that has not started',
        voters[1],
        'Cluster/MemberPromote',
        ID=learner.id,
    )
    learner.start()
    TAP.ok(
        learner.status().isLearner and learner.get('a', serializable=True),
        'a learner serves Status and stale reads',
    )
    for method, fields in (
        ('KV/Range', {'key': b'a'}),
        ('KV/Put', {'key': b'a'}),
        ('Cluster/MemberList', {}),
    ):
        refused('not supported for learner', method, learner, method, **fields)
    TAP.equal(
        [page(learner, path)[0] for path in ('/health', '/livez', '/readyz')],
        [200, 200, 503],
        'a learner passes /health and /livez, but fails /readyz',
    )
    refused(
        'bad leader transferee',
        'moving leadership to a learner',
        cluster.leader(),
        'Maintenance/MoveLeader',
        targetID=learner.id,
    )
    ctl(
        cluster,
        'promoted',
        'member',
        'promote',
        '%x' % learner.id,
        members=voters[1:],
    )
    TAP.ok(
        cluster.wait(
            lambda: not error_of(lambda: learner.put('b', '1')), 'a write'
        ),
        'a promoted learner accepts writes',
    )


def test_three_endpoints(cluster):
    ctl(cluster, r'(, started, m\d.*){3}', 'member', 'list')
    ctl(cluster, r'(is healthy.*){3}', 'endpoint', 'health', '--cluster')
    ctl(cluster, r'(http://.*){3}', 'endpoint', 'status', '--cluster')
    cluster.wait_applied()
    ctl(
        cluster, r', (\d+)\n.*, \1\n.*, \1\n', 'endpoint', 'hashkv', '--cluster'
    )
    target = cluster.followers()[0]
    refused(
        'not leader',
        'MoveLeader at a follower',
        target,
        'Maintenance/MoveLeader',
        targetID=target.id,
    )
    ctl(cluster, 'Leadership transferred', 'move-leader', '%x' % target.id)
    TAP.equal(
        cluster.leader(), target, 'the target of move-leader becomes the leader'
    )


def test_permissions(cluster):
    """Auth is on from here on.  etcdctl 3.4 asks for the members of --cluster
    without its user."""
    cluster.enable_auth()
    follower = cluster.followers()[0]
    follower.call('Auth/UserAdd', name='alice', password='alice')
    token = follower.login('alice', 'alice')
    refused(
        'permission denied',
        'MemberAdd by an ordinary user',
        follower,
        'Cluster/MemberAdd',
        peerURLs=[NOWHERE],
        token=token,
    )
    refused(
        'permission denied',
        'MemberRemove by an ordinary user',
        follower,
        'Cluster/MemberRemove',
        ID=follower.id,
        token=token,
    )


def test_new_address(cluster):
    member = cluster.followers()[0]
    member.peer_url = member.listen_peer_url = (
        'http://127.0.0.1:%d' % claviger.free_port()
    )
    ctl(
        cluster,
        'updated',
        'member',
        'update',
        '%x' % member.id,
        '--peer-urls=' + member.peer_url,
        members=cluster.others(member),
    )
    TAP.ok(
        member.restart().put('c', '1'), 'the member serves at its new peer URL'
    )


def test_replacement(cluster):
    leader = cluster.leader()
    live, dead = cluster.others(leader)
    dead.pause()
    refused(
        'unhealthy',
        'removing a member just after another has frozen',
        live,
        'Cluster/MemberRemove',
        ID=leader.id,
    )
    dead.kill9()
    query = 'select name from members where not is_connected and lag > 0'
    TAP.ok(
        claviger.wait_until(lambda: sql(live, query) == dead.name, step=0.2),
        'the console shows the dead member',
    )
    TAP.ok(
        'etcd_network_active_peers{Local="%x",Remote="%x"} 0'
        % (live.id, dead.id)
        in page(live, '/metrics')[1],
        '/metrics shows the dead member as an inactive peer',
    )
    refused(
        'unhealthy',
        'adding a member while a dead one is not yet removed',
        live,
        'Cluster/MemberAdd',
        peerURLs=[NOWHERE],
    )
    remove(cluster, dead, via=live)
    TAP.equal(
        add(cluster).start().get('c'),
        b'1',
        'the member that replaces a dead one has the data',
    )
    TAP.equal(
        len(cluster.hashes()),
        1,
        'all members have the same hash after a replacement',
    )
    dead.launch()
    TAP.ok(
        dead.wait_exit() == 0 and REMOVED in dead.log_text(),
        'the removed member stops at its next start',
    )
    wait_voters(cluster, 3)


def test_removal_of_leader(cluster):
    old = cluster.leader()
    remove(cluster, old, via=old)
    TAP.ok(
        cluster[0].status().leader != old.id,
        'a leader transfers leadership before it acknowledges its own removal',
    )
    TAP.ok(
        old.wait_exit() == 0 and REMOVED in old.log_text(),
        'a removed leader exits by itself with status 0',
    )


def test_calls_at_removed_member():
    cluster = Cluster(3).start()
    member = cluster.followers()[0]
    with claviger.Writer(
        member, key=b'k', value=b'', client=claviger.Client, stop_on_error=True
    ) as writer:
        cluster.remove(member, via=cluster.leader())
        claviger.wait_for(lambda: writer.errors, 'a put that fails', 120)
        TAP.unlike(
            writer.errors[0][1],
            'timed out|Deadline Exceeded',
            'requests to a removed member fail without waiting for their timeout',
        )
    cluster.kill9()


def test_each_removes_the_other(cluster):
    def ask(member):
        return error_of(
            lambda: member.call(
                'Cluster/MemberRemove', ID=cluster.others(member)[0].id
            )
        )

    def round_with_success():
        with concurrent.futures.ThreadPoolExecutor() as pool:
            errors = list(pool.map(ask, cluster))
        return None in errors and errors

    errors = cluster.wait(round_with_success, 'a removal')
    TAP.ok(
        errors.count(None) == 1,
        'of two members that remove each other, one succeeds',
        errors,
    )
    last = cluster[errors.index(None)]
    TAP.equal(
        cluster.others(last)[0].wait_exit(),
        0,
        'the loser of two mutual removals exits with status 0',
    )
    TAP.ok(
        last.restart().put('d', '1'),
        'the last remaining member accepts writes after a restart',
    )


def test_without_peer_port():
    alone = Cluster(1)
    alone[0].peer_url = alone[0].listen_peer_url = alone[0].peer_url.replace(
        'http', 'https'
    )
    refused(
        'cannot listen for other members',
        'MemberAdd on an https member without a certificate',
        alone.start()[0],
        'Cluster/MemberAdd',
        peerURLs=[NOWHERE],
    )


def main():
    cluster = Cluster(1).start()
    for test in (
        test_second_member,
        test_new_address_of_one_of_two,
        test_learner,
        test_three_endpoints,
        test_permissions,
        test_new_address,
        test_replacement,
        test_removal_of_leader,
        test_each_removes_the_other,
    ):
        test(cluster)
    test_without_peer_port()
    test_calls_at_removed_member()
    TAP.done()


main()
