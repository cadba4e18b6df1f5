"""Definitions of release 0.5.0 that would now be refused keep working, also after DDL around them and after a dump."""

import io
import json

import pytest
import released
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

pytestmark = pytest.mark.slow
DEFINITIONS = [
    """CREATE TABLE sale (id int, at timestamptz, day date GENERATED ALWAYS AS (at::date) STORED,
       entered timestamptz DEFAULT 'now'::timestamptz) PARTITION BY RANGE (id)""",
    "CREATE INDEX ON sale (date_trunc('day', at))",
    "CREATE TABLE low PARTITION OF sale FOR VALUES FROM (0) TO (10)",
    "CREATE DISTRIBUTED TABLE shift (id int PRIMARY KEY, at timestamptz CHECK (extract(day FROM at) = 1))",
    "CREATE UNIQUE INDEX ON shift ((at::date))",
]
STORE = """
import json
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
for statement in json.loads(sys.argv[2]):
    connection.execute(statement)
connection.close()
"""
CHANGES = """
ALTER TABLE sale ADD note text CHECK (note <> ''); ALTER TABLE sale RENAME at TO moment; CREATE INDEX ON sale (id);
CREATE TABLE high PARTITION OF sale DEFAULT; ALTER TABLE sale DROP note; ALTER TABLE sale RENAME moment TO at;
ALTER TABLE shift ADD n int; ALTER TABLE shift ALTER n TYPE bigint; ALTER TABLE shift RENAME TO turn;
ALTER TABLE turn RENAME CONSTRAINT shift_at_check TO first_day; ALTER TABLE turn DROP n; ALTER TABLE turn RENAME TO shift
"""


def check(con):
    run_script(con, "SET TIME ZONE 'Asia/Tokyo'; BEGIN; INSERT INTO shift VALUES (1, '2024-05-02 00:30')")
    rows = con.execute("INSERT INTO sale (id, at) VALUES (11, '2024-05-02 00:30') RETURNING day::text, entered = now()")
    assert rows.fetchall() == [("2024-05-01", True)]
    con.execute("ROLLBACK")


def test_they_work_and_can_be_altered_around_and_dumped(tmp_path):
    released.run(STORE, tmp_path, json.dumps(DEFINITIONS), commit=released.LEVEL_5_COMMIT)
    with exdbsql.connect(str(tmp_path)) as con, exdbsql.connect() as restored:
        con.autocommit = restored.autocommit = True
        run_script(con, CHANGES)
        check(con)
        write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
        run_script(restored, script.getvalue().decode())
        check(restored)
        for statement in (
            "CREATE INDEX ON sale ((at::date))",
            "ALTER TABLE sale ADD d date DEFAULT 'today'::date + 1",
            "CREATE DOMAIN day AS date DEFAULT date 'today'",
        ):
            with pytest.raises(exdbsql.ProgrammingError) as raised:
                restored.execute(statement)
            assert raised.value.sqlstate == "42P17"


def test_no_key_is_added_beside_disabled_ones():
    with exdbsql.connect() as con:
        con.autocommit = True
        run_script(con, "CREATE TABLE off (a int PRIMARY KEY REFERENCES off); ALTER TABLE off DISABLE TRIGGER ALL")
        for statement in ("CREATE TABLE n (a int REFERENCES off)", "ALTER TABLE off ADD b int REFERENCES off"):
            with pytest.raises(exdbsql.NotSupportedError, match="disabled"):
                con.execute(statement)
        con.execute("ALTER TABLE off ADD b int")
