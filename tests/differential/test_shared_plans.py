"""A text that shares a plan answers like one that is planned alone, and like the PostgreSQL of EXDBSQL_POSTGRESQL."""

import os
import random
import re
from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.query import prepare

SCHEMA = [
    """CREATE TEMP TABLE t (id integer PRIMARY KEY, small smallint, big bigint, price numeric(6, 2), ratio real,
        name varchar(4), code char(3), day date, token uuid, flag boolean DEFAULT true, doc jsonb)""",
    "CREATE INDEX ON t (big)",
    "CREATE INDEX ON t (name) WHERE name IN ('a', 'b')",
    """INSERT INTO t SELECT g, nullif(g % 7 - 2, 3), g % 5 * 1500000000::bigint, g / 2.0, nullif(g, 4) / 10.0,
        (ARRAY['a', 'b', 'c', 'a ', 'o''n', 'x\\y'])[g % 7], (ARRAY['a', 'b'])[g % 3], date '2024-01-01' + g % 4,
        ('0000000000000000000000000000000' || g % 4)::uuid, g % 2 = 0, to_jsonb(g % 3) FROM generate_series(1, 24) g""",
]
INTEGERS = ["1", "2", "3", "0", "7", "19", "-1", "-2", "(4)", "'5'", "2::smallint", "40000"]
BIG = ["0", "1500000000", "3000000000", "4500000000", "-3000000000", "-2147483648", "9223372036854775808"]
NUMERICS = ["1", "2", "0.1", "0.10", "1.50", "2.5", "-0.5", "1e1", "0.3::float8", "'1.5'", "12345.678"]
STRINGS = ["'a'", "'b'", "'c'", "'a '", "'o''n'", " E'x\\\\y'", "'b'::text", "'a'::bpchar", "'abcde'", "N'a'", "''"]
DAYS = ["'2024-01-01'", "'2024-01-02'::date", "'2024-01-03 00:00'::timestamp", "'2024-01-04'", "'2024-13-01'"]
TOKENS = [f"'{n:032}'::uuid" for n in range(4)] + [f"'{2:032}'", "'x'::uuid"]
CELLS = {
    **dict.fromkeys(["id", "small"], INTEGERS),
    **dict.fromkeys(["price", "ratio"], NUMERICS),
    **dict.fromkeys(["name", "code"], STRINGS),
    "big": BIG,
    "day": DAYS,
    "token": TOKENS,
    "flag": ["true", "false", "'t'", "'no'"],
    "doc": ["'1'::jsonb", "'2'", "'{\"a\": 1}'::jsonb"],
}
STATEMENTS = [
    "SELECT id FROM t WHERE {a} IN ({items})",
    "SELECT id, {a} NOT IN ({items}), 1.50 FROM t WHERE id > 2 AND {b} IN ({others}) LIMIT 99",
    "SELECT id FROM t WHERE {a} NOT IN ({items}) OR {a} IN ({items})",
    "SELECT {a} IN ({items}), count(*) FROM t GROUP BY 1",
    "SELECT id, ({a}, {b}) IN ({pairs}) FROM t",
    "SELECT id FROM t WHERE ({a}, {b}) NOT IN ({pairs})",
    "SELECT x::text, y::text, pg_typeof(x)::text FROM (VALUES {pairs}) v (x, y)",
    "SELECT t.id FROM t JOIN (VALUES {pairs}) v (x, y) ON x = {a}",
    "INSERT INTO t (id, {b}) VALUES {rows} RETURNING id, {b}::text, flag",
    "INSERT INTO t (id, {b}) VALUES {rows}, (1, NULL) ON CONFLICT DO NOTHING",
    "UPDATE t SET {b} = CASE {whens} ELSE {b} END RETURNING id, {b}::text",
    "UPDATE t SET doc = to_jsonb((CASE {whens} END)::text) WHERE id IN (1, 2, 3, 7) RETURNING id, doc::text",
    "DELETE FROM t WHERE {a} IN ({items}) RETURNING id",
]


def statements(seed, repeats):
    """Each statement comes several times with other lists, of cells from a few forms."""
    rng = random.Random(seed)
    for pattern in STATEMENTS:
        a, b = rng.choice(list(CELLS)), rng.choice(list(CELLS)[1:])
        usual = {name: [*rng.sample(CELLS[name], rng.randint(1, 3)), *["NULL"] * rng.randint(0, 1)] for name in (a, b)}
        for _ in range(repeats):
            count = rng.choice([1, 2, 2, 3, 5, 9, 20])
            first, second = (rng.choices(usual[name], k=count) for name in (a, b))
            pairs = list(zip(first, second, strict=True))
            new = rng.choices([*usual[b], "DEFAULT"], k=count)
            yield pattern.format(
                a=a,
                b=b,
                items=", ".join(first),
                others=",".join(second),
                pairs=", ".join(f"({x}, {y})" for x, y in pairs),
                rows=", ".join(f"({100 + at}, {y})" for at, y in enumerate(new)),
                whens=" ".join(f'WHEN ("t"."{a}" = {x}) THEN {y}' for x, y in pairs),
            )


def with_parameters(sql):
    """The text with placeholders in the place of its integers and its strings with casts."""
    values = []

    def placeholder(found):
        values.append(found[2] or int(found[1]))
        return f"${len(values)}"

    return re.sub(r"(?<=[(,])\s?(?:(\d+)(?=[,):])|'([\w:. -]+)'(?=::))", placeholder, sql), values


def answer(connection, sql, values=None, *, in_full=True, driver=exdbsql):
    try:
        cursor = connection.execute(sql, values)
        rows = cursor.fetchall() if cursor.description else []
        columns = [tuple(column)[: 7 if in_full else 1] for column in cursor.description or ()]
        return columns, sorted(map(repr, rows)), cursor.rowcount
    except driver.Error as error:
        return (error.sqlstate, str(error), error.position) if in_full else "error"
    finally:
        connection.rollback()


def filled(connection, kind=""):
    for sql in SCHEMA:
        connection.execute(sql.replace("TEMP ", kind))
    connection.commit()
    return closing(connection)


@pytest.mark.parametrize(
    "seed",
    [pytest.param(0, marks=pytest.mark.slow), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 40))],
)
def test_a_shared_plan_answers_like_the_plan_of_the_text(seed, monkeypatch):
    texts = list(statements(seed, 4))
    cases = [*((sql, None) for sql in texts), *map(with_parameters, texts)]
    with filled(exdbsql.connect()) as connection:
        shared = [answer(connection, *case) for case in cases]
    monkeypatch.setattr(prepare, "find_layout", lambda *_, **__: None)
    with filled(exdbsql.connect()) as connection:
        for case, found in zip(cases, shared, strict=True):
            assert found == answer(connection, *case), case


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(40))
def test_a_shared_plan_answers_like_postgresql(seed):
    target = os.environ.get("EXDBSQL_POSTGRESQL")
    if not target:
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    psycopg = pytest.importorskip("psycopg")
    with filled(exdbsql.connect()) as ours, filled(psycopg.connect(target), "TEMP ") as theirs:
        for sql in statements(seed, 6):
            assert answer(ours, sql, in_full=False) == answer(theirs, sql, in_full=False, driver=psycopg), sql
