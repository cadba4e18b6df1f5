r"""The manual's table of shell commands agrees with ``\?``."""

import re
from pathlib import Path

from exdbsql.shell.app import dispatcher_for

MANUAL = Path(__file__).parents[3] / "docs/reference/shell.md"


def test_each_command_has_a_row_that_begins_with_its_help():
    rows = re.findall(r"^\| `(\\.+?)` \| (.+) \|$", MANUAL.read_text(encoding="utf-8"), re.MULTILINE)
    documented = {usage.replace("\\|", "|"): text.split(". ")[0].rstrip(".").replace("`", "") for usage, text in rows}
    assert documented == {one.usage: one.summary[0].upper() + one.summary[1:] for one in dispatcher_for().commands}
