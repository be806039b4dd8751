"""For tests of qualified names: issuers of JWTs, a directory with passwords,
and the files that give them rules and maps."""

import json
import os
import time

from claviger import write
from claviger.auth import access
from claviger.auth.certs import Authority, openssl
from claviger.auth.jwts import SigningKey

ROLES = """CREATE ROLE dev; CREATE ROLE prod;
    GRANT READWRITE ON PREFIX '/dev/' TO dev;
    GRANT READWRITE ON PREFIX '/prod/' TO prod"""


class Issuer:
    """Signs tokens for its rule.  With keys_of, it has another Issuer's key
    file."""

    def __init__(self, name, keys_of=None):
        self.name = name
        self.key = keys_of.key if keys_of else SigningKey()
        self.file = (
            keys_of.file
            if keys_of
            else write(name + '.jwks', json.dumps({'keys': [self.key.jwk]}))
        )

    def rule(self, options='roles_claim=groups', users='all'):
        return (
            'host %s all auth_jwt jwks_file=%s issuer=%s audience=kv %s\n'
            % (users, self.file, self.name, options)
        )

    def token(self, subject, *groups, **claims):
        now = int(time.time())
        return self.key.sign(
            dict(
                iss=self.name,
                aud='kv',
                sub=subject,
                groups=groups,
                iat=now,
                exp=now + 86400,
                jti=os.urandom(8).hex(),
            )
            | claims
        )


def directory_rule(map_name, **roles):
    """A rule for auth_file, whose users have the password "pw" and these
    roles.  A user with None is a stored user."""
    phc = openssl('passwd', '-6', 'pw').decode().strip()
    text = ''.join(
        '%s:%s%s\n' % (user, phc, '' if held is None else ':' + held)
        for user, held in roles.items()
    )
    return 'host all all auth_file map=%s file=%s\n' % (
        map_name,
        write(map_name + '.users', text),
    )


def prefix_map(name, prefix=None):
    """A map that prefixes each name, and turns each group into a role."""
    return '{0} /^(.+)$ {1}\\1\n{0} group:/^(.+)$ +\\1\n'.format(
        name, name + ':' if prefix is None else prefix
    )


def tls_options():
    """The options of a Server that accepts certificates, and clients without."""
    authority = Authority()
    authority.issue('server')
    return dict(tls=authority, args=['--client-cert-optional=true'])


def certificate_client(server, name):
    """A new connection with a certificate for this name."""
    if not os.path.exists(server.authority.file(name + '.crt')):
        server.authority.issue(name)
    return server.tls_client(name)


def readable(client, **more):
    """The areas of ROLES that a Client or a Server's token can read, such as
    'dev prod'.  None if the credential is not accepted."""
    found = []
    for area in 'dev', 'prod':
        error = access.outcome(lambda: client.get('/%s/k' % area, **more))
        if error in (access.BAD_TOKEN, access.NO_USER):
            return None
        assert error in (None, access.DENIED), error
        found += [area] * (error is None)
    return ' '.join(found)
