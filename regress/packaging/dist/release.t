#!/usr/bin/python3
"""The files of `make dist` are complete, agree with each other, and account for
all bundled software."""
import os
import re

import claviger
from claviger.deployment import document
from claviger.deployment.tarball import NAME, RELEASE, path
from claviger.harness import conda

TAP = claviger.Tap()
VERSION = NAME.split('-')[1]
shell = document.Shell()
files = set(os.listdir(RELEASE))


def table(text):
    """{(source package, version): (license, files)}"""
    rows = [line.split('\t') for line in text.splitlines()[1:]]
    return {
        (source, version): (license, names.split())
        for source, version, license, names in rows
    }


def check_tarball(arch, machine):
    """Returns its list of bundled software."""
    top = '%s-linux-%s' % (NAME, arch)
    shell.run('tar -xf ' + path(arch))
    listed = table(
        shell.run('cat %s/share/doc/claviger/third-party/LIST' % top)
    )
    names = [name for _, each in listed.values() for name in each]
    libraries = os.listdir(shell.path(top + '/lib/claviger/libraries'))
    # a library's soname is the beginning of its file name in Debian
    TAP.is_empty(
        [
            library
            for library in libraries + ['etcdctl', 'libraft.a', 'libcrypt.a']
            if not any(name.startswith(library) for name in names)
        ],
        arch + ': all bundled files are listed',
    )
    TAP.is_empty(
        [
            source
            for source, _ in listed
            if not os.path.getsize(
                shell.path(
                    f'{top}/share/doc/claviger/third-party/{source}.copyright'
                )
            )
        ],
        arch + ': each listed package has its copyright file',
    )
    TAP.equal(
        shell.run(
            f'readelf -h $(find {top}/lib -name "*.so*") {top}/bin/clav[is]* {top}/bin/etcdctl | sed -n "s/ *Machine: *//p" | sort -u'
        ),
        machine + '\n',
        arch + ': all programs and libraries are for this CPU',
    )
    TAP.equal(
        shell.run(
            f"tar -tvf {path(arch)} | grep -vE '^(l.{{9}}|[d-]rw.r-.r-.) root/root ' || true"
        ),
        '',
        arch + ': all files belong to root, and only root can change them',
    )
    TAP.is_empty(
        [
            name
            for name in (
                'man/man1/clav_ctl.1',
                'claviger/systemd/claviger@.service',
                'doc/claviger/third-party/golang-yaml.v2.NOTICE',
            )
            if not os.path.exists(shell.path(f'{top}/share/{name}'))
        ],
        arch + ': the tarball has man pages, units and notices',
    )
    return listed


packages = {
    f'claviger{part}_{VERSION}_amd64.deb' for part in ('', '-tools', '-contrib')
} | {f'claviger-dev_{VERSION}_all.deb'}
TAP.is_empty(
    (
        {
            NAME + end
            for end in (
                '-source.tar.gz',
                '-linux-amd64.tar.gz',
                '-linux-arm64.tar.gz',
                '.tgz',
                '-third-party.tsv',
                '-third-party-sources.tar',
            )
        }
        | packages
    )
    - files,
    'the release has all of its files',
)
TAP.equal(
    set(
        re.findall(
            r'(?m)^(.*): OK$',
            shell.run(f'cd {RELEASE}; sha256sum -c SHA256SUMS'),
        )
    ),
    files - {'SHA256SUMS'},
    'each file has the right checksum',
)

bundled = check_tarball(
    'amd64', 'Advanced Micro Devices X86-64'
) | check_tarball('arm64', 'AArch64')
TAP.equal(
    set(table(shell.run(f'cat {RELEASE}/{NAME}-third-party.tsv'))),
    set(bundled),
    'the published list covers both tarballs',
)
commit = shell.run(
    f'tar -xf {RELEASE}/{NAME}-source.tar.gz; {NAME}/src/tools/buildid'
).strip()
TAP.like(
    shell.run(f'{NAME}-linux-amd64/bin/claviger --version'),
    r'commit %s,' % re.match('[0-9a-f]+$', commit)[0],
    'the server reports the commit of the source archive',
)

descriptions = shell.run(
    f'tar -xf {RELEASE}/{NAME}-third-party-sources.tar; cd {NAME}-third-party-sources; cat *.dsc'
)
TAP.ok(
    shell.attempt(
        f"cd {NAME}-third-party-sources; grep -hE '^ [0-9a-f]{{64}} ' *.dsc | awk '{{print $1, \"\", $3}}' | sha256sum -c"
    ).returncode
    == 0,
    'the source packages are complete',
)
missing = (
    shell.run(f'cat {RELEASE}/MISSING-SOURCES').split()
    if 'MISSING-SOURCES' in files
    else []
)
TAP.is_empty(
    [
        source
        for source in 'db5.3 raft libjwt libxcrypt libconfig libseccomp gnutls28 gmp nettle cracklib2'.split()
        if '\nSource: %s\n' % source not in descriptions
        and not any(each.startswith(source + '=') for each in missing)
    ],
    'each source that a license requires is included, or reported as missing',
)
TAP.requires(
    not missing,
    'this release must not be published, because the mirror lacks the source of '
    + ' '.join(missing),
)

conda.provide('helm', 'kubernetes-helm')
TAP.like(
    document.Shell().run(
        f'helm template kv {RELEASE}/{NAME}.tgz --kube-version 1.33.0 --set image.repository=example'
    ),
    'kind: StatefulSet',
    'Helm renders the packaged chart',
)
TAP.done()
