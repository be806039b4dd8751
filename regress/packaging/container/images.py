"""Builds the image without a registry, and gives a test a machine of its own to
run it on.  Needs root."""

import fcntl
import os
import subprocess
import sys
import tempfile

import claviger
from claviger.deployment import document
from claviger.server import releases

# not in the build directory, where make would take the files *.d of a Debian
# system for its own
WORK = os.path.abspath(claviger.BUILDDIR) + '-container'
# the image as a file, for "podman load" and "ctr images import"
ARCHIVE = os.path.join(WORK, 'claviger.tar')
PREVIOUS_ARCHIVE = os.path.join(
    WORK, 'claviger-%s.tar' % releases.PREVIOUS_RELEASE
)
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
    """Build the image of this tree.  podman keeps the layers for the next
    time."""
    _build(claviger.TOP, 'latest', ARCHIVE)


def build_previous():
    """Build the image of the previous release, with that release's own
    Containerfile.  It never changes, so it is built only once."""
    if not os.path.exists(PREVIOUS_ARCHIVE):
        _build(
            releases.previous_source(),
            releases.PREVIOUS_RELEASE,
            PREVIOUS_ARCHIVE,
        )


def _build(top, tag, archive):
    """Run the manual's command in the directory `top`, on a Debian from
    mmdebstrap."""
    command = document.blocks('administration/container.md', 'Build the image')[
        0
    ].replace(
        ' -t claviger ',
        f' --network host --build-arg BASE=localhost/debian -t claviger:{tag} ',
    )
    os.makedirs(WORK, exist_ok=True)
    shell = document.Shell(CONTAINERS_CONF=WORK + '/containers.conf')
    with open(WORK + '/lock', 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shell.run('cat >$CONTAINERS_CONF', CONTAINERS_CONF)
        shell.run(
            f'''cd {top}
            podman() {{ command podman --root {WORK}/storage --runroot {WORK}/run "$@"; }}
            if ! podman image exists localhost/debian; then
                . src/tools/packages.sh
                bootstrap_debian - --format=tar | podman import - localhost/debian
            fi
            {command}
            podman save claviger:{tag} >{archive}.new
            mv {archive}.new {archive}'''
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
