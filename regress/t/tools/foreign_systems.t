#!/usr/bin/python3
# check-long: no asan
"""The commands of README install nothing on other distributions, and the
tarball's build refuses a newer glibc."""

import claviger
from claviger.deployment import document
from claviger.harness import privileges

TAP = claviger.Tap()
SYSTEMS = (
    'ID=rhel VERSION_ID=9.6',
    'ID=ubuntu ID_LIKE=debian VERSION_ID=24.04',
    'ID=debian VERSION_ID=11',
    'ID=arch',
    '',
)
shell = document.Shell()


def attempt(system, command):
    return shell.attempt(
        f'''printf '%s\\n' {system} >os-release
        unshare --mount sh -c 'mount --bind os-release /etc/os-release && PATH=$PWD/path {claviger.TOP}/src/tools/{command}' '''
    )


if privileges.may_mount(TAP, 'imitating another distribution'):
    # nothing but the shell can run, so nothing can be changed
    shell.run(
        'mkdir path; ln -s $(type -P bash dirname grep uname) path; ln -s /bin/true path/rm'
    )
    for system in SYSTEMS:
        for command in 'quickstart', 'run-tests --all':
            done = attempt(system, command)
            TAP.ok(
                done.returncode == 1
                and done.stdout.startswith(
                    command.split()[0] + ': this script needs Debian'
                )
                and 'tarball' in done.stdout
                and 'podman run' in done.stdout
                and 'not found' not in done.stdout,
                '%s points to the tarball and the container on "%s"'
                % (command, system),
                done.stdout,
            )
        done = attempt(system, 'run-tests')
        TAP.ok(
            done.returncode == 1
            and 'the program etcdctl is missing' in done.stdout
            and 'not found' not in done.stdout,
            'run-tests names what is missing on "%s"' % system,
            done.stdout,
        )

CHECK = claviger.TOP + '/src/tarball/check-symbols '
shell.run(
    '''mkdir empty new; echo '#include <stdlib.h>
    int main(void) { return arc4random(); }' | gcc -x c -o new/program -'''
)
TAP.like(
    shell.run('! %s 2.34 new' % CHECK),
    r'new/program needs GLIBC_2\.36: arc4random@',
    'a symbol of glibc 2.36 is found and named',
)
TAP.ok(
    shell.attempt(CHECK + '2.36 new').returncode == 0,
    'the same program is accepted for glibc 2.36',
)
TAP.ok(
    shell.attempt(CHECK + '2.34 empty').returncode == 1,
    'a directory without programs is an error',
)
TAP.done()
