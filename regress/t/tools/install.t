#!/usr/bin/python3
"""make install and make uninstall, with DESTDIR.  regress/packaging/package
tests the packages."""
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from claviger import BUILDDIR, TOP, Tap, run
from claviger.deployment import document

tap = Tap()
destdir = pathlib.Path(tempfile.mkdtemp())
prefix = destdir / 'opt/kv'


def make(*targets):
    """-o keeps make from linking programs again that other tests are running."""
    build = os.path.basename(BUILDDIR)
    built = [
        '-o%s' % p.relative_to(TOP)
        for p in pathlib.Path(TOP, build, 'bin').iterdir()
    ]
    subprocess.run(
        [
            'make',
            '-s',
            '-C',
            TOP,
            'MAKE=make ' + ' '.join(built),
            'FLAVOUR=' + build.split('-')[-1],
            'DESTDIR=%s' % destdir,
            'prefix=/opt/kv',
            *targets,
        ],
        check=True,
        umask=0o077,
    )


def files(directory):
    return {
        str(p.relative_to(directory))
        for p in directory.rglob('*')
        if not p.is_dir()
    }


def has_injection_points():
    return b'CLAVIGER_INJECT names' in (prefix / 'bin/claviger').read_bytes()


make('install', 'install-contrib')
tap.equal(
    has_injection_points(),
    not BUILDDIR.endswith('-release'),
    'the requested flavour is installed',
)
tap.equal(
    {
        'bin/claviger',
        'bin/clav_audit',
        'bin/clav_backup',
        'include/claviger/module.h',
        'lib/claviger/audit_log.so',
    }
    - files(prefix),
    set(),
    'programs, headers and modules are installed',
)
tap.equal(
    files(pathlib.Path(TOP, 'doc')) - files(prefix / 'share/doc/claviger'),
    set(),
    'all documents are installed',
)
tap.is_empty(
    document.dead_links(prefix / 'share/doc/claviger'),
    'the links of the installed manual are alive',
)
tap.equal(
    [
        p
        for p in destdir.rglob('*')
        if p.stat().st_mode & 0o7777 not in (0o644, 0o755)
    ],
    [],
    'the modes of installed files do not depend on the umask',
)

units = {
    p.name: p.read_text() for p in (prefix / 'lib/systemd/system').iterdir()
}
tap.equal(len(units), 12, 'twelve systemd units are installed')
for name, text in sorted(units.items()):
    tap.ok(
        not re.search(r'@\w+@|[<>]', text) and ('%i' in text) == ('@' in name),
        name + ' contains no unexpanded placeholders',
        text,
    )
    if name.endswith('.service'):
        tap.ok(
            ('ExecStart=/opt/kv/bin/' in text or '-metrics' in name)
            and 'ProtectSystem=strict' in text,
            name + ' uses the installation prefix and ProtectSystem=strict',
            text,
        )
        # The last setting takes effect.  The trim job cannot know the paths
        # that an operator has added for backups.
        wanted = [
            'ProtectSystem=full',
            'ReadOnlyPaths=/var/lib /var/log /run',
        ] * ('-trim' in name)
        tap.equal(
            re.findall('(?m)^(?:ProtectSystem|ReadOnlyPaths)=.*', text),
            ['ProtectSystem=strict', *wanted],
            name + " does not give up the protection of the server's files",
        )

foreign = {
    'opt/kv/bin/clav_mine',
    'opt/kv/lib/claviger/mine.so',
    'opt/kv/share/doc/claviger/notes',
}
for name in foreign:
    (destdir / name).touch()
make('uninstall')
tap.equal(
    files(destdir), foreign, 'uninstall removes all of our files, and no others'
)
tap.ok(
    not (prefix / 'include/claviger').exists(),
    'uninstall removes our empty directories',
)

if tap.requires(
    'CLAVIGER_BINDIR' not in os.environ,
    'the tests run against an installed tree',
):
    # without the time limit of run(), because make may have to build the
    # release
    status = subprocess.run(
        ['make', '-s', '-C', TOP, 'install', 'prefix=%s' % prefix],
        stdout=sys.stderr,
    ).returncode
    tap.equal(status, 0, 'make install succeeds without a flavour')
    for name in 'claviger', 'clav_ctl', 'clav_bench':
        tap.ok(
            os.access(prefix / 'bin' / name, os.X_OK),
            'make install installs bin/%s' % name,
        )
    tap.like(
        run(prefix / 'bin/claviger', '--version')[1],
        r'^etcd Version: 3\.\d+\.\d+\nGit SHA: \S+\nclaviger \d+\.\d+\.\d+ \(commit \S+, Linux \S+\)\n$',
        "the installed claviger --version prints etcd's version lines first",
    )
    tap.ok(
        not has_injection_points(),
        'by default, the installed server has no injection points',
    )
tap.done()
