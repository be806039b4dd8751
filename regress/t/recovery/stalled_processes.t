#!/usr/bin/python3
"""Each process of auxlist.h stalls: the probes fail if clients need it, and the
postmaster replaces it.  The scenes mostly wait, so they run side by side.  (The
raft worker: stalled_worker.t.  Starvation: t_heartbeat.)"""
import concurrent.futures
import os
import re
import resource
import signal
import socket
import time
import urllib.error
import urllib.request

import claviger
from claviger import protos
from claviger.faults import timing
from claviger.server import reporters

TAP = claviger.Tap()
H = protos['health']
SERVING, NOT_SERVING = (
    H.HealthCheckResponse.SERVING,
    H.HealthCheckResponse.NOT_SERVING,
)
READY_PAGES = ('/readyz', '/health', '/health?serializable=true')
STALL_TIMEOUT = 5  # seconds: the default of worker_stall_timeout
HANG = ('auxiliary-heartbeat', 'sleep:600000')
with open(
    os.path.join(claviger.TOP, 'src', 'include', 'storage', 'ipc', 'auxlist.h')
) as listing:
    IS_ESSENTIAL = {
        name: flag != '0'
        for name, flag in re.findall(
            r'(?m)^AUXILIARY\(.*"(.*)".* (\w+)\)', listing.read()
        )
    }


def wait(condition):
    return bool(claviger.wait_until(condition, 60, 0.1))


def start(*args, **env):
    """A server that needs all processes, because it has a TLS listener and a
    log file."""
    server = claviger.Server(args, points=[HANG])
    server.env.update(env)  # it may replace the injection points
    del server.env['CLAVIGER_WORKER_STALL_TIMEOUT']
    server.args += [
        '--listen-client-urls=%s,https://127.0.0.1:%d'
        % (server.url, claviger.free_port()),
        '--cert-file=' + claviger.path('server.crt'),
        '--key-file=' + claviger.path('server.key'),
        '--log-outputs=' + server.log,
        '--max-connections=20',
        '--raft-log-segment-bytes=1048576',
    ]
    server.start()
    assert wait(lambda: all(auxiliaries(server).values())), auxiliaries(server)
    server.client = claviger.Client(server)
    return server


def auxiliaries(server):
    return {
        name: claviger.auxiliary(server, name[:10]) for name in IS_ESSENTIAL
    }


def has_logged(server, text):
    return text in server.log_since(0)


def failure(server, page):
    """The text of a page that fails, else ''."""
    try:
        urllib.request.urlopen(
            server.url + page, timeout=60 * claviger.SLOW
        ).close()
        return ''
    except urllib.error.HTTPError as error:
        return error.read().decode()


def grpc_health(server):
    return server.client.call('grpc.health.v1.Health/Check').status


def is_healthy(server):
    return (
        not any(failure(server, page) for page in READY_PAGES + ('/livez',))
        and grpc_health(server) == SERVING
    )


def has_pinged(systemd):
    """Has the watchdog at this socket been pinged since the last call?"""
    messages = []
    try:
        while True:
            messages.append(systemd.recv(4096))
    except BlockingIOError:
        return b'WATCHDOG=1' in messages


def probes(name):
    server = start('--worker-stall-timeout=0')
    statuses = server.client.stub('grpc.health.v1.Health/Watch')(
        H.HealthCheckRequest(), timeout=200 * claviger.SLOW
    )
    yield 'gRPC health is SERVING before the stall', next(
        statuses
    ).status == SERVING
    pid, reason = auxiliaries(server)[name], 'the %s makes no progress' % name
    os.kill(pid, signal.SIGSTOP)
    yield 'the stall is logged', wait(lambda: has_logged(server, reason))
    if IS_ESSENTIAL[name]:
        yield 'the readiness pages fail and name the stalled process', wait(
            lambda: all(reason in failure(server, page) for page in READY_PAGES)
        )
        yield 'clav_ctl status names the stalled process', 'not serving: ' + reason in reporters.status(
            server
        )
        yield 'gRPC health is NOT_SERVING during the stall', grpc_health(
            server
        ) == NOT_SERVING == next(statuses).status
    else:
        yield 'the probes pass while a non-essential process is stalled', wait(
            lambda: is_healthy(server)
        )
    os.kill(pid, signal.SIGCONT)
    yield 'the recovery is logged', wait(
        lambda: has_logged(server, 'the %s makes progress again' % name)
    )
    yield 'the probes pass again after the process resumes', wait(
        lambda: is_healthy(server)
    ) and (not IS_ESSENTIAL[name] or next(statuses).status == SERVING)
    yield 'the server stops cleanly', server.stop() == 0


def replacement(how):
    server = start()
    old, worker = auxiliaries(server), claviger.raft_worker(server)
    if how == 'hanging':
        del old['verifier']  # its sandbox hides the trigger file
    for pid in old.values():
        if how == 'stopped':
            os.kill(pid, signal.SIGSTOP)
        else:
            server.points.arm(*HANG, pid)
    for name, pid in old.items():
        yield 'the %s is replaced' % name, wait(
            lambda: auxiliaries(server)[name] not in (None, pid)
        )
    yield 'the probes pass again, and the raft worker was not restarted', wait(
        lambda: is_healthy(server)
    ) and claviger.raft_worker(server) == worker


def successors(action):
    systemd = socket.socket(
        socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
    )
    systemd.bind(claviger.path('notify'))
    server = start(
        CLAVIGER_INJECT='auxiliary-attached=' + action,
        NOTIFY_SOCKET=systemd.getsockname(),
        WATCHDOG_USEC='2000000',
    )
    yield '/livez fails if the replacement processes stall too', wait(
        lambda: not has_pinged(systemd)
        and 'makes no progress' in failure(server, '/livez')
    )
    has_pinged(systemd)
    # A ping is due within WATCHDOG_USEC.  The postmaster has run after that
    # time if it has accepted a connection.
    due_at = time.monotonic() + 2
    yield 'the systemd watchdog is not pinged while /livez fails', wait(
        lambda: time.monotonic() > due_at and failure(server, '/livez')
    ) and not has_pinged(systemd)
    yield 'the probes pass and the watchdog is pinged once the processes resume', wait(
        lambda: os.killpg(server.process.pid, signal.SIGCONT)
        or has_pinged(systemd)
        and is_healthy(server)
    )


def pause(witness):
    """The witness is stopped after the pause.  When it is replaced, the others
    have been idle for the stall timeout."""
    server = start()
    old = auxiliaries(server)
    timing.suspend(server, STALL_TIMEOUT + 1)
    os.kill(old[witness], signal.SIGSTOP)
    yield 'the stopped process is replaced', wait(
        lambda: auxiliaries(server)[witness] not in (None, old[witness])
    )
    stalled = set(
        re.findall(r'the ([\w ]+?) makes no progress', server.log_since(0))
    )
    yield 'neither a suspension of the whole server nor idleness counts as a stall', {
        **auxiliaries(server),
        witness: old[witness],
    } == old and stalled <= {
        witness
    }


def postmaster(_):
    server = start()
    yield 'the probes pass at first', wait(lambda: is_healthy(server))
    os.kill(server.process.pid, signal.SIGSTOP)
    yield 'clav_ctl status does not call the server ready', 'not serving: the postmaster' in reporters.status(
        server
    )
    yield 'gRPC health is NOT_SERVING on an open connection', wait(
        lambda: grpc_health(server) == NOT_SERVING
    )
    os.kill(server.process.pid, signal.SIGCONT)
    yield 'the server is ready when the postmaster continues', wait(
        lambda: is_healthy(server)
    ) and ', ready, ' in reporters.status(server)


def descriptors(_):
    def sleeps():
        with open('/proc/%d/stat' % pid) as stat:
            return stat.read().rsplit(')', 1)[1].split()[0] == 'S'

    server = start()
    pid = server.process.pid
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (0, limits[1]))
    yield 'clav_ctl status says that no connection is accepted', 'not serving: the postmaster' in reporters.status(
        server
    )
    yield 'the postmaster does not spin on the connection of clav_ctl', wait(
        sleeps
    )
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
    yield 'clav_ctl status gets a reply afterwards', wait(
        lambda: ', ready, ' in reporters.status(server)
    )


def full_pipe(name):
    reader, writer = os.pipe()
    pipe = '/proc/%d/fd/%d' % (os.getpid(), writer)
    server = claviger.Server()
    del server.env['CLAVIGER_WORKER_STALL_TIMEOUT']
    command = ['sh', '-c', 'exec "$@" 2>' + pipe, 'sh'] + server.command()
    server.command = lambda: command
    server.start()
    pid = claviger.wait_until(lambda: claviger.auxiliary(server, name[:10]))
    with open(pipe, 'wb', buffering=0) as filler:
        os.set_blocking(filler.fileno(), False)
        while filler.write(b'x'):
            pass
    os.kill(pid, signal.SIGSTOP)
    yield 'the postmaster replaces a stalled process even if its log pipe is full', wait(
        lambda: claviger.auxiliary(server, name[:10]) not in (None, pid)
    )
    server.kill9()
    os.close(reader)
    os.close(writer)


def main():
    claviger.make_certificates(claviger.TMP)
    TAP.equal(
        len(IS_ESSENTIAL),
        len(claviger.AUXILIARIES),
        'the test covers every auxiliary process in auxlist.h',
    )
    scenes = [(probes, name) for name in IS_ESSENTIAL]
    scenes += [
        (replacement, 'stopped'),
        (replacement, 'hanging'),
        (successors, 'stop'),
        (full_pipe, 'authenticator'),
    ]
    scenes += [
        (pause, 'lessor'),
        (pause, 'compactor'),
        (postmaster, 'stopped'),
        (descriptors, 'exhausted'),
    ]
    with concurrent.futures.ThreadPoolExecutor(len(scenes)) as pool:
        for (scene, argument), results in zip(
            scenes,
            pool.map(list, [scene(argument) for scene, argument in scenes]),
        ):
            for what, is_ok in results:
                TAP.ok(is_ok, '%s, %s: %s' % (scene.__name__, argument, what))
    TAP.done()


main()
