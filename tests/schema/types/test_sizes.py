"""The size that a type declares is close to the memory that its values take."""

import gc
import sys
import tracemalloc

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base.row_sizes import row_size_function
from exdbsql.engine.query.runtime.spilling.work_area import estimated_bytes
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.registry import TYPES
from tests import typed_samples

WORDS = [f"word{number}" for number in range(100)]
TEXTS = ["abc", "x" * 3000, "x" * 3000 + "😀", "é" * 20]
SAMPLES = {
    **{one.short_name: ["12345"] for one in TYPES if one.layout[0] == "N" or one.name in ("xid", "xid8")},
    **typed_samples.SAMPLES,
    **dict.fromkeys(["text", "varchar", "bpchar", "name", "citext"], TEXTS),
    **{name: ["2024-02-03 04:05:06"] for name in ("date", "time", "timestamp", "timestamptz")},
    **{name: ["10.1.2.3", "2001:db8::1"] for name in ("inet", "cidr")},
    **{name: ["[]", str([{"key": word} for word in WORDS]).replace("'", '"')] for name in ("json", "jsonb")},
    **{name: ["[1]", str([1.5] * 1536)] for name in ("vector", "halfvec")},
    **{name: ["3:3:", f"1:900:{','.join(map(str, range(1, 900)))}"] for name in ("pg_snapshot", "txid_snapshot")},
    **{name: ["ab", ".".join(WORDS)] for name in ("ltree", "lquery")},
    **{name: ["ab", " & ".join(WORDS)] for name in ("tsquery", "ltxtquery")},
    **{name: ["10", "10" * 2000] for name in ("bit", "varbit", "bytea", "numeric")},
    "aclitem": ["=r/exdb"],
    "bool": ["t"],
    "char": ["a"],
    "hstore": ["a=>b", ",".join(f"{word}=>{word}" for word in WORDS)],
    "int8multirange": ["{}", "{" + ",".join(f"[{at}000,{at}500)" for at in range(1, 50)) + "}"],
    "interval": ["1000 days 04:05:06"],
    "point": ["(1.5,2)"],
    "box": ["(3,4),(1,2)"],
    "jsonpath": ["$", "$." + "x" * 3000],
    "numrange": ["empty", f"[1,{'9' * 4000}]"],
    "sparsevec": ["{}/5", "{" + ",".join(f"{at}:1" for at in range(1, 500)) + "}/999"],
    "tid": ["(1000,2)"],
    "tsvector": ["", " ".join(f"{word}:1,300" for word in WORDS)],
    "uuid": ["a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"],
    "embedding": [str([1.5] * 1536)],
    "pair": [f'({"x" * 3000},"{[1.5] * 1536}")'],
    "textrange": [f"[a,{'x' * 3000}]"],
}
NAMES = [one.short_name for one in TYPES if one.conversions is not None and not one.is_pseudo]
COPIES = 10


@pytest.fixture(scope="module")
def database():
    with Database("sizes", Engine(exdbsql.load_dictionary(""))) as opened, opened.connect() as con:
        con.autocommit = True
        typed_samples.create_extensions(con)
        con.execute("CREATE DOMAIN embedding AS vector(1536)")
        con.execute("CREATE TYPE pair AS (a text, b embedding)")
        con.execute("CREATE TYPE textrange AS RANGE (subtype = text)")
        yield opened


def allocated_bytes(value):
    """The memory of a new copy of a value."""
    data, copies = pack(value), [None] * COPIES
    unpack(data)
    gc.collect()  # This empties the free lists, whose reuse would not be traced.
    tracemalloc.start()
    try:
        for at in range(COPIES):
            copies[at] = unpack(data)
        gc.collect()
        return tracemalloc.get_traced_memory()[0] // COPIES
    finally:
        tracemalloc.stop()


@pytest.mark.sampled
@pytest.mark.parametrize("name", [*NAMES, "embedding", "pair", "textrange"])
def test_the_estimates_are_close_to_the_allocated_memory(database, name):
    with database.connect() as con:
        con.autocommit = True
        con.execute(f'CREATE TABLE t_{name} (v "{name}", a "{name}"[])')
        con.executemany(f"INSERT INTO t_{name} VALUES (?, ?)", [(text, [text] * 2) for text in SAMPLES[name]])
    store = database.engine.table(f"t_{name}")
    size_of = row_size_function(store.definition)
    assert store.count() == len(SAMPLES[name])
    for value, array in store.rows_at().values():
        for one, row, slack in ((value, (value, None), 64), (array, (None, array), 128)):
            real = min(allocated_bytes(one) for _ in range(2))  # Another thread or a shared table can add to one.
            if name == "jsonpath":  # The copies share their text through the parser's cache.
                real += sum(sys.getsizeof(path.text) for path in (array if one is array else [value]))
            for estimate in (size_of(row) - size_of((None, None)), estimated_bytes([one])):
                assert 0.8 * real - slack <= estimate <= 1.5 * real + 3 * slack  # Python shares the smallest values.


@pytest.mark.memory_store
def test_an_index_counts_the_keys_that_it_computes(database):
    with database.connect() as con:
        con.execute("CREATE TABLE note AS SELECT g, repeat('X', 2000) || g AS body FROM generate_series(1, 50) g")
        con.execute("CREATE INDEX one ON note (lower(body))")
        con.execute("CREATE INDEX two ON note (g, lower(body))")
        con.execute("CREATE INDEX shared ON note (body) WHERE g > 0")
        con.commit()
    sizes = {name: index.size() // 50_000 for name, index in database.engine.table("note").indexes.items()}
    assert sizes == {"one": 2, "two": 2, "shared": 0}
