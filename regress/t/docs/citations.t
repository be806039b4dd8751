#!/usr/bin/python3
"""README lists the packages of src/tools/packages.sh that a build needs.
Files, sections and tests that documents and comments cite exist, and the README
of each directory of src/backend names its files.  links.t checks the references
to the manual."""
import glob
import os
import re

import claviger

TAP = claviger.Tap()
os.chdir(claviger.TOP)


def read(path):
    with open(path, errors='replace') as file:
        return file.read()


def find(*tops):
    """All files below these directories."""
    return sorted(
        os.path.join(directory, name)
        for top in tops
        for directory, _, names in os.walk(top)
        for name in names
    )


TOP_DOCUMENTS = ['README', 'CHANGELOG', 'CONTRIBUTING', 'LICENSE', 'SECURITY']
FILES = ['README'] + find('contrib', 'doc', 'regress', 'src')
TEXTS = {
    path: read(path)
    for path in FILES
    if re.search(r'\.([chy]|md)$|(^|/)README$', path)
}
DOCUMENTS = {
    path: text
    for path, text in TEXTS.items()
    if re.search(r'README$|^doc/', path)
}
# a/b/c.h can be cited as a/b/c.h, b/c.h or c.h
SHORT_FORMS = {
    path.split('/', n)[-1] for path in FILES for n in range(path.count('/') + 1)
}
UNIT_TESTS = {
    os.path.basename(path)[:-2]: text
    for path, text in TEXTS.items()
    if re.match(r'regress/unit/.*\.c$', path)
}
# the headers of contrib/common are installed as claviger/NAME.h
SHORT_FORMS |= {path.replace('contrib/common/', 'claviger/') for path in FILES}


CHAPTERS = [
    path
    for path in DOCUMENTS
    if re.fullmatch(r'doc/(?!internals/|results/).*\.md', path)
]


OPTIONS_OF_TOOLS = {
    'config-file',
    'data-dir',
    'encryption-key-command',
    'encryption-key-file',
    'force-new-cluster',
    'initial-advertise-peer-urls',
    'initial-cluster',
    'initial-cluster-token',
}


def prose(path):
    """The text of a document, or the comments of a C file."""
    if path in DOCUMENTS or path.endswith('.md'):
        return TEXTS[path]
    tokens = re.findall(
        r'''(?s)/\*.*?\*/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*\'''',
        TEXTS[path],
    )
    return '\n'.join(token for token in tokens if token.startswith('/*'))


def missing_links_and_paths():
    for path, text in DOCUMENTS.items():
        links = [
            os.path.join(os.path.dirname(path), link)
            for link in re.findall(r'\]\(([^)#:]+)\)', text)
        ]
        paths = re.findall(
            r'(?<![\w/.-])((?:doc|regress|src)/[\w/.-]*\w)\b(?!/?[*])', text
        )
        yield from (
            '%s: %s' % (path, cited)
            for cited in links + paths
            if not os.path.exists(cited)
        )


def undocumented_conditions():
    conditions = TEXTS['src/include/common/conditionlist.h']
    states = re.findall(r'(?m)^CONDITION\(.*?"(.*?)".*\.md#.*"\)', conditions)
    assert len(states) == conditions.count('\nCONDITION(') > 0
    return [
        state
        for state in states
        if not re.search(
            r'(?m)^\|[^|]*`%s`' % state, TEXTS['doc/administration/health.md']
        )
    ]


def missing_short_paths():
    """Headers of other projects are cited in angle brackets, which this check
    skips."""
    for path in TEXTS:
        for cited in re.findall(
            r'(?<![\w/.<-])((?:[a-z]\w*/)+\w+\.[ch])\b', prose(path)
        ):
            if cited not in SHORT_FORMS:
                yield '%s: %s' % (path, cited)


def missing_server_tests():
    for path in TEXTS:
        for cited in re.findall(
            r'(?<![\w/.*-])((?:\w+/)*\w\w+\.t)\b(?!\.\w)', prose(path)
        ):
            if cited not in SHORT_FORMS:
                yield '%s: %s' % (path, cited)


def missing_unit_tests():
    """The manual cites a program as `t_token_simple`, and some of its cases as
    `t_token_simple`: `first`, `second`."""
    for path, text in DOCUMENTS.items():
        for program, cases in re.findall(
            r'`(?:\w+/)*(t_\w+)`(?:: ((?:`\w+`(?:, )?)+))?', text
        ):
            if program not in UNIT_TESTS:
                yield '%s: %s' % (path, program)
                continue
            for case in re.findall(r'\w+', cases):
                if not re.search(
                    r'(?m)^(?:test_)?%s\(' % case, UNIT_TESTS[program]
                ):
                    yield '%s: %s %s' % (path, program, case)


def reference_citations():
    """(citing file, page, numbers of sections)"""
    return [
        (path, page, re.findall(r'\d+', numbers))
        for path, text in TEXTS.items()
        for page, numbers in re.findall(
            r'(doc/internals/[a-z-]+\.md)((?:,? (?:and |to )?\d+\b)*)', text
        )
    ]


def missing_sections():
    for path, page, numbers in reference_citations():
        if page not in TEXTS:
            yield '%s: %s' % (path, page)
            continue
        sections = re.findall(r'(?m)^## (\d+)\.', TEXTS[page])
        yield from (
            '%s: %s %s' % (path, page, number)
            for number in numbers
            if number not in sections
        )


def listed_files(readme):
    """The names in the first column of the section "Files".  A name may lack
    its suffix or have a wildcard."""
    section = re.search(
        r'(?ms)^Files\n(?:-+\n)?(.*?)(?=^[A-Z][a-z ]*$|\Z)', TEXTS[readme]
    )
    lines = (
        [line for line in section[1].splitlines() if line.strip()]
        if section
        else []
    )
    indent = lambda line: re.match(r'\s*', line)[0]
    for line in lines:
        # Lines that are indented further continue a description.  The names end
        # at a tab, at two blanks, or at one blank after a suffix; a sentence
        # between the rows has none of these after its first word.
        column = re.match(
            r'\s*((?:[a-z][\w.*/-]*(?:, |(?<=/) (?=\S+/)))*[a-z][\w.*/-]*)(\t|  |$|(?<=\.[chy]) )',
            line,
        )
        if column and indent(line) == indent(lines[0]):
            yield from re.split(',? ', column[1])


def paths_of(readme, name):
    """The files that a name in a README stands for: sources beside the README,
    or their headers in src/include."""
    directory = os.path.dirname(readme)
    directories = directory, re.sub(
        '^src/(backend/)?', 'src/include/', directory
    )
    return [
        path
        for place in directories
        for suffix in ('', '.[chy]')
        for path in glob.glob(os.path.join(place, name + suffix))
    ]


def missing_listed_files():
    for readme in DOCUMENTS:
        yield from (
            '%s: %s' % (readme, name)
            for name in listed_files(readme)
            if not paths_of(readme, name)
        )


def unnamed_sources():
    """A directory without a README is described by the nearest README above it."""
    for path in FILES:
        if not re.match(r'src/backend/.*\.c$', path):
            continue
        directory = os.path.dirname(path)
        while directory + '/README' not in TEXTS:
            directory = os.path.dirname(directory)
        readme = directory + '/README'
        is_named = re.search(
            r'\b%s\b' % re.escape(os.path.basename(path)), TEXTS[readme]
        )
        if not is_named and not any(
            path in paths_of(readme, name) for name in listed_files(readme)
        ):
            yield '%s: %s' % (readme, os.path.relpath(path, directory))


def diary_entries():
    """Transcripts may have times and hashes, the chapter on modules shows how
    to test one, and the claims on the audit name their tests."""
    for path in CHAPTERS + ['doc/internals/extending.md']:
        text = re.sub(r'(?ms)^```.*?^```|^    [^\n]*', '', TEXTS[path])
        if path == 'doc/access/security.md':
            text = re.sub(r'(?ms)^## The audit$.*?^## ', '', text)
        patterns = [r'\b20\d\d-\d\d-\d\d\b', r'\bcommit [0-9a-f]{7}']
        if path in CHAPTERS:
            patterns += [r'\w+\.t\b', r'\bt_\w+', r'\bregress/']
        yield from (
            '%s: %s' % (path, found)
            for found in re.findall('|'.join(patterns), text)
        )


def settings_spelled_as_flags():
    """Prose spells a setting with underscores, unless it speaks of a flag, of
    etcd, or of an option that the tools have too.  With a value, as in
    `--max-txn-ops=9`, it is part of a command line."""
    settings = re.findall(
        r'(?m)^GUC_(?!IGNORED|ALIAS|REFUSED)\w+\((\w+_\w+),',
        TEXTS['src/include/utils/guclist.h'],
    )
    flags = {name.replace('_', '-') for name in settings} - OPTIONS_OF_TOOLS
    assert len(flags) > 100
    for path in CHAPTERS + glob.glob('doc/internals/design/*.md'):
        if path == 'doc/reference/etcdctl.md':
            continue
        text = re.sub(r'(?ms)^ *```.*?^ *```|^    [^\n]*', '', TEXTS[path])
        for sentence in re.split(r'\.\s|\n[\n|]', text):
            if not re.search(r'\betcd|\bflags?\b', sentence):
                yield from (
                    '%s: %s' % (path, name)
                    for name in re.findall(r'`(?:--)?([a-z0-9-]+)`', sentence)
                    if name in flags
                )


def long_lines():
    """Commands, tables and headings cannot be wrapped, and neither can a single
    link or code span."""
    for path in TOP_DOCUMENTS + [
        name
        for name in DOCUMENTS
        if re.match(r'doc/.*(\.md|README)$|contrib/.*README$', name)
    ]:
        for line in re.sub(
            r'(?ms)^ *```.*?^ *```|^(    |\t|[|#!])[^\n]*', '', read(path)
        ).splitlines():
            if len(line) > 80 and ' ' in re.sub(
                r'^ *(- |\d+\. )?|`.*?`', '', line
            ):
                yield '%s: %s' % (path, line)


packages = claviger.run(
    'bash', '-c', '. src/tools/packages.sh && echo $PACKAGES_BUILD'
)[1].split()
TAP.ok(
    len(packages) > 5,
    'packages.sh lists the packages that a build needs',
    packages,
)
TAP.is_empty(
    (
        name
        for name in packages
        if not re.search(
            r'(?<![\w-])%s(?![\w-])' % re.escape(name), TEXTS['README']
        )
    ),
    'README lists every package that a build needs',
)
TAP.is_empty(
    missing_links_and_paths(),
    'each link and each full path in a document leads to a file',
)
TAP.is_empty(
    missing_short_paths(),
    'each file that is cited as dir/file.c or dir/file.h exists',
)
TAP.is_empty(missing_server_tests(), 'each cited server test exists')
TAP.is_empty(missing_unit_tests(), 'each cited unit test exists')
TAP.ok(
    len(reference_citations()) > 20,
    'the test finds more than 20 citations of doc/internals',
)
TAP.is_empty(missing_sections(), 'each cited section of doc/internals exists')
TAP.is_empty(
    missing_listed_files(), 'each file that a README lists under "Files" exists'
)
TAP.is_empty(
    unnamed_sources(),
    "each .c file of src/backend is named in its directory's README",
)
TAP.is_empty(long_lines(), 'prose is wrapped at 80 columns')
TAP.is_empty(settings_spelled_as_flags(), 'each setting is spelled one way')
TAP.is_empty(diary_entries(), 'the chapters name no dates, commits or tests')
TAP.is_empty(
    (
        name
        for name in re.findall(
            r'(?m)^RPC\(\w+, "[\w.]+", "(\w+)"',
            TEXTS['src/include/request/rpclist.h'],
        )
        if '`%s`' % name not in TEXTS['doc/access/authorization.md']
    ),
    'doc/access/authorization.md says what each RPC needs',
)
TAP.is_empty(
    undocumented_conditions(),
    'the manual has the state of every condition',
)
TAP.done()
