"""Traces of what an application has sent: regress/data/traces/NAME.txt.

A trace has the parts [before] and [after] AUTH ENABLE.  A line is a call and
its keys, each with r, w or rw:

    KV/Txn rw:/a/b r:/a/* r:/a/c,/a/x lease

/a/* is a prefix, /a/c,/a/x is a range, and "lease" says that the call names a
lease.  Keys are percent-encoded.  A part has each line once, in the order of
the first calls.  Values, revisions and times are left out.
"""

import base64
import os
import urllib.parse

import claviger


def _path(name):
    return os.path.join(
        claviger.TOP, 'regress', 'data', 'traces', name + '.txt'
    )


def _prefix_end(key):
    return key[:-1] + bytes([key[-1] + 1])


def _line(event):
    """For an event of the audit."""

    def raw(entry, name):
        return (
            base64.b64decode(entry.get(name + '_base64', ''))
            or entry.get(name, '').encode()
        )

    accesses = {}
    for entry in event.get('keys', []):
        if 'lease' not in entry:
            key, end = raw(entry, 'key'), raw(entry, 'range_end')
            tail = (
                ''
                if not end
                else (
                    '*'
                    if end == _prefix_end(key)
                    else ',' + urllib.parse.quote(end, '/:')
                )
            )
            accesses.setdefault(
                urllib.parse.quote(key, '/:') + tail, set()
            ).add(entry['access'][0])
    words = [
        '%s:%s' % (''.join(sorted(access)), keys)
        for keys, access in accesses.items()
    ]
    return ' '.join(
        [event['rpc']]
        + words
        + ['lease'] * any('lease' in entry for entry in event.get('keys', []))
    )


def write(name, head, parts):
    """parts has the events of the audit by the name of the part."""
    with open(_path(name), 'w') as file:
        file.writelines('# %s\n' % line for line in head)
        for part, events in parts.items():
            file.writelines(
                line + '\n'
                for line in ['[%s]' % part, *dict.fromkeys(map(_line, events))]
            )


def _keys(word):
    access, keys = word.split(':', 1)
    key, _, end = map(
        urllib.parse.unquote_to_bytes, keys.rstrip('*').partition(',')
    )
    return access, dict(
        key=key, range_end=_prefix_end(key) if keys.endswith('*') else end
    )


def read(name):
    """{part: [(method, [(access, fields key and range_end)], whether it names a
    lease)]}"""
    parts = {}
    with open(_path(name)) as file:
        for first, *words in map(str.split, file):
            if first.startswith('['):
                calls = parts[first.strip('[]')] = []
            elif first != '#':
                calls.append(
                    (
                        first,
                        [_keys(word) for word in words if word != 'lease'],
                        'lease' in words,
                    )
                )
    return parts
