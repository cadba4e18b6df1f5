"""Functions, procedures, DO blocks and triggers."""

from ..generator import feature
from .changes import delete, insert, update
from .tables import alter_table


def _change(g):
    return g.choice([insert, update, update, delete])(g).removesuffix(" RETURNING *")


def _routine(g, prefix):
    return g.lookup(f"SELECT proname FROM pg_proc WHERE oid >= 16384 AND proname LIKE '{prefix}%'")[0]


@feature(1)
def create_function(g):
    table, name = g.table("rpv"), g.name("f")
    query = f"SELECT count(*) + x FROM {table}{g.where(table)}"
    bodies = [
        f"STABLE RETURN ({query})",
        f"LANGUAGE sql AS $$ {query} $$",
        f"LANGUAGE plpgsql AS $$ BEGIN {_change(g)}; RETURN ({query}); END $$",
    ]
    if table.is_temporary:
        del bodies[0]  # A known difference: the stored text of a body records no dependency on a temporary table.
    yield f"CREATE FUNCTION {name}(x integer) RETURNS bigint {g.maybe('SECURITY DEFINER ', 0.3)}{g.choice(bodies)}"
    yield f"SELECT {name}(1)"


@feature(0.5)
def create_procedure(g):
    name = g.name("p")
    body = f"BEGIN {_change(g)}; {g.choice(['', '', 'COMMIT; ', 'ROLLBACK; '])}{_change(g)}; END"
    yield f"CREATE PROCEDURE {name}() LANGUAGE plpgsql AS $$ {body} $$"
    yield f"CALL {name}()"


@feature(2)
def call(g):
    return f"SELECT {_routine(g, 'f')}({g.randrange(5)})" if g.chance(0.7) else f"CALL {_routine(g, 'p')}()"


@feature(1)
def change_routine(g):
    prefix = g.choice("fpg")
    name = _routine(g, prefix)
    return f"DROP ROUTINE {name} CASCADE" if g.chance(0.7) else f"ALTER ROUTINE {name} RENAME TO {g.name(prefix)}"


@feature(1.5)
def do_block(g):
    """The handler lets other errors pass, so that it hides no internal error."""
    inner = f"{g.choice([_change, alter_table])(g)};" + g.maybe(" RAISE 'undo';")
    return f"DO $$ BEGIN {_change(g)}; BEGIN {inner} EXCEPTION WHEN raise_exception THEN NULL; END; END $$"


def _trigger(g, definition, body):
    name = g.name("g")
    yield f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {body} END $$"
    yield f"CREATE TRIGGER {name} {definition} EXECUTE FUNCTION {name}()"


@feature(0.6)
def create_before_trigger(g):
    table = g.table()
    column = g.pick(each for each in table.writable if not (each.is_unique or each.references or each.is_partition_key))
    when = g.maybe(f" WHEN ({g.condition(table, 'NEW.')})")
    definition = f"BEFORE {g.choice(['INSERT', 'UPDATE', 'INSERT OR UPDATE'])} ON {table} FOR EACH ROW{when}"
    return _trigger(g, definition, f"NEW.{column} := {g.constant(column)}; RETURN NEW;")


@feature(0.8)
def create_audit_trigger(g):
    table, event = g.table(partitions=True), g.choice(["INSERT", "UPDATE", "DELETE"])
    side = "OLD" if event == "DELETE" else "NEW"
    yield "CREATE TABLE IF NOT EXISTS audit (event text, content text)"
    if g.chance(0.6):
        scope, rows = "FOR EACH ROW", f"VALUES (TG_OP, {side}::text)"
    else:
        scope, rows = f"REFERENCING {side} TABLE AS changed", "SELECT TG_OP, c::text FROM changed c"
    yield from _trigger(g, f"AFTER {event} ON {table} {scope}", f"INSERT INTO audit {rows}; RETURN NULL;")


@feature(0.7)
def change_trigger(g):
    table = g.table()
    [name] = g.lookup(f"SELECT tgname FROM pg_trigger WHERE tgrelid = '{table}'::regclass AND NOT tgisinternal")
    switch = f"ALTER TABLE {table} {g.choice(['ENABLE', 'DISABLE'])} TRIGGER {name}"
    return g.choice([switch, f"DROP TRIGGER {name} ON {table}"])
