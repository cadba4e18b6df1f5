"""Programs of release 0.3.0 may rely on a USING column having the integer type of one side."""

import pytest
import released

import exdbsql
from exdbsql.schema.lexer.statements import split_statements

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE a (x int PRIMARY KEY, n int); CREATE TABLE b (x bigint); CREATE TABLE c (y int);
INSERT INTO a VALUES (1, 1); INSERT INTO b VALUES (1); INSERT INTO c VALUES (1);
CREATE FUNCTION f(i int) RETURNS int RETURN i;
CREATE VIEW merged AS SELECT x FROM a LEFT JOIN b USING (x), c;
CREATE VIEW above AS SELECT f(x) FROM merged;
CREATE VIEW grouped AS SELECT n FROM a JOIN b USING (x) GROUP BY x;
CREATE TABLE copied AS TABLE merged;
CREATE MATERIALIZED VIEW kept AS SELECT x, ARRAY[x] AS xs FROM merged;
CREATE FUNCTION atomic_body() RETURNS int RETURN (SELECT f(x) FROM a NATURAL JOIN b);
CREATE FUNCTION listed() RETURNS SETOF int LANGUAGE plpgsql AS 'BEGIN RETURN QUERY TABLE merged; END';
CREATE POLICY p ON c USING (y IN (SELECT f(x) FROM a JOIN b USING (x)));
ALTER TABLE c ENABLE ROW LEVEL SECURITY;
CREATE ROLE ann; GRANT SELECT ON ALL TABLES IN SCHEMA public TO ann
"""
READERS = "merged", "above", "grouped", "copied", "kept", "atomic_body()", "listed()", "c"
STORE = """
with exdbsql.connect(sys.argv[1]) as con:
    for statement in sys.argv[2:]:
        con.execute(statement)
"""


def test_stored_definitions(tmp_path):
    released.run(STORE, tmp_path, *(one for one, _ in split_statements(SCHEMA)), commit=released.LEVEL_3_COMMIT)
    with exdbsql.connect(tmp_path) as con:
        assert con.execute("SELECT pg_typeof(x)::text FROM merged").fetchall() == [("bigint",)]
        for change in ("REFRESH MATERIALIZED VIEW kept", "ALTER TABLE c ADD x int", "ALTER TABLE a RENAME x TO z"):
            con.execute(change)
            con.execute("SET ROLE ann")
            assert [con.execute(f"SELECT * FROM {one}").fetchone()[0] for one in READERS] == [1] * len(READERS)
            con.execute("RESET ROLE")


def test_a_startup_schema_gives_the_same_definitions():
    schema = SCHEMA + "; ALTER TABLE a ADD spare int"
    script = "print(exdbsql.load_dictionary(sys.argv[1]).digest())"
    assert (
        released.run(script, schema, commit=released.LEVEL_3_COMMIT) == f"{exdbsql.load_dictionary(schema).digest()}\n"
    )
