"""Sphinx's configuration for `make docs`.

The pages are plain Markdown with relative links, so they also read well in the repository. Sphinx copies each linked
source file into the site. A link to a folder, a missing file or a missing heading gives a warning, which fails the build.
"""

import re
import tomllib
from pathlib import Path

from pygments.lexers import PostgresLexer, TextLexer

project = "exdbsql"
release = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text(encoding="utf-8"))["project"][
    "version"
]

extensions = ["myst_parser"]
myst_heading_anchors = 6
smartquotes = False
suppress_warnings = ["misc.highlighting_failure"]

html_theme = "furo"
html_title = f"{project} {release}"
html_copy_source = html_show_copyright = html_use_index = False


def add_navigation(app, page, source):
    """Turn each row of the index's table of contents into a group of the sidebar."""
    if page == "index":
        for group, links in re.findall(r"^\| (.+?) \| (\[.+) \|$", source[0], re.MULTILINE):
            entries = "".join(f"{title} <{path}>\n" for title, path in re.findall(r"\[(.+?)\]\((.+?)\)", links))
            source[0] += f"\n```{{toctree}}\n:hidden:\n:caption: {group}\n\n{entries}```\n"


def setup(app):
    app.add_lexer("haproxy", TextLexer)
    app.add_lexer("sql", PostgresLexer)
    app.connect("source-read", add_navigation)
