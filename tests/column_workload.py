"""Seeded statements on tables of many column types, for the simulations of rows that are stored by column."""

from contextlib import contextmanager
from unittest.mock import patch

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.types import column_batches
from exdbsql.schema.types.codec import pack

TYPES = "CREATE TYPE mood AS ENUM ('sad', 'happy'); CREATE TYPE pair AS (a integer, b text);"
EXTENSIONS = "CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION vector;"
VALUES = {
    "jsonb": (
        "jsonb_build_object('n', g, 'tag', 't' || g % 3, 'ok', g % 2 = 0)",
        "jsonb_build_object('n', round(1.0, g % 3), 'list', jsonb_build_array(g, 1.50, '{\"a\": null}'::jsonb))",
        "jsonb_build_object('k' || g % 40, g)",
        """(ARRAY['{"v": 1}', '{"v": true}', '{"v": 1.0}', '{"v": "1"}', '{"v": null}', '{"v": 1e30}'])[g % 6 + 1]""",
        "(ARRAY['{}', '[]', 'null', '1.50', '\"é\"', '[1, [2]]'])[g % 6 + 1]",
        "(SELECT jsonb_object_agg('k' || k, k) FROM generate_series(1, 65) k)",
    ),
    "numeric": ("round(g / 7.0, g % 4)", "round(1.0, g % 3)", "1e40", "1e-20", "'NaN'", "'-Infinity'"),
    "numeric(12, 2)": ("g / 8.0", "0"),
    "timestamptz": ("timestamptz '1969-12-31 23:59:59+00' + g * interval '0.000371 s'", "'9999-01-01'", "'infinity'"),
    "timestamp": ("timestamp '0001-01-01' + g * interval '1 day 0.000001 s'", "'2024-02-29'", "'-infinity'"),
    "date": ("date '1969-12-01' + g", "'9999-12-31'", "'infinity'"),
    "uuid": ("md5(g::text)", "'00000000-0000-0000-0000-000000000000'"),
    "text": ("'kind ' || g % 3", "md5(g::text)", "''", "'é 😀'"),
    "varchar(40)": ("g",),
    "char(3)": ("g % 20",),
    "smallint": ("g % 300",),
    "bigint": ("g * 1000", "-9223372036854775807 - 1"),
    "boolean": ("g % 2 = 0",),
    "real": ("g / 3.0", "'NaN'"),
    "float8": ("g / 3.0", "'-0'", "0", "'NaN'", "'Infinity'"),
    "bytea": ("decode(md5(g::text), 'hex')", "''"),
    "time": ("time '00:00' + g * interval '1.5 s'",),
    "timetz": ("'12:00+02'", "'11:00+01'"),
    "interval": ("g * interval '1 mon 1 s'", "'1 day'", "'24 hours'"),
    "json": ("json_build_object('n', g)", "' [1] '"),
    "numeric[]": ("ARRAY[g, NULL, round(1.0, g % 3)]", "'{}'", "'{{1}, {NaN}}'"),
    "mood": ("'sad'", "'happy'"),
    "pair": ("ROW(g, 'x')", "ROW(NULL, NULL)"),
    "inet": ("'10.0.0.' || g % 256", "'::1/64'"),
    "varbit": ("g::bit(12)",),
    "numrange": ("numrange(0, g)", "'empty'"),
    "int4multirange": ("int4multirange(int4range(0, g))",),
    "tsvector": ("'a:1 b' || g",),
    "citext": ("'Word'", "'WORD'"),
    "hstore": ("hstore('n', g::text)",),
    "vector(2)": ("'[1.5,' || g || ']'",),
}
"""By type: expressions of the integer `g`. Some give equal values that can be told apart."""
OWN_FORMS = ("jsonb", "numeric", "timestamptz", "timestamp", "date", "uuid")
KEYS = {"keyless": "", "keyed": ", PRIMARY KEY (id)", "wide_key": ", PRIMARY KEY (ref, id)"}


def statements(rng, dictionary, size):
    """The texts of one transaction. A large change has at least `size` rows."""
    name = rng.choice(list(KEYS))
    if name not in dictionary.tables:
        kinds = [*OWN_FORMS, *rng.sample(list(VALUES), 4)]
        columns = ", ".join(_column(rng, kind) for kind in kinds)
        return [f"CREATE TABLE {name} (id integer, ref uuid, {columns}{KEYS[name]})"]
    table = dictionary.table(name)
    columns = [column.name for column in table.columns[2:]]
    column, first = rng.choice(columns), rng.randrange(size * 1000)
    values = ", ".join(_value(rng, one) for one in columns)
    large, small = (
        f"INSERT INTO {name} SELECT g, md5(g::text)::uuid, {values} FROM generate_series({first}, {first + more}) g"
        " ON CONFLICT DO NOTHING"
        for more in (rng.randrange(size, 2 * size + 9), 0)
    )
    update = f"UPDATE {name} SET {column} = (SELECT {_value(rng, column)} FROM (SELECT {name}.id AS g) one)"
    delete = f"DELETE FROM {name} WHERE id % 4 <> {rng.randrange(4)}"
    choices = (
        (6, [large]),
        (1, [small]),
        (2, [update]),
        (1, [f"{update} WHERE id % 50 = 0"]),
        (1, [f"UPDATE {name} SET id = id + {size * 2000}"]),
        (2, [delete]),
        (1, [delete, large]),
        (1, [large, update]),
        (1, [f"ALTER TABLE {name} ADD {_column(rng, rng.choice(list(VALUES)))}"]),
        (1, [large, f"ALTER TABLE {name} ADD {_column(rng, 'numeric')} DEFAULT 1.0"]),
        (2 * (len(columns) > 4), [f"ALTER TABLE {name} DROP {column}"]),
        (table.primary_key is not None, [f"ALTER TABLE {name} DROP CONSTRAINT {name}_pkey"]),
        (1, [f"CREATE INDEX ON {name} (ref)"]),
    )
    return rng.choices([texts for _, texts in choices], [weight for weight, _ in choices])[0]


def _column(rng, kind):
    """The name tells the type."""
    return f"c{rng.getrandbits(30)}_{list(VALUES).index(kind)} {kind}"


def _value(rng, column):
    """One expression for all rows, or a mixture that can include NULL."""
    kind = list(VALUES)[int(column.rpartition("_")[2])]
    pool = VALUES[kind]
    chosen = rng.choice(([pool[0]], [rng.choice(pool)], [pool[0], "NULL"], rng.choices([*pool, "NULL"], k=5)))
    cases = " ".join(f"WHEN {at} THEN ({value})::{kind}" for at, value in enumerate(chosen))
    return f"CASE g % {len(chosen)} {cases} END"


def contents(engine):
    """All that can be told about the rows, including row ids and the classes of values."""
    return {name: _rows(engine.tables[name]) for name in KEYS if name in engine.tables}


def _rows(store):
    classes = [sorted(map(repr, set(map(type, column)))) for column in zip(*store.rows_at().values(), strict=True)]
    return classes, sorted(map(pack, store.rows_at().items()))


@contextmanager
def decoded_forms():
    """Collect the numbers of the column forms that are read."""
    forms, decode = set(), column_batches._decoded

    def spy(column, make):
        forms.add(column[0])
        return decode(column, make)

    with patch.object(column_batches, "_decoded", spy):
        yield forms


def _merge_equal_values(values, encode=column_batches._encoded):
    firsts = {}
    return encode([firsts.setdefault(value, value) if value.__hash__ else value for value in values])


def _renumber_rows(store, batch, unpack=StoredTable.unpack):
    keys, rows = unpack(store, batch)
    return keys if store.key_of else [row[0] for row in rows], rows


def _sort_selectors(*arguments, encode=column_batches._mixed):
    column = encode(*arguments)
    return column and [column[0], bytes(sorted(column[1])), *column[2:]]


def _reverse_members(keys, columns, encode=column_batches._objects):
    return encode(keys, list(columns)[::-1])


BUGS = {
    "equal-values-are-merged": lambda: patch.object(column_batches, "_encoded", _merge_equal_values),
    "row-ids-are-lost": lambda: patch.object(StoredTable, "unpack", _renumber_rows),
    "nulls-change-rows": lambda: patch.object(column_batches, "_mixed", _sort_selectors),
    "members-change-keys": lambda: patch.object(column_batches, "_objects", _reverse_members),
}
"""Deliberately broken rules, each of which still gives readable data."""
