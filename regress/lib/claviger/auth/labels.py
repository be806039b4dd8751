"""People who come from an issuer of JWTs, with names and labels."""

import json
import os
import time

import claviger
from claviger.auth.jwts import SigningKey

# the issuer "sso" has qualified names; the issuer "bare" has no map
RULES = '''local root trust
local all auth_jwt map=sso issuer=sso {0}
host all all auth_jwt map=sso issuer=sso {0}
host all all auth_jwt issuer=bare {0}
host all all password
'''
MAP = r'''sso /^(.+)$ sso:\1
sso group:admins +root
sso group:console +clav_console
sso group:/^(shop|viewer|team-.*)$ +\1
'''


class Issuer:
    """`args` makes a server accept the tokens.  In `rules`, {0} stands for the
    options of auth_jwt."""

    def __init__(self, rules=RULES):
        self._key = SigningKey()
        options = 'audience=kv roles_claim=groups label_claim=name jwks_file='
        keys = claviger.write(
            'people.jwks', json.dumps({'keys': [self._key.jwk]})
        )
        self.args = [
            '--hba-file='
            + claviger.write('people.hba', rules.format(options + keys)),
            '--ident-file=' + claviger.write('people.ident', MAP),
        ]

    def token(self, subject, label=None, *groups, issuer='sso'):
        """A new token.  The label can be any JSON value."""
        claims = dict(iss=issuer, aud='kv', sub=subject, groups=groups)
        claims.update(jti=os.urandom(8).hex(), exp=int(time.time()) + 7200)
        if label is not None:
            claims['name'] = label
        return self._key.sign(claims)

    def visit(self, member, *claims, key='k', **more):
        """Read a key with a new token, on a new connection.  Returns the text
        of the error, or None."""
        client = claviger.Client(member, token=self.token(*claims, **more))
        try:
            return claviger.text_of(lambda: client.get(key))
        finally:
            client.close()
