"""Packages from the npm registry, in the build directory."""

import json
import os
import shutil
import subprocess

import claviger


class Package:
    """Each has a directory for itself: npm removes what it has not been asked
    for."""

    def __init__(self, name, version):
        self.name, self.version = name, version
        self.directory = os.path.join(claviger.BUILDDIR, 'node', name)
        self.modules = os.path.join(self.directory, 'node_modules')

    def installed_version(self):
        try:
            with open(
                os.path.join(self.modules, self.name, 'package.json')
            ) as file:
                return json.load(file)['version']
        except (OSError, ValueError):
            return None

    def install(self):
        """With what it needs, unless it is there from an earlier run.  Returns
        what went wrong, or ''."""
        if self.installed_version() == self.version:
            return ''
        if not shutil.which('npm'):
            return 'npm is not installed'
        os.makedirs(self.directory, exist_ok=True)
        # node knows only the CAs that it brings; the machine may have more
        env = {
            'NODE_EXTRA_CA_CERTS': '/etc/ssl/certs/ca-certificates.crt',
            **os.environ,
        }
        done = subprocess.run(
            [
                'npm',
                'install',
                '--no-audit',
                '--no-fund',
                '--no-save',
                '--loglevel=error',
                '--prefix',
                self.directory,
                self.name + '@' + self.version,
            ],
            capture_output=True,
            text=True,
            timeout=300,
            cwd=self.directory,
            env=env,
        )
        return '' if done.returncode == 0 else done.stdout + done.stderr
