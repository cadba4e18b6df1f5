"""The catalogs of types, casts, operators and functions agree with what the binder accepts."""

import json
from contextlib import closing
from pathlib import Path

import pytest

import exdbsql
from exdbsql.engine.query.binder.functions.calls import FORMS
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES, WINDOW_FUNCTIONS
from exdbsql.engine.query.functions.registry import (
    REGISTRY,
    Cast,
    CastContext,
    Module,
    Registry,
    RoutineKind,
    first_oid,
)
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.schema.catalogs.declarations import (
    system_relations,
)
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.model.objects.domains import FIELD_CHECK
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import INTEGER, TEXT

SYNTAX = {FIELD_CHECK, "coalesce", "greatest", "least", "nullif", "grouping"}
POLYMORPHIC = {"anyarray": "integer[]", "anyelement": "integer", "anyenum": "tone", '"any"': "integer"}


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        made.execute("CREATE TYPE tone AS ENUM ('low')")
        made.execute("CREATE TABLE t (id serial PRIMARY KEY)")
        yield made


def test_every_function_name_is_in_pg_proc(con):
    listed = {name for (name,) in con.execute("SELECT proname FROM pg_proc")}
    assert {*REGISTRY.functions, *FORMS, *AGGREGATE_NAMES, *WINDOW_FUNCTIONS} - SYNTAX - listed == set()


def test_operators_and_aggregates_have_their_listed_result_types(con):
    calls = {}
    for one in REGISTRY.signatures.values():
        args = [f"NULL::{POLYMORPHIC.get(name, name)}" for name in one.args]
        if one.kind is RoutineKind.OPERATOR:
            calls[" ".join([*args[:-1], one.name, args[-1]])] = one.result
        elif one.kind is RoutineKind.AGGREGATE and not one.direct_args and one.name != "mode":
            calls[f"{one.name}({', '.join(args) or '*'})"] = one.result
    found = con.execute(
        "SELECT " + ", ".join(f"pg_typeof({call})" for call in calls) + " FROM t HAVING true"
    ).fetchone()
    assert dict(zip(calls, found, strict=True)) == {call: POLYMORPHIC.get(t, t) for call, t in calls.items()}


def test_references_between_the_catalogs_resolve(con):
    types = "SELECT prorettype FROM pg_proc UNION SELECT unnest(proargtypes::oid[]) FROM pg_proc"
    types += " UNION SELECT oprright FROM pg_operator UNION SELECT casttarget FROM pg_cast"
    assert con.execute(f"{types} EXCEPT SELECT oid FROM pg_type").fetchall() == []
    assert con.execute("SELECT typinput::oid FROM pg_type EXCEPT SELECT oid FROM pg_proc").fetchall() == []
    assert max(REGISTRY.signatures) < min(map(first_oid, manifests()))


@pytest.mark.sampled
def test_every_catalog_has_rows_of_its_columns_and_an_oid(con):
    for view in system_relations().values():
        name = f"{view.schema}.{view.name}"
        rows = con.execute(f"SELECT * FROM {name} WHERE tableoid = '{name}'::regclass").fetchall()
        for row in rows[:: max(1, len(rows) // 10)]:
            for (column, kind, _), value in zip(view.attributes, row, strict=True):
                assert (kind.represented_as if kind.names_objects else kind).coerce(value) == value, (name, column)


def test_a_module_adds_its_entries():
    registry = Registry()
    cast = Cast(TEXT, INTEGER, CastContext.EXPLICIT, "len({0})")
    registry.register(Module([Function("twice", (INTEGER,), INTEGER, "2 * {0}")], casts=[cast]))
    registry.register(Module(operators=[Function("##", (TEXT, TEXT), TEXT, "{0} + {1}")]))
    assert [one.name for one in registry.signatures.values()] == ["##", "twice"]
    assert registry.casts == {("text", "integer"): cast}
    with pytest.raises(exdbsql.InternalError, match="already registered"):
        TYPES.register([TYPES.by_name["oid"]])


def test_counters_that_are_not_measured_are_null(con):
    con.execute("INSERT INTO t DEFAULT VALUES")
    assert con.execute("SELECT n_live_tup, seq_scan, idx_scan FROM pg_stat_user_tables").fetchall() == [(1, None, None)]
    assert con.execute("SELECT indexrelname, idx_scan FROM pg_stat_user_indexes").fetchall() == [("t_pkey", None)]


def test_pg_authid_is_for_superusers(con):
    con.execute("CREATE ROLE reader LOGIN PASSWORD 'secret'")
    con.execute("CREATE VIEW v AS SELECT rolpassword, passwd FROM pg_authid JOIN pg_shadow ON usename = rolname")
    con.execute("GRANT SELECT ON v TO reader")
    query = "SELECT left(max(rolpassword), 19), left(max(passwd), 19) FROM v"
    assert con.execute(query).fetchall() == [("SCRAM-SHA-256$4096:",) * 2]
    con.execute("SET ROLE reader")
    assert con.execute(query).fetchall() == [(None, None)]
    for name in ("pg_authid", "pg_shadow"):
        with pytest.raises(exdbsql.ProgrammingError, match="permission denied"):
            con.execute(f"SELECT count(*) FROM {name}")


def test_a_negative_parameter_wraps_in_every_write_path(con):
    con.execute("CREATE TABLE scan (picture oid PRIMARY KEY)")
    for number in (-1, -2, -3):
        con.execute("INSERT INTO scan VALUES (?)", [number])
    con.executemany("INSERT INTO scan VALUES (?)", [(-4,), (-5,)])
    assert con.execute("SELECT min(picture), count(*) FROM scan").fetchall() == [(2**32 - 5, 5)]


def test_the_driver_reports_name_and_oid_as_their_bases(con):
    description = con.execute("SELECT relname, oid FROM pg_class").description
    assert [column[1] for column in description] == ["text", "bigint"]


def test_a_printed_definition_prints_as_itself(con):
    con.execute("DROP TABLE t")
    con.execute("DROP TYPE tone")
    path = Path(__file__).parents[3] / "differential/transcripts/printed_definitions.jsonl"
    for statement, _ in map(json.loads, path.read_text().splitlines()):
        if statement.startswith(("CREATE TYPE", "CREATE DOMAIN", "CREATE TABLE t ")):
            con.execute(statement)
    checks = "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = ?::regclass ORDER BY 1"
    first = con.execute(checks, ["t"]).fetchall()
    con.execute(f"CREATE TABLE again (LIKE t, {', '.join(text for (text,) in first)})")
    second = con.execute(checks, ["again"]).fetchall()
    assert len(second) == len(first) > 50
    # PostgreSQL also flattens a chain of AND or OR.
    assert [text for (text,) in set(first) - set(second) if not any(w in text for w in (" AND ", " OR "))] == []


class Blocks:
    def __init__(self, values, sequence):
        self.take = lambda _, number: (values.take(sequence, number), values.generation(sequence.id))


def test_the_last_value_is_exact_on_the_node_with_the_latest_block():
    sequence = exdbsql.load_dictionary("CREATE SEQUENCE s INCREMENT 2").sequences["s"]
    values = SequenceValues()
    assert [values.next(sequence, Blocks(values, sequence)) for _ in range(2)] == [1, 3]
    assert values.last_value(sequence) == (3, True)
    elsewhere = values.take(sequence, 10)
    assert values.last_value(sequence) == (elsewhere[-1], True)
