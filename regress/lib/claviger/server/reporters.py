"""Everything that reports the state of a member, and whether it agrees with
what a client experiences there."""

import contextlib
import http.client
import re

import claviger
from claviger.client import console

STATUS_WORDS = {'not serving': 'none', 'serving only some requests': 'partial'}


def status(member):
    """The output of clav_ctl status."""
    return claviger.tool('clav_ctl', 'status', '-D', member.data)[1]


def page(member, path):
    """(HTTP status, body), or (None, '') if the member does not respond."""
    try:
        with contextlib.closing(
            http.client.HTTPConnection(
                member.endpoint, timeout=3 * claviger.SLOW
            )
        ) as connection:
            connection.request('GET', path)
            response = connection.getresponse()
            return response.status, response.read().decode()
    except (OSError, http.client.HTTPException):
        return None, ''


def row(member, observer):
    """[state, service, failure_tolerance] of a member in the observer's table
    `members`."""
    with contextlib.closing(observer.console()) as session:
        (found,) = session.ask(
            "SELECT state, service, failure_tolerance FROM members WHERE name = '%s'"
            % member.name
        )
    return list(found)


def services(member, observer):
    """{reporter: 'full', 'partial' or 'none'}.  A reporter that does not
    respond says 'none'."""
    text = status(member)
    label = re.search(
        r'(?m)^claviger_member_state\{.*service="(\w+)"',
        page(member, '/metrics')[1],
    )
    found = {
        'clav_ctl status': next(
            (
                service
                for words, service in STATUS_WORDS.items()
                if '\n%s: ' % words in text
            ),
            'full' if ': process ' in text else 'none',
        ),
        'metrics': label[1] if label else 'none',
        'members': 'none',
    }
    # without a quorum, nobody can log in
    with contextlib.suppress(console.Refused):
        found['members'] = row(member, observer)[1]
    # the probe knows only two results
    is_ready = page(member, '/readyz')[0] == 200
    # it also passes if a majority shares one of these faults, because some
    # reads work and no other member is better off
    counts = re.match(r'(\d+) of (\d+)', text)
    is_shared = (
        counts
        and 2 * int(counts[1]) <= int(counts[2])
        and re.search(', (audit failing|lagging|majority lags), ', text)
    )
    found['/readyz'] = (
        'none'
        if not is_ready or is_shared
        else ('partial' if found['metrics'] == 'partial' else 'full')
    )
    return found


def disagreements(cluster, observer, is_served):
    """A list of texts.  is_served(member) says whether a new client can use the
    member; the observer has no fault."""
    problems, nserving = [], 0
    for member in cluster:
        found, has_service = services(member, observer), bool(is_served(member))
        nserving += found['members'] != 'none'
        if len(set(found.values())) > 1 or has_service != (
            found['members'] == 'full'
        ):
            problems.append(
                '%s %s a client, and the reporters say %s'
                % (member, 'serves' if has_service else 'fails', found)
            )
    headline = status(observer).split('\n')[0]
    if not headline.startswith(
        '%d of %d voting members' % (nserving, len(cluster))
    ):
        problems.append(
            '%d members serve, but clav_ctl says: %s' % (nserving, headline)
        )
    return problems
