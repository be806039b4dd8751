#!/usr/bin/python3
# check-quick
"""Files of permissions on three members: clavsql dump, plan and apply, races and crashes, and a cluster's first file."""
import os
import re
import signal
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, '..', '..', 'lib'), os.path.join(HERE, '..', '..', 'fault')]
import claviger
import clusterauth
import console
import faults
import releases
from cluster import Cluster
from clusterauth import DENIED, NO_USER, reads, told
from modulehost import write

TAP = claviger.Tap()
DIFFERS, BREAKS = 4, 5
PLANNED = ('auth-change-planned', 'stop')
KILLS = [(point, 'kill') for point in ('consensus-proposed', 'apply-entry-done', 'persist-before-commit')]


class Member(clusterauth.Member):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.points = faults.Points([PLANNED] + KILLS)
        self.env.update(self.points.env())
        self.audit = os.path.join(self.dir, 'audit')
        self.args += ['--modules=audit_log file=' + self.audit]

    def plan(self, text, **login):
        return self.clavsql('plan', write(self.name, text), **login)

    def apply(self, text, *options, **login):
        return self.clavsql('apply', write(self.name, text), *options, **login)


def team(role, keys="KEY 'k'"):
    """A file in which ann has one role."""
    return f'''MANAGE ROLES LIKE 'team%';
CREATE ROLE {role};
GRANT READ ON {keys} TO {role};
CREATE USER ann;
GRANT {role} TO ann;
'''


def dumps(cluster):
    return [member.clavsql('dump', '--roles', 'team%')[1] for member in cluster]


def apply_statement(text):
    return "APPLY PERMISSIONS '%s'" % text.replace("'", "''")


def plan_id(output):
    return re.search(r'(?m)^-- plan (\w+)$', output)[1]


def test_cycle(cluster, m1, m2, m3):
    m1.console().ask("CREATE ROLE other; GRANT WRITE ON KEY 'o' TO other; CREATE USER ann PASSWORD 'ann' IN ROLE other")
    status, output = m2.plan(team('team_a'))
    TAP.equal((status, re.findall(r'(?m)^[A-Z].*', output)),
              (DIFFERS, ['CREATE ROLE team_a;', "GRANT READ ON KEY 'k' TO team_a;", 'GRANT team_a TO ann;']),
              'plan prints the statements, and its status says that something differs')
    TAP.like(output, "-- gains: ann: READ on KEY 'k'", 'plan says who gains')
    ann = m1.login('ann', 'ann')
    TAP.equal(reads(cluster, ann), [DENIED] * 3, 'plan changes nothing')
    revision = m1.call('Auth/AuthStatus').authRevision
    TAP.equal(m3.apply(team('team_a'), '--plan', plan_id(output))[0], 0, 'another member applies the plan')
    TAP.equal((reads(cluster, ann), m1.call('Auth/AuthStatus').authRevision), ([None] * 3, revision + 1), 'in one step')
    log = claviger.run(os.path.join(claviger.BINDIR, 'clav_logdump'), m3.data)[1]
    TAP.equal(len(re.findall(r'(?im)^.*(?:team_a|permissions).*', log)), 1, 'which is one log entry')
    log = claviger.run(os.path.join(claviger.BINDIR, 'clav_logdump'), m3.data, '--prefix', 'k')[1]
    TAP.like(log, 'team_a', 'and clav_logdump finds it by the keys of its permissions')
    TAP.equal(list(m2.call('Auth/UserGet', name='ann').roles), ['other', 'team_a'], 'a role outside MANAGE stays')
    events = clusterauth.audit_events(m3.audit, statement='APPLY PERMISSIONS', **{'class': 'auth'})
    TAP.equal([(event['user'], event['changes'][:2]) for event in events],
              [('root', [{'change': 'set role', 'target_role': 'team_a'},
                         {'change': 'permission', 'target_role': 'team_a', 'permission': 'read', 'key': 'k'}])],
              'the audit has the changes')
    TAP.equal(dumps(cluster), [team('team_a')] * 3, 'dump --roles prints the file again')
    whole = m1.clavsql('dump')[1]
    TAP.unlike(whole, r'(?i)password|argon', 'a dump has no passwords')
    TAP.equal([m2.plan(whole)[0], m2.apply(whole)[0], m2.call('Auth/AuthStatus').authRevision], [0, 0, revision + 1],
              'applying a dump changes nothing')
    status, output = m1.plan(team('team_a', "KEY 'elsewhere'"))
    TAP.ok(status == BREAKS and "-- breaks: ann: READ on KEY 'k'" in output, 'plan has a status for a loss of used keys', output)
    TAP.equal((m1.apply(team('team_a', "KEY 'elsewhere'"))[0], reads(cluster, ann)), (BREAKS, [None] * 3),
              'and apply refuses such a plan, unless it is named')


def test_use_after_review(cluster, m1, m2, m3):
    m1.console().ask("GRANT READ ON KEY 'rare' TO team_a")
    status, output = m1.plan(team('team_a'))
    m2.get('rare', token=m2.login('ann', 'ann'))
    cluster.wait(lambda: m3.plan(team('team_a'))[0] == BREAKS, 'the record of use')
    TAP.equal((status, m3.apply(team('team_a'), '--plan', plan_id(output))[0]), (DIFFERS, 1),
              'a harmless plan is not applied once it would break a user')


def test_refusals(cluster, m1, m2, m3):
    m1.console().ask("CREATE USER bob PASSWORD 'bob' IN ROLE clav_console")
    stale = plan_id(m1.plan(team('team_b'))[1])
    m2.console().ask('CREATE ROLE meanwhile')
    before = m1.ask('DUMP PERMISSIONS')
    for what, (status, output), message in (
            ('a stale plan', m3.apply(team('team_b'), '--plan', stale), 'changed since the plan'),
            ('a file without the role of root', m1.apply("MANAGE ROLES LIKE '%';"), 'revoke the role root from the user root'),
            ('an end for the role of root', m1.apply("MANAGE USERS LIKE 'root'; GRANT root TO root UNTIL '2099-01-01';"),
             'must keep the role root'),
            ('a password', m2.apply(team('team_b') + "CREATE USER eve PASSWORD 'x';"), 'line 6: .* cannot contain passwords'),
            ('a role outside MANAGE', m2.apply(team('team_b') + 'GRANT root TO ann;'), 'line 6: .* not manage the role "root"'),
            ('a false assertion', m3.apply(team('team_b') + "ASSERT ONLY root CAN READ KEY 'k';"), 'assertion failed.*team_b'),
            ('a plain user\'s dump', m3.clavsql('dump', user='bob', password='bob'), DENIED),
            ('a plain user\'s plan', m3.plan(team('team_b'), user='bob', password='bob'), DENIED)):
        TAP.ok(status == 1 and re.search(message, output), what + ' fails', output)
    TAP.like(m2.ask(apply_statement("MANAGE USERS LIKE 'bob'; GRANT root TO bob"), user='bob', password='bob'),
             '^42501', 'and so does a plain user\'s APPLY PERMISSIONS')
    TAP.equal(m1.ask('DUMP PERMISSIONS'), before, 'nothing has changed')


def test_watches(cluster, m1, m2, m3):
    watches = [member.watch(m1.login('ann', 'ann')) for member in cluster]
    for text, wanted, what in (
            (team('team_b'), 'new', 'watches go on if their keys move to another role'),
            (team('team_b', "PREFIX 'k'"), 'new', 'and if their permission is replaced by a wider one'),
            (team('team_b', "KEY 'elsewhere'"), DENIED, 'they end if the file takes the keys away')):
        status = m2.apply(text, '--plan', plan_id(m2.plan(text)[1]))[0]
        m1.put('k', 'new')
        TAP.equal((status, [told(watch) for watch in watches]), (0, [wanted] * 3), what)


def test_race(cluster, m1, m2, m3):
    """One backend stops between its plan and its proposal, so only apply can notice the other file."""
    session = m1.console()
    m1.points.arm(*PLANNED, session.pid)
    session.send(apply_statement(team('team_c')))
    cluster.wait(lambda: faults.is_stopped(session.pid), 'the first plan')
    m2.console().ask(apply_statement(team('team_d')))
    os.kill(session.pid, signal.SIGCONT)
    TAP.equal(console.sqlstate(session.rows), '40001', 'of two racing applies the slower one fails')
    TAP.equal(dumps(cluster), [team('team_d')] * 3, 'each member has the file of the other')


def test_crashes(cluster, *members):
    for n, (point, action) in enumerate(KILLS):
        old, new = dumps(cluster)[0], team('team_%d' % n)
        leader = cluster.leader()
        session = leader.console()
        position = os.path.getsize(leader.log)
        armed = leader.points.arm(point, action)
        try:
            is_acknowledged = session.error(apply_statement(new)) is None
        except ConnectionError:
            is_acknowledged = False
        claviger.wait_restart(leader, position)
        cluster.wait_applied()
        found = dumps(cluster)
        TAP.ok(not os.path.exists(armed) and (found == [new] * 3 or found == [old] * 3 and not is_acknowledged),
               'all or nothing after the leader has died at ' + point, found)


def prepare(member):
    """Let root into the console, who has no password at first."""
    os.makedirs(member.data, 0o700, exist_ok=True)
    write(os.path.join(member.data, 'claviger_hba.conf'), 'local root trust\n')
    return member


def test_first_start():
    path = write('first.sql', team('team_a') + 'GRANT team_missing TO ann;')
    cluster = Cluster(3, releases.ARGS + ['--initial-auth', '--initial-permissions-file=' + path], kind=clusterauth.Member)
    m1, m2, m3 = cluster
    status, output = claviger.run(*m1.command(), '--check')
    TAP.ok(status == 1 and 'line 6' in output, '--check finds a mistake in initial_permissions_file', output)
    TAP.ok(m1.launch().wait_exit() == 1 and 'line 6' in m1.log_text(), 'the mistake stops the start', m1.log_text())
    TAP.equal([name for name in os.listdir(m1.data) if name != 'claviger.lock'], [], 'and the directory stays empty')
    write('first.sql', team('team_a'))
    TAP.equal(claviger.run(*m1.command(), '--check')[0], 0, '--check accepts a good file')
    for member in [prepare(m1).launch(), prepare(m2).launch()]:
        member.wait_ready()
    write('first.sql', team('team_b'))
    m3.launch()
    TAP.ok(claviger.wait_until(lambda: 'cluster ID mismatch' in m3.log_text()) and m3.state() != 'ready',
           'a member with another file stays out', m3.log_text())
    m3.wipe()
    write('first.sql', '-- the same state in other words\n' + team('team_a').replace(';\n', '; '))
    prepare(m3).start()
    TAP.equal(reads(cluster, ''), [NO_USER] * 3, 'with the same permissions it joins, and authentication is on')
    TAP.equal(dumps(cluster), [team('team_a')] * 3, 'each member begins with the file')
    cluster.stop()


def main():
    cluster = Cluster(3, releases.ARGS, kind=Member).start()
    cluster.enable_auth()
    for test in test_cycle, test_use_after_review, test_refusals, test_watches, test_race, test_crashes:
        test(cluster, *cluster)
    cluster.stop()
    test_first_start()
    TAP.done()


main()
