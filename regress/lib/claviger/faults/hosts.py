"""Gives each member a host: a network namespace, a disk and a clock of its own.

    m1 10.14.1.2 --veth-- 10.14.1.1 \\
    m2 10.14.2.2 --veth-- 10.14.2.1 -- the trial: clients, and router between the members
    m3 10.14.3.2 --veth-- 10.14.3.1 /

The trial itself moves into new network and mount namespaces.  So the machine sees none of the
devices, names and mounts, and the kernel removes them with the last process.  A partition is a
rule of the router that drops packets silently.
"""

import collections
import contextlib
import ctypes
import fcntl
import os
import select
import shutil
import struct
import subprocess
import threading
import time

import claviger
from claviger import Cluster
from claviger.auth import certs

CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN = 1
PEER_PORT = 2380
MAX_HOSTS = 250
DISK_SIZE = '2g'


class Impossible(Exception):
    """This machine does not allow namespaces."""


def _run(*command, lines=()):
    result = subprocess.run(
        command, input='\n'.join(lines), capture_output=True, text=True
    )
    if result.returncode != 0:
        raise OSError(
            '%s: %s' % (' '.join(command), ' '.join(result.stderr.split()))
        )


def _ip(*lines):
    _run('ip', '-batch', '-', lines=lines)


def _sysctl(name, value):
    with open('/proc/sys/net/' + name, 'w') as file:
        file.write(str(value))


def _address(number):
    return '10.14.%d.2' % number


def enter_namespaces():
    """Call this before the first thread is started.  Raises Impossible."""
    if (
        ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET)
        != 0
    ):
        raise Impossible(
            'namespaces need root (unshare: %s)'
            % os.strerror(ctypes.get_errno())
        )
    try:
        _run('mount', '--make-rprivate', '/')
        # ip keeps the names of namespaces there
        _run('mount', '-t', 'tmpfs', 'trial', '/run')
        _ip(
            'link set lo up',
            'netns add probe',
            'link add name probe type veth peer name eth0 netns probe',
            'netns delete probe',
            'rule add dport 1 blackhole',
            'rule delete dport 1 blackhole',
        )
        # With rp_filter a rule for one direction would drop the packets of
        # both.
        for name, value in (
            ('ip_forward', 1),
            ('conf/all/rp_filter', 0),
            ('conf/default/rp_filter', 0),
        ):
            _sysctl('ipv4/' + name, value)
    except OSError as error:
        raise Impossible(
            'no network of namespaces can be built (%s)' % error
        ) from error


@contextlib.contextmanager
def dropped(links, only_dialled=False):
    """Drop the packets from the first to the second member of each pair.

    TCP soon stalls both ways if packets are dropped one way.  With
    only_dialled, the connections that the second member has dialled go on, so
    that its messages still arrive.
    """
    port = ' ipproto tcp dport %d' % PEER_PORT if only_dialled else ''
    rules = [
        'from %s to %s%s blackhole' % (a.host.address, b.host.address, port)
        for a, b in links
    ]
    _ip(*('rule add ' + rule for rule in rules))
    yield
    _ip(*('rule delete ' + rule for rule in rules))


def start_firewall(idle_seconds):
    """Make the router forget a connection that is idle for so long, and
    silently drop its later packets."""
    for hook in 'prerouting', 'output':
        _run(
            'nft',
            'table ip firewall { chain %s { type filter hook %s priority 0; ct state invalid drop; }; }'
            % (hook, hook),
        )
    _sysctl('netfilter/nf_conntrack_tcp_loose', 0)
    _sysctl('netfilter/nf_conntrack_tcp_timeout_established', idle_seconds)


class Latency:
    """Delays each packet between the members.  Many kernels lack netem, so a
    thread does that behind a TUN device."""

    def __init__(self, members, seconds):
        self._seconds = seconds
        self._device = os.open('/dev/net/tun', os.O_RDWR)
        fcntl.ioctl(
            self._device, TUNSETIFF, struct.pack('16sH22x', b'latency', IFF_TUN)
        )
        _ip(
            'link set dev latency up',
            'route add default dev latency table 1',
            *(
                'rule add iif %s table 1' % member.host.name
                for member in members
            ),
        )
        threading.Thread(target=self._forward, daemon=True).start()

    def _forward(self):
        packets = collections.deque()  # (when it is due, packet)
        while True:
            timeout = (
                max(0, packets[0][0] - time.monotonic()) if packets else None
            )
            if select.select([self._device], [], [], timeout)[0]:
                packets.append(
                    (
                        time.monotonic() + self._seconds,
                        os.read(self._device, 1 << 16),
                    )
                )
            while packets and packets[0][0] <= time.monotonic():
                os.write(self._device, packets.popleft()[1])

    @contextlib.contextmanager
    def congested(self, seconds, rate):
        """Use a longer delay, and let all members share a rate, such as
        '2mbit'."""
        usual, self._seconds = self._seconds, seconds
        _run(
            'tc',
            'qdisc',
            'add',
            'dev',
            'latency',
            'root',
            'tbf',
            'rate',
            rate,
            'burst',
            '16k',
            'latency',
            '200ms',
        )
        yield
        _run('tc', 'qdisc', 'delete', 'dev', 'latency', 'root')
        self._seconds = usual


class Host:
    def __init__(self, member, number):
        self.name = member.name
        self.address = _address(number)
        self.disk = os.path.join(member.dir, 'disk')
        self.clock_file = os.path.join(member.dir, 'clock')
        self.hang_file = os.path.join(member.dir, 'hang')
        self._connect('10.14.%d.1' % number)
        os.mkdir(self.disk)
        _run(
            'mount',
            '-t',
            'tmpfs',
            '-o',
            'mode=700,size=' + DISK_SIZE,
            'trial',
            self.disk,
        )
        self.set_clock(0)
        self._move_in(member)

    def _connect(self, router):
        _ip(
            'netns add ' + self.name,
            'link add name %s type veth peer name eth0 netns %s'
            % (self.name, self.name),
            'address add %s/24 dev %s' % (router, self.name),
            'link set dev %s up' % self.name,
        )
        _run(
            'ip',
            '-n',
            self.name,
            '-batch',
            '-',
            lines=[
                'link set lo up',
                'address add %s/24 dev eth0' % self.address,
                'link set eth0 up',
                'route add default via ' + router,
            ],
        )

    def _move_in(self, member):
        member.prefix = ['nsenter', '--net=/run/netns/' + self.name]
        member.data = os.path.join(self.disk, 'data')
        member.endpoint = '%s:%d' % (self.address, member.port)
        member.url = 'http://' + member.endpoint
        member.peer_url = member.listen_peer_url = 'https://%s:%d' % (
            self.address,
            PEER_PORT,
        )
        # A sanitizer must be the first library.  Its trials have neither slow
        # disks nor clock jumps.
        if not claviger.SANITIZER:
            shims = [
                os.path.join(claviger.BUILDDIR, 'fault', name)
                for name in ('clockjump.so', 'diskhang.so')
            ]
            if not all(map(os.path.exists, shims)):
                raise RuntimeError(
                    'first make ' + ' '.join(map(os.path.relpath, shims))
                )
            member.env.update(
                LD_PRELOAD=' '.join(shims),
                CLOCKJUMP_CONTROL=self.clock_file,
                DISKHANG_WHILE=self.hang_file,
            )

    def set_clock(self, seconds_ahead):
        # The servers have mapped the file, so it must not be truncated.
        fd = os.open(self.clock_file, os.O_WRONLY | os.O_CREAT, 0o600)
        os.write(fd, struct.pack('q', seconds_ahead))
        os.close(fd)

    def break_peer_connections(self):
        _run(
            'ss',
            '-N',
            self.name,
            '--tcp',
            '--kill',
            'dport = :%d or sport = :%d' % (PEER_PORT, PEER_PORT),
        )

    @contextlib.contextmanager
    def unreachable(self):
        """The host receives no packets from members or clients, so its kernel
        acknowledges none."""
        nft = 'ip', 'netns', 'exec', self.name, 'nft'
        _run(
            *nft,
            'table ip unreachable { chain input { type filter hook input priority 0; iif eth0 drop; }; }',
        )
        yield
        _run(*nft, 'delete table ip unreachable')

    @contextlib.contextmanager
    def hanging_disk(self):
        open(self.hang_file, 'w').close()
        yield
        with contextlib.suppress(FileNotFoundError):
            # another fault has hit the same disk
            os.unlink(self.hang_file)

    @contextlib.contextmanager
    def full_disk(self):
        # The margin is for what the member writes before the new size holds.
        _run(
            'mount',
            '-o',
            'remount,size=%d'
            % (shutil.disk_usage(self.disk).used + (40 << 20)),
            self.disk,
        )
        with open(
            os.path.join(self.disk, 'filler'), 'wb', buffering=0
        ) as filler:
            os.unlink(filler.name)
            with contextlib.suppress(OSError):
                while True:
                    filler.write(bytes(1 << 20))
            yield
        _run('mount', '-o', 'remount,size=' + DISK_SIZE, self.disk)


class HostedCluster(Cluster):
    """Each member has a .host, and peers use TLS."""

    def __init__(self, size, args, kind=claviger.Server):
        super().__init__(size, args, peer_tls=True, kind=kind)

    def make_certificates(self):
        names = ','.join('IP:' + _address(n + 1) for n in range(MAX_HOSTS))
        self.authority = certs.Authority(self.certificates)
        self.authority.issue('server', san=names)

    def new_member(self, args=(), env=None):
        # a full disk is meant to crash its member, whereas NOSPACE would stop
        # the workload
        member = super().new_member(
            args, dict(env or {}, **claviger.NO_DISK_CHECKS)
        )
        member.host = Host(member, len(self.all_members))
        return member
