#!/usr/bin/python3
"""`make html`: no link is dead, no page loads anything from another host, and
the search knows the chapters."""
import glob
import html.parser
import json
import os
import re
import subprocess
import tempfile
import urllib.parse

import claviger

TAP = claviger.Tap()
BUILD = tempfile.mkdtemp(prefix='html-')


class Page(html.parser.HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.ids, self.links, self.resources = set(), [], []
        with open(path) as file:
            self.text = file.read()
        self.feed(self.text)

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        self.ids.add(attributes.get('id'))
        for name in 'href', 'src':
            if attributes.get(name):
                (self.links if tag == 'a' else self.resources).append(
                    urllib.parse.urlsplit(attributes[name])
                )


def dead_links(pages):
    for path, page in pages.items():
        for url in page.links + page.resources:
            target = (
                os.path.normpath(os.path.join(os.path.dirname(path), url.path))
                if url.path
                else path
            )
            if not url.scheme and not (
                url.fragment in pages[target].ids
                if url.fragment and target in pages
                else os.path.isfile(target)
            ):
                yield '%s: %s' % (path, url.geturl())


def unrendered_markdown(pages):
    """Without an empty line before it, a list, a table or a block of commands
    stays in the paragraph."""
    for path, page in pages.items():
        for paragraph in re.findall(r'(?s)<p>.*?</p>', page.text):
            yield from (
                '%s: %s' % (path, line)
                for line in re.findall(
                    r'\n(?:- |1\. |\|)[^\n]{0,60}', paragraph
                )
            )


done = subprocess.run(
    ['make', '-s', '-C', claviger.TOP, 'html', 'BUILDDIR=' + BUILD],
    capture_output=True,
    text=True,
)
TAP.equal(done.returncode, 0, 'make html succeeds')
TAP.equal(done.stdout + done.stderr, '', 'make html prints no warnings')
os.chdir(BUILD + '/html')
pages = {
    path: Page(path)
    for path in glob.glob('**/*.html', recursive=True)
    if path != '404.html'
}
chapters = [
    path[: -len('md')] + 'html'
    for path in glob.glob(
        '**/*.md', root_dir=claviger.TOP + '/doc', recursive=True
    )
]
TAP.ok(
    len(chapters) > 40 and set(chapters) <= set(pages),
    'each chapter has an HTML page',
)
TAP.is_empty(
    dead_links(pages), 'each link points to an existing file and heading'
)
TAP.is_empty(
    (
        '%s: %s' % (path, url.geturl())
        for path, page in pages.items()
        for url in page.resources
        if url.netloc
    ),
    'no page loads anything from another host',
)
TAP.is_empty(unrendered_markdown(pages), 'lists and tables are rendered')
linked = {
    os.path.normpath(os.path.join(os.path.dirname(path), url.path))
    for path, page in pages.items()
    for url in page.links
}
TAP.is_empty(set(pages) - linked, 'a link leads to each page')
with open('search/search_index.json') as file:
    TAP.is_empty(
        set(chapters)
        - {
            entry['location'] or 'index.html'
            for entry in json.load(file)['docs']
        },
        'the search index contains every chapter',
    )
TAP.done()
