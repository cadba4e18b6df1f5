r"""``\?`` describes each shell command, and those that the manual names exist."""

import re
from pathlib import Path

from click.testing import CliRunner

from exdbsql.shell.app import dispatcher_for
from exdbsql.shell.cli import main

MANUAL = Path(__file__).parents[3] / "docs/reference/shell.md"


def test_the_help_has_each_command_and_those_of_the_manual():
    output = CliRunner().invoke(main, ["shell", "memory", "-c", r"\?"]).output
    described = re.findall(r"(?m)^ +(\\.+?)  +\w", output)
    assert sorted(described) == sorted(one.usage for one in dispatcher_for().commands)
    named = re.findall(r"`(\\[\w?!]+)", MANUAL.read_text(encoding="utf-8").split("## Commands")[1])
    assert named
    assert set(named) <= {re.split(r"[ \[]", usage)[0] for usage in described}
