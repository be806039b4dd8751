#!/usr/bin/python3
"""Says who read or changed the keys of a prefix, from the files of audit_log.

    files --read_file()--> pieces --link()--> chains --judge()--> periods

A piece is a run of lines whose hashes fit, and a chain is made of pieces that
continue each other, so the files may come in any order.  Two checkpoints that
follow each other in a chain may vouch for the period between them.  All other
time is unknown, whatever the reason is (doc/internals/design/audit.md).

Times are kept as the server writes them, because those texts sort by time.
"""
import base64
import collections
import dataclasses
import datetime
import getopt
import gzip
import hashlib
import itertools
import json
import os
import re
import signal
import sys
import zlib

HELP = '''\
clav_audit shows from the audit logs who read or changed the keys of a prefix.

usage: clav_audit --prefix PREFIX --from TIME --to TIME [OPTIONS] FILE ...

Specify the audit files of all members, in any order.  They may be compressed
with gzip.

Options:
  -p, --prefix PREFIX  the keys to ask about
  -f, --from TIME      the beginning of the period, such as 2027-01-08 or
                       "2027-01-08 09:30+01:00"; UTC unless a zone is given
  -t, --to TIME        the end of the period
  -o, --only reads|changes  ask only one of the two questions
  -e, --events         print the matching events as JSON instead of a table, and
                       the answer to standard error
  -h, --help           show this help
  -V, --version        show the version

Exit status: 0 if the answer is complete, 1 if any part of it is unknown or a
file is damaged, 2 for invalid arguments or a file that cannot be opened.
'''

WATCHES_NOTE = '''\
(A watch has an event every ten minutes and at each reload.  One from shortly
before the period is counted too, because it may still have been running.)'''

# see contrib/audit_log/line.c
LINE = re.compile(rb'(\{"seq":(\d{1,20}),.*),"hash":"([0-9a-f]{64})"\}\n', re.S)
NO_HASH = b'0' * 64
# An event of a backend has an address before its rpc, so it is no checkpoint.
HEAD = re.compile(
    rb'\{"seq":\d+,"time":"([-:.\dTZ]+)"(,"rpc":"Control/Checkpoint")?'
)
# ROUND_MS of auditcheckpoint.c, and a margin
WATCH_ROUND = datetime.timedelta(minutes=11)
EARLIEST, LATEST = '0001-01-02T00:00:00.000Z', '9999-12-30T00:00:00.000Z'

# what a line may raise that is JSON, or nearly, but not an event
INVALID_EVENT = (
    ArithmeticError,
    AttributeError,
    LookupError,
    RecursionError,
    TypeError,
    ValueError,
)
# calls that continue to read after their event
WATCHES = {'Watch/Watch', 'Election/Observe', 'Election/Campaign', 'Lock/Lock'}
# calls whose events name no keys, because they concern all
READS_OF_ALL = {'Maintenance/Snapshot', 'Maintenance/Hash', 'Cluster/MemberAdd'}
# the columns of the table, by the question that they answer
COLUMNS = {'reads': ('reads', 'watches'), 'changes': ('writes', 'changes')}


@dataclasses.dataclass
class Query:
    prefix: bytes = None
    begin: str = None
    end: str = None
    questions: tuple = tuple(COLUMNS)
    lists_events: bool = False


@dataclasses.dataclass(slots=True)
class Checkpoint:
    """doc/reference/audit-events.md describes the fields."""

    member: str
    members: tuple  # of (id, name)
    removed_members: int
    reason: str
    since: str
    until: str
    lost: int
    watches_repeat: bool
    started: str
    previous_start: str
    # 'all' or 'prefix' if the reads of the prefix are recorded, or else None
    reads: str
    chosen: str  # the option "reads"
    has_writes: bool


@dataclasses.dataclass
class Tally:
    """The matching events of one user."""

    counts: collections.Counter = dataclasses.field(
        default_factory=collections.Counter
    )
    first: str = LATEST
    last: str = EARLIEST
    members: set = dataclasses.field(default_factory=set)

    def add(self, counts, first, last):
        self.counts.update(counts)
        self.first, self.last = min(self.first, first), max(self.last, last)


class Piece:
    """Lines of one file, each of which follows from the one before it."""

    def __init__(self, path, number=0, line=None):
        self.path = path
        self.number = number  # of the first line; 0: it begins the file
        self.first = self.last = line  # matches of LINE; None: no hashes
        self.checkpoints = []
        self.tallies = collections.defaultdict(Tally)
        self.suppressed = collections.Counter()
        self.events = []


def shifted(time, delta):
    return text_of(datetime.datetime.fromisoformat(time) + delta)


def text_of(moment):
    """A datetime as the server writes it.  Without a zone it is UTC."""
    if moment.tzinfo:
        moment = moment.astimezone(datetime.UTC).replace(tzinfo=None)
    return moment.isoformat(timespec='milliseconds') + 'Z'


def shown(text):
    """Clients choose names and labels, which must not control a terminal."""
    is_plain = text.isprintable() and re.fullmatch(r'[^\s"(]\S*( \S+)*', text)
    return text if is_plain else json.dumps(text)


# ---- events ----


def key_of(item, name):
    """The bytes of a member that auditjson.c wrote, or None."""
    if name + '_base64' in item:
        return base64.b64decode(item[name + '_base64'] + '==')
    return item[name].encode() if name in item else None


def touches(item, prefix, first='key', last=None):
    """Could the key or range of this object contain a key with the prefix?

    With `last`, the range includes its end.  A key that was cut stands for all
    keys that begin with it.
    """
    begin = key_of(item, first)
    if begin is None or (begin > prefix and not begin.startswith(prefix)):
        return False
    name = last or ('range_end' if key_of(item, 'range_end') else first)
    end = key_of(item, name)
    if item.get(name + '_is_cut') and prefix.startswith(end):
        return True
    if name == 'range_end':
        return end == b'\0' or end > prefix
    return end >= prefix


def accesses(event, prefix):
    """What a permitted request may do with the prefix: 'read' and 'write'."""
    found = {
        item['access']
        for item in event.get('keys', ())
        if touches(item, prefix)
        or ('lease' in item and touches(event, prefix, 'first_key', 'last_key'))
    }
    if event['rpc'] in READS_OF_ALL:
        found.add('read')
    if event['rpc'] == 'Migration/Follow' and event['class'] != 'reads':
        found.add('write')
    return found


def has_changed(event, prefix):
    """Does the result of a write show a change of the prefix, or allow one?"""
    items = {'applied': 'operations', 'unknown': 'attempted'}
    return any(
        item.get('deleted') != 0
        and (
            item['op'] in ('put', 'delete')
            and touches(item, prefix)
            or item['op'] == 'revoke'
            and (
                key_of(item, 'first_key') is None
                or touches(item, prefix, 'first_key', 'last_key')
            )
        )
        for item in event.get(items.get(event['outcome']), ())
    )


def columns_of(event, query):
    """The columns of the table in which an event counts."""
    columns = set()
    if 'outcome' in event and has_changed(event, query.prefix):
        columns.add('changes')
    if event.get('decision') == 'permitted' or event.get('enforced') is False:
        access = accesses(event, query.prefix)
        if 'read' in access:
            columns.add('watches' if event['rpc'] in WATCHES else 'reads')
        # with an error, a permitted change was not submitted
        if 'write' in access and ('error' not in event or 'enforced' in event):
            columns.add('writes')
    if event['time'] < query.begin:
        columns &= {'watches'}
    return columns & {c for each in query.questions for c in COLUMNS[each]}


def client_of(event):
    """The user, or what else is known.  No name is shown in parentheses."""
    if event.get('user') is not None:
        return shown(event['user'])
    if 'unproved' in event:
        return '(unproved: %s)' % shown(event['unproved'])
    return '(no user, from %s)' % shown(event['address'])


def parse_checkpoint(event, prefix, known={}):
    """`known` lets a year of checkpoints share their lists of members."""
    members = tuple(event['members'].items())
    classes = set(event['classes'])
    chosen = event['reads'].encode(errors='surrogateescape').split(b',')
    reads = None
    # a transaction that reads and writes has the class "writes"
    if classes >= {'reads', 'writes'}:
        reads = 'all'
    elif any(each and prefix.startswith(each) for each in chosen):
        reads = 'prefix'
    return Checkpoint(
        member=sys.intern(event['member']),
        members=known.setdefault(members, members),
        removed_members=int(event['removed_members']),
        reason=sys.intern(event['reason']),
        since=event.get('since'),
        until=shifted(event['until'], datetime.timedelta()),
        lost=int(event['lost']),
        watches_repeat=event.get('watches_repeat', False),
        started=sys.intern(event['started']),
        previous_start=event.get('previous_start'),
        reads=reads,
        chosen=sys.intern(event['reads']),
        has_writes='writes' in classes,
    )


# ---- files ----


def follows(line, before):
    """Is the hash of a line right, given the hash of the line before it?"""
    return hashlib.sha256(before + line[1]).hexdigest().encode() == line[3]


class Log:
    """What the files say about a query."""

    def __init__(self, query):
        self.query = query
        self.watched_since = shifted(query.begin, -WATCH_ROUND)
        self.pieces = []
        self.labels = {}  # user: (time, label)
        self.faults = []

    def read_file(self, path):
        """Add the pieces of a file.  Raises OSError if it cannot be opened."""
        with open(path, 'rb') as file:
            is_compressed = file.peek(2)[:2] == b'\x1f\x8b'
            try:
                self.read_lines(
                    path, gzip.open(file) if is_compressed else file
                )
            except (OSError, EOFError, zlib.error) as error:
                self.faults.append('%s: %s' % (path, error))

    def read_lines(self, path, lines):
        piece, unhashed = None, Piece(path)
        self.pieces.append(unhashed)
        for number, text in enumerate(lines, 1):
            # lines of the server log, and one that is still being written
            if not (head := HEAD.match(text)) or not text.endswith(b'\n'):
                continue
            if not (line := LINE.fullmatch(text)):
                unhashed.number = unhashed.number or number
            elif piece and follows(line, piece.last[3]):
                piece.last = line
            else:
                piece = Piece(path, number if piece else 0, line)
                self.pieces.append(piece)
            try:
                self.take_event(piece if line else unhashed, text, head)
            except INVALID_EVENT:
                # Such a line may hide anything, so its chain ends before it.
                if line:
                    piece.checkpoints.append(None)
                    self.faults.append(
                        '%s, line %d: not a valid event' % (path, number)
                    )

    def take_event(self, piece, text, head):
        """Note what a line says.  Most lines need not be parsed."""
        query, time = self.query, head[1].decode()
        is_in_period = self.watched_since <= time <= query.end
        if not (is_in_period or head[2] or b',"label":' in text):
            return
        event = json.loads(text.decode(errors='surrogateescape'))
        if head[2]:
            piece.checkpoints.append(parse_checkpoint(event, query.prefix))
        if 'label' in event:
            self.note_label(event)
        if not is_in_period or 'rpc' not in event:
            return
        if event['rpc'] == 'Control/Suppressed' and 'permitted' in event:
            piece.suppressed[client_of(event)] += int(event['permitted'])
        if columns := columns_of(event, query):
            piece.tallies[client_of(event)].add(columns, time, time)
            if query.lists_events:
                piece.events.append(event)

    def note_label(self, login):
        """Keep the user's last label before the end of the period."""
        user = shown(login.get('user') or login['name'])
        known = self.labels.get(user, (EARLIEST,))
        if known[0] <= login['time'] <= self.query.end:
            self.labels[user] = login['time'], shown(login['label'])

    def link(self):
        """Return the chains, each as a list of pieces."""
        longest, chains = {}, []
        for piece in self.pieces:
            if piece.first:
                # a file may have been copied twice, and have grown meanwhile
                longest[piece.first[0]] = max(
                    longest.get(piece.first[0], piece),
                    piece,
                    key=lambda each: int(each.last[2]),
                )
            elif piece.number:
                chains.append([piece])
        ends = collections.defaultdict(list)  # by the number of the last line
        for piece in sorted(longest.values(), key=lambda p: int(p.first[2])):
            open_chains = ends[int(piece.first[2]) - 1]
            for chain in open_chains:
                if follows(piece.first, chain[-1].last[3]):
                    open_chains.remove(chain)
                    break
            else:
                chains.append(chain := [])
                if piece.number and not is_origin(piece):
                    self.faults.append(
                        '%s, line %d: this line was altered, or lines before it are missing'
                        % (piece.path, piece.number)
                    )
            chain.append(piece)
            ends[int(piece.last[2])].append(chain)
        return chains


def is_origin(piece):
    """Does a piece begin with the first line that its log ever had?"""
    return piece.first is not None and follows(piece.first, NO_HASH)


def checkpoints_of(chain):
    """The checkpoints that can be trusted, and None where a chain is cut."""
    found = [each for piece in chain for each in piece.checkpoints]
    if not chain[0].first:
        return []
    # events that follow a checkpoint in time may precede it in the log
    return found if is_origin(chain[0]) else found[1:]


# ---- periods ----


def judge(checkpoints, question):
    """Yield (member, begin, end, problem) for the periods of one chain.

    The problem is None if the log of the period answers the question.
    """
    round_began = None  # since then, all watches have had an event
    for before, after in itertools.pairwise([None] + checkpoints):
        problem = 'cut'
        if before and after and before.member == after.member:
            problem = problem_between(before, after, question, round_began)
            yield after.member, before.until, after.until, problem
        if after and after.watches_repeat:
            round_began = after.until
        elif problem:
            round_began = None


def problem_between(before, after, question, round_began):
    """Why two checkpoints do not vouch for the time between them, or None."""
    was_stopped = (
        before.reason == 'stop' and after.previous_start == before.started
    )
    ends = [after] if was_stopped else [before, after]
    if not was_stopped and (after.since is None or after.since > before.until):
        return 'a process crashed, or the server ran without this log'
    if after.lost:
        return 'events were lost or suppressed'
    if after.removed_members - before.removed_members > len(
        dict(before.members).keys() - dict(after.members).keys()
    ):
        return 'another member was added and removed again'
    if question == 'changes':
        if not all(end.has_writes for end in ends):
            return 'writes were not audited'
    elif not ends[0].reads or not ends[-1].reads:
        chosen = next(end.chosen for end in ends if not end.reads)
        return 'reads of this prefix were not audited' + (
            ', only those of ' + shown(chosen) if chosen else ''
        )
    elif ends[0].reads != ends[-1].reads:
        return 'the choice of audited reads was changing'
    elif not was_stopped and (
        round_began is None or after.until > shifted(round_began, WATCH_ROUND)
    ):
        return 'a watch from an earlier time may have been running'
    return None


def memberships(checkpoints):
    """For each member's id, its name and the time in which it may have served:
    from before a checkpoint lists it until one no longer does.

    A member that is cut off continues to list itself, and does not list a new
    one.  So a change counts only when it shows in one member's checkpoints.
    """
    ordered = sorted(
        (each for each in checkpoints if each.members), key=lambda c: c.until
    )
    times = [EARLIEST, *(each.until for each in ordered), LATEST]
    found = {each.member: ('', EARLIEST, LATEST) for each in checkpoints}
    begins, removals, latest = {}, {}, {}
    for i, checkpoint in enumerate(ordered):
        before = latest.get(checkpoint.member, checkpoint)
        latest[checkpoint.member] = checkpoint
        listed, known = dict(checkpoint.members), dict(before.members)
        for member, name in checkpoint.members:
            begins.setdefault(member, times[i])
            if member not in known and before.reason != 'stop':
                begins[member] = min(begins[member], before.until)
            name = name or found.get(member, [''])[0]
            found[member] = name, begins[member], times[i + 2]
        for member in known.keys() - listed.keys():
            removals.setdefault(member, checkpoint.until)
    return {
        member: (
            shown(name or member),
            begin,
            max(end, removals.get(member, end)),
        )
        for member, (name, begin, end) in found.items()
    }


def silent_departures(checkpoints, members, end):
    """Notes on the members that have left without a recorded stop.  A member
    that is cut off does not learn of its removal, and serves its old data."""
    last = {c.member: c for c in sorted(checkpoints, key=lambda c: c.until)}
    return [
        'assumed: %s has served nobody since its removal, before %s'
        % (name, left)
        for member, (name, _, left) in members.items()
        if left < end and (member not in last or last[member].reason != 'stop')
    ]


def gaps(periods, begin, end, origin):
    """Yield (begin, end, problem) for what one member's periods leave unknown.

    origin is the time at which the member's log began, if the files show that.
    Periods overlap if a clock was set back.  Then any problem counts.
    """
    reached = begin
    for first, last, problem in sorted(periods):
        if reached < min(first, end):
            yield reached, first, (
                'its log begins later'
                if first == origin
                else 'lines are missing, damaged, or of release 3.0'
            )
        if problem and first < end and last > begin:
            yield first, last, problem
        reached = max(reached, last)
    if reached < end:
        yield reached, end, (
            'a newer file is missing, or the next checkpoint is not written yet'
            if periods
            else 'its files are missing, or have no checkpoints for a period'
        )


def unknowns(chains, members, question, query):
    """The lines that say for which members and times a question stays open."""
    if not members:
        return ['the files have no checkpoints with hashes']
    periods, origins = collections.defaultdict(list), {}
    for chain in chains:
        checkpoints = checkpoints_of(chain)
        for member, *period, problem in judge(checkpoints, question):
            periods[member].append((*period, problem or ''))
        if (
            is_origin(chain[0])
            and checkpoints[:1]
            and (first := checkpoints[0])
        ):
            origins.setdefault(first.member, first.until)
    lines = []
    for member, (name, joined, left) in members.items():
        begin, end = max(query.begin, joined), min(query.end, left)
        merged = []
        for first, last, problem in gaps(
            periods[member], begin, end, origins.get(member)
        ):
            if merged and merged[-1][1:] == (first, problem):
                first = merged.pop()[0]
            merged.append((first, last, problem))
        lines += [
            '%s from %s to %s: %s'
            % (name, max(first, begin), min(last, end), problem)
            for first, last, problem in merged
            if begin < end
        ]
    return sorted(lines)


# ---- the answer ----


def name_of(chain, members):
    """The member that wrote a chain, or else the name of its file."""
    for piece in reversed(chain):
        for each in filter(None, reversed(piece.checkpoints)):
            if each.member in members:
                return members[each.member][0]
    return chain[0].path


def print_table(tallies, labels, query):
    columns = [c for question in query.questions for c in COLUMNS[question]]
    rows = [['user', 'label', *columns, 'first', 'last', 'members']] + [
        [user, labels.get(user, '  ')[1]]
        + [str(tally.counts[column]) for column in columns]
        + [tally.first, tally.last, ','.join(sorted(tally.members))]
        for user, tally in sorted(tallies.items())
    ]
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        print('  '.join(map(str.ljust, row, widths)).rstrip())
    if any(tally.counts['watches'] for tally in tallies.values()):
        print(WATCHES_NOTE)
    print()


def summary(tallies, question, is_complete):
    """The users who are known to have read, or changed, in a few words."""
    n = sum(
        any(tally.counts[column] for column in COLUMNS[question])
        for tally in tallies.values()
    )
    users = '%d user%s' % (n, 's' * (n != 1))
    if is_complete:
        return users if n else 'nobody'
    return 'unknown, but at least ' + users if n else 'unknown'


def answer(log, query):
    """Print the answer, and return whether it is complete."""
    chains = log.link()
    checkpoints = [c for chain in chains for c in checkpoints_of(chain) if c]
    members = memberships(checkpoints)
    tallies, events = collections.defaultdict(Tally), []
    notes = silent_departures(checkpoints, members, query.end)
    for chain in chains:
        name, suppressed = name_of(chain, members), collections.Counter()
        for piece in chain:
            for user, part in piece.tallies.items():
                tallies[user].add(part.counts, part.first, part.last)
                tallies[user].members.add(name)
            events += [{'member': name, **event} for event in piece.events]
            suppressed += piece.suppressed
        notes += [
            'suppressed: %d events of %s on %s' % (n, user, name)
            for user, n in suppressed.items()
        ]
        if not chain[0].first:
            notes.append(
                'unverified: %s has lines without a hash, from line %d on'
                % (chain[0].path, chain[0].number)
            )
    for event in sorted(events, key=lambda event: event['time']):
        print(json.dumps(event, separators=',:'))
    if tallies and not query.lists_events:
        print_table(tallies, log.labels, query)
    lines = ['period: from %s to %s' % (query.begin, query.end)]
    is_complete = not log.faults
    for question in query.questions:
        open_parts = unknowns(chains, members, question, query)
        is_complete &= not open_parts
        lines.append(
            '%s: %s' % (question, summary(tallies, question, not open_parts))
        )
        lines += ['  ' + line for line in open_parts]
    lines += notes + ['damaged: ' + fault for fault in log.faults]
    print(*lines, sep='\n', file=sys.stderr if query.lists_events else None)
    return is_complete


# ---- the command line ----


def fail(message):
    print('clav_audit: ' + message, file=sys.stderr)
    sys.exit(2)


def parse_time(text):
    try:
        time = text_of(datetime.datetime.fromisoformat(text))
    except (ValueError, OverflowError):
        fail('"%s" is not a time; write it like "2027-01-08 09:30"' % text)
    return min(max(time, EARLIEST), LATEST)


def parse_arguments():
    """Return the query and the files."""
    query = Query()
    try:
        options, paths = getopt.gnu_getopt(
            sys.argv[1:],
            'p:f:t:o:ehV',
            'prefix= from= to= only= events help version'.split(),
        )
    except getopt.GetoptError as error:
        fail('%s; try --help' % error)
    for option, value in options:
        match option:
            case '-p' | '--prefix' if query.prefix is None:
                query.prefix = os.fsencode(value)
            case '-p' | '--prefix':
                fail('ask about one prefix at a time')
            case '-f' | '--from':
                query.begin = parse_time(value)
            case '-t' | '--to':
                query.end = parse_time(value)
            case '-o' | '--only' if value in COLUMNS:
                query.questions = (value,)
            case '-o' | '--only':
                fail('--only must be "reads" or "changes"')
            case '-e' | '--events':
                query.lists_events = True
            case '-h' | '--help':
                sys.exit(print(HELP, end=''))
            case '-V' | '--version':
                sys.exit(print('clav_audit @VERSION@'))
    if None in (query.prefix, query.begin, query.end) or not paths:
        fail('--prefix, --from, --to and a file are required; try --help')
    if query.begin >= query.end:
        fail('--from must be earlier than --to')
    return query, paths


def main():
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    sys.stdout.reconfigure(errors='backslashreplace')
    query, paths = parse_arguments()
    log = Log(query)
    for path in paths:
        try:
            log.read_file(path)
        except OSError as error:
            fail('%s: %s' % (path, error.strerror))
    return 0 if answer(log, query) else 1


sys.exit(main())
