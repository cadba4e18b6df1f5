"""A start-up schema gives the definitions that a release has stored for it."""

import released

from exdbsql.database.startup_schema import load_startup_schema

TYPES = (
    *("char(2)", "bpchar", "varchar(3)", "numeric(4, 1)", "numeric(4)", "timestamp(0)", "timestamptz(1)", "time(2)"),
    *("timetz(2)", "interval day", "interval(1)", "interval day to second(2)", "bit(2)", "varbit(2)", "vector(2)"),
    *("name", "oid", '"char"', "regclass", "json", "short"),
)
SCHEMA = f"""
    CREATE EXTENSION vector;
    CREATE DOMAIN short AS varchar(2);
    CREATE TABLE t ({", ".join(f"c{at} {kind}, a{at} {kind}[]" for at, kind in enumerate(TYPES))});
    CREATE VIEW v AS
        SELECT *, {", ".join(f"ARRAY[c{at}] b{at}" for at in range(len(TYPES)))}, ARRAY(SELECT c0 FROM t) FROM t;
    SET TIME ZONE 'Europe/Berlin';
    CREATE TABLE copied AS TABLE v;
    CREATE MATERIALIZED VIEW stored AS TABLE v;
    CREATE SCHEMA other;
    CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME other.s));
"""


def test_later_corrections_change_no_definition():
    code = "exdbsql.init_runtime(); print(exdbsql.load_dictionary(sys.argv[1]).to_sql(), end='')"
    former = released.run(code, SCHEMA, commit=released.LEVEL_3_COMMIT)
    assert load_startup_schema(SCHEMA).to_sql().split(",") == former.split(",")
