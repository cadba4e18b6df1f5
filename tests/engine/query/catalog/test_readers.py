"""A lookup in a system relation finds the rows that a full scan finds, at a cost that ignores other objects."""

from pathlib import Path

import pytest

import exdbsql
from exdbsql.engine.query import rules
from exdbsql.engine.query.catalog import source
from exdbsql.schema.catalogs.declarations import (
    system_relations,
)
from exdbsql.schema.model.entries.oids import derived_oid
from tests.executed_lines import lines_of
from tests.sql_scripts import run_script

TEXT = (Path(__file__).parent / "introspection.sql").read_text(encoding="utf-8")
QUERIES = TEXT.replace("{item}", str(derived_oid("class", "item"))).split(";\n")
SCHEMA = """
CREATE SCHEMA other; COMMENT ON SCHEMA other IS 'schema';
CREATE TYPE mood AS ENUM ('ok'); CREATE TYPE pair AS (a int, m mood); COMMENT ON TYPE mood IS 'type';
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE SEQUENCE counter;
SELECT lo_from_bytea(7, 'a'), lo_from_bytea(8, 'b'); COMMENT ON LARGE OBJECT 7 IS 'object';
CREATE TABLE log (n int PRIMARY KEY) PARTITION BY LIST (n); CREATE TABLE log_rest PARTITION OF log DEFAULT;
CREATE TABLE shelf (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, code int, during int4range,
    CONSTRAINT apart EXCLUDE USING gist (during WITH &&));
CREATE UNIQUE INDEX by_code ON shelf (code);
CREATE TABLE item (id serial PRIMARY KEY, code int REFERENCES shelf (code), name text COLLATE "C" UNIQUE,
    n positive DEFAULT nextval('counter') CHECK (n < 9), m mood[], p pair);
CREATE TABLE other.item (id int PRIMARY KEY REFERENCES item, s shelf);
CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE RETURN 2 * n;
CREATE FUNCTION items() RETURNS bigint RETURN (SELECT count(*) + nextval('counter') FROM item);
CREATE INDEX doubled ON item (twice(id), name text_pattern_ops);
CREATE VIEW named AS SELECT id, name FROM item GROUP BY id; CREATE MATERIALIZED VIEW kept AS SELECT * FROM named;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE CONSTRAINT TRIGGER checked AFTER UPDATE OF n ON item FOR EACH ROW EXECUTE FUNCTION pass();
COMMENT ON INDEX doubled IS 'index'; COMMENT ON INDEX item_pkey IS 'key'; COMMENT ON COLUMN item.n IS 'column';
COMMENT ON CONSTRAINT apart ON shelf IS 'constraint'; COMMENT ON TRIGGER checked ON item IS 'trigger';
COMMENT ON FUNCTION twice IS 'function'; CREATE TEMP TABLE scratch (id serial PRIMARY KEY);
INSERT INTO item (n) VALUES (1); CREATE POLICY everyone ON other.item USING (true)
"""


@pytest.fixture
def con():
    with exdbsql.connect() as made:
        made.autocommit = True
        run_script(made, SCHEMA)
        yield made


def rows(con, sql, *values):
    return sorted(con.execute(sql, values).fetchall(), key=repr)


@pytest.mark.sampled
def test_every_key_finds_the_rows_of_a_full_scan(con, monkeypatch):
    monkeypatch.setattr(source, "_FEW_PARTS", 10_000)
    assert rows(con, "SELECT relkind FROM pg_class WHERE relname = 'shelf'") == [("r",)]
    run_script(con, "BEGIN; ALTER TABLE shelf RENAME TO rack; ALTER INDEX doubled RENAME TO shelf")
    for one in system_relations().values():
        name, relation = one.name, f"{one.schema}.{one.name}"
        for key, *_ in (key.split(":") for key in one.keys.split()):
            everything = con.execute(f"SELECT {key}, * FROM {relation}").fetchall()
            assert everything, name
            for value in list(dict.fromkeys(row[0] for row in everything if row[0] is not None))[-60:]:
                found = rows(con, f"SELECT {key}, * FROM {relation} WHERE {key} = $1", value)
                assert found == sorted((row for row in everything if row[0] == value), key=repr), (name, key)


def test_the_rule_keeps_the_answers(con, monkeypatch):
    answers = [rows(con, sql) for sql in QUERIES]
    monkeypatch.setattr(rules, "disabled", {"catalog_lookups"})
    con.execute("CREATE SEQUENCE outdates_plans")
    assert all(answers)
    assert [rows(con, sql) for sql in QUERIES] == answers


@pytest.mark.slow
def test_introspection_after_ddl_ignores_other_tables(con):
    def costs(numbers):
        for n in numbers:
            run_script(
                con, f"CREATE TABLE t{n} (id serial PRIMARY KEY, p int REFERENCES t0); COMMENT ON TABLE t{n} IS 't'"
            )
        for sql in QUERIES:
            con.execute(sql)
        run_script(con, "BEGIN; ALTER TABLE item ADD extra int")
        found = [lines_of(con, sql) for sql in QUERIES]
        con.execute("ROLLBACK")
        return found

    few, many = costs(range(40)), costs(range(40, 200))
    grown = {
        sql: (b - a).most_common(3) for sql, a, b in zip(QUERIES, few, many, strict=True) if b.total() > a.total() + 300
    }
    assert not grown, str(grown)


def test_row_counts_are_current(con):
    run_script(con, "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE INDEX t_some ON t (n) WHERE id <= 10")

    def counts():
        return [n for _, n in rows(con, "SELECT relname, reltuples FROM pg_class WHERE relname ~ '^t($|_)'")]

    assert counts() == [0, 0, 0]
    con.execute("INSERT INTO t SELECT g, nullif(g % 3, 0) FROM generate_series(1, 500) g")
    assert counts() == [500, 500, 10]
    assert rows(con, "SELECT relpages - ceil(pg_relation_size(oid) / 8192.0) FROM pg_class WHERE relname = 't'") == [
        (0,)
    ]
    run_script(con, "BEGIN; DELETE FROM t WHERE id <= 4")
    assert counts() == [496, 496, 6]
    run_script(con, "ROLLBACK; BEGIN; ALTER TABLE t ADD extra int")
    assert counts() == [500, 500, 10]
    con.execute("TRUNCATE t")
    assert counts() == [0, 0, 0]
