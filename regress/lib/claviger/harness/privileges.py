"""What the machine allows a test to do.

Being root says little: in an ordinary container, root may neither mount a file
system, nor create a namespace, nor look into a sandboxed process.  Each
function asks the kernel.  If the answer is no, it reports a skip and returns
False.  `checks` names what is skipped, and is the subject of the reason: "a
full disk needs ...".
"""

import re
import subprocess

CAP_SYS_PTRACE = 19


def _succeeds(*command):
    return (
        subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True
        ).returncode
        == 0
    )


def may_inspect(tap, checks):
    """May the test read the memory and the descriptors of backends and of the
    signer, which are not dumpable?"""
    with open('/proc/self/status') as file:
        capabilities = int(re.search(r'CapEff:\s*(\w+)', file.read())[1], 16)
    return tap.requires(
        bool(capabilities >> CAP_SYS_PTRACE & 1),
        checks + ' needs CAP_SYS_PTRACE',
    )


def may_open_mappings(tap, checks):
    """May the test follow the links in /proc/PID/map_files?"""
    return tap.requires(
        _succeeds('sh', '-c', 'stat -L /proc/$$/map_files/*; exit'),
        checks + ' needs CAP_SYS_ADMIN',
    )


def may_trace(tap, checks):
    """May the test run a program under strace?"""
    return tap.requires(
        _succeeds('strace', '-o', '/dev/null', 'true'),
        checks + ' needs ptrace()',
    )


def may_mount(tap, checks, *options):
    """May the test mount a file system in a namespace that it creates with
    these further options of unshare(1)?"""
    return tap.requires(
        _succeeds(
            'unshare',
            '--mount',
            *options,
            'mount',
            '-t',
            'tmpfs',
            'probe',
            '/tmp',
        ),
        checks + ' needs mount() in a namespace (CAP_SYS_ADMIN)',
    )


def may_create_network(tap, checks, *options):
    """May the test create and configure a network namespace, with these further
    options of unshare(1)?"""
    return tap.requires(
        _succeeds(
            'unshare', '--net', *options, 'ip', 'link', 'set', 'lo', 'up'
        ),
        checks + ' needs a network namespace (CAP_SYS_ADMIN and CAP_NET_ADMIN)',
    )
