"""Statements that change rows."""

from .. import values
from ..generator import feature, listed
from ..sessions import DATA


def _returning(g):
    return g.maybe(" RETURNING *", 0.25)


def _columns(g, table):
    columns = [column for column in table.writable if column.is_required or g.chance(0.85)]
    g.need(columns)
    return columns


def assignments(g, table, prefix=""):
    def assignment(column):
        if column.type in values.NUMBERS and not column.references and (column.is_unique or g.chance(0.5)):
            return f"{column} = {prefix}{column} + {5000 if column.is_unique and not column.is_partition_key else 1}"
        return f"{column} = {'DEFAULT' if not column.is_required and g.chance(0.1) else g.value(column)}"

    return listed(map(assignment, g.some([each for each in table.writable if not each.is_unique or g.chance(0.2)], 2)))


@feature(14)
def insert(g, table=None):
    table = table or g.table("rpv" if g.chance(0.2) else "rp", partitions=g.chance(0.05))
    columns = _columns(g, table)
    rows = [f"({listed(map(g.value, columns))})" for _ in range(g.choice([1, 1, 2, 5]))]
    return f"INSERT INTO {table} ({listed(columns)}) VALUES {listed(rows)}{_returning(g)}"


@feature(2)
def insert_with_identity(g):
    table = g.table()
    g.need(any(column.is_identity for column in table.columns))
    row = ["DEFAULT" if column.is_identity or column.is_generated else g.value(column) for column in table.columns]
    return f"INSERT INTO {table} VALUES ({listed(row)}) RETURNING *"


@feature(2)
def insert_series(g):
    """A table of more than 1,000 rows is truncated, converted and stored in other ways."""
    table, count = g.table(), 1100 if g.chance(0.03) else g.randint(5, 30)

    def source(column):
        if column.is_unique and not column.is_partition_key and not column.references:
            g.need(column.type in (*values.NUMBERS, *values.STRINGS))
            return f"i + {g.new_keys(count)}"
        return f"CASE i % 3 WHEN 0 THEN {g.value(column)}::{column.type} ELSE {g.value(column)} END"

    columns = _columns(g, table)
    rows = f"SELECT {listed(map(source, columns))} FROM generate_series(0, {count - 1}) i"
    return f"INSERT INTO {table} ({listed(columns)}) {rows}"


@feature(3)
def copy(g, table=None):
    def field(column):
        number = None if column.references else g.number(column)
        return r"\N" if number is None else values.text(column.type, number).replace("\\", "\\\\")

    table = table or g.table()
    columns = _columns(g, table)
    lines = ["|".join(map(field, columns)) for _ in range(g.randint(1, 8))]
    return DATA.join([f"COPY {table} ({listed(columns)}) FROM STDIN (DELIMITER '|')", *lines])


@feature(14)
def update(g):
    table = g.table("rpv" if g.chance(0.2) else "rp", partitions=g.chance(0.2))
    return f"UPDATE {table} SET {assignments(g, table)}{g.where(table, 0.6)}{_returning(g)}"


@feature(4)
def delete(g):
    table = g.table("rpv" if g.chance(0.2) else "rp", partitions=True)
    return f"DELETE FROM {table}{g.where(table, 0.8)}{_returning(g)}"


@feature(1)
def truncate(g):
    return f"TRUNCATE {g.table(partitions=True)}{g.maybe(' RESTART IDENTITY', 0.2)}{g.maybe(' CASCADE', 0.8)}"


@feature(4)
def upsert(g):
    table = g.table()
    [key] = g.lookup(
        f"SELECT quote_ident(conname) FROM pg_constraint WHERE conrelid = '{table}'::regclass AND contype IN ('p', 'u')"
        " AND NOT condeferrable"
    )
    row = [
        f"coalesce((SELECT {column} FROM {table} ORDER BY 1 LIMIT 1), {g.value(column)})"
        if column.is_unique and g.chance(0.7)
        else g.value(column)
        for column in table.writable
    ]
    action = g.choice(["DO NOTHING", *[f"ON CONSTRAINT {key} DO UPDATE SET {assignments(g, table, 'excluded.')}"] * 3])
    return f"INSERT INTO {table} ({listed(table.writable)}) VALUES ({listed(row)}) ON CONFLICT {action}{_returning(g)}"


@feature(3)
def merge(g):
    table = g.table()
    key, columns = g.column(table), _columns(g, table)
    return (
        f"MERGE INTO {table} t USING (VALUES ({g.constant(key)}::{key.type})) s (k) ON t.{key} {g.choice('=<>')} s.k"
        + g.maybe(f" WHEN MATCHED AND {g.condition(table, 't.')} THEN DELETE")
        + f" WHEN MATCHED THEN UPDATE SET {assignments(g, table, 't.')}"
        + f" WHEN NOT MATCHED THEN INSERT ({listed(columns)}) VALUES ({listed(map(g.value, columns))})"
    )


@feature(1)
def delete_and_insert_again(g):
    table = g.table()
    columns = listed(table.writable)
    deletion = f"DELETE FROM {table}{g.where(table)} RETURNING *"
    return f"WITH gone AS ({deletion}) INSERT INTO {table} ({columns}) SELECT {columns} FROM gone"


@feature(5)
def work_by_key(g):
    """Statements that differ only in literals share a plan, and run in the event loop."""
    table = g.table()
    key = g.pick(column for column in table.writable if column.is_unique and not column.is_partition_key)
    others = [column for column in table.writable if column != key]
    changed, row = g.pick(others), listed(map(g.value, others))
    for _ in range(g.randint(2, 6)):
        value = values.literal(key.type, g.new_keys())
        yield f"INSERT INTO {table} ({key}, {listed(others)}) VALUES ({value}, {row})"
        yield f"UPDATE {table} SET {changed} = {g.value(changed)} WHERE {key} = {value}"
        yield f"{g.choice(['SELECT *', 'SELECT *', 'DELETE'])} FROM {table} WHERE {key} = {value}"
