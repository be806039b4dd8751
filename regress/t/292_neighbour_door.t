#!/usr/bin/python3
"""The front door: which connections get a process, and which are closed to make room."""
import os
import resource
import signal
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', 'lib'))
import claviger
from claviger import wait_until
from visitors import Visitor, enable_auth, leave, news

TAP = claviger.Tap()


def without_grace():
    """The grace is a minute here, so nothing that is served has waited for it."""
    port = claviger.free_port()
    server = claviger.Server(['--max-connections=12', '--reserved-connections=2', '--handshake-timeout=600000',
                              '--listen-metrics-urls=http://127.0.0.1:%d' % port] + claviger.CHEAP_LOGINS).start()
    enable_auth(server)
    silent = [Visitor(server) for _ in range(220)]
    root = Visitor(server).log_in('root')
    TAP.equal(len(claviger.children(server)), 2, 'root logs in beside 220 silent connections, which have no process')
    TAP.equal(len(claviger.sockets_of(claviger.backend_of(server, root.sock))), 1, 'a backend has only its own socket')
    position = os.path.getsize(server.log)
    os.kill(claviger.raft_worker(server), signal.SIGKILL)
    claviger.wait_restart(server, position)
    TAP.ok(len(claviger.sockets_of(claviger.raft_worker(server))) < 10, 'nor does a new raft worker inherit them')
    TAP.equal(silent[0].log_in('root').post(), 200, 'a silent connection is served when it speaks')
    leave(server, silent + [root])

    inside = [Visitor(server, 2).log_in('alice'), Visitor(server, 3).get()] + [Visitor(server, 2).get() for _ in range(10)]
    waiting = [Visitor(server, 2) for _ in range(20)]
    for visitor in waiting:
        visitor.http.request('GET', '/health')
    root = Visitor(server).log_in('root')
    TAP.equal(news(waiting), [], 'on a full server root overtakes a crowd')
    TAP.equal(news(inside), [2], 'the oldest stranger of the crowd is closed, no user and no other address')
    os.kill(claviger.backend_of(server, inside[3].sock), signal.SIGSTOP)
    TAP.equal(Visitor(server).log_in('root').post(), 200, 'a stopped backend makes room too')
    leave(server, inside + waiting + [root])

    users = [Visitor(server, 2).log_in('alice') for _ in range(12)]
    TAP.equal(Visitor(server).log_in('alice').post(), 429, 'a user cannot keep a reserved place')
    TAP.equal(Visitor(server).post(), 429, 'nor can a stranger')
    crowd = [Visitor(server, 2).get() for _ in range(2)] + [Visitor(server, 2) for _ in range(10)]
    roots = [Visitor(server).log_in('root') for _ in range(2)]
    TAP.equal([root.post() for root in roots], [200, 200], 'root gets the reserved places, although strangers had them')
    for n in range(1, 5):
        TAP.ok(wait_until(lambda: len(news(users)) == n), 'root leaves the last reserved place for ordinary place %d' % n)
        roots.append(Visitor(server).log_in('root'))
        assert roots[-1].post() == 200
    TAP.equal((Visitor(server).post(), len(news(users)), news(roots)), (429, 4, []), 'beyond that share the server refuses')

    scrapers = [Visitor(server, 2, port).get('/livez') for _ in range(32)]
    Visitor(server, 1, port).get('/livez')
    TAP.equal(news(scrapers), [0], 'a probe is answered although the port for metrics is full too')
    leave(server, users + crowd + roots + scrapers)
    TAP.equal(server.stop(), 0, 'stops in order')


def attempt(server, name):
    """A new connection of a user without rights, or None if it has no place."""
    visitor = Visitor(server)
    try:
        if visitor.log_in(name).post() == 403:
            return visitor
    except AssertionError:
        pass
    return visitor.http.close()


def shares():
    server = claviger.Server(['--max-connections=6', '--reserved-connections=2', '--handshake-timeout=600000'] +
                             claviger.CHEAP_LOGINS).start()
    enable_auth(server)
    alice = [attempt(server, 'alice') for _ in range(6)]
    root = Visitor(server).log_in('root')
    root.post('auth/user/add', {'name': 'bob', 'password': 'p'})
    TAP.equal((all(alice), news(alice)), (True, []), 'one user may have all places')
    bob = []
    for n in (1, 2):
        bob.append(attempt(server, 'bob'))
        TAP.ok(bob[-1] and wait_until(lambda: len(news(alice)) == n), 'another user takes place %d from her' % n)
    TAP.equal(attempt(server, 'bob'), None, 'but none from a user who has not far more')
    TAP.equal(len(news(alice)), 2, 'a refused connection closes no other')
    TAP.equal(server.stop(), 0, 'stops in order')


def strangers_again():
    """Without a reserve, only a stranger makes room."""
    server = claviger.Server(['--max-connections=4', '--reserved-connections=0'] + claviger.CHEAP_LOGINS).start()
    enable_auth(server)
    root = Visitor(server).log_in('root')
    root.post('auth/user/add', {'name': 'bob', 'password': 'p'})
    root.post('auth/disable', {})
    early = [Visitor(server) for _ in range(3)]
    TAP.equal([v.post() for v in early] + [Visitor(server).post()], [200] * 3 + [429], 'full without authentication')
    root.post('auth/enable', {})
    root.log_in('root')
    early[0].log_in('alice')
    alice = [early[0], attempt(server, 'alice'), attempt(server, 'alice')]
    TAP.equal((all(alice), news(early)), (True, [1, 2]), 'with authentication, those that have not logged in make room')
    root.post('auth/user/delete', {'name': 'alice'})
    bob = []
    TAP.ok(wait_until(lambda: bob.append(attempt(server, 'bob')) or sum(map(bool, bob)) == 3),
           'so do all connections of a deleted user')
    TAP.equal((Visitor(server).post(), root.post()), (429, 200), 'and no others')
    TAP.equal(server.stop(), 0, 'stops in order')


def by_address():
    server = claviger.Server(['--max-anonymous-per-address=2', '--load-balancers=::1, 127.0.0.8/30'])
    server.args += ['--max-connections=20', '--listen-console=']
    server.popen = {'preexec_fn': lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (150, 150))}
    server.start()
    known = [Visitor(server, 12) for _ in range(4)]
    TAP.equal([visitor.post() for visitor in known], [200] * 4, 'without authentication a read counts as an identity')
    balanced = [Visitor(server, 11).get() for _ in range(4)]
    strangers = [Visitor(server, 12).get() for _ in range(3)]
    TAP.equal(news(strangers), [0], 'an address at its limit displaces its own oldest stranger')
    TAP.equal(news(known + balanced), [], 'the limit spares known clients and load balancers')
    silent = [Visitor(server, 2) for _ in range(300)]
    TAP.equal(Visitor(server).post(), 200, 'a client is served beside more silent ones than there are descriptors')
    TAP.ok(wait_until(silent[0].has_news) and 'open files' not in claviger.log_since(server, 0), 'the oldest were closed')
    leave(server, known + balanced + strangers + silent)
    TAP.equal(server.stop(), 0, 'stops in order')
    for text in ('10.0.0.0/33', '10.0.0.0/', '::1,proxy'):
        server.args = ['--check', '--load-balancers=' + text]
        TAP.equal(server.launch().process.wait(), 1, 'load_balancers refuses ' + text)


without_grace()
shares()
strangers_again()
by_address()
TAP.done()
