"""A program on a terminal, for tests: types keys and waits for what is shown."""

import codecs
import fcntl
import os
import pty
import re
import select
import struct
import termios
import time

import claviger

# what moves the cursor or erases; the tests look at the text alone
CONTROL = re.compile(r'\x1b\[[0-9;?]*[A-Za-z]|\r')


class Terminal:
    def __init__(self, argv, env=None, rows=24, columns=100):
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execvpe(
                argv[0], argv, dict(os.environ, TERM='xterm', **(env or {}))
            )
        fcntl.ioctl(
            self.fd,
            termios.TIOCSWINSZ,
            struct.pack('HHHH', rows, columns, 0, 0),
        )
        self.decoder = codecs.getincrementaldecoder('utf-8')('replace')
        self.raw = ''
        self.seen = 0  # characters of the text that earlier calls have returned

    def _read(self):
        """False when the program has ended."""
        if select.select([self.fd], [], [], 0.05)[0]:
            try:
                self.raw += self.decoder.decode(os.read(self.fd, 65536))
            except OSError:
                return False
        return True

    def wait_for(self, text, seconds=30):
        """What is shown up to and with this text; None if it does not come."""
        end = time.monotonic() + seconds * claviger.SLOW
        goes_on = True
        while goes_on and time.monotonic() < end:
            goes_on = self._read()
            shown = CONTROL.sub('', self.raw)
            at = shown.find(text, self.seen)
            if at >= 0:
                begin, self.seen = self.seen, at + len(text)
                return shown[begin : self.seen]
        return None

    def type(self, keys):
        os.write(self.fd, keys.encode())

    def end(self, seconds=30):
        """The exit status of the program, which ends by itself."""
        end = time.monotonic() + seconds * claviger.SLOW
        while time.monotonic() < end:
            self._read()
            pid, status = os.waitpid(self.pid, os.WNOHANG)
            if pid:
                self._read()  # what it wrote last
                os.close(self.fd)
                return os.waitstatus_to_exitcode(status)
        return None
