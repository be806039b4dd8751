#!/usr/bin/python3
"""Whatever refers to the manual leads to a chapter and a heading that exist:
its own links, messages, alerts, units, man pages, comments and tests.

Outside Markdown links, a chapter is named by its path from doc/, with or
without that directory, and a section as PATH#anchor, as "Heading" in PATH, or
as PATH, "Heading".
"""
import glob
import os
import re

import claviger
from claviger.deployment import document

TAP = claviger.Tap()
os.chdir(claviger.TOP)
# the chapters and sections that the units and alerts of 3.0.0 name
RELEASED = 'regress/data/links-3.0.0'
# a line break, the prefix of a comment, or the seam between two C strings
BREAK = r'[ \t]*(?:\\n)?(?:"\s*\n\s*"|\n\s*(?:(?:[*#]|//) )?)\s*'
REFERENCE = re.compile(
    r"""(?:"(?P<before>[A-Z0-9][^"]{2,70})"\ (?:in|of)\ )?
    (?P<top>\S*doc/claviger/|\bdoc/|@docdir@/|(?<![\w/.%-])(?!\S*doc/))
    (?P<path>(?:[a-z]+/)*[a-z-]+\.md)\b
    (?:\#(?P<anchor>[\w-]+)|(?:',\ '|,\ "|\ \(")(?P<after>[A-Z0-9][^"']{2,70}))?
    """,
    re.VERBOSE,
)


def read_texts():
    """{path: text} of all source files that are not binary"""
    texts = {}
    for top in '[A-Z]* contrib/** debian/* doc/** regress/** src/**'.split():
        for path in filter(os.path.isfile, glob.glob(top, recursive=True)):
            with open(path, 'rb') as file:
                data = file.read()
            if b'\0' not in data and b'.md' in data or path.endswith('.md'):
                texts[path] = data.decode(errors='replace')
    del texts['regress/t/docs/links.t'], texts['debian/claviger.links']
    return texts


TEXTS = read_texts()
ANCHORS = {
    path.removeprefix('doc/'): document.anchors(text)
    for path, text in TEXTS.items()
    if path.startswith('doc/') and path.endswith('.md')
}
# the earlier paths that the Debian package keeps
KEPT = {
    link: target
    for target, link in re.findall(
        r'claviger/(\S+) \S*claviger/(\S+)',
        document.read('../debian/claviger.links'),
    )
}


def chapter_of(path, name, is_from_top):
    """The chapter that the file `path` means by `name`, or None.  Unless the
    name begins at the top of the manual, it may be that of a neighboring page,
    or of the facts about etcd and raft."""
    choices = [
        KEPT.get(name, name) if path == 'debian/claviger.default' else name
    ]
    if not is_from_top:
        directory = os.path.dirname(path).removeprefix('doc/')
        choices = [os.path.join(directory, name), *choices, 'internals/' + name]
    return next((choice for choice in choices if choice in ANCHORS), None)


def dead_references(path, text):
    text = re.sub(r'\[[\w./-]+\.md\](?=\()', '[]', text)
    if path.startswith('doc/'):
        text = re.sub(r'\]\([^)\s]*\)', '', text)
    else:
        # the links of the pages that other programs generate
        text = text.replace('](../', '](')
    if path.startswith('regress/bench/'):
        path = 'doc/results/' + os.path.basename(path)
    text = re.sub(BREAK, ' ', text).replace('\\"', '"')
    for found in REFERENCE.finditer(text):
        chapter = chapter_of(path, found['path'], found['top'])
        sections = filter(None, found.group('before', 'anchor', 'after'))
        if not chapter or any(
            document.anchor(section) not in ANCHORS[chapter]
            for section in sections
        ):
            yield '%s: %s' % (path, found[0])


def dead_references_below(*tops):
    return [
        dead
        for path, text in TEXTS.items()
        if path.startswith(tops)
        for dead in dead_references(path, text)
    ]


EXAMPLES = (
    'see doc/raft.md',
    '"A full moon" in /usr/share/doc/claviger/runbooks.md',
    '// doc/runbooks.md,\n// "A full moon"',
    'file:@docdir@/cluster.md',
    'open("../../doc/cluster.md")',
    'see [cluster.md](../cluster.md)',
    'runbook: runbooks.md#a-full-moon',
    'hint("See \\"A full "\n\t"moon\\" in runbooks.md.")',
    ' * (doc/runbooks.md,\n * "A full moon")',
    "blocks(\n    'runbooks.md',\n    'A full moon')",
)
TAP.is_empty(
    (text for text in EXAMPLES if not any(dead_references('src/x.c', text))),
    'the test recognizes each form of a dead reference',
)
TAP.is_empty(document.dead_links('doc'), "the manual's own links are alive")
TAP.is_empty(
    (
        '%s#%s' % (chapter, anchor)
        for chapter, anchors in ANCHORS.items()
        for anchor in set(anchors)
        if anchors.count(anchor) > 1
    ),
    'no chapter has two headings with the same anchor',
)
for what, *tops in (
    ('the alerts and the dashboard', 'doc/monitoring/'),
    ('the man pages', 'doc/man/'),
    ('the text of the manual', *('doc/' + name for name in ANCHORS)),
    ('messages, the web console, units and comments', 'src/'),
    ('the modules, the chart and the packages', 'contrib/', 'debian/'),
    ('the tests', 'regress/'),
    ('the first pages', 'README', 'CHANGELOG', 'CONTRIBUTING', 'SECURITY'),
):
    TAP.is_empty(
        dead_references_below(*tops), 'the references in %s are alive' % what
    )
TAP.is_empty(
    dead_references(RELEASED, TEXTS[RELEASED]),
    'the units and alerts of 3.0.0 still lead to their sections',
)
TAP.is_empty(
    (
        chapter
        for chapter in ANCHORS
        if not re.match('index|internals/', chapter)
        and '(%s)' % chapter not in TEXTS['doc/index.md']
    ),
    'doc/index.md lists each chapter',
)
TAP.done()
