#!/usr/bin/python3
"""clav_ctl: init, start, status, reload, restart, stop."""
import os
import pathlib
import re
import signal
import socket
import tempfile

import claviger

TAP = claviger.Tap()
DIR = os.path.realpath(tempfile.mkdtemp(prefix='ctl-'))
DATA = DIR + '/data'
PORT = claviger.free_port()
URL = 'https://127.0.0.1:%d' % PORT
URLS = ['--listen-client-urls', URL, '--advertise-client-urls', URL]
IS_INSTALLED = 'CLAVIGER_BINDIR' in os.environ
ENVIRONMENT = {
    **claviger.SANITIZER_ENV,
    'CLAVIGER_LOG_FOR_PEOPLE': '1',
    **os.environ,
}


def ctl(*arguments, cwd=None, **environment):
    return claviger.run(
        os.path.abspath(claviger.program('clav_ctl')),
        *arguments,
        cwd=cwd,
        env={**ENVIRONMENT, **environment},
    )


def expect(arguments, want_status, pattern, **more):
    """Check the exit status and the output of clav_ctl, and return the output."""
    status, output = ctl(*arguments, **more)
    command = 'clav_ctl ' + ' '.join(arguments).replace(DIR + '/', '')
    TAP.like(output, pattern, '%s prints /%s/' % (command, pattern))
    TAP.equal(
        status, want_status, '%s exits with status %d' % (command, want_status)
    )
    return output


def etcdctl(arguments):
    return claviger.etcdctl(
        '--endpoints=' + URL,
        '--cacert',
        DATA + '/tls/ca.crt',
        '--cert',
        DATA + '/tls/root.crt',
        '--key',
        DATA + '/tls/root.key',
        *arguments.split(),
    )[1]


def test_usage():
    expect(['status', '-D', DATA], 3, 'no server is running')
    expect(['stop', '-D', DATA], 3, 'no server is running')
    expect(['frobnicate', '-D', DATA], 2, 'unknown command "frobnicate"')
    expect(['start'], 2, 'no data directory')
    expect(['start', '-D', DATA, 'x'], 2, 'after "--"')
    expect(['start', DATA], 2, 'use -D')
    for mistake in ['strat'], ['start', '--tsl'], ['--tsl']:
        expect(mistake, 2, r'\A.*\nTry "clav_ctl --help".*\n\Z')

    init = [
        'init',
        '-D',
        DIR + '/cluster',
        '--cluster',
        'a=localhost,b=localhost',
    ]
    expect(init, 0, 'is ready')
    expect(init, 1, 'admin already exists; use --add')
    expect(
        init[:2] + [DIR + '/members', '-C', DIR + '/configuration'] + init[3:],
        0,
        'is ready',
    )
    for command, directory in (
        ('start', 'cluster'),
        ('init', 'cluster'),
        ('start', 'members'),
    ):
        expect(
            [command, '-D', DIR + '/' + directory],
            1,
            "contains the directories of a cluster's members",
        )
    TAP.equal(
        sorted(os.listdir(DIR + '/cluster')),
        ['a', 'admin', 'b'],
        "no server is started in a directory that holds a cluster's members",
    )

    # A settings file of etcd names the data directory itself.
    pathlib.Path(DIR, 'etcd.yaml').write_text('data-dir: %s/other\n' % DIR)
    expect(
        ['start', '-D', DATA, '--', '--config-file', DIR + '/etcd.yaml'],
        1,
        'names the data directory .*other, not',
    )
    TAP.ok(
        not os.path.exists(DIR + '/other'),
        'no server is started if the settings file names another data directory',
    )


def test_init_and_start():
    # Most people type a relative name.  The settings must hold in any working
    # directory.
    shown = expect(
        ['init', '-D', 'data', '--tls'],
        0,
        'data directory %s is ready' % re.escape(DATA),
        cwd=DIR,
    )
    for (
        name
    ) in 'claviger.conf tls/ca.crt tls/ca.key tls/server.crt tls/server.key tls/root.crt tls/root.key'.split():
        TAP.ok(
            os.path.isfile(os.path.join(DATA, name)),
            name + ' is created by clav_ctl init --tls',
        )
    TAP.equal(
        claviger.run(
            'openssl',
            'verify',
            '-x509_strict',
            '-CAfile',
            DATA + '/tls/ca.crt',
            DATA + '/tls/server.crt',
        )[0],
        0,
        "the server's certificate passes a strict check",
    )
    TAP.equal(
        os.stat(DATA + '/tls/ca.key').st_mode & 0o777,
        0o600,
        "only the owner can read the CA's private key",
    )
    TAP.equal(
        os.stat(DATA).st_mode & 0o777,
        0o700,
        'only the owner can access the data directory',
    )
    expect(['init', '-D', DATA, '--tls'], 1, 'already contains certificates')

    expect(
        [
            'start',
            '-D',
            DATA,
            '-l',
            DIR + '/log',
            '--',
            *URLS,
            '--log-outputs',
            'default',
        ],
        0,
        r'server started \(process \d+\), listening on ' + re.escape(URL),
    )
    TAP.ok(
        not os.path.exists('default'),
        '--log-outputs default does not create a file named "default"',
    )
    expect(['start', '-D', DATA], 1, 'is already running')
    command = re.search(r'(?m)^  etcdctl (--endpoints=.*)$', shown)[1].replace(
        'localhost:2379', '127.0.0.1:%d' % PORT
    )
    TAP.like(
        claviger.etcdctl(*command.split())[1],
        'is healthy',
        'the etcdctl command that init prints connects to the server',
    )
    expect(['status', '-D', DATA], 0, 'ready, listening on https:')

    TAP.equal(
        etcdctl('user add root --no-password'),
        'User root created\n',
        'etcdctl can add a user with the generated certificates',
    )
    TAP.equal(
        etcdctl('auth enable'),
        'Authentication Enabled\n',
        "etcdctl can enable authentication with root's certificate",
    )
    TAP.equal(
        etcdctl('put a b'),
        'OK\n',
        "root's certificate can write after authentication is enabled",
    )


def test_reload():
    """A good change takes effect, a mistake changes nothing, and clav_ctl says
    which happened."""
    reload = ['reload', '-D', DATA]
    conf = pathlib.Path(DATA, 'claviger.conf')
    good = conf.read_text() + 'log_level = "debug";\n'
    conf.write_text(good)
    expect(reload, 0, r'\Asettings reloaded\n\Z')
    conf.write_text(good + 'max_txn_ops = 7;\n')
    expect(reload, 0, 'these changes require a restart: max_txn_ops$')
    conf.write_text(good + 'max_txn_ops = "many";\n')
    expect(reload, 1, r'not reloaded: .*claviger\.conf:\d+: .*max_txn_ops')
    TAP.equal(
        etcdctl('get a'),
        'a\nb\n',
        'the server keeps serving after a reload with an invalid setting',
    )
    conf.write_text(good)

    certificate = pathlib.Path(DATA, 'tls/server.crt')
    kept = certificate.rename(DATA + '/tls/kept.crt')
    certificate.write_text('garbage\n')
    expect(reload, 1, r'not reloaded: .*server\.crt')
    TAP.equal(
        etcdctl('get a'),
        'a\nb\n',
        'new connections still succeed after a reload with an invalid certificate',
    )
    kept.rename(certificate)
    expect(reload, 0, 'settings reloaded')

    # clav_ctl does not wait for ever for a stopped postmaster.
    pid = int(re.search(r'process (\d+)', ctl('status', '-D', DATA)[1])[1])
    os.kill(pid, signal.SIGSTOP)
    expect(reload + ['-t', '1'], 1, 'did not report within 1 seconds')
    os.kill(pid, signal.SIGCONT)


def test_restart():
    """The new server has the flags and the environment of the old one, whatever
    the caller's are."""
    data, url = DIR + '/again', 'http://127.0.0.1:%d' % claviger.free_port()
    restart = ['restart', '-D', data]
    pid = lambda: re.search(r'process (\d+)', ctl('status', '-D', data)[1])[1]
    put = lambda size: claviger.etcdctl(
        '--endpoints=' + url, 'put', 'k', 'v' * size
    )[1]
    expect(restart, 3, 'no server is running')
    expect(
        [
            'start',
            '-D',
            'again',
            '-l',
            'again.log',
            '--',
            '--listen-client-urls',
            url,
        ],
        0,
        'server started',
        cwd=DIR,
        ETCD_MAX_REQUEST_BYTES='2000',
        CLAVIGER_PASSWORD='sesame',
    )
    TAP.ok(
        b'sesame' not in pathlib.Path(data, 'claviger.opts').read_bytes(),
        'claviger.opts does not record CLAVIGER_PASSWORD',
    )
    for _ in range(2):
        before = pid()
        expect(
            restart,
            0,
            r'(?s)server stopped.*server started.*' + re.escape(url),
            CLAVIGER_MAX_REQUEST_BYTES='9000',
        )
        TAP.ok(
            pid() != before and put(10) == 'OK\n' and 'too large' in put(3000),
            'a restarted server keeps the flags and environment of its first start',
        )
    TAP.equal(
        pathlib.Path(DIR, 'again.log')
        .read_text()
        .count('ready to serve client requests'),
        3,
        'a restarted server writes to the same log file',
    )

    before = pid()
    expect(restart + ['--', '--name=x'], 2, 'repeats the last start')
    pathlib.Path(data, 'claviger.conf').write_text('max_txn_ops = "many";\n')
    expect(restart, 1, '(?s)max_txn_ops.*not restarted')
    pathlib.Path(data, 'claviger.conf').unlink()
    os.rename(DIR + '/again.log', DIR + '/again.log.1')
    os.mkdir(DIR + '/again.log')
    expect(restart, 1, '(?s)could not open log file.*not restarted')
    os.rmdir(DIR + '/again.log')
    # the raft worker would panic if it prepared a log segment while the
    # directory is away
    os.killpg(int(before), signal.SIGSTOP)
    os.rename(data, data + '.moved')
    expect(
        ['restart', '-D', data + '.moved'], 1, 'no longer points to its data'
    )
    os.rename(data + '.moved', data)
    os.killpg(int(before), signal.SIGCONT)
    record = pathlib.Path(data, 'claviger.opts')
    good = record.read_bytes()
    record.write_bytes(good + b'--force-new-cluster\0')
    expect(restart, 1, '(?s)would remove all other members.*not restarted')
    record.write_bytes(good + b'--config-file=etcd.yaml\0')
    expect(restart, 1, '(?s)would use .*other, .*not restarted')
    other = pathlib.Path(DIR, 'other.opts')
    other.write_bytes(good)
    forgeries = [
        lambda: record.write_bytes(b'1' + good),
        lambda: record.write_bytes(before.encode() + b'\0/\0'),
        lambda: record.chmod(0o620),
        lambda: (record.unlink(), record.symlink_to(other)),
        lambda: (record.unlink(), os.mkfifo(record)),
    ]
    for forge in forgeries + [
        lambda: os.chown(record, 54321, -1)
    ] * TAP.requires(os.geteuid() == 0, 'chown needs root'):
        record.unlink()
        record.write_bytes(good)
        record.chmod(0o600)
        forge()
        expect(restart, 1, 'there is no record')
    TAP.equal(pid(), before, 'a refused restart leaves the server running')

    record.unlink()
    record.write_bytes(good + b"--name=it's\0")
    record.chmod(0o600)
    os.kill(int(before), signal.SIGSTOP)
    command = expect(
        restart + ['-t', '1'],
        1,
        'the restart failed',
        CLAVIGER_MAX_REQUEST_BYTES='9000',
    ).split('\n')[-2]
    os.kill(int(before), signal.SIGCONT)
    claviger.wait_until(
        lambda: ctl('status', '-D', data)[0] == 3
        and not os.path.exists('/proc/%s/fd/0' % before)
    )
    output = claviger.run(
        'bash',
        '-c',
        command,
        env={
            **ENVIRONMENT,
            'CLAVIGER_MAX_REQUEST_BYTES': '9000',
            'PATH': os.path.abspath(claviger.BINDIR) + ':/usr/bin',
        },
    )[1]
    TAP.ok(
        url in output and 'too large' in put(3000),
        'the command that a failed restart prints starts the server',
        output,
    )
    ctl('stop', '-D', data)


def test_stop():
    expect(['stop', '-D', DATA, '-m', 'gently'], 2, 'unknown mode')
    expect(['stop', '-D', DATA], 0, 'server stopped')
    expect(['status', '-D', DATA], 3, 'no server is running')


def test_failed_start():
    """clav_ctl says why, wherever the log goes, and does not repeat the lines
    of earlier starts."""
    expect(
        ['start', '-D', DATA, '-l', DIR + '/log2', '--', '--max-txn-ops=none'],
        1,
        'max.txn.ops',
    )
    expect(['start', '-D', DATA, '--', '--max-txn-ops=none'], 1, 'max.txn.ops')
    elsewhere = ['--', *URLS, '--log-outputs=%s/log2' % DIR]
    with socket.create_server(('127.0.0.1', PORT)):
        output = expect(
            ['start', '-D', DATA, *elsewhere],
            1,
            'could not listen on .*:%d' % PORT,
        )
    TAP.unlike(
        output,
        'max.txn.ops',
        'a failed start does not repeat the error of an earlier start',
    )

    if IS_INSTALLED:
        return TAP.skip('an installed server has no injection points')
    # the limit is raised if a busy machine has not even opened the tables by
    # then
    for seconds in '2', '30':
        status, output = ctl(
            'start',
            '-D',
            DATA,
            '-t',
            seconds,
            *elsewhere,
            CLAVIGER_INJECT='consensus-before-ready=sleep:600000',
        )
        ctl('stop', '-D', DATA, '-m', 'immediate')
        if 'tables are at index' in output:
            break
    TAP.like(
        output,
        '(?s)is not ready after %s seconds.*tables are at index' % seconds,
        'clav_ctl start shows the log of a server that is not ready in time',
    )
    TAP.equal(
        status,
        1,
        'clav_ctl start exits with status 1 if the server is not ready in time',
    )


test_usage()
test_init_and_start()
test_reload()
test_restart()
test_stop()
test_failed_start()
TAP.done()
