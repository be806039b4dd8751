#!/usr/bin/python3
"""The commands of doc/administration/container.md, with podman and Docker's
compose."""

import claviger
from claviger.deployment import document
from claviger.deployment.document import blocks
from claviger.harness import conda

import images

# Debian 12 has only version 1.
COMPOSE = conda.PREFIX + '/bin/docker-compose'

if not images.IS_INSIDE:
    conda.provide(COMPOSE, 'docker-compose')
    images.build()
    images.run_inside()

TAP = claviger.Tap()
SHELL = document.Shell(
    DOCKER_HOST='unix:///run/podman.sock',
    CLAVIGER_IMAGE='localhost/claviger',
    no_proxy='*',
    NO_PROXY='*',
)
RUN, INSIDE = blocks('administration/container.md', 'One server')


def soon(commands):
    return claviger.wait_until(
        lambda: SHELL.attempt(commands).returncode == 0, 60, step=0.3
    )


def test_contents():
    size = int(SHELL.run('podman image inspect -f {{.Size}} claviger'))
    TAP.ok(size < 100e6, 'the image has %d MB' % (size / 1e6))
    SHELL.preamble = 'cd $(podman image mount claviger)\n'
    TAP.equal(
        SHELL.run(
            'find . -type f -perm /6000; find etc usr/bin usr/local -name "apt*" -o -name "dpkg*"'
        ),
        '',
        'no setuid program and no package manager',
    )
    TAP.like(
        SHELL.run('cat var/lib/dpkg/status.d/libssl3'),
        r'\nVersion: 3\.',
        'a scanner finds the version of OpenSSL',
    )
    modules = SHELL.run('basename -s .so usr/local/lib/claviger/*.so').split()
    programs = SHELL.run('ls usr/local/bin').split()
    SHELL.preamble = ''
    for commands, name in (
        (
            ['clav_module ' + module for module in modules],
            '%d modules load' % len(modules),
        ),
        (
            [program + ' --version' for program in programs],
            '%d programs run' % len(programs),
        ),
    ):
        done = SHELL.attempt(
            'podman run --rm --network none claviger sh -ec "%s"'
            % '; '.join(commands)
        )
        TAP.ok(commands and done.returncode == 0, name, done.stdout)


def test_pasted():
    """The commands are pasted as one block, so nothing waits for the server."""
    TAP.like(
        SHELL.run(RUN + INSIDE),
        r'hello +\| world',
        'the commands for one server work without a pause',
    )
    SHELL.run('podman rm -f -t 0 claviger; podman volume rm claviger')


def test_server(options):
    """--read-only-tmpfs=false leaves nothing writable but the volume, as in
    Kubernetes."""
    command = RUN.replace(
        ' -d ', ' -d --read-only-tmpfs=false --cap-drop ALL %s ' % options
    )
    SHELL.run(command)
    TAP.ok(
        soon('etcdctl endpoint health'),
        'a server starts with ' + options,
        SHELL.run('podman logs claviger'),
    )
    TAP.like(
        SHELL.run(INSIDE), r'hello +\| world', 'etcdctl and clavsql work inside'
    )
    TAP.like(
        SHELL.run('podman logs claviger'),
        'memory budget of 384 MiB',
        'it knows its limit',
    )
    TAP.unlike(
        SHELL.run('podman logs claviger'),
        '(?i)seccomp|landlock',
        'its sandboxes work under the default profile',
    )
    TAP.like(
        SHELL.run('podman exec claviger clav_backup -r 1 snapshots'),
        'saved',
        'clav_backup has the programs that it needs',
    )
    TAP.equal(
        SHELL.run(
            'podman stop claviger >/dev/null; podman inspect -f {{.State.ExitCode}} claviger'
        ),
        '0\n',
        'it stops in order as process 1',
    )
    for name in 'a new container', 'one after a kill':
        SHELL.run('podman rm -f -t 0 claviger\n' + command)
        TAP.ok(
            soon('etcdctl get hello | grep world'),
            name + ' has the key',
            SHELL.run('podman logs claviger'),
        )
    SHELL.run('podman rm -f -t 0 claviger; podman volume rm claviger')


def test_compose():
    up, inside, outside, down = blocks(
        'administration/container.md', 'Three members for a trial'
    )
    SHELL.run(
        'mkdir contrib; cp -r %s/contrib/container contrib; podman system service -t 0 $DOCKER_HOST >service.log 2>&1 &'
        % claviger.TOP
    )
    soon('test -S /run/podman.sock')
    # Without systemd, podman runs no health checks by itself.
    SHELL.run(
        '(for round in $(seq 200); do podman ps -q | xargs -r -n 1 podman healthcheck run || :; sleep 2; done) >/dev/null 2>&1 &'
    )
    SHELL.preamble = (
        'docker() { shift; timeout 180 %s "$@" </dev/null; }\n' % COMPOSE
    )
    SHELL.run(up.strip() + ' || { docker compose logs --tail 10; false; }')
    SHELL.preamble += 'cd contrib/container\n'
    TAP.like(
        SHELL.run(inside + outside),
        'hello\nworld',
        'compose starts three members, and a user reads from the host',
    )
    TAP.like(
        SHELL.attempt(outside.replace('--user alice:secret', '')).stdout,
        'user name is empty',
        'others cannot',
    )
    SHELL.run('docker compose down; docker compose up --wait')
    TAP.like(
        SHELL.run(outside),
        'hello\nworld',
        'the cluster survives its containers',
    )
    TAP.equal(
        SHELL.run(
            down.strip()
            + ' >/dev/null 2>&1; podman ps -aq; podman volume ls -q'
        ),
        '',
        'and can be removed',
    )


SHELL.run('podman load -i ' + images.ARCHIVE)
test_contents()
test_pasted()
test_server('--memory 384m')
test_server('--memory 384m --user 12345:54321 --passwd=false')
test_compose()
TAP.done()
