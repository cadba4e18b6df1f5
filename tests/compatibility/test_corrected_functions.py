"""The indexes that release 0.5.0 has built with results that have since been corrected."""

import io
from contextlib import closing

import pytest
import released
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

pytestmark = pytest.mark.slow

SURNAME = r"regexp_replace(name, '^(Mr|Mrs)\s*(.*)$', '\2')"
STORED = rf"""
CREATE TABLE t (id int PRIMARY KEY, name text, code text COLLATE "C", r real) WITH (storage = '{{}}');
CREATE FUNCTION low(x text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN lower(x); END';
CREATE FUNCTION shown(x real) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT to_json(x)::text';
CREATE UNIQUE INDEX surnames ON t ({SURNAME});
CREATE INDEX lowered ON t (lower(code));
CREATE INDEX called ON t (low(code));
CREATE INDEX printed ON t (shown(r));
CREATE INDEX no_word ON t (id) WHERE code !~ '^\w';
CREATE INDEX parts ON t USING gin (regexp_match(name, '^(Mr|Mrs)'));
CREATE VIEW names AS SELECT DISTINCT name FROM t ORDER BY name COLLATE "C";
CREATE TABLE p (code text COLLATE "C") PARTITION BY LIST (lower(code));
CREATE TABLE accented PARTITION OF p FOR VALUES IN ('é');
CREATE TABLE others PARTITION OF p DEFAULT;
INSERT INTO p VALUES ('É');
INSERT INTO t SELECT n, 'Mr ' || n, 'c' || n, n FROM generate_series(10, 500) n;
INSERT INTO t VALUES (1, 'Mrs Ames', 'É', 2500000), (2, 'Mr Ames', 'é', 1)
"""
RUN = """
import os, sys, exdbsql
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
for statement in sys.argv[3:]:
    con.execute(statement)
if sys.argv[2] == "crash":
    os._exit(0)
con.close()
"""
FOUND = {
    ("surnames", f"{SURNAME} = 'Ames'"): [1, 2],
    ("surnames", f"{SURNAME} = 's Ames'"): [],
    ("lowered", "lower(code) = 'É'"): [1],
    ("lowered", "lower(code) = 'é'"): [2],
    ("called", "low(code) = 'É'"): [1],
    ("printed", "shown(r) = '2.5e+06'"): [1],
    ("no_word", r"code !~ '^\w'"): [1, 2],
    ("parts", "regexp_match(name, '^(Mr|Mrs)') @> '{Mrs}'"): [1],
}


@pytest.mark.parametrize("end", ["close", "crash"])
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_the_indexes_are_rebuilt_and_duplicates_stay(tmp_path, storage, end):
    statements = STORED.format(storage).strip().split(";\n")
    released.run(RUN, tmp_path / "db", end, *statements, commit=released.LEVEL_5_COMMIT)
    for _ in range(2):
        with closing(exdbsql.connect(tmp_path / "db")) as con:
            con.autocommit = True
            for (index, condition), expected in FOUND.items():
                query = f"SELECT id FROM t WHERE {condition}"
                assert index in str(con.execute(f"EXPLAIN {query}").fetchall())
                assert sorted(row[0] for row in con.execute(query)) == expected, condition
            assert con.execute("SELECT * FROM p WHERE lower(code) = 'É'").fetchall() == [("É",)]
            assert con.execute("SELECT count(*) FROM names").fetchall() == [(493,)]
            assert con.execute("UPDATE t SET code = code WHERE id < 3").rowcount == 2
            with pytest.raises(exdbsql.IntegrityError):
                con.execute("INSERT INTO t (id, name) VALUES (3, 'Ames')")


NOW_INVALID = r"""
CREATE TABLE t (a text, b text, CHECK (a COLLATE "C" < b COLLATE "POSIX"));
CREATE VIEW sorted AS SELECT DISTINCT a FROM t ORDER BY a COLLATE "C";
CREATE VIEW grouped AS SELECT a FROM t GROUP BY a COLLATE pg_catalog."C";
CREATE VIEW newer AS SELECT DISTINCT a, to_tsvector('simple', a)::text AS v FROM t ORDER BY a COLLATE "C";
CREATE VIEW above AS SELECT upper(a COLLATE "C") AS a FROM sorted;
CREATE MATERIALIZED VIEW kept AS SELECT DISTINCT a FROM t ORDER BY a COLLATE "C";
CREATE TABLE code (c text CHECK (c ~ '^(.)(?!\1)') CHECK (c !~* '^(?=x)+X'));
CREATE UNIQUE INDEX ON code (c) WHERE c ~ '(.)(?=\1)';
INSERT INTO code VALUES ('abb');
INSERT INTO t VALUES ('é', 'ü'), ('é', 'ü')
"""


def check_definitions(con):
    con.execute("REFRESH MATERIALIZED VIEW kept")
    for view in ("sorted", "grouped", "newer", "above", "kept"):
        assert con.execute(f"SELECT a FROM {view}").fetchall() == [("é",)], view
    con.execute("INSERT INTO code VALUES ('ab'), ('ab')")
    for row in ("t VALUES ('b', 'a')", "code VALUES ('aa')", "code VALUES ('xy')", "code VALUES ('abb')"):
        with pytest.raises(exdbsql.IntegrityError):
            con.execute(f"INSERT INTO {row}")


def test_definitions_that_are_now_invalid_work_and_can_be_dumped(tmp_path):
    released.run(RUN, tmp_path / "db", "close", *NOW_INVALID.strip().split(";\n"), commit=released.LEVEL_5_COMMIT)
    with closing(exdbsql.connect(tmp_path / "db")) as con, closing(exdbsql.connect()) as restored:
        con.autocommit = restored.autocommit = True
        check_definitions(con)
        run_script(con, "TRUNCATE t, code")
        write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
        run_script(restored, script.getvalue().decode())
        run_script(restored, "INSERT INTO code VALUES ('abb'); INSERT INTO t VALUES ('é', 'ü')")
        check_definitions(restored)
        with pytest.raises(exdbsql.DataError):
            con.execute(r"SELECT 'ab' ~ '^(.)(?!\1)'")
