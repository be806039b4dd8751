#!/usr/bin/python3
"""Help, man pages and completion have each option that a program parses, and
the examples work."""
import glob
import os
import re

import claviger
from claviger.deployment import document
from claviger.harness.terminal import Terminal

TAP = claviger.Tap()
URL = 'http://127.0.0.1:%d' % claviger.free_port()
SHELL = document.Shell(CLAVIGER_LISTEN_CLIENT_URLS=URL, ETCDCTL_ENDPOINTS=URL)
PROGRAMS = sorted(glob.glob(os.path.abspath(claviger.BINDIR) + '/clav*'))


def read(pattern):
    return ''.join(
        open(path).read()
        for path in glob.glob(os.path.join(claviger.TOP, pattern))
    )


def settings():
    return set(
        re.findall(
            r'^GUC_(?:STRING|INT|BOOL)\((\w+)',
            read('src/include/utils/guclist.h'),
            re.M,
        )
    )


def parsed_options(name):
    """From the source: the tables and letters for getopt, and comparisons with
    argv."""
    is_server = name == 'claviger'
    source = read(
        'src/backend/postmaster/main.c'
        if is_server
        else 'src/frontend/%s/*.*' % name.removeprefix('clav_')
    )
    if 'KEYOPTIONS_LONG' in source:
        source += read('src/frontend/common/keyoptions.h')
    found = {
        '--' + word
        for word in re.findall(r'\{"([\w-]+)",\s+\w+_argument', source)
    }
    found |= {
        '-' + c
        for c in ''.join(
            re.findall(r'getopt\w*\(argc, argv,\s+"(.*?)"', source)
        )
        if c.isalnum()
    }
    found |= set(re.findall(r'argv(?:\[\w+\])?, "(--?\w[\w-]*)"', source))
    for letters, words in re.findall(r'getopt .*-o (\S+) -l (\S+)', source):
        # a shell script
        found |= {'-' + c for c in letters if c.isalnum()} | {
            '--' + word.rstrip(':') for word in words.split(',')
        }
    for letters, words in re.findall(
        r"gnu_getopt\(\s+\S+\s+'(.*)',\s+'(.*)'", source
    ):
        # a Python script
        found |= {'-' + c for c in letters if c.isalnum()} | {
            '--' + word.rstrip('=') for word in words.split()
        }
    if is_server:
        found |= {'-h', '--help', '--version'} | {
            '--' + setting.replace('_', '-') for setting in settings()
        }
    return found


def items(page):
    """(term, text) of each item of a man page, without roff's escapes."""
    return re.findall(
        r'^\.TP.*\n(.*)\n(.*)',
        re.sub(r'\\f.|\\', '', open(SHELL.path(page)).read()),
        re.M,
    )


def test_pages():
    for name in map(os.path.basename, PROGRAMS):
        options = [
            item
            for item in items('share/man/man1/%s.1' % name)
            if item[0].startswith('-')
        ]
        listed = {
            flag
            for term, _ in options
            for flag in re.findall(r'(?:^|, )(-[\w-]+)', term)
        }
        TAP.equal(
            parsed_options(name) - listed,
            set(),
            name + ': the help lists each option that is parsed',
        )
        TAP.equal(
            listed - parsed_options(name),
            set(),
            name + ': the help lists no option that is not parsed',
        )
        TAP.equal(
            [term for term, text in options if not text],
            [],
            name + ': each option in the help has a description',
        )
        TAP.ok(
            name in SHELL.run(name + ' --version'),
            name + " --version prints the program's name",
        )
    TAP.equal(
        {
            term.split()[0]
            for term, _ in items('share/man/man5/claviger.conf.5')
        },
        settings() - {'data_dir', 'config_file'},
        'claviger.conf(5) documents exactly the settings that the file accepts',
    )
    TAP.equal(
        SHELL.attempt('mandoc -Tlint -Wwarning share/man/*/*').stdout,
        '',
        'mandoc reports no warnings for the man pages',
    )


def example(name):
    """Examples that name files of the machine are left out."""
    return ''.join(
        block
        for block in document.blocks('man/' + name, 'Examples:')
        if not re.search(' /(var|srv|etc|backup)/', block)
    )


def test_examples():
    SHELL.run(example('clav_ctl') + example('claviger'))
    SHELL.run(
        'cat >data/claviger.conf; clav_ctl start -D data -l server.log',
        example('claviger.conf'),
    )
    SHELL.run(
        'umask 077; echo new >pw; etcdctl user add root:old; etcdctl del /app/x'
    )
    for name in (
        'clav_bench',
        'clav_dump',
        'clav_restore',
        'clav_module',
        'clav_logdump',
    ):
        TAP.ok(
            SHELL.run(example(name)),
            name + ': the examples of the man page work',
        )
    SHELL.run('clav_ctl stop -D data')


# | stands for the key Tab; the rest of its word is what the shell must add
COMPLETIONS = [
    'clav_ctl resc|ue',
    'clav_ctl stop -m i|mmediate',
    'clav_ctl stop --mode=f|ast',
    'clav_ctl start -D some|-dir',
    'clav_ctl start -D d -- --max-lear|ners',
    'clav_ctl start -- --log-level d|ebug',
    'claviger --auto-tls=t|rue',
    'claviger --auto-tls --na|me',
    'claviger --cert-file some-f|ile',
    'clav_dump -s some-f|ile',
    'clavsql --sslmode r|equire',
    'clav_module auth_file a=b lo|gin',
    'clav_follow k|eep-leases',
    'clav_check -D some|-dir',
    'clav_logdump some-f|ile',
]
COMPLETIONS += [os.path.basename(path) + ' --vers|ion' for path in PROGRAMS]


def test_completion(argv, setup):
    terminal = Terminal(
        argv,
        {'HOME': SHELL.dir, 'XDG_DATA_DIRS': SHELL.path('share')},
        columns=200,
    )
    terminal.type('cd; %s; PS1=go""=\n' % setup)
    terminal.wait_for('go=', 120)
    for case in COMPLETIONS:
        # Control-A and Control-E put an echo around the completed line
        terminal.type(case.split('|')[0] + '\t\x01echo li""ne \x05 en""d\n')
        terminal.wait_for('line ')
        line = terminal.wait_for(' end') or ''
        terminal.wait_for('go=')
        TAP.equal(
            line.removesuffix(' end').rstrip('/='),
            case.replace('|', ''),
            '%s completes the word at the bar: %s' % (argv[0], case),
        )
    terminal.type('exit\n')
    terminal.end()


SHELL.run(
    '%s/src/tools/manual share 1.0 %s; mkdir some-dir; touch some-file'
    % (claviger.TOP, ' '.join(PROGRAMS))
)
test_pages()
test_examples()
test_completion(
    ['bash', '--norc'], '. /usr/share/bash-completion/bash_completion'
)
test_completion(
    ['zsh', '-f'],
    'bindkey -e; fpath+=~/share/zsh/vendor-completions; autoload compinit; compinit -uD',
)
TAP.done()
