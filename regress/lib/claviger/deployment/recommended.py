"""The cluster of doc/production.md as clav_ctl init generates it, with all
members on loopback, and etcd with the same certificates."""

import json
import os
import re
import sys
import tempfile

import claviger
from claviger.server import etcd


class Member:
    """What both kinds of members share.  In a plain Cluster, they have no
    config_dir, and neither TLS nor its other features."""

    config_dir = None

    def new_client(self):
        return (
            claviger.Client(self, *self.cluster.files_of('root'))
            if self.config_dir
            else super().new_client()
        )


class Etcd(Member, etcd.Etcd):
    """etcd in its fastest configuration."""

    MEMBER_DEFAULTS = ['--logger=zap', '--log-outputs=stderr']
    saves_memory = False

    def launch(self):
        """Rarer garbage collections make etcd faster, but it needs more memory."""
        self.env['GOGC'] = '100' if self.saves_memory else '400'
        return super().launch()

    def command(self):
        command = super().command() + etcd.http_port_flags(
            self.program(),
            '%s:%d' % (self.url.rsplit(':', 1)[0], claviger.free_port()),
        )
        if not self.config_dir:
            return command
        files = {
            'cert': 'server.crt',
            'key': 'server.key',
            'trusted-ca': 'ca.crt',
            'peer-cert': 'peer.crt',
            'peer-key': 'peer.key',
            'peer-trusted-ca': 'peer-ca.crt',
        }
        return (
            command
            + ['--client-cert-auth', '--peer-client-cert-auth']
            + [
                '--%s-file=%s/tls/%s' % (flag, self.config_dir, name)
                for flag, name in files.items()
            ]
        )


class Claviger(Member, claviger.Server):
    """A subclass has features(), which returns the flags that the member needs
    beside its configuration file."""

    MEMBER_DEFAULTS = []

    def command(self):
        if not self.config_dir:
            return super().command()
        return [
            *self.prefix,
            self.program(),
            '--config-file=%s/claviger.conf' % self.config_dir,
            *self.features(),
            *self.args,
        ]

    def archive_and_audit(self, archive, audit_directory):
        """The flags that put the archive and the audit log there."""
        os.makedirs(archive, 0o700, exist_ok=True)
        with open(self.config_dir + '/claviger.conf') as file:
            modules = json.loads(
                re.search(r'(?m)^modules = (".*");', file.read())[1]
            )
        return [
            '--archive-directory=' + archive,
            '--modules=' + modules.replace(self.config_dir, audit_directory),
        ]


class Cluster(claviger.Cluster):
    """kind is a subclass of Etcd or Claviger.  Each of the users gets a
    certificate, and init_options are further options of clav_ctl init."""

    def __init__(
        self,
        size,
        args,
        kind,
        users,
        init_options=(),
        is_encrypted=True,
        bindir=claviger.BINDIR,
    ):
        super().__init__(
            size, ['--auto-compaction-retention=8h', *args], kind=kind
        )
        self.bindir = bindir
        self.dir = tempfile.mkdtemp(prefix='config-', dir=claviger.TMP)
        os.mkdir(self.dir + '/keys')
        self.ctl(
            'init',
            '-D',
            self.dir + '/data',
            '--auth',
            *['--encrypt', self.dir + '/keys'] * is_encrypted,
            '--cluster',
            ','.join(
                '%s=127.0.0.1:%d:%d'
                % (member.name, member.port, member.peer_port)
                for member in self
            ),
            *init_options,
        )
        for user in users:
            self.ctl('issue', user)
        for member in self:
            member.config_dir = '%s/etc/%s' % (self.dir, member.name)
            if not issubclass(kind, Etcd):
                member.data = '%s/data/%s' % (self.dir, member.name)
            member.url = member.url.replace('http:', 'https:')
            member.peer_url = member.listen_peer_url = member.peer_url.replace(
                'http:', 'https:'
            )

    def ctl(self, command, *args):
        status, output = claviger.run(
            self.bindir + '/clav_ctl', command, '-C', self.dir + '/etc', *args
        )
        if status != 0:
            sys.exit(output)

    def files_of(self, user):
        """The CA, and the user's certificate and key."""
        own = user if user == 'root' else 'clients/' + user
        return [
            '%s/etc/admin/%s' % (self.dir, name)
            for name in ('ca.crt', own + '.crt', own + '.key')
        ]

    def enable_auth(self):
        """Claviger has started with authentication.  Root uses its certificate
        instead of a token."""
        if issubclass(self.kind, Etcd):
            super().enable_auth()
            self.token = None
