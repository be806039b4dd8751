"""Files in the test's temporary directory.  A name may also be an absolute
path."""

import os

import claviger


def path(name):
    """In a directory that is removed when the test ends."""
    return os.path.join(claviger._tmp, name)


def write(name, text, mode=0o600):
    """Replace a file in one step, as an operator should.  Returns its path."""
    with open(path(name + '.new'), 'wb') as file:
        file.write(text if isinstance(text, bytes) else text.encode())
    os.chmod(path(name + '.new'), mode)
    os.rename(path(name + '.new'), path(name))
    return path(name)
