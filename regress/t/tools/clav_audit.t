#!/usr/bin/python3
# check-long: run LONG=1
"""clav_audit says who read or changed a prefix, and says "nobody" only if the
logs of all members prove it."""
import gzip
import json
import os
import re
import signal

import claviger
from claviger import Stream
from claviger.auth.labels import Issuer
from claviger.client.rawgrpc import Call, Connection
from claviger.deployment import document
from claviger.server import audit, releases

TAP = claviger.Tap()
CLASSES = 'only=logins,denied,auth,writes,snapshots'
UNKNOWN = 1, 'unknown', 'unknown'
NOBODY = 0, 'nobody', 'nobody'
EARLY_STOP = 'authenticator-before-checkpoints', 'stop'


class Answer:
    """What clav_audit says about a prefix.  Without `files`, it gets all."""

    def __init__(self, begin, end, *more, prefix='/pay/', files=None):
        self.status, self.text = claviger.tool(
            'clav_audit',
            '--prefix=' + prefix,
            '--from=' + begin,
            '--to=' + end,
            *more,
            *(files or [member.audit_path for member in cluster]),
        )
        found = dict(re.findall(r'(?m)^(reads|changes): (.*)', self.text))
        self.short = self.status, found.get('reads'), found.get('changes')
        # user: the label, the counts, and the members
        self.rows = {
            row[0]: (*row[1:-3], row[-1])
            for row in (
                re.split('  +', line)
                for line in self.text.split('\n\n')[0].split('\n')[1:]
                if '\n\n' in self.text
            )
        }

    def __repr__(self):
        return self.text


def check(answer, short, pattern, name):
    TAP.ok(
        answer.short == short and re.search(pattern, answer.text), name, answer
    )


def configure(member, options=CLASSES + ' reads=/pay/,/hr/'):
    """Takes effect at the member's next start or reload."""
    os.makedirs(member.data, 0o700, exist_ok=True)
    with open(member.data + '/claviger.conf', 'w') as file:
        if options is not None:
            file.write(
                'modules = "audit_log file=%s chain=on %s";\n'
                % (member.audit_path, options)
            )


def mark():
    """A time between two checkpoints of each member.  Neither period around it
    has anything of the tests before and after."""
    audit.take_checkpoints(*cluster)
    time = audit.take_checkpoints(*cluster)
    claviger.wait_for(lambda: audit.now() > time, 'the next millisecond')
    return time


def variant(member, change):
    """The files of all members, but with other lines for one of them."""
    with open(member.audit_path) as file:
        text = ''.join(change(file.readlines()))
    others = [each.audit_path for each in cluster.others(member)]
    return [claviger.write('variant', text), *others]


def test_answers():
    begin = mark()
    for member in cluster:
        member.get('/shop/a')
        member.put('/shop/a', '1')
    quiet = mark()
    check(
        Answer(begin, quiet),
        NOBODY,
        '^period: from %s to %s\n' % (begin, quiet),
        'nobody has used the prefix while others were used',
    )
    m1, m2, m3 = cluster
    ann, bob = m1.add_user('ann'), m1.add_user('bob')
    lease = m1.grant_lease()
    m1.put('/pay/card', '1', token=ann, lease=lease)
    m2.delete('/pay/none', token=ann)
    m3.revoke_lease(lease, token=bob)
    issuer.visit(m2, 'u1', 'Eve  \x1b[2J', 'admins', key='/pay/card')
    m3.range('/', range_end=b'0', token=bob)
    for member, user in (m1, 'ann'), (m2, 'ann'), (m3, 'bob'):
        member.audit_events(user=user, outcome='applied')
    end = mark()
    answer = Answer(quiet, end)
    TAP.equal(
        (answer.short, answer.rows),
        (
            (0, '2 users', '2 users'),
            {
                'ann': ('0', '0', '2', '1', 'm1,m2'),
                'bob': ('1', '0', '1', '1', 'm3'),
                'sso:u1': (answer.rows['sso:u1'][0], '1', '0', '0', '0', 'm2'),
            },
        ),
        'the table has the readers and writers of all members',
    )
    TAP.ok(
        'Eve' in answer.text and '\x1b' not in answer.text,
        'it shows a label, without control characters',
        answer,
    )
    TAP.equal(
        [
            (event['member'], event['user'], event['rpc'])
            for line in Answer(quiet, end, '-e', '-oreads').text.split('\n')
            if line[:1] == '{' and (event := json.loads(line))
        ],
        [('m2', 'sso:u1', 'KV/Range'), ('m3', 'bob', 'KV/Range')],
        '--events lists the events of all members in the order of time',
    )
    check(
        Answer(begin, quiet, prefix='/'),
        (1, 'unknown', '1 user'),
        'm2 from %s to %s: reads of this prefix were not audited, only those of /pay/,/hr/'
        % (begin, quiet),
        'reads of a wider prefix than the audited one are unknown',
    )
    TAP.equal(
        Answer(begin, quiet, '--only=changes', prefix='/other/').short,
        (0, None, 'nobody'),
        '--only=changes needs no audit of reads',
    )
    return begin, quiet


def test_files(begin, end):
    """Nobody has used the prefix in this period."""
    m1, m2, m3 = cluster
    with open(m2.audit_path) as file:
        lines = file.readlines()
    at = next(i for i, line in enumerate(lines) if '/shop/a' in line)
    older, newer = claviger.path('audit.1.gz'), claviger.path('audit.0')
    with gzip.open(older, 'wt') as file:
        file.writelines(lines[:at])
    claviger.write('audit.0', ''.join(lines[at:]) + '{"seq":')
    others = [m1.audit_path, m3.audit_path]
    TAP.equal(
        Answer(begin, end, files=[newer, *others, older, older]).short,
        NOBODY,
        'rotated files may be compressed, in any order, and given twice',
    )
    hashless = lambda line: re.sub(r',"hash":"\w+"', '', line)
    for name, files, pattern in (
        ('a missing member', others, 'm2 from .*its files are missing'),
        ('a missing older file', [newer, *others], 'm2 from'),
        ('a missing newer file', [older, *others], 'm2 from'),
        ('a removed line', lambda l: l[:at] + l[at + 1 :], 'damaged: '),
        (
            'an altered line',
            lambda l: [line.replace('/shop/a', '/shop/b') for line in l],
            'damaged: .*line %d' % (at + 1),
        ),
        ('a log without hashes', lambda l: map(hashless, l), 'unverified: '),
        ('a file that is no log', lambda l: ['{"seq":1,"time":"1"}\n'], 'm2'),
    ):
        check(
            Answer(
                begin,
                end,
                files=variant(m2, files) if callable(files) else files,
            ),
            UNKNOWN,
            pattern,
            name + ' makes the answer unknown',
        )
    check(
        Answer('2001-01-01', end),
        UNKNOWN,
        'm3 from 2001.*its log begins later',
        'the time before the logs is unknown',
    )
    check(
        Answer(begin, '2999-01-01', prefix='/hr/'),
        (1, 'unknown, but at least 1 user', 'unknown'),
        'm3 from .* to 2999.*newer file is missing',
        'the time after the last checkpoint is unknown',
    )


def test_lagging_revocation():
    """The member that revokes a lease does not know its key yet."""
    leader = cluster.leader()
    follower = cluster.followers()[0]
    lease, token = leader.grant_lease(), leader.add_user('late')
    connection = Connection(follower.port)
    Call(connection, 'KV/Range', token, key=b'k').next()
    held = follower.points.arm(*claviger.HOLD)
    leader.put('/pay/leased', '1', lease=lease)
    call = Call(connection, 'Lease/LeaseRevoke', token, ID=lease)
    (decision,) = follower.audit_events(user='late', rpc='Lease/LeaseRevoke')
    assert 'first_key' not in decision
    follower.points.disarm(held)
    call.next()
    follower.audit_events(user='late', outcome='applied')
    TAP.equal(
        [
            'late' in Answer(decision['time'], mark(), prefix=prefix).rows
            for prefix in ('/pay/', '/hr/')
        ],
        [True, False],
        'a revocation changes the keys that it has really deleted',
    )


def test_watch():
    stream = Stream(claviger.Client(cluster[0], token=cluster[0].add_user('w')))
    stream.create(key=b'/hr/watched')
    begin = mark()
    cluster[1].put('/hr/watched', '1')
    assert stream.get().events
    stream.close()
    TAP.ok(
        'w' in Answer(begin, mark(), prefix='/hr/').rows,
        'a watch from before the period counts',
    )


def test_interruptions():
    member = cluster[2]

    def restart():
        member.restart()

    def crash():
        member.kill9()
        member.start()

    def run_without_audit():
        member.stop()
        configure(member, None)
        member.start().stop()
        configure(member)
        member.start()

    def hide_run_without_audit():
        """The first authenticator never learns of the module."""
        member.stop()
        configure(member, None)
        member.start().get('/pay/card')
        first = claviger.auxiliary(member, 'authentica')
        os.kill(first, signal.SIGSTOP)
        configure(member)
        claviger.reload(member)
        kill_authenticator()

    def kill_before_checkpoints():
        """The same, but the first authenticator has not even begun its work."""
        member.stop()
        configure(member, None)
        position = os.path.getsize(member.log)
        member.points.arm(*EARLY_STOP)
        member.start()
        claviger.wait_for(
            lambda: EARLY_STOP[0] in member.log_since(position), 'the stop'
        )
        configure(member)
        claviger.reload(member)
        kill_authenticator()

    def reload_before_authenticator():
        """There is none until the member has a leader."""
        cluster.stop()
        configure(member, None)
        member.launch()
        cluster.wait(lambda: member.state() == 'waiting', 'a member that waits')
        configure(member)
        claviger.reload(member)
        assert not claviger.auxiliary(member, 'authentica')
        cluster.start()

    def reload_with(*all_options):
        for options in *all_options, CLASSES + ' reads=/pay/,/hr/':
            configure(member, options)
            claviger.reload(member)
            # a request shows that the authenticator has the new settings
            member.login('root', claviger.ROOT_PASSWORD)

    def kill_authenticator():
        with audit.checkpoint(member.audit_path, 'start'):
            os.kill(claviger.auxiliary(member, 'authentica'), signal.SIGKILL)

    def lose_event():
        """A directory takes the place of the file."""
        os.rename(member.audit_path, member.audit_path + '.away')
        os.mkdir(member.audit_path)
        member.put('/pay/hidden', '1')
        assert claviger.wait_until(
            lambda: claviger.metric(member, 'claviger_audit_lost_total') == 2
        )
        os.rmdir(member.audit_path)
        os.rename(member.audit_path + '.away', member.audit_path)

    crashed = 'a process crashed, or the server ran without this log'
    for name, cause, short, problem in (
        ('a restart', restart, NOBODY, None),
        (
            'a reload that keeps the prefix',
            lambda: reload_with(CLASSES + ' reads=/p'),
            NOBODY,
            None,
        ),
        ('a crash', crash, UNKNOWN, crashed),
        (
            'the death of the authenticator',
            kill_authenticator,
            UNKNOWN,
            crashed,
        ),
        ('a run without the audit', run_without_audit, UNKNOWN, crashed),
        ('a start without it', hide_run_without_audit, UNKNOWN, crashed),
        ('an early death', kill_before_checkpoints, UNKNOWN, crashed),
        ('an early reload', reload_before_authenticator, UNKNOWN, crashed),
        ('a reload without it', lambda: reload_with(None), UNKNOWN, crashed),
        (
            'another filter',
            lambda: reload_with(CLASSES + ' reads=/hr/'),
            (1, 'unknown', 'nobody'),
            'reads of this prefix were not audited',
        ),
        (
            'other classes',
            lambda: reload_with('only=logins reads=/pay/'),
            (1, 'nobody', 'unknown'),
            'writes were not audited',
        ),
        ('a lost event', lose_event, UNKNOWN, 'events were lost'),
    ):
        begin = mark()
        cause()
        answer = Answer(begin, mark())
        TAP.ok(
            answer.short == short
            and not re.search('m[12] from', answer.text)
            and (
                not problem or re.search('m3 from .*: ' + problem, answer.text)
            ),
            '%s %s' % (name, 'leaves a gap' if problem else 'leaves no gap'),
            answer,
        )
    TAP.equal(
        Answer(mark(), mark()).short, NOBODY, 'the time after a gap is known'
    )


def test_runbook():
    """The commands that need no other host."""
    shell = document.Shell()
    for member in cluster:
        shell.run(
            'mkdir -p audit/{0}; cp {1} audit/{0}'.format(
                member, member.audit_path
            )
        )
    command = document.blocks(
        'access/audit.md', 'Who read or changed a prefix'
    )[0]
    TAP.like(
        shell.attempt(
            command.replace('2027-01-07 09', '2001-01-01 09').replace(
                '2027-01-07 17', '2999-01-01 17'
            )
        ).stdout,
        'ann .*\nbob ',
        "the manual's command works",
    )
    who_could = document.blocks('runbooks.md', 'Who read or changed a prefix')[
        1
    ]
    TAP.equal(
        [
            # the text of an error is not a list
            isinstance(rows, list) and len(rows) > 0
            for statement in re.findall(r'(?s)sql "(.*?)"', who_could)
            for rows in [cluster[0].ask(statement.replace('2027', '2001'))]
        ],
        [True, True],
        "the runbook's statements work",
    )


def test_lagging_membership():
    """A follower writes checkpoints without ever having heard of a member."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    mark()
    held = follower.points.arm(*claviger.HOLD)
    added = leader.call(
        'Cluster/MemberAdd', peerURLs=['http://127.0.0.1:1'], isLearner=True
    ).member.ID
    times = [
        audit.take_checkpoints(each)
        for each in [follower] * 2 + [leader] + [follower] * 3
    ]
    leader.call('Cluster/MemberRemove', ID=added)
    mark()
    TAP.equal(
        [
            '%x from' % added in Answer(*period).text
            for period in (times[:2], times[-2:])
        ],
        [True, True],
        'a lagging member does not shorten the life of another',
    )
    follower.points.disarm(held)
    cluster.wait_applied()


def test_members():
    """A member that has left is not needed for later periods."""
    begin = mark()
    cluster.remove(cluster.add(learner=True))
    check(
        Answer(begin, mark(), prefix='/pay/unused/'),
        (1, 'unknown, but at least 1 user', 'unknown'),
        'added and removed again|[0-9a-f]{12} from',
        'a member that no checkpoint lists makes the answer unknown',
    )
    begin, gone = mark(), cluster[2]
    cluster.remove(gone, via=cluster.leader())
    middle = mark()
    end = mark()
    check(
        Answer(begin, end),
        UNKNOWN,
        'm3 from',
        'a former member has to be there',
    )
    check(
        Answer(middle, end),
        NOBODY,
        'assumed: m3 has served nobody',
        'but not after it has left, which the answer says',
    )


def test_previous_release():
    path = claviger.path('old.audit')
    old = claviger.Server(
        ['--modules=audit_log chain=on file=' + path],
        program=releases.previous_bindir() + '/claviger',
    ).start()
    old.get('/pay/card')
    old.stop()
    check(
        Answer('2001-01-01', '2999-01-01', files=[path]),
        (1, 'unknown, but at least 1 user', 'unknown'),
        'no checkpoints',
        'a file of release 3.0.0 shows its readers, but proves nothing',
    )


def test_arguments():
    for arguments in (
        'FILE',
        '-p a FILE',
        '-p a PERIOD',
        '-p a PERIOD /nowhere',
        '-p a -p b PERIOD FILE',
        '-p a --from yesterday --to 2027-01-01 FILE',
        '-p a --from 2027-01-02 --to 2027-01-01 FILE',
        '-p a --only all PERIOD FILE',
    ):
        words = arguments.replace('PERIOD', '-f 2027-01-01 -t 2027-01-02')
        status, text = claviger.tool(
            'clav_audit', *words.replace('FILE', __file__).split()
        )
        TAP.ok(
            status == 2 and re.fullmatch('clav_audit: .*\n', text),
            'clav_audit %s is refused with one line' % arguments,
            text,
        )


issuer = Issuer()
cluster = claviger.Cluster(
    3, issuer.args, points=[claviger.HOLD, EARLY_STOP], console=True
)
for member in cluster:
    member.audit_path = member.dir + '/audit'
    configure(member)
cluster.start().enable_auth()
test_files(*test_answers())
test_lagging_revocation()
test_watch()
test_interruptions()
test_runbook()
test_lagging_membership()
test_members()
if claviger.LONG:
    test_previous_release()
test_arguments()
TAP.done()
