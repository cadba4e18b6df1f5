"""Publications and replica identities. They restrict changes and DDL, and must follow renames."""

from ..generator import feature, listed

PUBLISHED = "SELECT pubname, schemaname, tablename, attnames::text, rowfilter IS NULL FROM pg_publication_tables"


def member(g, table):
    columns = g.maybe(f" ({listed(g.some(table.columns, 4))})", 0.3)
    condition = g.maybe(f" WHERE ({g.column(table)} IS NOT NULL)", 0.3)
    # A temporary table is refused anyway. PostgreSQL would report an invalid condition first.
    return f"TABLE {table}{columns}" + ("" if table.is_temporary else condition)


@feature(0.3)
def create_publication(g):
    """exdbsql checks the identity of a partition only if one of its rows changes, so trees publish only inserts."""
    if g.chance(0.6):
        yield f"CREATE PUBLICATION {g.name('b')} FOR {member(g, g.table('r'))}"
    else:
        scope = g.choice(["ALL TABLES", "TABLES IN SCHEMA other", member(g, g.table(partitions=True))])
        options = f"publish = 'insert', publish_via_partition_root = {g.chance(0.5)}"
        yield f"CREATE PUBLICATION {g.name('b')} FOR {scope} WITH ({options})"
    yield PUBLISHED


@feature(0.5)
def change_publication(g):
    [name], table = g.lookup("SELECT pubname FROM pg_publication"), g.table("r")
    changes = [f"ADD {member(g, table)}", f"SET {member(g, table)}", f"DROP TABLE {table}", f"RENAME TO {g.name('b')}"]
    yield PUBLISHED
    yield f"DROP PUBLICATION {name}" if g.chance(0.4) else f"ALTER PUBLICATION {name} {g.choice(changes)}"


@feature(0.3)
def set_replica_identity(g):
    table, kind = g.table(), g.choice(["FULL", "FULL", "DEFAULT", "NOTHING", "USING INDEX"])
    if kind == "USING INDEX":
        indexes = f"pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = '{table}'::regclass"
        kind += " " + g.lookup(f"SELECT quote_ident(relname) FROM {indexes}")[0]
    yield f"ALTER TABLE {table} REPLICA IDENTITY {kind}"
    yield "SELECT relname, relreplident FROM pg_class WHERE relreplident IN ('f', 'i')"


@feature(0.3)
def emit_message(g):
    return f"SELECT pg_logical_emit_message({g.chance(0.7)}, 'p', count(*)::text) IS NULL FROM {g.table()}"
