"""The directory finds each object by its OID, also if it has seen a statement's dictionary before the new seeds."""

from contextlib import closing
from dataclasses import replace

import pytest

import exdbsql
from exdbsql.engine.query.catalog.directory import directory_of
from exdbsql.schema.changes import apply

OBJECTS = (
    "CREATE SCHEMA s",
    "COMMENT ON SCHEMA s IS 'text'",
    "CREATE DATABASE d",
    "COMMENT ON DATABASE d IS 'text'",
    "CREATE TYPE e AS ENUM ('a')",
    "CREATE TYPE pair AS (a int)",
    "CREATE DOMAIN positive AS int CONSTRAINT above CHECK (VALUE > 0)",
    "CREATE TABLE t (id serial CONSTRAINT pk PRIMARY KEY, n int CONSTRAINT fk REFERENCES t, r int4range)",
    "ALTER TABLE t ADD CONSTRAINT apart EXCLUDE USING gist (r WITH &&)",
    "CREATE INDEX i ON t (n)",
    "CREATE VIEW v AS SELECT id FROM t",
    "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'",
    "CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()",
    "CREATE POLICY p ON t USING (true)",
)
RENAMED = (
    *("SCHEMA s", "DATABASE d", "TYPE e", "TYPE pair", "DOMAIN positive", "TABLE t", "INDEX i", "INDEX pk"),
    *("INDEX apart", "SEQUENCE t_id_seq", "VIEW v", "FUNCTION f()", "TRIGGER g ON t", "POLICY p ON t"),
)
CHANGES = (
    *(f"ALTER {each} RENAME TO other" for each in RENAMED),
    *(f"ALTER TABLE t RENAME {member} TO other" for member in ("id", "CONSTRAINT fk", "CONSTRAINT apart")),
    "ALTER DOMAIN positive RENAME CONSTRAINT above TO other",
    "ALTER TABLE t SET SCHEMA s",
    "ALTER TABLE t ADD UNIQUE (id)",
)


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        yield con


@pytest.mark.sampled
@pytest.mark.parametrize("change", CHANGES)
def test_it_has_all_that_a_new_directory_has(con, monkeypatch, change):
    for statement in OBJECTS:
        con.execute(statement)
    with_seeds = apply.with_seeds

    def looking_first(before, made, statement):
        directory_of(made)
        made = with_seeds(before, made, statement)
        followed, new = directory_of(made), directory_of(replace(made, shared_cache={}))
        missing.append({key: names for key, names in new.items() if not set(names) <= set(followed.get(key, ()))})
        return made

    missing = []
    monkeypatch.setattr(apply, "with_seeds", looking_first)
    con.execute(change)
    assert missing
    assert not any(missing)


def test_a_table_under_a_view_is_found_after_a_rename(con):
    con.execute("CREATE TABLE t (id int UNIQUE)")
    con.execute("CREATE VIEW v AS TABLE t")
    con.execute("CREATE VIEW w AS SELECT a.id, count(*) FROM v a LEFT JOIN t b ON a.id = b.id GROUP BY 1")
    con.execute("ALTER TABLE t RENAME TO other")
    assert con.execute("SELECT 'other'::regclass::text").fetchall() == [("other",)]
