"""The reference pages cover the public interface, and the links of the manual resolve."""

import dataclasses
import inspect
import re
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from pydantic import BaseModel

import exdbsql
from documents import BLOCK, DOCUMENTS, ROOT, blocks_of
from exdbsql.client.options import ClientOptions
from exdbsql.cluster.parameters import SslParameters, TcpParameters
from exdbsql.commands.configuration.setting_definitions import SETTINGS
from exdbsql.daemon import config
from exdbsql.schema.versioning.version import PACKAGE_VERSION
from exdbsql.shell.cli import main
from exdbsql.shell.render.settings import BY_NAME as SHELL_SETTINGS

INDEX = ROOT / "docs/index.md"


def prose_of(document):
    return BLOCK.sub("", document.read_text(encoding="utf-8"))


def undocumented(names, page):
    """The names that occur in no code span of the page."""
    assert names
    spans = re.findall(r"`([^`]+)`", prose_of(ROOT / "docs" / "reference" / page))
    return set(names) - set(spans) - set(re.findall(r"[\w-]+", " ".join(spans)))


def links_of(document):
    text = re.sub(r"`[^`]+`", "", prose_of(document))
    return [link for link in re.findall(r"\]\(([^)\s]+)\)", text) if "://" not in link]


def anchors_of(document):
    headings = re.findall(r"^#+ (.+)", prose_of(document), re.MULTILINE)
    return [re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings]


def resolves(link, document):
    path, _, anchor = link.partition("#")
    target = document.parent / path if path else document
    if not anchor or not target.is_file():
        return target.is_file()  # The site cannot link to a folder.
    return anchors_of(target).count(anchor) == 1


def test_every_public_name_and_connection_member_is_documented():
    members = [name for name in dir(exdbsql.Connection) if not name.startswith("_")]
    assert not undocumented([*exdbsql.__all__, *members], "python-api.md")


@pytest.mark.parametrize("name", ["connect", "open", "init_runtime", "load_dictionary", "open_database", "discover"])
def test_every_argument_is_documented(name):
    assert not undocumented(inspect.signature(getattr(exdbsql, name)).parameters, "python-api.md")


def test_every_configuration_key_and_setting_is_documented():
    sections = [c for _, c in inspect.getmembers(config, inspect.isclass) if BaseModel in c.__mro__[1:]]
    keys = [f.alias or name for section in sections for name, f in section.model_fields.items() if not f.exclude]
    assert "max_connections" in keys
    for parameters in (exdbsql.ClusterParams, TcpParameters, SslParameters, ClientOptions):
        keys += [field.name for field in dataclasses.fields(parameters) if field.init]
    patterns = re.findall(r"`([\w.]*\*[\w*]*)`", prose_of(ROOT / "docs/reference/configuration.md"))
    changeable = [name for name, setting in SETTINGS.items() if setting.check]
    named = [name for name in changeable if not any(fnmatchcase(name, pattern) for pattern in patterns)]
    assert not undocumented([*keys, *named], "configuration.md")


def test_the_sample_configuration_is_valid():
    (sample,) = [block for block in blocks_of(ROOT / "docs/reference/configuration.md") if block.language == "toml"]
    assert len(config.check_config(tomllib.loads(sample.text), Path("node.toml")).cluster.nodes) == 3


def test_every_command_line_option_and_shell_setting_is_documented():
    options = [p for command in main.commands.values() for p in command.params if isinstance(p, click.Option)]
    assert not undocumented(main.commands, "shell.md")
    assert [option.name for option in options if option.hidden or not option.help] == []
    listing = CliRunner().invoke(main, ["shell", "memory", "-t", "-c", r"\pset"]).output
    assert re.findall(r"(?m)^(\w+)\t.+\t.+", listing) == list(SHELL_SETTINGS)


def test_every_run_time_dependency_is_documented():
    required = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["dependencies"]
    assert not undocumented([re.match(r"[\w-]+", line)[0] for line in required], "../internals/dependencies.md")


@pytest.mark.parametrize("document", sorted({*DOCUMENTS, *ROOT.glob("*.md")}), ids=lambda path: path.name)
def test_relative_links_resolve(document):
    assert [link for link in links_of(document) if not resolves(link, document)] == []


def test_pages_that_source_files_name_exist():
    patterns = ["Makefile", "*.toml", "*.py", "examples/*.service", "benchmarks/*.py"]
    patterns += [f"{folder}/**/*.py" for folder in ("cluster", "engine", "examples", "exdbsql", "schema", "shell")]
    texts = [path.read_text(encoding="utf-8") for pattern in patterns for path in ROOT.glob(pattern)]
    named = {page for text in texts for page in re.findall(r"\bdocs/[\w/-]+\.md", text)}
    assert "docs/internals/consensus.md" in named
    assert [page for page in named if not (ROOT / page).is_file()] == []


def test_the_index_links_to_every_page():
    readme, *pages = DOCUMENTS
    assert set(pages) - {INDEX.parent / link for link in links_of(INDEX)} == {INDEX}
    assert "docs/index.md" in links_of(readme)


def test_the_guide_can_be_read_in_an_hour():
    pages = [INDEX, *(ROOT / "docs/guide").iterdir()]
    assert sum(len(page.read_text(encoding="utf-8").split()) for page in pages) <= 10_000


def test_the_readme_names_this_version():
    assert f"This is version {PACKAGE_VERSION}." in prose_of(ROOT / "README.md")


def test_a_missing_name_page_or_heading_is_detected():
    assert undocumented(["connect", "conn"], "python-api.md") == {"conn"}
    assert not resolves("docs/missing.md", ROOT / "README.md")
    assert not resolves("docs/reference/sql.md#missing", ROOT / "README.md")
