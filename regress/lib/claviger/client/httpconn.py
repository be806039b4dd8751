"""Plain HTTP connections from chosen loopback addresses."""

import contextlib
import http.client
import json
import select

import claviger

KEY = {'key': claviger.b64('a')}


def post(port, path, text, source='127.0.0.1', **headers):
    """(status, body as bytes) of one POST request, on a new connection from the
    address `source`."""
    connection = http.client.HTTPConnection(
        '127.0.0.1', port, 60 * claviger.SLOW, (source, 0)
    )
    with contextlib.closing(connection):
        connection.request('POST', path, text, headers)
        response = connection.getresponse()
        return response.status, response.read()


class HttpConn:
    """One connection, which is never opened again."""

    def __init__(self, server, host=1, port=None):
        self.http = http.client.HTTPConnection(
            '127.0.0.1',
            port or server.port,
            50 * claviger.SLOW,
            ('127.0.0.%d' % host, 0),
        )
        self.http.connect()
        self.http.auto_open = False
        self.sock = self.http.sock
        self.headers = {}

    def status(self):
        response = self.http.getresponse()
        self.body = response.read()
        return response.status

    def get(self, path='/health'):
        self.http.request('GET', path)
        assert self.status() == 200, self.body
        return self

    def post(self, path='kv/range', body=KEY):
        self.http.request(
            'POST', '/v3/' + path, json.dumps(body).encode(), self.headers
        )
        return self.status()

    def log_in(self, name):
        assert (
            self.post('auth/authenticate', {'name': name, 'password': 'p'})
            == 200
        ), self.body
        self.headers = {'Authorization': json.loads(self.body)['token']}
        return self

    def work_as(self, name):
        """Log in and send a request, after which the connection is
        authenticated."""
        assert self.log_in(name).post() in (200, 403), self.body
        return self

    def is_readable(self):
        """True if a response has arrived or the connection has ended."""
        poll = select.poll()
        poll.register(self.sock, select.POLLIN)
        return bool(poll.poll(0))


def readable(conns):
    return [i for i, conn in enumerate(conns) if conn.is_readable()]


def close_all(server, conns):
    """Close all connections, and wait for the end of their backends."""
    for conn in conns:
        conn.http.close()
    assert claviger.wait_until(lambda: len(claviger.children(server)) == 1)


def enable_auth(server, *more_users):
    """With the users root and alice; returns root's token."""
    root = HttpConn(server)
    for path, body in (
        *(
            ('user/add', {'name': name, 'password': 'p'})
            for name in ('root', 'alice', *more_users)
        ),
        ('role/add', {'name': 'root'}),
        ('user/grant', {'user': 'root', 'role': 'root'}),
        ('enable', {}),
    ):
        assert root.post('auth/' + path, body) == 200, root.body
    close_all(server, [root.log_in('root')])
    return root.headers['Authorization']
