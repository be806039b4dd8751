"""Encoding and signing of JSON Web Tokens."""

import base64
import json
import os

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from claviger.auth.certs import openssl


def url64(data):
    """A string or bytes in base64url without padding, as a string."""
    return (
        base64.urlsafe_b64encode(
            data if isinstance(data, bytes) else data.encode()
        )
        .rstrip(b'=')
        .decode()
    )


def unb64(text):
    """The bytes that url64() has encoded."""
    return base64.urlsafe_b64decode(text + '=' * (-len(text) % 4))


def sign_rs256(key_file, claims, **header):
    """A token with these claims, signed with the RSA key in a PEM file."""
    text = (
        url64(json.dumps({'alg': 'RS256', **header}))
        + '.'
        + url64(json.dumps(claims))
    )
    return (
        text
        + '.'
        + url64(
            openssl('dgst', '-sha256', '-sign', key_file, data=text.encode())
        )
    )


class SigningKey:
    """A new ES256 key, which signs without starting a process.  `jwk` is its
    public key."""

    def __init__(self):
        self._key = ec.generate_private_key(ec.SECP256R1())
        point = self._key.public_key().public_numbers()
        self.jwk = dict(
            kty='EC',
            crv='P-256',
            kid=os.urandom(8).hex(),
            x=url64(point.x.to_bytes(32, 'big')),
            y=url64(point.y.to_bytes(32, 'big')),
        )

    def sign(self, claims):
        """A token with these claims."""
        text = (
            url64(json.dumps(dict(alg='ES256', kid=self.jwk['kid'])))
            + '.'
            + url64(json.dumps(claims))
        )
        numbers = utils.decode_dss_signature(
            self._key.sign(text.encode(), ec.ECDSA(hashes.SHA256()))
        )
        return (
            text + '.' + url64(b''.join(n.to_bytes(32, 'big') for n in numbers))
        )
