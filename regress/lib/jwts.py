"""Encoding and signing of JSON Web Tokens."""
import base64
import json

from certs import openssl


def url64(data):
    """A string or bytes in base64url without padding, as a string."""
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else data.encode()).rstrip(b'=').decode()


def unb64(text):
    """The bytes that url64() has encoded."""
    return base64.urlsafe_b64decode(text + '=' * (-len(text) % 4))


def sign_rs256(key_file, claims, **header):
    """A token with these claims, signed with the RSA key in a PEM file."""
    text = url64(json.dumps({'alg': 'RS256', **header})) + '.' + url64(json.dumps(claims))
    return text + '.' + url64(openssl('dgst', '-sha256', '-sign', key_file, data=text.encode()))
