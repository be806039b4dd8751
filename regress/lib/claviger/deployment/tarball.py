"""The files of `make dist`, and bare root directories in which to run its
tarballs.  Needs root and apt's mirror."""

import os
import re
import subprocess

import claviger
from claviger.deployment import document

with open(claviger.TOP + '/src/include/server.h') as header:
    NAME = 'claviger-' + re.search(r'CLAVIGER_VERSION "(.*)"', header.read())[1]
# CLAVIGER_DIST=dist selects the result of `make tarball`
RELEASE = os.path.abspath(
    os.environ.get('CLAVIGER_DIST') or '%s/dist/%s' % (claviger.TOP, NAME)
)
CACHE = os.path.abspath(claviger.BUILDDIR + '/roots')
UID = 1000


def path(arch):
    return '%s/%s-linux-%s.tar.gz' % (RELEASE, NAME, arch)


def sh(script):
    """The output of a script that must succeed."""
    return subprocess.run(
        ['bash', '-eo', 'pipefail', '-c', script],
        cwd=claviger.TOP,
        check=True,
        text=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
    ).stdout


def debian_files(suite, arch, *patterns):
    """A directory with the contents of these packages, without their
    dependencies.  It is kept for the next run."""
    directory = '%s/%s-%s-%s' % (
        CACHE,
        suite,
        arch,
        re.sub(r'\W', '', patterns[0]),
    )
    sh(
        f'''. src/tools/packages.sh
        mkdir -p {CACHE}; exec 9>{CACHE}/lock; flock 9
        [ ! -e {directory} ] || exit 0
        configure_apt {CACHE}/apt-{suite}-{arch} {arch} {suite}
        apt-get -qq --error-on=any update
        cd $(mktemp -d -p {CACHE})
        for pattern in {' '.join("'%s'" % pattern for pattern in patterns)}; do
            apt-get -qq download $(apt-cache pkgnames | grep -x "$pattern" | sort -V | tail -n 1)
        done
        for package in *.deb; do dpkg-deb -x $package .; done
        mv $PWD {directory}'''
    )
    return directory


class Root(document.Shell):
    """A system with bash, BusyBox and the libraries that the caller adds to
    /usr/lib64.  The tarball is in the home directory of an ordinary user.  A
    subclass says how to boot the system."""

    def __init__(self, arch):
        super().__init__()
        tools = debian_files('bookworm', arch, 'busybox-static', 'bash-static')
        sh(
            f'''cd {self.dir}; chmod 755 .
            mkdir -p dev etc proc sys tmp usr/bin usr/lib64 home/user
            ln -s usr/bin bin; ln -s usr/lib64 lib; ln -s usr/lib64 lib64; ln -s lib64 usr/lib; ln -s /proc/self/fd dev/fd
            cp $(find {tools} -path '*/bin/busybox') usr/bin
            cp $(find {tools} -path '*/bin/bash-static') usr/bin/bash
            printf 'root:x:0:0::/:/bin/bash\\nuser:x:{UID}:{UID}::/home/user:/bin/bash\\n' >etc/passwd
            printf 'root:x:0:\\nuser:x:{UID}:\\n' >etc/group
            echo '127.0.0.1 localhost' >etc/hosts
            cp {path(arch)} home/user; chown -R {UID}:{UID} home/user; chmod 1777 tmp'''
        )
        self.preamble = 'tar -xzf claviger-*.tar.gz; mv claviger-*/ "any place"; PATH="$PWD/any place/bin:$PATH"\n'

    def attempt(self, commands, stdin=''):
        """Boot the system, run the commands as the user, and stop the system."""
        with open(self.path('script'), 'w') as script:
            script.write(self.preamble + commands)
        with open(self.path('init'), 'w') as init:
            init.write(
                '''#!/bin/bash
                export PATH=/usr/local/bin:/usr/bin
                busybox mount -t proc proc /proc; busybox --install -s /usr/bin; ip link set lo up
                %s
                su user -c 'cd; PATH=/usr/local/bin:/usr/bin bash -e /script' </dev/null 2>&1
                %s'''
                % self.around()
            )
        os.chmod(self.path('init'), 0o755)
        os.chmod(self.path('script'), 0o644)
        return self.boot()
