"""Files in the test's temporary directory.

regress/run-one removes the directory when the test ends, and keeps a copy if
the test has failed.  In each function, a name may also be an absolute path.
"""

import os
import tempfile

# The name is short, because the path of a Unix socket is limited to 107 bytes.
TMP = tempfile.mkdtemp(prefix='py-')


def path(name):
    """The path of a file in the directory, which need not exist."""
    return os.path.join(TMP, name)


def write(name, text, mode=0o600):
    """Replace a file in one step, as an operator should.  Returns its path."""
    with open(path(name + '.new'), 'wb') as file:
        file.write(text if isinstance(text, bytes) else text.encode())
    os.chmod(path(name + '.new'), mode)
    os.rename(path(name + '.new'), path(name))
    return path(name)
