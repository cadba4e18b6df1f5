"""Views and materialized views."""

from ..generator import feature
from .queries import join


@feature(1.2)
def create_view(g):
    table = g.table("rpv")
    if g.chance(0.2):
        return f"CREATE VIEW {g.name('v')} AS {join(g)}"
    query = f"SELECT * FROM {table}{g.where(table)}{g.maybe(' WITH CHECK OPTION', 0.2)}"
    return f"CREATE VIEW {g.name('v')}{g.maybe(' WITH (security_invoker)', 0.3)} AS {query}"


@feature(0.3)
def replace_view(g):
    name, table = g.name("v"), g.table()
    columns = [f"{g.column(table)} AS {label}" for label in "abc"]
    yield f"CREATE VIEW {name} AS SELECT {', '.join(columns[:2])} FROM {table}"
    columns[g.randrange(3)] = f"{g.column(table)} AS {g.choice('abc')}"
    yield f"CREATE OR REPLACE VIEW {name} AS SELECT {', '.join(columns[: g.choice([1, 2, 3, 3])])} FROM {table}"


@feature(0.4)
def create_materialized_view(g):
    table = g.table()
    return f"CREATE MATERIALIZED VIEW {g.name('v')} AS SELECT {g.column(table)} FROM {table}{g.where(table)}"


@feature(1)
def refresh(g):
    return f"REFRESH MATERIALIZED VIEW {g.table('m')}"


@feature(1.5)
def drop_view(g):
    view = g.table("vm")
    return f"DROP {'MATERIALIZED ' if view.kind == 'm' else ''}VIEW {view} CASCADE"
