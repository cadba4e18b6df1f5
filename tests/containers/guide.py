"""Reads the commands and settings of docs/guide/containers.md."""

import re

from tests.containers.engine import ROOT

TEXT = (ROOT / "docs/guide/containers.md").read_text(encoding="utf-8")


def commands(heading: str) -> list[str]:
    """The commands of a section, with their continuation lines joined."""
    section = TEXT.split(f"## {heading}\n")[1].split("\n##")[0]
    return re.findall(r"^\$ (.+)", section.replace("\\\n", ""), re.MULTILINE)


def client_settings(client: str) -> str:
    """The settings in a client's row of the table, as Python's keyword arguments."""
    (cell,) = re.findall(rf"^\| {client} \| (.+) \|$", TEXT, re.MULTILINE)
    return ", ".join(re.findall(r"`(.+?)`", cell))
