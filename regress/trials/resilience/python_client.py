#!/usr/bin/python3
"""The applications that use python3-etcd3, with the same environment and output
as clients/go/resilience.go.

The library takes a single endpoint, and leaves it to the application to renew
its leases.
"""
import collections
import contextlib
import json
import logging
import os
import queue
import sys
import threading
import time
import urllib.parse

import etcd3

URLS = os.environ['URL'].split(',')
# each member has a client with a certificate and one with a password
NCLIENTS = 2 * len(URLS)
NLEASES = 3 * NCLIENTS
TTL = 30
RENEWAL_INTERVAL = TTL / 3
DEADLINE = 5
PATIENCE = 20
LAST_KEY = 'app/python/last'

outcomes = collections.defaultdict(list)
is_over = threading.Event()


def count(measure, problem):
    """Record an outcome, which is a success if there is no problem."""
    outcomes['Python: ' + measure].append(bool(problem))
    if problem:
        logging.warning('%s: %s', measure, ' '.join(repr(problem).split()))


def connect(number):
    """A new client.  Odd numbers log in with a password."""
    url, directory = (
        urllib.parse.urlsplit(URLS[number % len(URLS)]),
        os.environ['CERTIFICATES'],
    )
    login = (
        dict(user='app', password=os.environ['CLIENT_PASSWORD'])
        if number % 2
        else {}
    )
    stem = directory + ('/nameless' if login else '/app')
    return etcd3.client(
        url.hostname,
        url.port,
        ca_cert=directory + '/ca.crt',
        cert_cert=stem + '.crt',
        cert_key=stem + '.key',
        **login,
    )


def renew(lease, delay):
    """Renew a lease at regular intervals, whether or not the last attempt has
    succeeded."""
    due = time.monotonic() + delay
    while not is_over.wait(due - time.monotonic()):
        due += RENEWAL_INTERVAL
        try:
            lease.refresh()
            count('calls failed', None)
        except Exception as error:
            count('calls failed', error)


def start_leases():
    """Returns the keys of the leases.  Their renewals are spread evenly over
    the interval."""
    clients = [connect(number) for number in range(NCLIENTS)]
    keys = ['app/python/held/%d' % number for number in range(NLEASES)]
    for number, key in enumerate(keys):
        client = clients[number % NCLIENTS]
        lease = client.lease(TTL)
        client.put(key, '', lease)
        threading.Thread(
            target=renew,
            args=(lease, RENEWAL_INTERVAL * number / NLEASES),
            daemon=True,
        ).start()
    for client in clients:
        client.timeout = DEADLINE
    return keys


def start_watch(number):
    """Returns the queue that receives the watch's response or its error."""
    responses = queue.Queue()
    connect(number).add_watch_callback(LAST_KEY, responses.put)
    return responses


def problem_of(watch, deadline):
    """Why a watch has not delivered the last event, or None."""
    with contextlib.suppress(queue.Empty):
        response = watch.get(timeout=max(0, deadline - time.monotonic()))
        return response if isinstance(response, Exception) else None
    return 'the last event has not arrived'


def main():
    logging.basicConfig(format='%(asctime)s %(message)s')
    watches = [start_watch(number) for number in range(NCLIENTS)]
    keys = start_leases()
    print('ready', flush=True)
    sys.stdin.read()
    client = connect(2)  # this member is never down at the end
    for key in keys:
        count('leases lost', client.get(key)[0] is None and key)
    is_over.set()
    client.put(LAST_KEY, '')
    deadline = time.monotonic() + PATIENCE
    for watch in watches:
        count('watches deaf or ended', problem_of(watch, deadline))
    print(
        json.dumps(
            {
                measure: (sum(failed), len(failed))
                for measure, failed in outcomes.items()
            }
        ),
        flush=True,
    )
    # Python can crash if it exits while a thread is inside gRPC.
    os._exit(0)


main()
