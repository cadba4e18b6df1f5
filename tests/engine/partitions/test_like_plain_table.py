"""Random queries give the same rows from a partitioned table as from a plain table without indexes."""

import random
from contextlib import closing

import pytest

import exdbsql

COLUMNS = ["id integer NOT NULL", "a integer", "b numeric", "c char(3)", "d date", "tags integer[]"]
VALUES = {
    "id": [str(n) for n in range(0, 120, 10)],
    "a": [str(n) for n in range(-3, 6)],
    "b": ["-1", "0", "0.5", "1.00", "2", "'NaN'"],
    "c": ["''", "'a'", "'ab '", "'abc'", "'b'"],
    "d": ["'2024-01-31'", "'2024-02-01'", "'2024-02-02'", "'2025-01-01'", "'infinity'"],
    "(a + 1)": [str(n) for n in range(-3, 6)],
}
OTHER_TYPES = {
    "id": ["10.0", "10.5", "(SELECT 20)"],
    "a": ["1.5", "2.0", "2::bigint", "3::float8", "(SELECT max(a) FROM plain)", "9999999999999"],
    "b": ["1::bigint", "0.5::float8"],
    "c": ["'a'::text", "'a '::text", "'ab'::varchar", "'a    '::char(5)"],
    "d": ["timestamp '2024-02-01 10:00'", "timestamptz '2024-02-01'", "now() - interval '1 day'"],
    "(a + 1)": ["0.5"],
}
INDEXES = ["(a)", "(id)", "(d DESC)", "(a, b)", "(c, id DESC)", "((a + 1))", "(id) WHERE a > 0", "USING gin (tags)"]
QUERIES = [
    "SELECT * FROM {t} WHERE {where}",
    "SELECT count(*), min({key}), max(id) FROM {t} WHERE {where}",
    "SELECT min({key}), max({key}) FROM {t}",
    "SELECT count(*) FROM {t}",
    "SELECT a, sum(id) FROM {t} GROUP BY a",
    "SELECT * FROM {t} WHERE {where} ORDER BY {key} {direction}, id LIMIT 7",
    "SELECT {key} FROM {t} ORDER BY 1 {direction} LIMIT 30",
    "SELECT * FROM {t} WHERE {where} ORDER BY {key} {direction}, id LIMIT 3 FOR UPDATE SKIP LOCKED",
    "SELECT o.id, i.* FROM plain o LEFT JOIN {t} i USING ({column}) WHERE o.id < 4",
    "SELECT o.id, i.* FROM plain o JOIN {t} i USING (id, a) WHERE o.id = 10",
    "SELECT id, (SELECT count(*) FROM {t} WHERE {column} = o.{column} AND {where}) FROM plain o WHERE id < 9",
    "SELECT id FROM plain o WHERE NOT EXISTS (SELECT FROM {t} WHERE {column} > o.{column} AND {where})",
    "SELECT id FROM {t} WHERE {column} IN (SELECT {column} FROM {t} WHERE {where})",
    "SELECT id FROM {t} WHERE (tableoid, ctid) IN (SELECT tableoid, ctid FROM {t} WHERE {where})",
    "SELECT i::text FROM plain o LEFT JOIN {t} i ON i.id = o.id + 115 AND i.tableoid > 0 WHERE o.id < 9",
]


def bounds(rng, strategy, keys):
    if strategy == "hash":
        return [f"FOR VALUES WITH (MODULUS {m}, REMAINDER {r})" for m, r in ((2, 0), (4, 1), (4, 3))]
    if strategy == "list":
        values = rng.sample([*VALUES[keys[0]], "NULL"], 5)
        return ["DEFAULT", *(f"FOR VALUES IN ({', '.join(values[at::3])})" for at in range(3))]
    ends = VALUES[keys[0]]
    if keys[1:]:
        ends = [f"{first}, {second}" for first in ends[1:4] for second in ("MINVALUE", *VALUES[keys[1]], "MAXVALUE")]
    ends = [", ".join(["MINVALUE"] * len(keys)), *ends, ", ".join(["MAXVALUE"] * len(keys))]
    ends = sorted(rng.sample(ends, 5), key=ends.index)
    return ["DEFAULT", *(f"FOR VALUES FROM ({ends[at]}) TO ({ends[at + 1]})" for at in rng.sample(range(4), 3))]


def definitions(rng, name, keys, leaf_key):
    columns = ", ".join(COLUMNS if name == "t" or rng.random() < 0.7 else rng.sample(COLUMNS, len(COLUMNS)))
    if name != "t" and (len(name) > 2 or rng.random() < 0.8):
        yield f"CREATE TABLE {name} ({columns}{leaf_key()})"
        yield from (f"CREATE INDEX ON {name} {index}" for index in INDEXES if rng.random() < 0.1)
        return
    strategy = rng.choice(["range", "range", "list", "hash"])
    own = rng.sample(keys, 1 if strategy == "list" else rng.randint(1, len(keys)))
    yield f"CREATE TABLE {name} ({columns}) PARTITION BY {strategy} ({', '.join(own)})"
    for at, bound in enumerate(bounds(rng, strategy, own)):
        yield from definitions(rng, f"{name}{at}", keys, leaf_key)
        yield f"ALTER TABLE {name} ATTACH PARTITION {name}{at} {bound}"


def condition(rng, keys, depth=2):
    if depth and rng.random() < 0.5:
        left, right = condition(rng, keys, depth - 1), condition(rng, keys, depth - 1)
        return f"{rng.choice(['', '', '', 'NOT'])} ({left} {rng.choice(['AND', 'AND', 'OR'])} {right})"
    key = rng.choice([*keys * 5, *VALUES])
    x, y = rng.choices([*VALUES[key] * 2, *OTHER_TYPES[key], "NULL"], k=2)
    comparisons = [f"{op} {x}" for op in ("=", "=", "=", "<", "<=", ">", ">=", "<>", "IS NOT DISTINCT FROM")]
    lists = [f"IN ({x}, {y})", f"{rng.choice('=<')} ANY (ARRAY(SELECT {key} FROM plain WHERE id < 2))"]
    tests = [f"{key} {test}" for test in (*comparisons, *lists, f"BETWEEN {x} AND {y}", "IS NULL", "IS NOT NULL")]
    return rng.choice([*tests, "tags @> '{1}'"])


def insert(connection, rng, ids):
    rows = (f"({n}, {', '.join(rng.choice([*VALUES[one], 'NULL']) for one in 'abcd')}, '{{{n % 7}}}')" for n in ids)
    connection.execute(f"INSERT INTO plain VALUES {', '.join(rows)}")
    connection.execute(f"INSERT INTO t SELECT * FROM plain WHERE id >= {ids[0]}")


@pytest.mark.sampled
@pytest.mark.parametrize("seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(5, 100))])
def test_random_queries(seed):
    rng = random.Random(seed)
    keys = ["id"] if seed % 5 == 0 else rng.sample(list(VALUES), 2)
    leaf_keys = [""] if keys == ["id"] else rng.choices(["", ", PRIMARY KEY (id)", ", PRIMARY KEY (id, tags)"], k=2)
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        connection.execute(f"CREATE TABLE plain ({', '.join(COLUMNS)})")
        for statement in definitions(rng, "t", keys, lambda: rng.choice(leaf_keys)):
            connection.execute(statement)
        if keys == ["id"]:
            connection.execute("ALTER TABLE t ADD PRIMARY KEY (id)")
        for index in rng.sample(INDEXES, 4):
            connection.execute(f"CREATE INDEX ON t {index}")
        insert(connection, rng, range(100))
        for number in range(60):
            if number == 30:
                connection.execute("BEGIN")
                insert(connection, rng, range(100, 120))
            key, form = rng.choice([*keys, *VALUES]), rng.choice([*QUERIES, *QUERIES[:1] * 10])
            direction = rng.choice(["", "DESC", "NULLS FIRST", "DESC NULLS LAST"])
            parts = {"where": condition(rng, keys), "key": key, "column": key.strip("( +1)"), "direction": direction}
            expected, found = (connection.execute(form.format(t=t, **parts)).fetchall() for t in ("plain", "t"))
            arrange = list if "ORDER BY" in form else sorted
            assert arrange(map(repr, found)) == arrange(map(repr, expected)), form.format(t="t", **parts)
