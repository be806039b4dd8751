#!/usr/bin/python3
"""The runbook "Leaked leases" works, and the web console counts all leases of
each owner, including those that it does not list."""
from concurrent.futures import ThreadPoolExecutor

import claviger
from claviger.client.browser import Browser
from claviger.deployment import document

TAP = claviger.Tap()
# more than the web console lists, and than console_max_rows
MANY = 2100

cluster = claviger.Cluster(
    1, ['--console-max-rows=2050'], console=True, web=True
)
member = cluster.start()[0]
member.grant_lease()
cluster.enable_auth()
member.ask('CREATE ROLE app; GRANT ALL ON ALL KEYS TO app')
shop, batch = (member.add_user(name, 'app') for name in ('shop', 'batch'))
with ThreadPoolExecutor(16) as pool:
    list(pool.map(lambda _: member.grant_lease(token=batch), range(MANY)))
for lease in -(2**63), -1, 1, 2, 2**63 - 1:
    member.grant_lease(7200, ID=lease, token=shop)
for key in 'a', 'b':
    member.put(key, lease=2, token=shop)


def shell(commands):
    """Runs commands of the runbook, and returns their output."""
    status, output = claviger.run(
        'bash',
        '-ec',
        f'''cd {member.dir}
        sql() {{ CLAVIGER_PASSWORD={claviger.ROOT_PASSWORD} {claviger.BINDIR}/clavsql -h {member.dir} -p {member.console_port} -U root <<<"$1"; }}
        export ETCDCTL_ENDPOINTS={member.url} ETCDCTL_USER=root:{claviger.ROOT_PASSWORD} ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s
        {commands}''',
    )
    assert status == 0, output
    return output


def cells(card):
    """The rows of the first or second table on the page."""
    return browser.script(
        '''return [...document.querySelectorAll('tbody')[arguments[0]].rows]
            .map(row => [...row.cells].map(cell => cell.textContent))''',
        card,
    )


browser = Browser()
browser.driver.get(member.web_url)
browser.log_in('root', claviger.ROOT_PASSWORD)
browser.visit('leases')
browser.find('h2', 'Leases per owner')
TAP.equal(
    cells(0),
    [
        ['batch', '2,100', '2,100', '0', '15 min'],
        ['shop', '5', '4', '2', '2 h'],
        ['unknown', '1', '1', '0', '15 min'],
    ],
    'the web console shows the totals of each owner, the largest first',
)
browser.click('td a[href$="owner=shop"]')
browser.find('h1', 'Leases of shop')
browser.settle()
listed = shell('etcdctl lease list').split()
TAP.equal(
    [(row[0] in listed, row[1]) for row in cells(1)],
    [(True, 'shop')] * 5,
    "a count leads to its owner's leases, whose IDs are written as in etcdctl",
)
TAP.is_empty(browser.complaints(), 'the browser reports no error')

count, revoke = document.blocks('runbooks.md', 'Leaked leases')
TAP.like(
    shell(count),
    r'-\n batch +\| +2100 \| +2100 \| +0 \| +900\n shop +\| +5 \| +4 \| +2 \| +7200\n',
    'the runbook shows the same totals',
)
shell(revoke)
TAP.equal(
    member.ask(
        'SELECT owner, count(*), sum(keys) FROM leases GROUP BY 1 ORDER BY 2 DESC, 3'
    ),
    [['batch', str(MANY), '0'], [None, '1', '0'], ['shop', '1', '2']],
    "the runbook revokes the user's leases without keys, whatever their IDs, and no others",
)
TAP.equal(shell(revoke), '', 'the runbook does nothing if no lease has leaked')
TAP.done()
