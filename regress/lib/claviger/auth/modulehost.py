"""Runs a module in clav_module without a server, for the tests of contrib.

Module is a process that is asked as the server asks it.  The messages are those
of src/common/modulewire.c.  try_module() calls clav_module as a person does.
"""

import collections
import os
import socket
import struct
import subprocess
import time

import claviger

# in the order of ModuleCall and ClavResult; the names are those of the module's
# functions
CALLS = (
    'start',
    'authenticate',
    'check_password',
    'admit',
    'outcome',
    'limit',
    'audit',
)
RESULTS = 'ok', 'refused', 'not mine', 'unavailable', 'defer'
CREDENTIALS = None, 'passwords', 'tokens', 'both', 'JWTs'
ANSWER, LOG, COUNT, RECHECK_ALL = 1, 2, 3, 4
# the environment of a module whose name lookups never return
SILENT_DNS = {
    **claviger.SANITIZER_ENV,
    **os.environ,
    'LD_PRELOAD': os.path.join(claviger.BUILDDIR, 'fault', 'silentdns.so'),
}


# ---- for a person ----


def try_module(name, options, *command, secret=''):
    """The completed process, with .stdout and .stderr."""
    return subprocess.run(
        [claviger.program('clav_module'), name]
        + ['%s=%s' % each for each in options.items()]
        + list(command),
        input=secret + '\n',
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        timeout=60 * claviger.SLOW,
    )


# ---- for the server ----


def packed(text):
    """A text after its length, in base 128."""
    text = text if isinstance(text, bytes) else text.encode()
    length, size = b'', len(text)
    while size >= 0x80:
        length += bytes([size & 0x7F | 0x80])
        size >>= 7
    return length + bytes([size]) + text


class Reader:
    def __init__(self, data):
        self.data = data

    def take(self, n):
        taken, self.data = self.data[:n], self.data[n:]
        return taken

    def number(self, form):
        return struct.unpack(
            '<' + form, self.take(struct.calcsize('<' + form))
        )[0]

    def bytes(self):
        size = shift = 0
        while True:
            byte = self.number('B')
            size |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return self.take(size)


class Report:
    """A message of the module.  An answer has .result, one of RESULTS."""

    def __init__(self, message):
        reader = Reader(message)
        self.kind, result, self.is_stored = (
            reader.number('B'),
            reader.number('B'),
            reader.number('?'),
        )
        self.result = RESULTS[result] if self.kind == ANSWER else None
        self.user = reader.bytes().decode()
        roles = Reader(reader.bytes())
        self.roles = []
        while roles.data:
            self.roles.append(roles.take(roles.number('I')).decode())
        self.limits = reader.bytes()
        self.expires = reader.number('q')
        self.recheck = reader.number('q')
        self.text = reader.bytes().decode()
        self.n = reader.number('Q')
        self.total_bytes = reader.number('Q')
        self.max_processes = reader.number('I')
        self.options = reader.bytes()
        self.kept = list(map(bool, reader.bytes()))
        self.claims = reader.bytes()
        self.conditions = reader.bytes()
        self.credentials = reader.number('B')
        self.issuer = reader.bytes().decode()
        self.label = reader.bytes().decode(errors='replace')

    def __repr__(self):
        return '%s%r' % (type(self).__name__, vars(self))


class Module:
    """A process of the module.  .log, .counts and .rechecks collect what it
    reports besides answers.

    With a Clock(moves_boottime=True), timers can be long, and a test advances
    the clock instead of waiting.
    """

    def __init__(self, name, clock=None, env=None, **options):
        self.log = ''
        self.counts = collections.Counter()
        self.rechecks = 0
        self.socket, other = socket.socketpair(
            socket.AF_UNIX, socket.SOCK_SEQPACKET
        )
        self.process = subprocess.Popen(
            [
                claviger.program('clav_module'),
                '--serve',
                str(other.fileno()),
                name,
            ],
            pass_fds=[other.fileno()],
            env=(
                {**claviger.SANITIZER_ENV, **os.environ, **clock.env}
                if clock
                else env
            ),
        )
        other.close()
        settings = b''.join(
            packed(option) + packed(str(value))
            for option, value in options.items()
        )
        answer = self.ask('start', settings=settings)
        self.started = answer.result == 'ok'
        self.max_processes = answer.max_processes
        self.method = CREDENTIALS[answer.credentials], answer.issuer

    def ask(
        self,
        call,
        user='',
        password='',
        token='',
        address='192.0.2.7',
        settings=b'',
        roles=(),
        event='',
        result='ok',
        canonical_user='',
        loggable_user=None,
        revision=0,
        digest=0,
        seconds=60,
    ):
        """The answer.  TimeoutError if there is none; EOFError if the process
        has ended."""
        names = b''.join(
            struct.pack('<I', len(role.encode())) + role.encode()
            for role in sorted(roles)
        )
        self.socket.send(
            bytes([CALLS.index(call) + 1, RESULTS.index(result)])
            + b''.join(
                map(
                    packed,
                    (
                        user,
                        password,
                        token,
                        address,
                        settings,
                        names,
                        event,
                        canonical_user,
                        user if loggable_user is None else loggable_user,
                    ),
                )
            )
            + struct.pack('<?QQQ', False, revision, digest, 0)
        )  # not a shared address; the system clock
        while (report := self.receive(seconds * claviger.SLOW)).kind != ANSWER:
            pass
        return report

    def login(self, user='', password='', **others):
        """The answer.  Like the server, this repeats a request that the module
        defers."""

        def decided():
            report = self.ask('authenticate', user, password, **others)
            return report.result != 'defer' and report

        return self.wait_for(decided)

    def wait_for(self, condition, seconds=30):
        """Collect reports until the condition is true."""
        end = time.monotonic() + seconds * claviger.SLOW
        while not (found := condition()) and time.monotonic() < end:
            try:
                self.receive(0.05)
            except TimeoutError:
                pass
        return found

    def receive(self, seconds):
        self.socket.settimeout(seconds)
        message = self.socket.recv(65536)
        if not message:
            raise EOFError('the module has crashed')
        report = Report(message)
        if report.kind == LOG:
            self.log += report.text + '\n'
        elif report.kind == COUNT:
            self.counts[report.text] += report.n
        self.rechecks += report.kind == RECHECK_ALL
        return report

    def stop(self):
        self.socket.close()
        return self.process.wait(60 * claviger.SLOW)
