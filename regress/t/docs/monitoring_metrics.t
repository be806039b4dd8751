#!/usr/bin/python3
"""The metrics that doc/monitoring names exist, and those for its alerts have the right values."""
import os
import re
import shutil
import signal
import sys
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), '..', '..', 'lib'))
import claviger
import monitoring
import promcheck

TAP = claviger.Tap()
cluster = monitoring.start_cluster(2)
member = cluster[0]


def value(name):
    return claviger.metric(member, 'claviger_' + name)


monitoring.fill(cluster)
claviger.wait_until(lambda: b'master_key' in urllib.request.urlopen(member.url + '/metrics').read())
complaints, samples = promcheck.check(urllib.request.urlopen(member.url + '/metrics').read().decode())
TAP.equal(complaints, [], 'the page is well-formed')
for what in ('RULES', 'DASHBOARD', 'MANUAL'):
    named = set(re.findall(r'\b(?:claviger|etcd|grpc_server|process)_\w+', str(getattr(monitoring, what))))
    missing = named - {name for name, labels in samples}
    TAP.ok(named and not missing, 'the %d metrics in the %s exist' % (len(named), what.lower()), missing)
sections = dict(re.findall(r'(?ms)^### (\w+)\n(.*?)(?=^#|\Z)', monitoring.MANUAL))
TAP.equal(list(monitoring.ALERTS), list(sections), 'each alert has a section in the manual')
TAP.is_empty([name for name, rule in monitoring.ALERTS.items() if rule['annotations']['runbook'] not in
              ['monitoring.md#' + name.lower()] + re.findall(r'\((runbooks\.md#.*?)\)', sections[name])],
             'each alert points to its section, or to a runbook that the section links to')

TAP.ok(member.status().dbSize < 0.6 * monitoring.QUOTA and value('quota_claimed_bytes') > 0.94 * monitoring.QUOTA,
       'the claimed size explains a refusal that dbSize does not')
TAP.equal((value('no_space_refusals_total'), value('limit_refusals_total')), (2, 0), 'refusals are counted')
TAP.ok(value('store_used_bytes') < value('store_data_limit_bytes'), 'the limit of the memory')
TAP.ok(0 < value('disk_free_bytes') < value('disk_size_bytes') == shutil.disk_usage(member.data).total, 'the disk')
# each look opens a connection, whose backend needs time to exit
TAP.ok(claviger.wait_until(lambda: value('open_connections') == 2, 30, 0.25 * claviger.SLOW), 'connections: the client and this page')
for signo, crashes in ((signal.SIGKILL, 0), (signal.SIGSYS, 1)):
    connection, pid = claviger.connect(member)
    os.kill(pid, signo)
    claviger.are_gone(member, [pid])
    TAP.equal(value('backend_crashes_total'), crashes, 'crashes after ' + signo.name)
TAP.done()
