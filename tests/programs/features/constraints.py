"""Constraints and indexes."""

from .. import values
from ..generator import feature, listed

METHODS = {"jsonb": "gin", "integer[]": "gin", "tsvector": "gin", "int4range": "gist"}


@feature(2.5)
def create_index(g):
    table = g.table("rpm", partitions=True)
    column = g.column(table)
    start = f"INDEX {g.name('i')} ON {table}"
    if column.type in METHODS:
        return f"CREATE {start} USING {METHODS[column.type]} ({column})"
    if column.type in (*values.STRINGS, *values.NUMBERS) and g.chance(0.3):
        return f"CREATE {start} ({'lower' if column.type in values.STRINGS else 'abs'}({column}))"
    keys = listed(f"{key}{g.maybe(' DESC', 0.2)}" for key in g.some(table.columns, 2))
    return f"CREATE {g.maybe('UNIQUE ', 0.15)}{start} ({keys}){g.where(table, 0.2)}"


@feature(0.7)
def change_index(g):
    [index] = g.lookup(
        r"SELECT oid::regclass::text FROM pg_class WHERE oid >= 16384 AND relname ~ '^i\d+$'"
        " AND NOT pg_is_other_temp_schema(relnamespace)"
    )
    return g.choice([f"DROP INDEX {index}", f"ALTER INDEX {index} RENAME TO {g.name('i')}"])


@feature(1)
def add_key(g):
    table = g.table()
    chosen = g.some(table.columns, 2)
    columns = [column for column in table.columns if column in chosen or column.is_partition_key]
    kind = "UNIQUE" if any(column.is_unique for column in table.columns) else "PRIMARY KEY"
    deferred = g.maybe(" DEFERRABLE INITIALLY DEFERRED", 0.2)
    include = g.maybe(f" INCLUDE ({g.column(table)})", 0.3) if table.kind == "r" else ""
    return f"ALTER TABLE {table} ADD CONSTRAINT {g.name('k')} {kind} ({listed(columns)}){include}{deferred}"


@feature(1)
def add_check(g):
    table = g.table()
    column = g.column(table)
    check = f"CHECK ({column} <> {g.constant(column)} OR {g.condition(table)})"
    return f"ALTER TABLE {table} ADD CONSTRAINT {g.name('k')} {check}{g.maybe(' NOT VALID', 0.3)}"


@feature(1.5)
def add_foreign_key(g):
    parent, key, key_type, is_primary = g.lookup(
        "SELECT conrelid::regclass::text, quote_ident(attname), format_type(atttypid, atttypmod), contype = 'p'"
        " FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND conkey = ARRAY[attnum]"
        " WHERE conrelid >= 16384 AND contype IN ('p', 'u') AND NOT condeferrable"
        " AND NOT pg_is_other_temp_schema(connamespace) AND conname <> 'stock_pkey'"
    )
    table, column = g.table(), g.name("c")
    actions = ["CASCADE", "CASCADE", "SET NULL", "SET NULL", "NO ACTION"]
    target = parent if is_primary and g.chance(0.5) else f"{parent} ({key})"
    reference = f"REFERENCES {target} ON DELETE {g.choice(actions)} ON UPDATE {g.choice(actions)}"
    reference += g.maybe(" DEFERRABLE INITIALLY DEFERRED", 0.2)
    is_inline = g.chance(0.5)
    yield f"ALTER TABLE {table} ADD {column} {key_type} {reference if is_inline else ''}"
    yield f"UPDATE {table} SET {column} = (SELECT {key} FROM {parent} ORDER BY 1 LIMIT 1){g.where(table)}"
    if not is_inline:
        yield f"ALTER TABLE {table} ADD CONSTRAINT {g.name('k')} FOREIGN KEY ({column}) {reference}"


@feature(1.5)
def change_constraint(g):
    table = g.table()
    name, is_valid = g.lookup(
        f"SELECT quote_ident(conname), convalidated FROM pg_constraint WHERE conrelid = '{table}'::regclass"
        " AND conparentid = 0"
    )
    other = f"RENAME CONSTRAINT {name} TO {g.name('k')}" if is_valid else f"VALIDATE CONSTRAINT {name}"
    return f"ALTER TABLE {table} {g.choice([f'DROP CONSTRAINT {name} CASCADE', other])}"
