"""Assignments to the elements and slices of arrays, and queries that depend on their bounds."""

from ..generator import feature, listed

ARRAYS = ("integer[]", "text[]")


def _column(g):
    return g.pick(
        (table, column)
        for table in g.relations()
        for column in table.writable
        if column.type in ARRAYS and not column.is_unique and not column.references
    )


def _part(g):
    """A subscript, and a value for it. Whether the assignment fails does not depend on the row."""
    low, count = g.randint(-3, 6), g.randint(1, 3)
    if g.chance(0.6):
        return f"[{low}]", g.choice(["NULL", *[f"'{g.randrange(12)}'"] * 5])
    return f"[{low}:{low + count - 1}]", f"'{{{listed(g.choices(range(12), k=count + g.randrange(2)))}}}'"


def _assignments(g, target, separator=", "):
    return separator.join("{}{} = {}".format(target, *_part(g)) for _ in range(g.randint(1, 2)))


@feature(0.5)
def add_array_column(g):
    default = g.maybe(" DEFAULT '[0:1]={1,2}'", 0.3)
    return f"ALTER TABLE {g.table()} ADD COLUMN {g.name('c')} {g.choice(ARRAYS)}{default}"


@feature(3)
def assign_to_array(g):
    table, column = _column(g)
    if g.chance(0.2):
        source = f"USING (SELECT) s ON {g.condition(table, 't.')}"
        return f"MERGE INTO {table} t {source} WHEN MATCHED THEN UPDATE SET {_assignments(g, column)}"
    return f"UPDATE {table} SET {_assignments(g, column)}{g.where(table, 0.5)} RETURNING {column}::text"


@feature(1)
def insert_array_part(g):
    (table, column), (subscript, value) = _column(g), _part(g)
    others = [one for one in table.writable if one is not column]
    return f"INSERT INTO {table} ({listed([*others, f'{column}{subscript}'])}) VALUES ({listed([*map(g.value, others), value])})"


@feature(1)
def assign_to_array_variable(g):
    table, column = _column(g)
    return (
        f"DO $$ DECLARE held {column.type} := (SELECT min({column}) FROM {table}); BEGIN {_assignments(g, 'held', '; ')};"
        f" UPDATE {table} SET {column} = held{g.where(table)}; END $$"
    )


@feature(1)
def read_array_bounds(g):
    table, column = _column(g)
    parts = f"array_dims({column}), {column}{_part(g)[0]}, array_position({column}, '1'), ({column} || {column})::text"
    return f"SELECT {parts}, count(*), rank() OVER (ORDER BY {column}) FROM {table} GROUP BY {column}"
