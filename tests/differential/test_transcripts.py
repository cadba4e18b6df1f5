"""Sessions recorded on PostgreSQL 15 or 18. Each line holds a statement and its rows, its SQLSTATE or null."""

import json
from contextlib import closing
from pathlib import Path

import pytest

import exdbsql

TRANSCRIPTS = sorted(Path(__file__).with_name("transcripts").glob("*.jsonl"))


def outcome(con, statement):
    try:
        cursor = con.execute(statement)
    except exdbsql.Error as error:
        return error.sqlstate
    return [list(row) for row in cursor] if cursor.description else None


def contents(con):
    tables = [row[0] for row in con.execute("SHOW TABLES")]
    return [
        (outcome(con, f"SHOW CREATE TABLE {t}"), sorted(map(repr, con.execute(f"SELECT * FROM {t}")))) for t in tables
    ]


@pytest.mark.sampled
@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_outcomes_and_recovery(path, tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        for statement, expected in map(json.loads, path.read_text().splitlines()):
            assert outcome(con, statement) == expected, statement
        stored = contents(con)
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert contents(con) == stored
