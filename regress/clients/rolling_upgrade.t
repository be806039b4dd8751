#!/usr/bin/python3
"""Three members go up to the next release, back, and up again, while etcd's Go client writes to all of them."""
import itertools
import os
import sys
import threading

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', 'lib'), os.path.join(HERE, '..', 'fault')]
import claviger
import goclient
import releases
from cluster import ROOT_PASSWORD, Cluster
from releases import NEXT, OLD

TAP = claviger.Tap()
WRITERS = 4
UNAVAILABLE = 14


class Load:
    """Each writer counts in a key of its own, with one put at a time."""

    def __init__(self, cluster):
        self.client = goclient.Writer(ROOT_PASSWORD)
        self.endpoints = [member.endpoint for member in cluster]
        self.results = [[] for _ in range(WRITERS)]
        self.is_over = False
        self.threads = [threading.Thread(target=self.write, args=(i,), daemon=True) for i in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def write(self, i):
        for n in itertools.takewhile(lambda _: not self.is_over, itertools.count()):
            self.results[i].append(self.client.put(self.endpoints, 'k%d' % i, '%d/%d' % (i, n), 30 * claviger.SLOW))

    def failures_during(self, step):
        """The failed puts from the beginning of the step until each writer has made 20 more."""
        before = [len(results) for results in self.results]
        step()
        after = [len(results) + 20 for results in self.results]
        assert claviger.wait_until(lambda: all(len(results) >= n for results, n in zip(self.results, after)), 60)
        return [result for results, n in zip(self.results, before) for result in results[n:] if result['Code'] != 0]

    def end(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


def lost_or_repeated(results, last_value):
    """A put must find the last acknowledged value, or that of a later put whose outcome is unknown."""
    possible, version, problems = {''}, 0, []
    for result in results:
        if result['Code'] != 0:
            possible.add(result['Value'])
            continue
        if result['PrevValue'] not in possible or not version <= result['PrevVersion'] < version + len(possible):
            problems.append(str(result))
        possible, version = {result['Value']}, result['PrevVersion'] + 1
    return problems + ['the last value is ' + last_value] * (last_value not in possible)


def main():
    problem = goclient.build()
    if not TAP.ok(not problem, 'the program builds', problem):
        return
    cluster = Cluster(3, releases.ARGS, kind=releases.Member).start()
    cluster.enable_auth()
    cluster[0].ask('CREATE ROLE app')
    load = Load(cluster)

    def roll(newest):
        for member in cluster:
            member.switch(newest)
            releases.wait_reports(cluster)

    def kill():
        leader = cluster.leader()
        leader.kill9()
        leader.start()
        releases.wait_reports(cluster)

    def replace():
        old = cluster.followers()[0]
        load.endpoints = [member.endpoint for member in cluster.others(old)]
        old.stop()
        cluster.remove(old)
        new = cluster.add()
        new.newest = NEXT
        new.start()
        load.endpoints = [member.endpoint for member in cluster]
        releases.wait_reports(cluster)

    TAP.equal(load.failures_during(lambda: roll(NEXT)), [], 'no call fails on the way up')
    TAP.equal(load.failures_during(replace), [], 'nor while a member is replaced')
    TAP.equal([member.marker() for member in cluster], [OLD] * 3, 'the new member has taken the format of the cluster')
    failures = load.failures_during(kill)
    TAP.ok(len(failures) <= WRITERS and all(result['Code'] == UNAVAILABLE for result in failures),
           'a kill fails only the calls that the member was serving: %d' % len(failures), failures)
    TAP.equal(load.failures_during(lambda: roll(OLD)), [], 'no call fails on the way back')
    TAP.equal(load.failures_during(lambda: roll(NEXT)), [], 'nor on the way up again')
    TAP.equal(load.failures_during(lambda: cluster.followers()[0].ask('FINALIZE UPGRADE')), [], 'nor at FINALIZE UPGRADE')
    load.end()

    cluster.wait_applied()
    TAP.equal([(member.in_force(), member.marker()) for member in cluster], [(NEXT, NEXT)] * 3, 'all have the next format')
    TAP.equal(cluster[0].ask(releases.FEATURE), [], 'its feature works')
    TAP.is_empty([problem for i, results in enumerate(load.results)
                  for problem in lost_or_repeated(results, cluster[0].get('k%d' % i).decode())],
                 'none of %d puts is lost or applied twice' % sum(map(len, load.results)))
    cluster.wait_applied()
    TAP.equal(len({member.call('Maintenance/Hash').hash for member in cluster}), 1, 'the members have the same state')
    TAP.unlike(''.join(open(member.log).read() for member in cluster), 'differs from the majority|has no majority',
               'no corruption check has found a difference')


main()
TAP.done()
