"""Queries. They are simple, because tests/differential covers expressions and plans."""

from ..generator import feature, listed


@feature(8)
def select(g):
    table = g.table("rpvm", partitions=True)
    output = g.choice(["*", "*", "count(*)", "r", "to_jsonb(r)", listed(g.some(table.columns, 3))])
    return f"SELECT {output} FROM {table} r{g.where(table)}"


@feature(2)
def select_first(g):
    table = g.table("rpvm")
    order = g.choice(["ASC", "DESC", "ASC", "DESC", "USING >", "USING ~<~", "USING ~>~", "USING *<"])
    value = f"ROW({g.column(table)}::text)" if "*" in order else g.column(table)
    return f"SELECT {value} FROM {table}{g.where(table, 0.3)} ORDER BY 1 {order} LIMIT 3"


@feature(1)
def select_for_update(g):
    table = g.table()
    return f"SELECT * FROM {table}{g.where(table)} FOR {g.choice(['UPDATE', 'SHARE'])}"


@feature(2)
def join(g):
    left, right = g.table("rpvm"), g.pick(g.relations("rpvm"))
    key = g.column(left)
    tables = f"{left} a {g.maybe('LEFT ')}JOIN {right} b ON a.{key} = b.{g.column(right, [key.type])}"
    return f"SELECT a.{key}, count(*) AS n FROM {tables} GROUP BY 1"


@feature(0.5)
def grouping_sets(g):
    table = g.table("rpvm")
    keys = listed(f"{column}::text" for column in g.some(table.columns, 6))
    return f"SELECT {keys}, grouping({keys}), count(*) FROM {table} GROUP BY {g.choice(['CUBE', 'ROLLUP'])} ({keys})"


@feature(8)
def repeat(g):
    """A cached plan must follow definitions, roles and settings."""
    return g.pick(step for step in g.history[-25:] if step.startswith(("SELECT", "UPDATE", "CALL")))


@feature(0.3)
def special_dates(g):
    word, kind = g.choice(["now()", "today", "Tomorrow 10:00", "yesterday"]), g.choice(["date", "timestamptz"])
    value = g.choice([f"'{word}'::{kind}", f"lower('{word}')::{kind}", f"('{{{word}}}'::{kind}[])[1]"])
    return f"SELECT {value}::date - current_date FROM {g.table()}"
