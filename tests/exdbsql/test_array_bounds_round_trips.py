"""The lower bounds of arrays survive each way in which rows are stored or copied."""

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main

VALUES = ["[-1:0]={1,2}", "{1,2}", "[2024:2025]={1,2}", "[1:1][0:1]={{1,2}}"]


def check(folder):
    with exdbsql.connect(folder) as con:
        rows = con.execute("SELECT a::text, n::text, (h).x::text, d::text FROM t ORDER BY t.a").fetchall()
        assert rows == [(value, value, value, "[0:0]={x}") for value in VALUES]
        for value in VALUES:
            assert con.execute("SELECT a::text FROM t WHERE n = ?", [value]).fetchall() == [(value,)]


def cli(*arguments):
    result = CliRunner().invoke(main, list(map(str, arguments)))
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_log_checkpoint_copy_backup_and_dump(tmp_path, storage):
    if storage == "disk":
        pytest.importorskip("rocksdict")
    with exdbsql.connect(tmp_path / "first") as con:
        con.autocommit = True
        con.execute("CREATE TYPE holder AS (x int[])")
        con.execute(f"CREATE TABLE t (a int[] PRIMARY KEY, n numeric[] UNIQUE, h holder) WITH (storage = {storage})")
        con.executemany("INSERT INTO t (a, n, h.x) VALUES (?, ?, ?)", [[value] * 3 for value in VALUES])
        con.execute("ALTER TABLE t ADD d text[] DEFAULT '[0:0]={x}'")
        for form in ("text", "csv", "binary"):
            con.execute(f"COPY t TO '{tmp_path / form}' (FORMAT {form})")
            con.execute("DELETE FROM t")
            con.execute(f"COPY t FROM '{tmp_path / form}' (FORMAT {form})")
        con.execute("CHECKPOINT")
        con.backup(tmp_path / "backup")
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored")
    (tmp_path / "dump.sql").write_text(cli("dump", tmp_path / "first"))
    cli("import", tmp_path / "dump.sql", tmp_path / "imported")
    for name in ("first", "restored", "imported"):
        check(tmp_path / name)


def test_shared_values_keep_their_bounds(con):
    con.execute("CREATE TABLE many (a int[])")
    con.execute("INSERT INTO many SELECT array_fill(1, '{1}', ARRAY[i % 3]) FROM generate_series(1, 3000) i")
    con.commit()
    rows = con.execute("SELECT a, count(*) FROM many GROUP BY a ORDER BY a").fetchall()
    assert [(array, array.lower, count) for array, count in rows] == [([1], lower, 1000) for lower in range(3)]
