"""What the tests of bootstrap, snapshots and recovery share (t/43*)."""

import os

import claviger
from claviger import pb, tool

# Short timeouts.  The log is forgotten at each checkpoint.
FLAGS = [
    '--heartbeat-interval=50',
    '--election-timeout=500',
    '--snapshot-catchup-entries=0',
    '--strict-reconfig-check=false',
]


def ctl(command, member):
    settings = (
        ['-l', member.log, '--'] + member.command()[1:]
        if command in ('start', 'force-new-cluster')
        else []
    )
    return tool('clav_ctl', command, '-D', member.data, *settings)


def launch(member, inject=''):
    member.env['CLAVIGER_INJECT'] = inject
    member.launch()
    member.env['CLAVIGER_INJECT'] = ''
    return member


def is_refused(member, text):
    """Of a member that has been launched."""
    return member.wait_exit() == 1 and text in member.log_text()


def wait_log(member, text):
    return member.cluster.wait(
        lambda: text in member.log_text(), '"%s" at %s' % (text, member)
    )


def forget_log(members):
    """Let them forget entries that an absent member lacks.  Defragment ends
    with a checkpoint."""
    for _ in range(2):
        members[0].put('later', 'x')
        for member in members:
            member.get('later')
            member.call('Maintenance/Defragment')


def are_equal(cluster):
    """The RPC Hash covers history, leases, users and roles."""

    def hashes():
        return {
            member.call('Maintenance/Hash').hash for member in cluster.running()
        }

    cluster.wait_applied()
    return claviger.wait_until(lambda: len(hashes()) == 1)


def table_dirs(member):
    return sorted(
        name for name in os.listdir(member.data) if name.startswith('tables')
    )


def put_uncommitted(tap, leader, key, n=1):
    """Leave n puts in the log of a leader that is cut off, unless it resigns
    first.  Their client gives up."""

    def nstored():
        return tool(
            'clav_logdump', '--json', '-D', leader.data, '--prefix=' + key
        )[1].count('"%s"' % key)

    client = claviger.Client(leader)
    stub = client.stub('KV/Put')
    calls = [stub.future(pb.PutRequest(key=key.encode())) for _ in range(n)]
    leader.cluster.wait(
        lambda: nstored() >= n or leader.status().leader != leader.id,
        'the entries',
    )
    tap.requires(
        nstored() >= len(calls),
        'the leader resigned before it had stored the uncommitted entries',
    )
    client.close()
