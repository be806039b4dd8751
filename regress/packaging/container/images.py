"""Builds the image without a registry, and gives a test a machine of its own to
run it on.  Needs root."""

import fcntl
import os
import subprocess
import sys
import tempfile

import claviger
from claviger.deployment import document

# not in the build directory, where make would take the files *.d of a Debian
# system for its own
WORK = os.path.abspath(claviger.BUILDDIR) + '-container'
# the image as a file, for "podman load" and "ctr images import"
ARCHIVE = os.path.join(WORK, 'claviger.tar')
IS_INSIDE = sys.argv[-1] == 'inside'

# crun refuses hosts that mix both versions of cgroups, and not every host may
# raise its limits.
CONTAINERS_CONF = '''[containers]
default_ulimits = []
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
'''


def build():
    """Run the manual's command, on a Debian from mmdebstrap.  podman keeps the
    layers for the next time."""
    os.makedirs(WORK, exist_ok=True)
    shell = document.Shell(CONTAINERS_CONF=WORK + '/containers.conf')
    with open(WORK + '/lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shell.run('cat >$CONTAINERS_CONF', CONTAINERS_CONF)
        shell.run(
            f'''cd {claviger.TOP}
            podman() {{ command podman --root {WORK}/storage --runroot {WORK}/run "$@"; }}
            if ! podman image exists localhost/debian; then
                . src/tools/packages.sh
                bootstrap_debian - --format=tar | podman import - localhost/debian
            fi
            {document.blocks('administration/container.md', 'Build the image')[0].replace(' -t ', ' --network host --build-arg BASE=localhost/debian -t ')}
            podman save claviger >{ARCHIVE}.new
            mv {ARCHIVE}.new {ARCHIVE}'''
        )


def run_inside():
    """Run this program again in namespaces, and exit.  They have no route to
    other hosts, and their processes, mounts and files in /run, /var/lib and
    /var/log end with the test."""
    state = tempfile.mkdtemp()
    prepare = f'''cd {state}; mkdir lib log; echo 127.0.0.1 localhost node >hosts; : >resolv.conf
        mount --bind lib /var/lib; mount --bind log /var/log; mount -t tmpfs run /run
        mount --bind hosts /etc/hosts; mount --bind resolv.conf /etc/resolv.conf
        export CONTAINERS_CONF={WORK}/containers.conf
        mount --make-rshared /; hostname node; ip link set lo up; exec catatonit -- "$@"'''
    status = subprocess.run(
        [
            'unshare',
            '--net',
            '--mount',
            '--uts',
            '--pid',
            '--mount-proc',
            '--kill-child',
            'sh',
            '-ec',
            prepare,
            'sh',
            *sys.orig_argv,
            'inside',
        ]
    ).returncode
    # Containers that were still running have left empty cgroups; the kernel
    # refuses to remove others.
    subprocess.run(
        "find /sys/fs/cgroup -type d ( -path */k8s.io* -o -path */libpod_parent* ) -delete".split(),
        stderr=subprocess.DEVNULL,
    )
    sys.exit(status)
