"""Partitioned tables."""

from ..generator import feature, listed
from .changes import assignments, copy
from .tables import column_definition, has_room

BOUNDS = {
    "r": ["FOR VALUES FROM (MINVALUE) TO (4)", "FOR VALUES FROM (4) TO (8)", "DEFAULT"],
    "l": ["FOR VALUES IN (0, 1, 2, NULL)", "FOR VALUES IN (3, 5, 7)", "DEFAULT"],
    "h": [f"FOR VALUES WITH (modulus 2, remainder {remainder})" for remainder in range(2)],
}
"""By strategy, as PostgreSQL prints them."""


def _free_bounds(g, parent):
    taken = [table.bound for table in g.relations() if table.parent == parent.name]
    return [bound for bound in BOUNDS[parent.strategy] if bound not in taken]


@feature(1.5)
def create_partitioned_table(g):
    g.need(has_room(g))
    name, columns = g.name("t"), ["id integer", "part integer", column_definition(g), column_definition(g)]
    strategy = g.choice(["RANGE", "LIST", "HASH"])
    yield f"CREATE TABLE {name} ({listed(columns)}{g.maybe(', PRIMARY KEY (id, part)')}) PARTITION BY {strategy} (part)"
    yield from add_partitions(g, g.named(name))
    yield copy(g, g.named(name))


@feature(5)
def add_partitions(g, parent=None):
    parent = parent or g.pick(g.relations("p"))
    for bound in _free_bounds(g, parent):
        name = g.name("t")
        if g.chance(0.5) or parent.writable != parent.columns:
            yield f"CREATE TABLE {name} PARTITION OF {parent} {bound}"
        else:
            columns = [f"{each} {each.type}{' NOT NULL' if each.is_required else ''}" for each in parent.columns]
            g.shuffle(columns)
            yield f"CREATE TABLE {name} ({listed(columns)})"
            yield f"ALTER TABLE {parent} ATTACH PARTITION {name} {bound}"


@feature(1)
def detach_partition(g):
    table = g.pick(table for table in g.relations() if table.parent)
    yield f"ALTER TABLE {table.parent} DETACH PARTITION {table}"
    if g.chance(0.7):
        yield f"DELETE FROM {table}{g.where(table, 1)}"
        yield f"ALTER TABLE {table.parent} ATTACH PARTITION {table} {table.bound}"


@feature(1)
def select_partitions(g):
    table = g.table("p")
    return f"SELECT tableoid::regclass, * FROM {table}{g.where(table)}"


@feature(2, in_transaction=True)
def change_through_cursor(g):
    """The cursor may read a parent of the changed table. Rows that sort as equal are interchangeable."""
    table, name = g.table("p" if g.chance(0.7) else "rp", partitions=True), g.name("k")
    targets = [table, table, *(each for each in g.relations() if each.parent == table.name)]
    query = f'SELECT {g.column(table)} FROM {table} r{g.where(table, 0.3)} ORDER BY r::text COLLATE "C"'
    yield f"DECLARE {name} CURSOR FOR {query} FOR UPDATE"
    for _ in range(g.randint(1, 3)):
        yield f"FETCH {name}"
        target = g.choice(targets)
        change = f"DELETE FROM {target}" if g.chance(0.3) else f"UPDATE {target} SET {assignments(g, target)}"
        yield f"{change} WHERE CURRENT OF {name} RETURNING *"
    yield f"CLOSE {name}"
