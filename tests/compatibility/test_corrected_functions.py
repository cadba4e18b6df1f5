"""The indexes that release 0.5.0 has built with results that have since been corrected."""

from contextlib import closing

import pytest
import released

import exdbsql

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
