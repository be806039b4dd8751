#!/usr/bin/python3
# check-long: run LONG=1
"""The main rows of t/authn/credential_matrix.t as an application sees them,
with etcd's Go client (go/credentials.go).

Each application connects either directly or through HAProxy, which puts all its
clients on shared HTTP/2 connections.  The client logs in again by itself.  So
an application notices nothing, unless that login is refused too.

Arguments select events by name.  LONG=1 tries all events that need no restart,
and both token providers.
"""
import collections
import copy
import json
import os
import re
import subprocess
import sys
import threading

import claviger
from claviger import write
from claviger.auth import credentials
from claviger.auth.credentials import (
    ANY_USER,
    CERTIFICATE,
    FOREIGN_TOKENS,
    JWT,
    MODULE_LOGIN,
    SIMPLE,
    TARGET,
    WITHDRAWN,
    Credential,
)
from claviger.workload import goclient

TAP = claviger.Tap()
IS_FULL = claviger.LONG
MAIN_EVENTS = [
    'kill of the authenticator',
    'removal of another JWT key',
    'password_grace and a reload',
    'expiry',
    'strict expiry',
    'REVOKE TOKEN',
    'REVOKE CERTIFICATE',
    'NOLOGIN',
    'DISCARD OLD PASSWORD',
    'HBA reject',
]
REQUESTS = {'watch', 'lock', 'keepalive', 'put'}
REFUSED = 'authentication failed|invalid auth token|permission denied|user name is empty'
HAPROXY = """global
    nbthread 1
    maxconn 200
listen claviger
    mode http
    timeout connect 10m
    timeout client 10m
    timeout server 10m
    http-reuse always
    bind 127.0.0.1:%d proto h2
    server holder 127.0.0.1:%d ssl alpn h2 ca-file %s
"""


class Application:
    def __init__(self, site, event, kind, distance, route, url):
        self.credential = Credential(site, site.add_user(kind, 'clav_console'))
        self.name = '%s, %s, %s' % (kind, distance, route)
        self.said = collections.defaultdict(list)
        login = (
            {}
            if kind == CERTIFICATE
            else dict(zip(('User', 'Password'), self.credential.login))
        )
        self.description = dict(
            login,
            URL=url,
            Certificate=self.credential.certificate,
            Prefix=self.credential.prefix,
        )
        self.is_locked_out = event.state_of(
            kind, distance
        ) == WITHDRAWN and not can_log_in_after(event, kind)
        # The client repeats a keepalive until the lease has expired, and a
        # refused handshake until the caller's deadline.
        fails_handshake = (
            kind == CERTIFICATE and 'certificate' in event.name.lower()
        )
        self.awaited = (
            REQUESTS
            if not self.is_locked_out
            else (set() if fails_handshake else REQUESTS - {'keepalive'})
        )
        site.operator.put(self.credential.prefix + 'lock/0', 'held')

    def targets(self, site, event):
        """Its credential, once for each token if the event withdraws single
        tokens."""
        found = []
        for token in set(self.said['token']):
            self.credential.set_token(site, token)
            found.append(copy.copy(self.credential))
        return (
            found
            if event.has(credentials.REVOKE_TOKEN, credentials.log_out)
            else [self.credential]
        )

    def judge(self):
        for request in REQUESTS:
            (outcome,) = self.said[request] or ['no result']
            if not (
                re.search(
                    REFUSED if self.is_locked_out else '^served$', outcome
                )
                if request in self.awaited
                else outcome != 'served'
            ):
                yield '%s, %s: %s' % (self.name, request, outcome)


def can_log_in_after(event, kind):
    """Does this withdrawal leave the secret valid with which the client has
    logged in?"""
    if 'password' in event.name.lower():
        return kind == MODULE_LOGIN
    return kind not in FOREIGN_TOKENS and re.search(
        'TOKEN|LOGOUT|JWT key', event.name
    )


class Program:
    def __init__(self, site, applications):
        self.applications = applications
        self.process = subprocess.Popen(
            [goclient.PROGRAM],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
            env=dict(
                os.environ,
                CHECKS='credentials',
                CA=site.ca,
                CLAVIGER_SLOW=str(claviger.SLOW),
            ),
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()
        print(
            json.dumps([each.description for each in applications]),
            file=self.process.stdin,
        )

    def _read(self):
        for index, subject, text in map(json.loads, self.process.stdout):
            self.applications[index].said[subject].append(text)

    def wait_for(self, subjects_of):
        """Wait until each application has reported on these subjects."""
        claviger.wait_until(
            lambda: all(
                subject in each.said
                for each in self.applications
                for subject in subjects_of(each)
            )
        )

    def finish(self):
        self.process.stdin.close()
        self.reader.join()
        self.process.wait()


def test_event(site, event, routes):
    def start(kinds, distance):
        applications = [
            Application(site, event, kind, distance, *route)
            for kind in sorted(kinds & site.kinds)
            for route in routes.items()
            if kind != CERTIFICATE or route[0] == 'directly'
        ]
        programs.append(Program(site, applications))
        programs[-1].wait_for(lambda each: ['ready'])
        wait_for_watches(
            2 * sum(len(program.applications) for program in programs)
        )
        return applications

    def wait_for_watches(count):
        """A waiting lock is a watch too."""
        site.cluster.wait(
            lambda: claviger.metric(
                site.holder, 'etcd_debugging_mvcc_watcher_total'
            )
            == count,
            '%d watches' % count,
        )

    site.prepare(event)
    programs = []
    applications = start(event.aimed_at, TARGET)
    targets = [
        target for each in applications for target in each.targets(site, event)
    ]
    site.outlive(event)
    applications = applications + start({SIMPLE, JWT}, ANY_USER)
    if len(event.aimed_at & site.kinds) > 2:
        assert site.sql(
            'SELECT 1 FROM session_credentials GROUP BY session HAVING count(DISTINCT username) > 1'
        ), 'no shared connection'
    event.happen(site, targets)
    for each in applications:
        site.operator.put(each.credential.prefix + 'news', 'after')
        site.operator.delete((each.credential.prefix + 'lock/0').encode())
    for program in programs:
        print('over', file=program.process.stdin)
    for program in programs:
        program.wait_for(lambda each: each.awaited)
    for program in programs:
        program.finish()
    TAP.is_empty(
        [line for each in applications for line in each.judge()],
        '%s: %s (%d cells)'
        % (site.name, event.name, len(applications) * len(REQUESTS)),
    )
    wait_for_watches(0)


def main():
    problem = goclient.build()
    assert problem == '', problem
    print('# ' + claviger.run('/usr/sbin/haproxy', '-v')[1].splitlines()[0])
    for provider in [JWT] + [SIMPLE] * IS_FULL:
        site = credentials.Site(provider, has_policy=False)
        port = claviger.free_port()
        proxy = subprocess.Popen(
            [
                '/usr/sbin/haproxy',
                '-db',
                '-f',
                write(
                    'haproxy.cfg',
                    HAPROXY % (port, site.holder.tls_port, site.ca),
                ),
            ]
        )
        routes = {
            'directly': 'https://127.0.0.1:%d' % site.holder.tls_port,
            'through HAProxy': 'http://127.0.0.1:%d' % port,
        }
        for event in site.events(
            sys.argv[1:] or ([] if IS_FULL else MAIN_EVENTS)
        ):
            if not event.has(credentials.idle, credentials.restore):
                test_event(site, event, routes)
        proxy.kill()
        proxy.wait()
        site.close()
    TAP.done()


main()
