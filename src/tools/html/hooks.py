"""Hooks for mkdocs: the navigation is the list in doc/index.md, and plain text
files to which the manual links, such as the READMEs of modules, become pages.
"""

import glob
import os
import re

from markdown.extensions import Extension
from mkdocs.structure.files import File

HERE = os.path.dirname(os.path.abspath(__file__))
TOP = os.path.normpath(os.path.join(HERE, '..', '..', '..'))
# to a file such as README or CHANGELOG
LINK = re.compile(r'(?<=\]\()(?:[\w.-]+/)*[A-Z]+(?=\))')


def read(path):
    with open(os.path.join(TOP, path)) as file:
        return file.read()


def text_files():
    """{page: path from the top of the source}"""
    paths = set(glob.glob('contrib/*/README', root_dir=TOP))
    for page in glob.glob('doc/**/*.md', root_dir=TOP, recursive=True):
        paths.update(
            os.path.normpath(os.path.join(os.path.dirname(page), link))
            for link in LINK.findall(read(page))
        )
    return {page_of(path): path for path in paths}


def page_of(path):
    """mkdocs would make README.md the index of its directory."""
    return 'text/%s.md' % path.replace('/', '-')


def with_pages(markdown, page):
    """Let the links to text files lead to their pages."""
    directory = os.path.dirname(page)
    return LINK.sub(
        lambda link: os.path.relpath(
            page_of(os.path.normpath(os.path.join('doc', directory, link[0]))),
            directory or '.',
        ),
        markdown,
    )


class WithoutHtmlBlocks(Extension):
    """The manual has no blocks of HTML.  Newer versions of the parser that
    looks for them take a redirection such as "</etc/file" in an indented
    command for a tag, and drop the text that follows."""

    def extendMarkdown(self, md):
        md.preprocessors.deregister('html_block')


def on_config(config):
    config.markdown_extensions.append(WithoutHtmlBlocks())
    config.nav = [{'Contents': 'index.md'}]
    for part in with_pages(read('doc/index.md'), 'index.md').split('\n## ')[1:]:
        chapters = re.findall(r'^(?:-|\d\.) \[(.*?)\]\((.*?)\)', part, re.M)
        config.nav.append(
            {part.split('\n')[0]: [{title: page} for title, page in chapters]}
        )


def on_files(files, config):
    for page in TEXT_FILES:
        files.append(
            File(
                page,
                config.docs_dir,
                config.site_dir,
                config.use_directory_urls,
            )
        )
    files.append(
        File('manual.css', HERE, config.site_dir, config.use_directory_urls)
    )


def on_page_read_source(page, config):
    """A text file keeps its layout.  The list of modules gets a link to the
    README of each."""
    path = TEXT_FILES.get(page.file.src_uri)
    if path is None:
        return None
    links = []
    if path == 'contrib/README':
        links = [
            (other.split('/')[1], '../' + name)
            for name, other in TEXT_FILES.items()
            if re.fullmatch('contrib/.*/README', other)
        ]
    return '# %s\n\n%s\n\n````text\n%s````\n' % (
        path,
        ' · '.join('[%s](%s)' % link for link in sorted(links)),
        read(path),
    )


def on_page_markdown(markdown, page, config, files):
    """A link that shows the name of a file, as is right for a reader of doc/,
    shows the title of that page."""
    name = page.file.src_uri
    if name in TEXT_FILES:
        return markdown
    title = (
        lambda target: read(os.path.join('doc', os.path.dirname(name), target))
        .split('\n')[0]
        .removeprefix('# ')
    )
    return with_pages(
        re.sub(
            r'\[[\w./-]+\.md\](?=\(([\w./-]+\.md))',
            lambda link: '[%s]' % title(link[1]),
            markdown,
        ),
        name,
    )


TEXT_FILES = text_files()
