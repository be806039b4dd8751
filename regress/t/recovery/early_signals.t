#!/usr/bin/python3
"""A signal that comes when a process has only just begun, or when everything
starts over, counts as at any other time: a reload ends nobody, and a stop
stops.

A child that is stopped where it begins certainly has the signal pending when it
goes on.  The postmaster wakes it itself when the signal is to end it.
"""
import concurrent.futures
import os
import signal
import subprocess

import claviger
from claviger import raft_worker, wait_until
from claviger.client.rawgrpc import Call, Connection

TAP = claviger.Tap()
BEGINS = ('child-begins', 'stop')
REAPED = ('postmaster-slot-reaped', 'stop')


def stopped(server):
    """The child that has stopped where it begins, waited for."""
    found = wait_until(
        lambda: [p.pid for p in claviger.processes(server) if p.is_stopped]
    )
    if not found:
        raise RuntimeError('no child is stopped:\n' + open(server.log).read())
    return found[0]


def says(server, text, position=0):
    return wait_until(lambda: text in server.log_since(position))


def launch(server):
    """Start without waiting: it cannot get ready while its worker is stopped."""
    with open(server.log, 'ab') as log:
        server.process = subprocess.Popen(
            [
                claviger.program('claviger'),
                '--data-dir',
                server.data,
                '--listen-client-urls',
                server.url,
                '--advertise-client-urls',
                server.url,
            ],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env=server.env,
            start_new_session=True,
        )


def end_of(server):
    """Exit status, or None when it does not end."""
    try:
        return server.process.wait(60 * claviger.SLOW)
    except subprocess.TimeoutExpired:
        return None


def check_reload_of_backend(server, points):
    position = os.path.getsize(server.log)
    points.arm(*BEGINS)
    client = Connection(server.port, timeout=60)
    child = stopped(server)
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        says(server, 'settings reloaded', position),
        'a reload completes while a backend is starting',
    )
    os.kill(child, signal.SIGCONT)
    TAP.ok(
        Call(client, 'KV/Range', key=b'k').wait_end(),
        'a backend that was starting during a reload serves its client',
        server.log_since(position),
    )
    client.close()


def check_stop_of_backend(server, points):
    position = os.path.getsize(server.log)
    points.arm(*BEGINS)
    client = Connection(server.port, timeout=60)
    stopped(server)
    server.process.send_signal(signal.SIGTERM)
    TAP.ok(
        says(server, 'stop requested', position),
        'a shutdown request is accepted while a backend is starting',
    )
    TAP.equal(
        end_of(server),
        0,
        'the server shuts down cleanly while a backend is starting',
    )
    TAP.ok(
        'terminated by signal' not in server.log_since(position),
        'a starting backend exits by itself at shutdown, without being killed',
        server.log_since(position),
    )
    client.close()


def check_reload_of_worker(server, points):
    position = os.path.getsize(server.log)
    points.arm(*BEGINS)
    launch(server)
    child = stopped(server)
    server.process.send_signal(signal.SIGHUP)
    TAP.ok(
        says(server, 'settings reloaded', position),
        'a reload completes while the raft worker is starting',
    )
    os.kill(child, signal.SIGCONT)
    TAP.ok(
        wait_until(
            lambda: server.process.poll() is not None
            or server.state() == 'ready'
        )
        and server.process.poll() is None,
        'the server becomes ready after a reload during startup',
        server.log_since(position),
    )
    TAP.equal(
        raft_worker(server), child, 'a starting raft worker survives a reload'
    )


def check_stop_of_worker(server, points):
    position = os.path.getsize(server.log)
    points.arm(*BEGINS)
    launch(server)
    stopped(server)
    server.process.send_signal(signal.SIGTERM)
    TAP.ok(
        says(server, 'stop requested', position),
        'a shutdown request is accepted while the raft worker is starting',
    )
    TAP.equal(
        end_of(server),
        0,
        'the server shuts down cleanly while the raft worker is starting',
    )
    TAP.ok(
        'terminated by signal' not in server.log_since(position),
        'a starting raft worker exits by itself at shutdown, without being killed',
        server.log_since(position),
    )


def check_stop_while_starting_over(server, points, signo):
    """The raft worker has died, and the postmaster is stopped while it waits
    for the backends' ends."""
    server.start()
    client = Connection(server.port, timeout=60)
    TAP.ok(
        Call(client, 'KV/Put', key=b'k', value=b'v').wait_end(),
        'a put is answered before the raft worker is killed',
    )
    position = os.path.getsize(server.log)
    points.arm(*REAPED)
    os.kill(raft_worker(server), signal.SIGKILL)
    TAP.ok(
        wait_until(lambda: claviger.is_stopped(server.process.pid)),
        'the postmaster begins a restart after the raft worker dies',
    )
    server.process.send_signal(signo)
    os.kill(server.process.pid, signal.SIGCONT)
    TAP.equal(
        end_of(server),
        0,
        'the server shuts down cleanly on %s during a restart' % signo.name,
    )
    TAP.ok(
        'not starting over' in server.log_since(position)
        and 'ready to serve' not in server.log_since(position),
        'a shutdown request cancels the restart',
        server.log_since(position),
    )
    client.close()


def check_stopped_backend(server):
    """A backend that is stopped holds up neither a restart nor a stop."""
    server.start()
    client = Connection(server.port, timeout=60)
    TAP.ok(
        Call(client, 'KV/Put', key=b'k', value=b'v').wait_end(),
        'a put is answered before the raft worker is killed',
    )
    position = os.path.getsize(server.log)
    os.kill(claviger.backend_of(server, client.socket), signal.SIGSTOP)
    os.kill(raft_worker(server), signal.SIGKILL)
    TAP.ok(
        claviger.wait_restart(server, position),
        'the server restarts even though a backend is suspended',
    )
    client.close()
    client = Connection(server.port, timeout=60)
    TAP.ok(
        Call(client, 'KV/Put', key=b'k', value=b'v').wait_end(),
        'a put is answered after the restart',
    )
    os.kill(claviger.backend_of(server, client.socket), signal.SIGSTOP)
    TAP.equal(
        server.stop(),
        0,
        'the server shuts down cleanly even though a backend is suspended',
    )
    client.close()


def check_reloads_in_a_row():
    """Each reload is requested while the previous one is running."""
    server = claviger.Server(
        env={'CLAVIGER_INJECT': 'postmaster-reloads=sleep:200'}
    ).start()
    server.process.send_signal(signal.SIGHUP)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        page = pool.submit(claviger.page, server, '/version')

        def reload_and_check():
            server.process.send_signal(signal.SIGHUP)
            return page.done()

        TAP.ok(
            claviger.wait_until(reload_and_check, 20, step=0.01)
            and page.result()[0] == 200,
            'a new connection is served between reloads that follow each other without a pause',
        )
    server.stop()


def check_reload_with_immediate_stop():
    """A reload signals all children, whose pids are free after an immediate
    stop."""
    server = claviger.Server().start()
    server.signal_together(signal.SIGHUP, signal.SIGQUIT)
    TAP.equal(
        end_of(server),
        0,
        'an immediate stop ends a server that has a reload pending',
    )
    TAP.unlike(
        server.log_since(0),
        '(?s)immediate stop.*settings reloaded',
        'no reload follows an immediate stop',
    )


def main():
    points = claviger.Points([BEGINS, REAPED])
    server = claviger.Server(env=points.env()).start()
    check_reload_of_backend(server, points)
    check_stop_of_backend(server, points)
    check_reload_of_worker(server, points)
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')
    check_stop_of_worker(server, points)
    for signo in (signal.SIGTERM, signal.SIGINT):
        check_stop_while_starting_over(server, points, signo)
    check_stopped_backend(server)
    check_reloads_in_a_row()
    check_reload_with_immediate_stop()
    TAP.done()


main()
