"""The settings for new tables do not affect the dumps of a release."""

import pytest
import released
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main

SETTINGS = ["SET exdbsql.default_table_kind = distributed", "SET exdbsql.default_on_error = quarantine"]
TABLES = "CREATE TABLE r (id int PRIMARY KEY); CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY)"


def run(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result.output


def definitions(folder):
    with exdbsql.connect(folder) as con:
        con.execute("SET exdbsql.default_table_kind = replicated")
        con.execute("SET exdbsql.default_on_error = abort")
        return [con.execute(f"SHOW CREATE TABLE {name}").fetchone()[1] for name in "rd"]


@pytest.mark.slow
def test_dumps_load_in_both_directions(tmp_path):
    def release(*arguments):
        released.run(released.CLI, *arguments)

    old, new, back = (tmp_path / name for name in ("old", "new", "back"))
    release("shell", old, "-c", TABLES)
    release("dump", old, "-f", tmp_path / "old.sql")
    run("shell", new, "-c", "; ".join(f"ALTER ROLE exdb {one}" for one in SETTINGS))
    run("shell", new, "-f", tmp_path / "old.sql")
    run("dump", new, "-f", tmp_path / "new.sql")
    release("shell", back, "-f", tmp_path / "new.sql")
    assert definitions(old) == definitions(new) == definitions(back)
