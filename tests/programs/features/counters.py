"""A DISTRIBUTED table with counters. Other features do not draw it, because much DDL does not apply to it."""

from .. import values
from ..generator import feature
from . import changes
from .queries import select
from .transactions import leave_savepoint, savepoint

STATEMENTS = [
    *(changes.insert, changes.insert_series, changes.copy, changes.update, changes.update, changes.upsert),
    *(changes.merge, changes.delete, changes.delete_and_insert_again, changes.truncate, select),
]


def _create(g):
    first, second = g.choices(["integer", "bigint", "numeric", "numeric(10,2)"], k=2)
    key = g.choice(["integer", "text", "uuid"])
    yield f"\\counters note text, id {key} PRIMARY KEY, n {first} NOT NULL, m {second} NOT NULL DEFAULT 3"
    yield changes.copy(g, g.table("d"))


def _alter(g):
    counter = g.choice(g.table().columns[2:4])
    actions = [f"RENAME {counter} TO {g.name('c')}", f"ALTER {counter} TYPE numeric", f"ADD {g.name('c')} integer"]
    return f"ALTER TABLE stock {g.choice(actions)}"


def _reuse_key(g):
    """A new row must not count the totals of a deleted one."""
    key = values.literal(g.table().columns[1].type, 0)
    insert = f"INSERT INTO stock VALUES (NULL, {key}, {g.randint(1, 9)}) ON CONFLICT DO NOTHING"
    return g.choice([insert, f"DELETE FROM stock WHERE id = {key}"])


@feature(3)
def use_counters(g):
    if not g.relations("d"):
        yield "COMMIT"
        yield from _create(g)
    for _ in range(g.randint(1, 4)):
        with g.only(g.table("d")):
            step = g.choice([*STATEMENTS, _alter, *[_reuse_key] * 4])(g)
        yield step
        if g.savepoints and g.chance(0.3):
            yield g.choice([savepoint, leave_savepoint])(g)
    if g.chance(0.3):
        yield from ("COMMIT", _add_concurrently(g))


def _add_concurrently(g):
    """The sum of a plain `numeric` has the largest scale among its totals, which PostgreSQL cannot know."""
    _, key, *counters = g.table("d").columns[:4]
    counter = g.pick(one for one in counters if one.type != "numeric")
    where = g.maybe(f" WHERE {key} >= {g.constant(key)}")
    return f"\\everywhere UPDATE stock SET {counter} = {counter} + {g.randint(-5, 5)}{where}"
