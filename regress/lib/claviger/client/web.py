"""The web console for tests: a client for its two calls."""

import http.client
import json
import ssl

import claviger


class Refused(Exception):
    """An error of /login or /sql.  .status is 200 if a statement has failed."""

    def __init__(self, status, error):
        self.status, self.error, self.code = status, error, error['sqlstate']
        super().__init__('%d %s: %s' % (status, self.code, error['message']))


def refusal(call):
    """(HTTP status, SQLSTATE) with which the call fails, or None."""
    try:
        call()
        return None
    except Refused as refused:
        return refused.status, refused.code


class Client:
    """One connection, which is opened again when the server closes it.  tls:
    (CA, certificate, key)."""

    def __init__(self, port, token=None, tls=None, host='127.0.0.1'):
        self.token = token
        self.origin = '%s://%s:%d' % ('https' if tls else 'http', host, port)
        if tls:
            context = ssl.create_default_context(cafile=tls[0])
            if tls[1:]:
                context.load_cert_chain(*tls[1:])
            self.connection = http.client.HTTPSConnection(
                host, port, timeout=60 * claviger.SLOW, context=context
            )
        else:
            self.connection = http.client.HTTPConnection(
                host, port, timeout=60 * claviger.SLOW
            )

    def request(self, method, path, body=None, **fields):
        """(status, fields, body).  A field is as the page sends it, unless it
        is given; None leaves it out."""
        fields = {
            'Origin': self.origin,
            'Content_Type': 'application/json',
            'Authorization': self.token and 'Bearer ' + self.token,
            **fields,
        }
        self.connection.request(
            method,
            path,
            body,
            {
                n.replace('_', '-'): v
                for n, v in fields.items()
                if v is not None
            },
        )
        response = self.connection.getresponse()
        return response.status, response.headers, response.read()

    def post(self, path, **members):
        """The lines of the response."""
        status, _, body = self.request('POST', path, json.dumps(members))
        lines = [json.loads(line) for line in body.split(b'\n')[:-1]]
        if lines and isinstance(lines[-1], dict) and 'error' in lines[-1]:
            raise Refused(status, lines[-1]['error'])
        return lines

    def login(self, user, password=None):
        self.token = self.post('/login', user=user, password=password or user)[
            0
        ].get('token')
        return self

    def rows(self, sql, *parameters):
        return [
            line
            for line in self.post('/sql', sql=sql, parameters=parameters)
            if isinstance(line, list)
        ]

    def refusal(self, sql):
        return refusal(lambda: self.rows(sql))

    def close(self):
        self.connection.close()
