"""Transaction blocks, savepoints, sessions and an old snapshot."""

from ..generator import feature
from .changes import delete, insert, truncate, update
from .constraints import add_key, create_index
from .queries import select
from .tables import alter_table, rename_column, rename_relation

MIGRATION = [
    insert,
    update,
    update,
    delete,
    truncate,
    add_key,
    create_index,
    rename_column,
    rename_relation,
    *[alter_table] * 5,
]


@feature(50, in_transaction=False)
def begin(g):
    g.need(g.relations())
    return "BEGIN" + g.maybe(f" ISOLATION LEVEL {g.choice(['REPEATABLE READ', 'SERIALIZABLE'])}", 0.3)


@feature(18, in_transaction=True)
def end(g):
    g.need(not g.history[-1].startswith("BEGIN"))
    return "COMMIT" if g.chance(0.9) else "ROLLBACK"


@feature(7, in_transaction=True)
def savepoint(g):
    g.savepoints.append(g.name("s"))
    return f"SAVEPOINT {g.savepoints[-1]}"


@feature(5, in_transaction=True)
def leave_savepoint(g):
    name = g.pick(g.savepoints)
    del g.savepoints[g.savepoints.index(name) :]
    return f"{g.choice(['ROLLBACK TO', 'ROLLBACK TO', 'RELEASE'])} {name}"


@feature(3, in_transaction=True)
def migrate(g):
    """Changes of rows and definitions in close succession, within nested savepoints."""
    for _ in range(g.randint(3, 8)):
        yield g.choice(MIGRATION)(g)
        if g.chance(0.5):
            yield leave_savepoint(g) if g.savepoints and g.chance(0.5) else savepoint(g)


@feature(0.5, in_transaction=True)
def set_constraints(g):
    return f"SET CONSTRAINTS ALL {g.choice(['IMMEDIATE', 'DEFERRED'])}"


@feature(15, in_transaction=False)
def switch_session(g):
    g.need(g.relations())
    return f"\\session {g.randrange(3)}"


@feature(3, in_transaction=False)
def take_snapshot(g):
    return [f"\\snapshot {g.randrange(3)}", f"\\old {select(g)}", f"\\old {select(g)}"]


@feature(10, in_transaction=False)
def read_old_snapshot(g):
    since = "\n".join(g.history).rpartition("\\snapshot")[2]
    return g.pick(step for step in since.splitlines() if step.startswith("\\old"))
