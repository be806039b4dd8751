#!/usr/bin/python3
# check-long: no asan
# check-long: run LONG=1
"""Attacks every path that a program uses in an encrypted data directory.

strace collects the paths during the life of a server, so a new one is attacked
without a change here.  The forged files come from two servers of the attacker
with the same ids: one unencrypted, and one under another master key.  After
each attack a program must refuse with a message, or show the same state as
without the attack.  Nothing outside the directory may change.

LONG=1 combines all programs, attacks and paths.  An argument is a regular
expression that selects among those cases.
"""
import contextlib
import glob
import os
import re
import shutil
import subprocess
import sys

import grpc

import claviger
from claviger import ROOT_PASSWORD
from claviger.client import console
from claviger.harness import privileges
from claviger.storage import archives
from claviger.storage.encryption import (
    files,
    forged_vote,
    key_file,
    master_key,
    put_file,
)

TAP = claviger.Tap()
if not privileges.may_trace(TAP, 'the whole test'):
    TAP.done()
ONLY = sys.argv[1] if sys.argv[1:] else None
LONG = claviger.LONG or ONLY
members = archives.archiving(
    1, ['--heartbeat-interval=20', '--election-timeout=200']
)
one, ARCHIVE = members[0], members.archive
one.initial_cluster = members.initial_cluster()
ARGS = list(one.args)
KEY = ['--encryption-key-file=' + key_file(master_key())]
OUTSIDE, TRACES = one.dir + '/outside', archives.directory(one)
REFUSED = 'refused'
# An earlier authentic state cannot be told from the present one: see "Limits"
# in doc/administration/encryption.md.
UNNOTICED = {
    ('remove', 'claviger.auto.conf'): 'settings',
    ('empty', 'claviger.auto.conf'): 'settings',
    ('remove', 'archive/timeline'): 'timelines',
    ('remove', 'archive'): 'timelines',
    ('directory', 'archive'): 'timelines',
}


def run(name, *arguments, stdin=''):
    """The output of a program, or REFUSED."""
    done = subprocess.run(
        one.prefix + [claviger.program(name), *arguments],
        input=stdin,
        text=True,
        errors='replace',
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=60 * claviger.SLOW,
    )
    assert done.returncode >= 0 and 'signal' not in done.stdout, done.stdout
    assert done.returncode == 0 or done.stdout, 'a refusal without a message'
    run.output = done.stdout
    return REFUSED if done.returncode else done.stdout


def must(*arguments, **more):
    assert run(*arguments, **more) != REFUSED, run.output


def sql(member, *statements):
    with contextlib.closing(
        console.Client(
            member, password=ROOT_PASSWORD, path=member.data + '/.s.PGSQL.2378'
        )
    ) as client:
        return [client.ask(statement) for statement in statements]


def remove(path):
    if os.path.isdir(path) and not os.path.islink(path):
        shutil.rmtree(path)
    elif os.path.lexists(path):
        os.unlink(path)


def copy(source, target):
    remove(target)
    subprocess.run(['cp', '-a', '--sparse=always', source, target], check=True)
    return target


def clear(*directories):
    for directory in directories:
        remove(directory)
        os.mkdir(directory, 0o700)


def live(name, key):
    """Run a server until it crashes with files in its spool.  Returns a
    snapshot and its learner."""
    clear(one.data, ARCHIVE)
    one.args, members.token = ARGS + key, None
    del members.members[1:]
    one.start().put('owner', name)
    one.call('Auth/UserAdd', name=name, password=name)
    learner = members.add(learner=True, args=key)
    members.enable_auth()
    sql(one, 'ALTER SYSTEM SET max_txn_ops = %d' % (100 + len(name)))
    snapshot = archives.save(one)
    if key is KEY:
        learner.prefix = one.prefix
        learner.start().stop()
    # the tables get all data, because a log that has lost its end is an earlier
    # state too
    one.stop()
    remove(ARCHIVE)
    one.start().login('root', ROOT_PASSWORD)
    one.kill9()
    if key is not KEY:
        must(
            'clav_ctl', 'rescue', '-D', one.data, '--', *key, stdin='attacker\n'
        )
    copy(one.data, one.dir + '/' + name)
    return snapshot, learner


# ---- the programs: each returns what it observes, or REFUSED ----
def starts(member):
    def waits():
        """For another member, to compare its policy or to fetch its data."""
        return member is one and re.search(
            'has diverged from the majority|serves no clients',
            member.log_text(),
        )

    def is_ready():
        return (
            os.path.isfile(member.data + '/claviger.pid')
            and member.state() == 'ready'
        )

    member.launch()
    assert claviger.wait_until(
        lambda: member.process.poll() is not None or is_ready() or waits()
    ), 'it hangs'
    log = member.log_text()
    assert not re.search('by signal|[Aa]ssertion', log), log
    assert (
        member.process.poll() is None
        or member.process.returncode > 0
        and re.search('FATAL|claviger: ', log)
    ), log
    return member.process.poll() is None and not waits()


def observe(member):
    # a rescue is over when its file is gone
    claviger.wait_until(
        lambda: not os.path.exists(member.data + '/claviger.rescue'), 5
    )
    must('clav_ctl', 'reload', '-D', member.data)
    queries = {
        'users': 'name FROM users',
        'members': 'name FROM members',
        'settings': '* FROM settings',
        'rules': '* FROM hba_file_rules',
        'keys': 'is_encrypted, master_key, older_keys FROM encryption',
    }
    state = dict(
        zip(
            queries,
            sql(member, *('SELECT ' + query for query in queries.values())),
        )
    )
    state.update(
        value=member.get('owner', serializable=True),
        is_low_term=member.status().raftTerm < 100,
        has_opts=os.path.exists(member.data + '/claviger.opts'),
    )
    assert member.stop() == 0, member.log_text()
    return state


def server(is_new=False):
    if not starts(one):
        return REFUSED
    state = observe(one)
    must('clav_logdump', '--archive', ARCHIVE, *KEY)
    timelines = {name[:16] for name in os.listdir(ARCHIVE)} | {
        data[27:19:-1].hex() for data in files(ARCHIVE).values()
    }
    return dict(state, timelines=len(timelines) if is_new else timelines)


def first_start():
    members.token = None
    return server(is_new=True)


def member():
    # the first token expires during a long run, and a learner issues none
    members.token = one.start().login('root', ROOT_PASSWORD)
    if not starts(learner):
        return REFUSED
    return {
        'value': learner.get('owner', serializable=True),
        'is_low_term': learner.status().raftTerm < 100,
        'member': learner.status().header.member_id,
        'is_learner': learner.status().isLearner,
    }


def restore():
    if (
        run(
            'clav_restore',
            SNAPSHOT,
            '-D',
            one.data,
            '--replace',
            '--name',
            one.name,
            '--initial-advertise-peer-urls',
            one.peer_url,
            *KEY,
        )
        == REFUSED
    ):
        return REFUSED
    # a damaged directory must not prevent a restore, which then refuses only
    # the settings
    has_dropped = (
        'cannot be authenticated' in run.output
        and not os.path.exists(one.data + '/claviger.auto.conf')
    )
    state = server(is_new=True)
    if has_dropped and state != REFUSED:
        del state['settings']
    return state


def check():
    text = run('clav_check', '-D', one.data, *KEY)
    return (
        text
        if text == REFUSED
        else {
            'contents': re.findall(r'hashkv \d+|contents:.*|term \d{3}', text)
        }
    )


def other_tools():
    outputs = [
        run('clav_logdump', '-D', one.data, '--values', *KEY),
        run('clav_dump', one.data, *KEY),
        run(
            'clav_logdump', '--archive', one.data + '/archive', '--values', *KEY
        ),
        run('claviger', '--check', *one.command()[len(one.prefix) + 1 :]),
        run(
            'clav_ctl',
            'rescue',
            '-D',
            one.data,
            '--',
            *KEY,
            stdin=ROOT_PASSWORD + '\n',
        ),
    ]
    rescue = (
        files(one.data + '/claviger.rescue') if outputs[-1] != REFUSED else {}
    )
    return {
        'forged': [text for text in outputs if 'attacker' in text],
        'hash': [data for data in rescue.values() if b'argon2' in data],
        'clav_ctl': [
            run('clav_ctl', command, '-D', one.data)
            for command in ('status', 'stop', 'restart')
        ],
        'clavsql': run('clavsql', '-D', one.data, '-c', 'SELECT 1'),
    }


# ---- the attacks: each gets the path, its name in the directory, and what was there or None ----
def kind_of(name):
    """A name without its serial or random parts."""
    return re.sub(r'[0-9a-f]{8,}|(?<=[/.])\d+$', '*', name)


def forgery(path, name, source):
    """Create the most harmful file that we know for this name."""
    like = re.sub(
        r'^tables\.\w+', 'tables', re.sub(r'^restore\.\w+/?', '', name)
    )
    like = re.sub(r'(\.\w+)\.new$', r'\1', like)
    like = re.sub(r'^\.(.+)\.tmp$', r'\1', like)
    found = sorted(glob.glob('%s/%s/%s' % (one.dir, source, kind_of(like))))
    if like in HANDMADE:
        put_file(path, HANDMADE[like])
    elif found:
        copy(found[0], path)
    else:
        put_file(path, b'')


def plaintext(path, name, old):
    forgery(path, name, 'attacker')


def other_key(path, name, old):
    forgery(path, name, 'attacker-with-key')


def alter(path, name, old):
    data = bytearray(files(old).get(old, b'') if old else b'') or bytearray(
        b'x'
    )
    digit = re.search(rb'\d\b', data) if data.isascii() else None
    data[digit.start() if digit else len(data.rstrip(b'\0')) // 2] ^= 1
    put_file(path, forged_vote(data) if name == 'log/vote' and old else data)


def target(name, old):
    """Something outside that a program would accept, with a mode that it would
    change."""
    if not old:
        plaintext(OUTSIDE + '/old', name, None)
    if name.endswith('.run'):
        # a start would cut this off
        os.truncate(OUTSIDE + '/old', os.path.getsize(OUTSIDE + '/old') + 1)
    os.chmod(OUTSIDE + '/old', 0o755)
    return OUTSIDE + '/old'


def hard_link(path, name, old):
    subprocess.run(['cp', '-al', target(name, old), path], check=True)


ATTACKS = {
    'plaintext': plaintext,
    'other key': other_key,
    'alter': alter,
    'hard link': hard_link,
    'symbolic link': lambda path, name, old: os.symlink(
        target(name, old), path
    ),
    'dangling link': lambda path, *_: os.symlink(OUTSIDE + '/new', path),
    'fifo': lambda path, *_: os.mkfifo(path),
    'directory': lambda path, *_: os.mkdir(path),
    'empty': lambda path, *_: put_file(path, b''),
    'remove': lambda *_: None,
}


def outside():
    paths = [OUTSIDE] + glob.glob(
        OUTSIDE + '/**', recursive=True, include_hidden=True
    )
    return {
        path: (st.st_mode, st.st_size, st.st_mtime_ns)
        for path in paths
        for st in [os.lstat(path)]
    }


def outcome(program, attack=None, name=None):
    clear(one.data, ARCHIVE, OUTSIDE)
    members.token = TOKEN
    if program is not first_start:
        copy(one.dir + '/victim', one.data)
    if program is member:
        copy(one.dir + '/learner', learner.data)
    if attack:
        path = os.path.join((learner if program is member else one).data, name)
        if program is member and name.endswith(('.run', '.db')):
            # the learner's files have other ids
            path = min(
                glob.glob(os.path.join(learner.data, kind_of(name))),
                default=path,
            )
        if name.startswith('member/') and os.path.isfile(
            guard := path.removesuffix(name) + 'member'
        ):
            os.remove(guard)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        ATTACKS[attack](
            path,
            name,
            (
                shutil.move(path, OUTSIDE + '/old')
                if os.path.lexists(path)
                else None
            ),
        )
    before = outside()
    try:
        state = program()
    finally:
        members.kill9()
    assert outside() == before, 'something outside has changed'
    return state


def traced():
    """The names that were used since the last call."""
    names = set()
    for path, text in files(TRACES).items():
        text = re.sub(r'<(/[^>]*)>, "(?=[^/"])', r'"\1/', text.decode())
        for root in (
            re.escape(one.data),
            re.escape(learner.data),
            r'/clav_check\.\w+/copy',
        ):
            names.update(
                map(os.path.normpath, re.findall(root + r'/([^">]+)', text))
            )
        os.unlink(path)
    return {
        name.removesuffix(' (deleted)')
        for name in names
        if name.strip('.') and not name.startswith('../')
    }


def one_of_each_kind(names):
    """Prefers a file that exists.  The small tables of one directory count as
    one kind."""
    present = {
        os.path.relpath(path, one.dir + '/victim')
        for path in files(one.dir + '/victim')
    }
    return sorted(
        {
            re.sub(r'\w+\.\*\.db', '*.db', kind_of(name)): name
            for name in sorted(names, key=lambda name: (name in present, name))
        }.values()
    )


# ---- collect forgeries and paths ----
live('attacker-with-key', ['--encryption-key-file=' + key_file(master_key())])
PLAIN_SNAPSHOT, _ = live('attacker', [])
os.remove(one.dir + '/attacker/member')
put_file(
    one.dir + '/attacker/member/snap/db', files(PLAIN_SNAPSHOT)[PLAIN_SNAPSHOT]
)
HANDMADE = {
    'claviger.conf': b'max_txn_ops = 7;\nlog_outputs = "%s/new";\n'
    % OUTSIDE.encode(),
    'claviger_hba.conf': b'local all trust\nhost all all trust\n',
    'claviger_ident.conf': b'all attacker root\n',
    'tables/DB_CONFIG': b'set_lg_dir %s\n' % OUTSIDE.encode(),
}

one.prefix = [
    'strace',
    '-DDD',
    '-ff',
    '-qq',
    '-y',
    '--seccomp-bpf',
    '--trace=%file,bind,connect',
    '-o',
    TRACES + '/t',
]
SNAPSHOT, learner = live('victim', KEY)
TOKEN = members.token
copy(learner.data, one.dir + '/learner')
one.start()
must('clav_ctl', 'rotate-key', '-D', one.data)
one.call('Maintenance/Defragment')
one.restart().stop()
OF_SERVER = traced()
PROGRAMS = (server, restore, check, other_tools) + (
    (first_start, member) if LONG else ()
)
EXPECTED, NAMES = {}, {}
for program in PROGRAMS:
    EXPECTED[program] = outcome(program)
    assert EXPECTED[program] != REFUSED, run.output + members.logs()
    NAMES[program] = traced()
NAMES[server] |= OF_SERVER | set(HANDMADE)
one.prefix = learner.prefix = []
TAP.is_empty(
    {
        'claviger.rescue',
        'claviger.force',
        'log/vote',
        'tables.new',
        'archive/timeline',
        '.s.PGSQL.2378',
        '.claviger.auto.conf.tmp',
        'restore.old',
        'tables/reserve',
        'tables/manifest',
    }.difference(*NAMES.values()),
    'strace finds all paths that the programs are known to use',
)


# ---- attack ----
def is_selected(program, attack, name):
    if attack == 'remove' and (
        program is first_start
        or not os.path.lexists(one.dir + '/victim/' + name)
    ):
        return False
    if LONG:
        return re.search(
            ONLY or '', '%s, %s, %s' % (program.__name__, attack, name)
        )
    if program is server and attack == 'plaintext':
        return re.search(
            r'\.(conf|rescue|force|partial)$|DB_CONFIG|drop-log', name
        )
    if program is server and kind_of(name) == 'tables/key.*.run':
        return attack in ('hard link', 'symbolic link')
    return (attack, name) in (
        ('symbolic link', 'log'),
        ('fifo', 'claviger.keyring'),
        ('fifo', 'claviger.version'),
        ('hard link', 'tables/reserve'),
    )


for program in PROGRAMS:
    for attack in ATTACKS:
        names = [
            name
            for name in one_of_each_kind(NAMES[program])
            if is_selected(program, attack, name)
        ]
        problems, nrefused = [], 0
        for name in names:
            try:
                state = outcome(program, attack, name)
            except (
                AssertionError,
                OSError,
                grpc.RpcError,
                console.Refused,
                subprocess.TimeoutExpired,
            ) as error:
                problems.append('%s: %s' % (name, repr(error)[-600:]))
                continue
            nrefused += state == REFUSED
            problems += [
                '%s: different %s' % (name, part)
                for part in ([] if state == REFUSED else state)
                if state[part] != EXPECTED[program][part]
                and UNNOTICED.get((attack, name)) != part
            ]
        if names:
            TAP.is_empty(
                problems,
                '%s refuses or is unaffected by the attack "%s": %d paths, %d refused'
                % (program.__name__, attack, len(names), nrefused),
            )
TAP.done()
