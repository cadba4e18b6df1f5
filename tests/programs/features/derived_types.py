"""The types, domains and collations that queries pass on to set operations, new relations and routines."""

from .. import values
from ..generator import feature

COLLATIONS = ['"en-x-icu"', '"sv-x-icu"', '"C"']


@feature(1)
def set_operations(g):
    def branch(depth):
        if depth and g.chance(0.7):
            operator = g.choice(["UNION", "UNION ALL", "UNION ALL", "EXCEPT", "INTERSECT ALL"])
            return f"({branch(depth - 1)} {operator} {branch(depth - 1)})"
        table, label = g.table("rpvm"), g.choice(["'low'", "'high'", "NULL", "'low'::text"])
        number = g.choice(["{}", "min({})", "sum({})", "{} + 0.5"]).format(g.column(table, values.INTEGERS))
        return (
            f"(SELECT {g.maybe('DISTINCT ', 0.2)}{label}, {number} FROM {table}{g.maybe(' ORDER BY 2 LIMIT 2', 0.3)})"
        )

    return f"SELECT label, n, pg_typeof(n) FROM {branch(3)} s (label, n)"


@feature(0.3)
def collated_domain(g):
    name, text = g.name("d"), g.choice(["'a'", "'B'", "'b'", "'ä'"])
    yield f"CREATE DOMAIN {name} AS text COLLATE {g.choice(COLLATIONS)} CHECK (VALUE < {g.choice(['$$b$$', '$$ö$$'])})"
    value = f"({text} COLLATE {g.choice(COLLATIONS)}){g.maybe('::varchar', 0.3)}::{name}"
    yield f"SELECT {value} < 'Z'"
    yield f"CREATE TABLE {name}_t (s {name}{g.maybe(f' COLLATE {g.choice(COLLATIONS)}', 0.5)}, is_low boolean)"
    yield f"INSERT INTO {name}_t VALUES ({text})"
    yield f"DO $$ BEGIN EXECUTE 'INSERT INTO {name}_t VALUES ($1, $1 < ''Z'')' USING {value}; END $$"
    yield f"DROP TABLE {name}_t"
    yield f"DROP DOMAIN {name}"


@feature(0.8)
def derive_relation(g):
    """Checks cannot compare in ICU order, so other features must not meet the new relation."""
    table, name, kind = g.table(), g.name("d"), g.choice(["TABLE", "MATERIALIZED VIEW", "VIEW"])
    g.need(not table.is_temporary)
    column = g.column(table)
    source = (
        f"SELECT length({column}::text)::amount AS n, {column}::text COLLATE {g.choice(COLLATIONS)} AS s FROM {table}"
    )
    number = g.choice(["n", "n + 1", "coalesce(n, n)", "(SELECT n)", "(ARRAY[n])[1]", "CASE WHEN n > 1 THEN n END"])
    text = g.choice(["s", "s || 'x'", "CASE WHEN n % 2 = 0 THEN 'a' ELSE 'B' END || s"])
    yield f"CREATE {kind} {name} AS SELECT {number} AS n, {text} AS s FROM ({source}) q"
    yield f"SELECT pg_typeof(n), string_agg(s, ',' ORDER BY s) FROM {name} GROUP BY 1"
    bodies = [
        "LANGUAGE sql AS $$ SELECT min(t) < 'B' $$",
        "LANGUAGE plpgsql AS $$ DECLARE own text := t; BEGIN RETURN own < 'B'; END $$",
        f"LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN SELECT min(s) INTO r FROM {name}; RETURN r.min < 'B'; END $$",
    ]
    yield f"CREATE FUNCTION {name}(t text) RETURNS boolean {g.choice(bodies)}"
    yield f"SELECT s, {name}(s) FROM {name}"
    if g.chance(0.3):
        yield f"DO $$ DECLARE n {name}.n%TYPE := -1; BEGIN END $$"
    if kind == "TABLE":
        yield f"INSERT INTO {name} VALUES ({g.choice([1, -1])})"
    yield f"DROP {kind} {name}"
