#!/usr/bin/python3
"""An ordinary user follows the tutorial with the tarball, on systems that have
nothing but glibc and basic tools.

The oldest glibc is that of the RHEL 9 family, as conda-forge packages it.  The
newest is that of Debian unstable.
"""
import re
import subprocess
import textwrap

import claviger
from claviger.deployment import document, tarball
from claviger.deployment.tarball import sh

TAP = claviger.Tap()
IGNORED = r'(?m)^\{"level":.*\n| +$'
GLIBC = 'ld-linux-x86-64.so.2 libc.so.6 libm.so.6 libresolv.so.2'
MORE = '''```console
$ for so in "any place"/lib/claviger/*.so; do so=${so##*/}; clav_module ${so%.so} >/dev/null 2>&1 || echo $so; done
auth_pam.so
$ clav_ctl init -D d --tls --auth --passwords --encrypt conf
...
$ clav_ctl start -C conf -l log -- --listen-web=https://localhost:2377
server started ...
$ clavsql -D d -U root -c "CREATE USER backup PASSWORD 'secret' IN ROLE clav_snapshot" -c "SELECT name, sandbox FROM modules ORDER BY name"
... audit_log  | on, ... auth_delay | on...
$ curl -s --cacert conf/tls/ca.crt https://localhost:2377/
<!DOCTYPE html>...
$ etcdctl --endpoints=https://localhost:2379 --cacert=conf/tls/ca.crt --user=backup:secret snapshot save s.snap >/dev/null
$ clav_ctl stop -C conf && clav_check -C conf && clav_restore s.snap -C conf --replace && grep -c Snapshot conf/audit
server stopped...
1
```'''


class Chroot(tarball.Root):
    def __init__(self, libraries):
        """The tutorial also uses curl and GNU grep.  They get their libraries
        from a directory of their own."""
        super().__init__('amd64')
        self.preamble += (
            'export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s\n'
        )
        sh(
            f'''cd {self.dir}; mkdir -p tools usr/local/bin usr/lib/ssl
            for library in {GLIBC}; do cp -L {libraries}/$library usr/lib64; done
            ln -s . usr/lib64/x86_64-linux-gnu
            cp -a /dev/null /dev/urandom dev
            for tool in curl grep; do
                cp -L /usr/bin/$tool $(ldd /usr/bin/$tool | grep -o '=> /[^ ]*' | cut -c 4-) tools
                printf '#!/bin/bash\\nOPENSSL_CONF= LD_LIBRARY_PATH=/tools exec /tools/%s "$@"\\n' $tool >usr/local/bin/$tool
            done
            chmod 755 usr/local/bin/*; (cd tools && rm -f {GLIBC})
            # for an OpenSSL that is newer than the bundled one
            printf '%s\\n' 'config_diagnostics = 1' 'openssl_conf = a' '[a]' 'future_module = b' >usr/lib/ssl/openssl.cnf'''
        )

    def around(self):
        return 'rm -rf /home/user/any*', 'exit $?'

    def boot(self):
        return subprocess.run(
            [
                'unshare',
                '--net',
                '--mount',
                '--pid',
                '--kill-child',
                'env',
                '-i',
                '/usr/sbin/chroot',
                self.dir,
                '/init',
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors='replace',
        )


def oldest_glibc():
    prefix = tarball.CACHE + '/glibc-2.34'
    sh(
        f'[ -e {prefix} ] || micromamba create -q -y -p {prefix} -c conda-forge --no-deps sysroot_linux-64=2.34'
    )
    return prefix + '/x86_64-conda-linux-gnu/sysroot/lib64'


for libraries, version in (
    (oldest_glibc(), r'2\.34\b'),
    (
        tarball.debian_files('sid', 'amd64', 'libc6')
        + '/usr/lib/x86_64-linux-gnu',
        r'2\.(4[3-9]|[5-9]\d)',
    ),
):
    root = Chroot(libraries)
    banner = root.run('/lib64/ld-linux-x86-64.so.2 --version').split('\n')[0]
    TAP.like(banner, version, 'the system has ' + banner)
    readme = textwrap.dedent(
        ''.join(
            re.findall(
                r'(?m)^    (?:clav|etcd|rm ).*\n',
                root.run('cat "any place/README"'),
            )
        )
    )
    TAP.like(
        root.run(readme),
        r'(?s)server started.*hello +\| world.*server stopped',
        "the commands of the tarball's README work",
    )
    root.check_examples(
        TAP, document.examples(document.read('tutorial.md')), IGNORED
    )
    root.check_examples(TAP, document.examples(MORE), IGNORED)
    TAP.like(
        root.attempt(
            'OPENSSL_CONF=/usr/lib/ssl/openssl.cnf claviger --data-dir unused'
        ).stdout,
        r'initialize OpenSSL.*future_module',
        "OpenSSL's configuration is read on request, and the server names its mistake",
    )
TAP.done()
