r"""The manual's list and table of shell commands agree with ``\?``."""

import re
from pathlib import Path

from exdbsql.shell.app import dispatcher_for

MANUAL = Path(__file__).parents[3] / "docs/reference/shell.md"


def test_each_command_is_listed_as_psqls_or_has_a_row_that_begins_with_its_help():
    listed, table = MANUAL.read_text(encoding="utf-8").split("arguments shown:")[1].split("| Command | Action |")
    rows = re.findall(r"^\| `(\\.+?)` \| (.+) \|$", table, re.MULTILINE)
    described = {usage.replace("\\|", "|"): text.split(". ")[0].rstrip(".").replace("`", "") for usage, text in rows}
    helps = {one.usage: one.summary[0].upper() + one.summary[1:] for one in dispatcher_for().commands}
    assert sorted([*re.findall(r"`(.+?)`", listed), *described]) == sorted(helps)
    assert described == {usage: helps[usage] for usage in described}
