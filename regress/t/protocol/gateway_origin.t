#!/usr/bin/python3
# access checks
"""A browser sends its certificate along whichever page asks: what a page of
another origin may do with the JSON API of a server that asks for certificates.
"""
import json
import os
import tempfile

import claviger
from claviger import b64
from claviger.client import jsonclient

TAP = claviger.Tap()
REFUSED = (
    'claviger: a page of another origin may not use the client certificate; '
    'if it shall, name its origin in cors'
)


class Browser:
    """Posts as a page of an origin does; None: no browser."""

    def __init__(self, server, directory):
        certificate = [
            os.path.join(directory, name)
            for name in ('ca.crt', 'root.crt', 'root.key')
        ]
        self.connection = jsonclient.Connection(server, *certificate)
        self.server = server

    def post(self, origin, path, body, **headers):
        # no JSON by its name, so no browser asks with OPTIONS before
        headers = {
            'Content-Type': 'text/plain',
            **({'Origin': origin} if origin else {}),
            **headers,
        }
        status, _, data = self.connection.ask(
            'POST', path, json.dumps(body), headers
        )
        return status, json.loads(data) if data.startswith(b'{') else data

    def value(self):
        return (
            self.post(None, '/v3/kv/range', {'key': b64('a')})[1]
            .get('kvs', [{}])[0]
            .get('value')
        )


def with_certificates(directory, with_auth, cors, names_count=True):
    server = claviger.Server(
        args=[
            '--cert-file',
            directory + '/server.crt',
            '--key-file',
            directory + '/server.key',
            '--trusted-ca-file',
            directory + '/ca.crt',
        ]
        + (['--client-cert-auth'] if names_count else [])
        + (['--cors', cors] if cors else []),
        scheme='https',
    ).start()
    browser = Browser(server, directory)
    name = '%s, cors %s%s: ' % (
        'auth on' if with_auth else 'auth off',
        cors or 'by default',
        '' if names_count else ', without client-cert-auth',
    )
    if with_auth:
        for path, body in (
            ('user/add', {'name': 'root', 'password': 'r'}),
            ('role/add', {'name': 'root'}),
            ('user/grant', {'user': 'root', 'role': 'root'}),
            ('enable', {}),
        ):
            TAP.equal(
                browser.post(None, '/v3/auth/' + path, body)[0],
                200,
                name + '/v3/auth/%s succeeds' % path,
            )
    put = {'key': b64('a'), 'value': b64('1')}
    own = server.url
    TAP.equal(
        browser.post(None, '/v3/kv/put', put)[0],
        200,
        name + 'a request without an Origin is served',
    )
    TAP.equal(
        browser.post(own, '/v3/kv/put', put)[0],
        200,
        name + "a request from the server's own origin is served",
    )
    evil = {'key': b64('a'), 'value': b64('evil')}
    for origin in (
        'https://evil.example',
        'null',
        own.replace('https', 'http'),
        own + '.evil.example',
        own + '0',
        'x',
    ):
        for path in ('/v3/kv/put', '/v3beta/kv/put', '/v3alpha/kv/put'):
            status, answer = browser.post(origin, path, evil)
            TAP.ok(
                status in (403, 404),
                name
                + 'a put is refused from the origin '
                + origin
                + ' '
                + path,
                str((status, answer)),
            )
        TAP.equal(
            browser.post(origin, '/v3/kv/put', evil),
            (403, {'error': REFUSED, 'message': REFUSED, 'code': 7}),
            name + 'the error explains the refusal of the origin ' + origin,
        )
    for path in (
        'kv/range',
        'watch',
        'lease/grant',
        'auth/user/list',
        'maintenance/snapshot',
        'cluster/member/list',
    ):
        TAP.equal(
            browser.post('https://evil.example', '/v3/' + path, {})[0],
            403,
            name + 'a foreign origin is refused on ' + path,
        )
    TAP.equal(
        browser.value(), b64('1'), name + 'the refused requests wrote nothing'
    )
    TAP.equal(
        browser.post('https://good.example', '/v3/kv/put', put)[0],
        200 if cors and 'good' in cors else 403,
        name + 'an origin is served only if cors lists it by name',
    )
    # nobody's business, so everybody's
    TAP.equal(
        browser.connection.ask(
            'GET', '/version', None, {'Origin': 'https://evil.example'}
        )[0],
        200,
        name + '/version is served to any origin',
    )
    browser.connection.close()
    TAP.equal(server.stop(), 0, name + 'the server shuts down cleanly')


def without_certificates(args, status):
    server = claviger.Server(args).start()
    connection = jsonclient.Connection(server)
    TAP.equal(
        connection.ask(
            'POST',
            '/v3/kv/put',
            json.dumps({'key': b64('a')}),
            {'Origin': 'https://some.example'},
        )[0],
        status,
        'without client certificates, a foreign origin is served only if cors allows it (%s)'
        % (args or 'by default'),
    )
    connection.close()
    TAP.equal(server.stop(), 0, 'the server shuts down cleanly')


def main():
    with tempfile.TemporaryDirectory() as directory:
        claviger.make_certificates(directory, 'root')
        for with_auth in (True, False):
            for cors in ('*', 'https://good.example,https://better.example'):
                with_certificates(directory, with_auth, cors)
        with_certificates(directory, False, None, names_count=False)
    without_certificates([], 403)
    without_certificates(['--cors=*'], 200)
    TAP.done()


main()
