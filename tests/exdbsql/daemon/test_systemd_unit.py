"""The example unit lets a node write to the directories that the manual uses."""

import re
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).parents[3]
UNIT = (ROOT / "examples" / "exdbsql.service").read_text()
MANUAL = "".join(page.read_text() for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")))


def values(key):
    return " ".join(re.findall(rf"^{key}=-?(.*)", UNIT, re.MULTILINE)).split()


def test_the_directories_of_the_manual_are_writable():
    configured = re.findall(r'^(?:directory|state_dir|url) = "(/[^"]*)"', MANUAL, re.MULTILINE)
    mentioned = re.findall(r"/var/(?!tmp/)[\w/.-]*exdbsql", MANUAL + UNIT)
    writable = [f"/var/lib/{name}" for name in values("StateDirectory")] + values("ReadWritePaths")
    assert configured
    for path in {*configured, *mentioned}:
        assert any(PurePosixPath(path).is_relative_to(one) for one in writable), path


def test_the_unit_creates_what_it_makes_writable():
    (user,) = values("User")
    assert values("ReadWritePaths")
    for path in values("ReadWritePaths"):
        assert re.search(rf"^ExecStartPre=\+\S*install -d -o {user} .*{path}$", UNIT, re.MULTILINE)


def test_the_manual_names_the_directories_of_the_unit():
    for path in re.findall(r"/(?:opt|etc|var/\w+)/exdbsql", UNIT):
        assert path in MANUAL
