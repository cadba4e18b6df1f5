"""Row variables whose table is altered during the call, by the routine or by another session."""

from ..generator import feature
from .tables import add_column, change_type, drop_column

AUDIT = "CREATE TABLE IF NOT EXISTS audit (event text, content text)"


def _rename_column(g, table):
    return f"RENAME {g.column(table)} TO {g.name('c')}"


def _alteration(g, table, actions=(add_column, drop_column, drop_column, change_type, _rename_column)):
    return f"ALTER TABLE {table} {g.choice(actions)(g, table)}"


def _block(table, body):
    return f"DO $$ DECLARE r {table}%ROWTYPE; s {table}; rows {table}[]; c refcursor; BEGIN {body} END $$"


def _copy_rows(g, table):
    value = g.choice(["r", "s", "to_jsonb(r)", f"r.{g.column(table)}", f"s.{g.column(table)}"])
    note = f"s := r; INSERT INTO audit VALUES ('row', {value}::text);"
    loops = [
        f"FOR r IN TABLE {table} LOOP",
        f"FOR r IN EXECUTE 'TABLE {table}' LOOP",
        f"OPEN c FOR TABLE {table}; LOOP FETCH c INTO r; IF NOT FOUND THEN CLOSE c; EXIT; END IF;",
        f"rows := ARRAY(SELECT x FROM {table} x); FOREACH r IN ARRAY rows LOOP",
    ]
    return f"{g.choice(loops)} {note} END LOOP;"


@feature(1.2)
def alter_inside_routine(g):
    table = g.table()
    ddl = _alteration(g, table)
    ddl = g.choice([ddl, f"EXECUTE $ddl${ddl}$ddl$", f"DO $ddl$ BEGIN {ddl}; END $ddl$"])
    return [AUDIT, _block(table, f"{ddl}; {_copy_rows(g, table)}")]


@feature(0.5)
def keep_row_across_ddl(g):
    """PostgreSQL misreads such a row after a change of type."""
    table = g.table("r")
    ddl = _alteration(g, table, [_rename_column, lambda g, table: f"DROP {g.column(table)} CASCADE"])
    g.need(len(table.columns) > 2)
    read = f"SELECT * INTO r FROM {table} x ORDER BY x::text"
    return [AUDIT, _block(table, f"{read}; {ddl}; INSERT INTO audit VALUES ('kept', to_jsonb(r));")]


@feature(4, in_transaction=False)
def alter_beside_routine(g):
    table = g.table()
    g.need(not table.is_temporary)
    return [AUDIT, f"\\beside {_alteration(g, table)}; {_block(table, _copy_rows(g, table))}"]
