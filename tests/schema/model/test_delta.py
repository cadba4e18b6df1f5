"""Deltas: a concurrent one conflicts, or gives the result of running the statements one after the other."""

import itertools
from functools import cache

import msgpack
import pytest

import exdbsql.engine.query.prepare  # noqa: F401  (registers the binder)
from exdbsql.engine.ddl.alterations import check_expressions
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import ConflictError, Error, ProtocolError
from exdbsql.schema.model.delta import apply_delta, apply_deltas, delta_between, delta_from_wire, delta_to_wire
from exdbsql.schema.model.entries import dependencies

BASE = """
CREATE ROLE ann; CREATE ROLE bob; CREATE ROLE cy; CREATE ROLE dee;
GRANT CREATE ON SCHEMA public TO ann, bob;
CREATE SCHEMA app; CREATE SCHEMA empty; CREATE DATABASE other;
CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TYPE unused AS ENUM ('a'); CREATE DOMAIN positive AS int CHECK (value > 0);
CREATE SEQUENCE counter;
CREATE TABLE p (id serial PRIMARY KEY, code int, tag int UNIQUE, note text);
CREATE UNIQUE INDEX code_1 ON p (code); CREATE UNIQUE INDEX code_2 ON p (code);
CREATE TABLE c (id int PRIMARY KEY, code int REFERENCES p (code), m mood, n int CHECK (n > 0));
CREATE TABLE lone (a int NOT NULL, b int);
CREATE TABLE "\x01\x01app\x01inside" (a int);
CREATE VIEW v1 AS SELECT 1 AS a; CREATE VIEW v2 AS SELECT a FROM v1;
CREATE VIEW v3 AS SELECT 1 AS a; CREATE VIEW v4 AS SELECT a FROM v3;
CREATE VIEW on_p AS SELECT id FROM p;
CREATE EXTENSION citext SCHEMA app; CREATE EXTENSION pg_trgm;
COMMENT ON TABLE p IS 'parents'; GRANT SELECT ON p TO bob; GRANT REFERENCES (id) ON c TO ann;
"""

STATEMENTS = [
    "CREATE TABLE x (id serial PRIMARY KEY)",
    "CREATE TABLE y (id serial PRIMARY KEY); DROP TABLE y; CREATE TABLE y (id serial)",
    "CREATE TABLE x_pkey (a int)",
    "CREATE TYPE x AS ENUM ('a')",
    "CREATE INDEX x ON lone (b)",
    "CREATE INDEX ON lone ((a::positive))",
    "CREATE TABLE child (id int REFERENCES p)",
    "CREATE TABLE by_tag (tag int REFERENCES p (tag))",
    "CREATE TABLE moody (m unused[], n positive)",
    "CREATE TABLE counted (n bigint DEFAULT nextval('counter'))",
    "CREATE TABLE casting (t text DEFAULT 'a'::unused::text)",
    'CREATE TABLE "\x01\x01empty\x01t" (a int)',
    'CREATE SCHEMA "\x01other\x01public\x01s"',
    "CREATE SEQUENCE owned OWNED BY lone.b",
    "CREATE VIEW on_lone AS SELECT a, b FROM lone",
    "CREATE VIEW counting AS SELECT nextval('counter') AS n, 'a'::unused AS u",
    "CREATE OR REPLACE VIEW on_p AS SELECT id, note FROM p",
    "CREATE OR REPLACE VIEW v1 AS SELECT a FROM v4",
    "CREATE OR REPLACE VIEW v3 AS SELECT a FROM v2",
    "ALTER VIEW v2 SET (security_barrier = true)",
    "ALTER VIEW v2 RENAME TO v5",
    "DROP VIEW v2",
    "ALTER TABLE lone ADD COLUMN s serial",
    "ALTER TABLE lone DROP COLUMN b",
    "ALTER TABLE lone ALTER a ADD GENERATED ALWAYS AS IDENTITY",
    "ALTER TABLE lone RENAME TO alone",
    "ALTER TABLE lone RENAME b TO c",
    "ALTER TABLE lone SET SCHEMA empty",
    "ALTER TABLE lone OWNER TO cy",
    "DROP TABLE lone",
    "DROP TABLE lone; CREATE TABLE lone (a int NOT NULL, b int)",
    "ALTER TABLE p ADD CHECK (tag > 0)",
    "ALTER TABLE p DROP COLUMN note",
    "ALTER TABLE p DROP CONSTRAINT p_tag_key",
    "ALTER TABLE p ALTER tag TYPE text",
    "ALTER TABLE p RENAME TO q",
    "ALTER INDEX p_pkey RENAME TO x",
    "DROP TABLE p CASCADE",
    "DROP INDEX code_1",
    "DROP INDEX code_2",
    "ALTER TABLE c DROP CONSTRAINT c_n_check",
    "ALTER TYPE mood ADD VALUE 'glad'",
    "ALTER TYPE unused RENAME TO used",
    "DROP TYPE unused",
    "ALTER DOMAIN positive SET NOT NULL",
    "DROP DOMAIN positive",
    "ALTER SEQUENCE counter RENAME TO clock",
    "DROP SEQUENCE counter",
    "COMMENT ON COLUMN lone.b IS 'b'",
    "COMMENT ON CONSTRAINT c_n_check ON c IS 'n'",
    "COMMENT ON INDEX p_tag_key IS 'tag'",
    "COMMENT ON SCHEMA empty IS 'nothing'",
    "DROP SCHEMA empty",
    "ALTER SCHEMA empty RENAME TO bare",
    "ALTER SCHEMA app RENAME TO moved",
    "DROP DATABASE other",
    "ALTER DATABASE other RENAME TO another",
    "CREATE EXTENSION hstore SCHEMA empty",
    "DROP EXTENSION citext, pg_trgm",
    "ALTER TABLE lone ADD COLUMN name citext",
    "CREATE VIEW alike AS SELECT 'a'::text % 'b'::text AS a",
    "GRANT SELECT ON lone TO cy",
    "GRANT USAGE ON SCHEMA empty TO dee",
    "ALTER DEFAULT PRIVILEGES FOR ROLE cy IN SCHEMA empty GRANT SELECT ON TABLES TO dee",
    "CREATE ROLE eve",
    "CREATE ROLE fay IN ROLE dee",
    "GRANT cy TO dee",
    "GRANT dee TO cy",
    "ALTER ROLE cy RENAME TO cyril",
    "DROP ROLE dee",
    "GRANT pg_monitor TO dee",
    "GRANT dee TO pg_read_all_stats",
    "GRANT SELECT (b) ON lone TO dee",
    "GRANT SELECT (a) ON v2 TO dee",
    "ALTER VIEW v2 RENAME a TO z",
    "REVOKE REFERENCES (id) ON c FROM ann",
    "AS ROLE ann CREATE TABLE below_c (id int REFERENCES c)",
    "REVOKE CREATE ON SCHEMA public FROM ann",
    "AS ROLE ann CREATE TABLE of_ann (id serial); AS ROLE ann GRANT SELECT ON of_ann TO dee",
    "AS ROLE bob CREATE TABLE of_bob (id serial); AS ROLE bob GRANT SELECT ON of_bob TO dee",
]


def role_of(text):
    return text.split()[2] if text.startswith("AS ROLE") else "exdb"


def run(dictionary, text):
    for one in filter(str.strip, text.split(";")):
        (statement,) = parse_ddl(one if "AS ROLE" in one else f"AS ROLE exdb {one}", dictionary.types)
        made = dictionary.with_ddl(statement)
        check_expressions(dictionary, made)
        dictionary = made
    return dictionary


@cache
def base():
    return run(Dictionary(), BASE)


def shipped(delta):
    return delta_from_wire(msgpack.unpackb(msgpack.packb(delta_to_wire(delta))))


@cache
def outcome(text):
    """The dictionary after a transaction, and its delta."""
    after = run(base(), text)
    return after, shipped(delta_between(base(), after, roles=[role_of(text)]))


def contents(dictionary):
    return {**dictionary_to_wire(dictionary), "version": 0}


def lookups(dictionary):
    return [
        {term: set(of) for term, of in one.entries.items()} for one in (dictionary.structure, dictionary.references)
    ]


def conflicts(first, second):
    try:
        apply_delta(outcome(first)[0], outcome(second)[1])
    except ConflictError:
        return True
    return False


@pytest.mark.sampled
@pytest.mark.parametrize("text", STATEMENTS)
def test_a_delta_gives_its_own_result_and_current_lookups(text):
    after, delta = outcome(text)
    applied = apply_delta(dictionary_from_wire(Dictionary, dictionary_to_wire(base())), delta).dictionary
    assert contents(applied) == contents(after)
    anew = Dictionary(
        oids=after.oids, **{name: getattr(after, name) for name in after.__match_args__ if not name.startswith("_")}
    )
    assert lookups(applied) == lookups(after) == lookups(anew)


@pytest.mark.sampled
@pytest.mark.parametrize("every", [7, pytest.param(1, marks=pytest.mark.slow)])
def test_concurrent_deltas_conflict_or_equal_the_serial_result(every):
    pairs = list(itertools.product(STATEMENTS, repeat=2))[::every]
    committed = [(first, second) for first, second in pairs if not conflicts(first, second)]
    assert len(committed) > 0.85 * len(pairs)
    for first, second in committed:
        later = outcome(first)[0]
        try:
            serial = run(later, second)
        except Error as error:
            pytest.fail(f"no conflict for {second!r} after {first!r}: {error}")
        assert contents(apply_delta(later, outcome(second)[1]).dictionary) == contents(serial), (first, second)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("CREATE TABLE x (id serial PRIMARY KEY)", "CREATE TABLE y (id serial PRIMARY KEY)"),
        (STATEMENTS[-1], STATEMENTS[-2]),
        ("CREATE TABLE x (id int REFERENCES p)", "CREATE TABLE y (id int REFERENCES p)"),
        ("CREATE TABLE x (id int REFERENCES p)", "ALTER TABLE p ADD COLUMN more int"),
        ("CREATE INDEX ON lone (a)", "CREATE INDEX ON lone (b)"),
        ("CREATE TABLE x (m mood)", "CREATE TABLE y (m mood)"),
        ("GRANT SELECT ON lone TO cy", "GRANT SELECT ON c TO cy"),
        ("CREATE ROLE eve", "CREATE ROLE fay"),
        ("CREATE SCHEMA one", "DROP SCHEMA empty"),
        ("COMMENT ON TABLE lone IS 'a'", "DROP TABLE p CASCADE"),
    ],
)
def test_unrelated_changes_do_not_conflict(one, other):
    assert not conflicts(one, other)
    assert not conflicts(other, one)


def test_new_objects_get_the_next_free_ids_and_later_steps_follow():
    created = run(base(), "CREATE TABLE y (id serial PRIMARY KEY); CREATE ROLE fay")
    altered = run(created, "ALTER TABLE y ADD COLUMN n int; CREATE INDEX ON y (n); GRANT SELECT ON y TO fay")
    later = run(base(), "CREATE SEQUENCE s; CREATE ROLE eve")
    steps = [shipped(delta_between(base(), created)), shipped(delta_between(created, altered))]
    made, ids = apply_deltas(later, steps)[-1]
    first = base().next_table_id
    assert ids == {first: first + 1, first + 1: first + 2}
    assert made.table_by_id(first + 1).column_names == ("id", "n")
    assert made.access.roles["fay"].id == made.access.roles["eve"].id + 1


def test_further_relations_must_be_unchanged():
    delta = delta_between(base(), base(), relations=["lone"])
    assert apply_delta(outcome("DROP VIEW v2")[0], delta).ids == {}
    with pytest.raises(ConflictError) as raised:
        apply_delta(outcome("ALTER TABLE lone DROP COLUMN b")[0], delta)
    assert raised.value.detail == "It changed table lone."


def test_applying_reads_no_sql(monkeypatch):
    delta = outcome("CREATE VIEW counting AS SELECT nextval('counter') AS n FROM lone")[1]
    restored = dictionary_from_wire(Dictionary, dictionary_to_wire(base()))
    for reader in ("code_references", "read_relations", "expression_terms"):
        monkeypatch.setattr(dependencies, reader, None)
    assert [view.name for view in apply_delta(restored, delta).dictionary.views_reading("lone")] == ["counting"]


@pytest.mark.parametrize("packed", [None, [], [[], [["nothing", ["a"], 1, []]], [], [], [], [1, 1], [1, 1], 1]])
def test_malformed_data_is_a_protocol_error(packed):
    with pytest.raises(ProtocolError):
        delta_from_wire(packed)
