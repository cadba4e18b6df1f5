"""The settings for new tables affect neither the nodes nor the dumps of a release."""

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
        released.run(released.CLI, *arguments, commit=released.LEVEL_4_COMMIT)

    old, new, back = (tmp_path / name for name in ("old", "new", "back"))
    release("shell", old, "-c", TABLES)
    release("dump", old, "-f", tmp_path / "old.sql")
    run("shell", new, "-c", "; ".join(f"ALTER ROLE exdb {one}" for one in SETTINGS))
    run("shell", new, "-f", tmp_path / "old.sql")
    run("dump", new, "-f", tmp_path / "new.sql")
    release("shell", back, "-f", tmp_path / "new.sql")
    assert definitions(old) == definitions(new) == definitions(back)


@pytest.mark.soak
def test_a_released_node_gets_the_resolved_table(tmp_path):
    with released.running(tmp_path / "cluster", TABLES, is_disk=True, upgraded={0}) as cluster:
        for statements in ([f"ALTER ROLE exdb {one}" for one in SETTINGS], ["CREATE TABLE t (id int PRIMARY KEY)"]):
            with cluster.connect_consistent(0) as con:
                con.autocommit = True
                for sql in statements:
                    con.execute(sql)
        cluster.kill(1)
        cluster.start(1)
        cluster.wait_ready(1)
        for node in range(3):
            with cluster.connect_consistent(node) as con:
                text = con.execute("SHOW CREATE TABLE t").fetchone()[1]
                assert text.startswith("CREATE DISTRIBUTED TABLE") and text.endswith("(on_error = 'quarantine');")
