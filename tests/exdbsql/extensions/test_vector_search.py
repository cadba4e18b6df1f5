"""A batch form returns what the scalar function returns, and NumPy changes no result."""

import random
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

import exdbsql
from exdbsql.engine.mvcc.memory import scan_cache
from exdbsql.engine.query.runtime import batch_forms
from exdbsql.extensions.vector import arithmetic, search
from exdbsql.extensions.vector.values import HalfVector, Vector, reals
from exdbsql.schema.values.numbers import format_real

QUERY = "[0.5,-1,0,2]"
NEAREST = f"SELECT id FROM item ORDER BY v <-> '{QUERY}', id"


def some_vector(rng):
    """Often NULL, zero, a duplicate, or of an extreme size."""
    scale = rng.choice([1] * 12 + [0, None, 1e-22, 1e-10, 1e12, 1e25])
    return None if scale is None else [scale * rng.choice([0, 1, rng.gauss(0, 1)]) for _ in range(4)]


def filled(con, count):
    con.autocommit = True
    con.execute("CREATE EXTENSION vector")
    con.execute("CREATE TABLE item (id integer PRIMARY KEY, kind integer, v vector(4))")
    rng = random.Random(1)
    con.executemany("INSERT INTO item VALUES (?, ?, ?)", [(n, n % 7, some_vector(rng)) for n in range(count)])
    return con


@pytest.fixture(scope="module")
def shared():
    with closing(filled(exdbsql.connect(), 300)) as con:
        con.execute("CREATE TABLE kind AS SELECT n AS kind, n % 2 = 0 AS is_even FROM generate_series(0, 5) n")
        yield con


@pytest.fixture
def con(tmp_path):
    with closing(filled(exdbsql.connect(tmp_path / "db"), 200)) as made:
        yield made


@pytest.fixture
def caches(monkeypatch):
    """The caches that searches create."""
    made, create = [], search.VectorCache
    monkeypatch.setattr(search, "VectorCache", lambda: made.append(create()) or made[-1])
    return made


def check(con, query, count=5, offset=0):
    limited = f"{query} LIMIT {count} OFFSET {offset}"
    assert any("Nearest Neighbor Scan" in line for (line,) in con.execute(f"EXPLAIN {limited}"))
    assert repr(con.execute(limited).fetchall()) == repr(con.execute(query).fetchall()[offset : offset + count])


@pytest.mark.slow
@pytest.mark.parametrize("operator", ["<->", "<#>", "<=>", "<+>"])
@pytest.mark.parametrize("value", ["v", "v::sparsevec", "l2_normalize(v)::halfvec(4)"])
def test_distances(shared, value, operator):
    for operand in (QUERY, "[0,0,0,0]", "[1e-20,0,0,0]"):
        operand = f"'{operand}'::vector::{'vector' if value == 'v' else value.partition('::')[2]}"
        check(shared, f"SELECT id, {value} {operator} {operand} AS d FROM item ORDER BY d, id", 20)


@pytest.mark.sampled
@pytest.mark.parametrize(
    "query",
    [
        "SELECT * FROM item ORDER BY ? <=> v DESC NULLS LAST, id",
        "SELECT id, inner_product(v, ?) FROM item ORDER BY 2 DESC, 1",
        "SELECT id FROM item ORDER BY (v <#> ?) * -1 DESC NULLS LAST, id DESC",
        "SELECT id, 1 - (v <=> ?) AS s FROM item WHERE 1 - (v <=> ?) BETWEEN 0.2 AND 0.7 ORDER BY s DESC, id",
        "SELECT id FROM item WHERE kind = 3 AND 2.5 < (v <-> ?) ORDER BY v <-> ?, id",
        "SELECT id FROM item WHERE (v <-> ?) < NULL ORDER BY v <-> ?, id",
        "SELECT id FROM item WHERE id BETWEEN 100 AND 150 ORDER BY v <+> ?, id",
        "SELECT id FROM item ORDER BY v <-> (SELECT v FROM item WHERE id = 1), id",
        "SELECT id FROM item ORDER BY v <-> (SELECT v FROM item WHERE id = -1), id",
        "SELECT id FROM kind JOIN item USING (kind) WHERE is_even ORDER BY v <=> ?, id",
        "SELECT id, kind.kind FROM item LEFT JOIN kind ON kind.kind > item.kind ORDER BY v <-> ?, 1, 2",
        "SELECT id FROM item ORDER BY binary_quantize(v)::bit(4) <~> binary_quantize(?::vector), id",
        "SELECT id FROM item ORDER BY binary_quantize(v) <%> B'1001', id",
    ],
)
def test_shapes(shared, query):
    check(shared, query.replace("?", f"'{QUERY}'"), 8, 3)


@pytest.mark.slow
@pytest.mark.parametrize(
    "test", ["{} < 2", "2 <= {}", "1 - {} BETWEEN -1 AND 0.5", "{} > 1.25 AND kind < 5", "{} <= 0"]
)
@pytest.mark.parametrize("distance", ["v <-> ?", "v <=> ?", "?::vector <#> v::sparsevec"])
def test_filters(shared, test, distance):
    distance = f"({distance.replace('?', repr(QUERY))})"
    query = "SELECT count(*), array_agg(id) FROM item WHERE " + test
    assert any(".passing(" in line for (line,) in shared.execute(f"EXPLAIN PYTHON {query.format(distance)}"))
    found, expected = (shared.execute(query.format(one)).fetchall() for one in (distance, f"nullif({distance}, 99)"))
    assert found == expected


def test_a_filter_in_changes_and_joins(con):
    near = f"v <-> '{QUERY}' < 2"
    ids = sorted(row[0] for row in con.execute(f"SELECT id, {near} FROM item") if row[1])
    joined = f"SELECT id FROM generate_series(0, 6) k JOIN item ON kind + 0 = k WHERE {near} ORDER BY 1"
    assert [row[0] for row in con.execute(joined)] == ids != []
    for change in ("UPDATE item SET kind = 0", "DELETE FROM item"):
        assert sorted(row[0] for row in con.execute(f"{change} WHERE {near} RETURNING id")) == ids


def test_a_correlated_operand(shared):
    inner = "SELECT id FROM item b WHERE b.id > a.id + 240 ORDER BY b.v <-> a.v, id"
    query = "SELECT a.id, ARRAY({0}), n.id FROM item a, LATERAL ({0}) n WHERE a.id < 2 AND n.id = ({1}) ORDER BY 1"
    found = shared.execute(query.format(f"{inner} LIMIT 3", f"{inner} LIMIT 1")).fetchall()
    expected = shared.execute(query.format(inner, f"(ARRAY({inner}))[1]")).fetchall()
    assert found == [(a, nearest[:3], b) for a, nearest, b in expected] != []


def test_only_candidates_are_measured(shared, monkeypatch):
    calls, squared = [], arithmetic.squared_distance
    monkeypatch.setattr(arithmetic, "squared_distance", lambda a, b: calls.append(a) or squared(a, b))
    shared.execute(f"{NEAREST} LIMIT 3").fetchall()
    assert 3 <= len(calls) < 40


def test_parameters_in_an_array_take_the_type_of_its_cast(shared):
    query = "SELECT ARRAY[?, ?]::vector[]::text, ARRAY[?, ?]::integer[]::text"
    assert shared.execute(query, [[1.5, 2], "[3]", "4", "5"]).fetchall() == [('{"[1.5,2]",[3]}', "{4,5}")]


def test_other_dimensions_are_an_error(shared):
    with pytest.raises(exdbsql.DataError, match="different vector dimensions 4 and 1"):
        shared.execute("SELECT id FROM item ORDER BY v <-> '[1]' LIMIT 1").fetchall()


@pytest.mark.memory_store
def test_snapshots_and_own_writes_share_one_cache(con, tmp_path, caches):
    with closing(exdbsql.connect(tmp_path / "db")) as old:
        old.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        before = old.execute(f"{NEAREST} LIMIT 3").fetchall()
        con.execute("INSERT INTO item VALUES (1000, 0, ?)", [QUERY])
        con.execute("DELETE FROM item WHERE id = ?", before[0])
        assert con.execute(f"{NEAREST} LIMIT 3").fetchall() == [(1000,), *before[1:]]
        old.execute("INSERT INTO item VALUES (1001, 0, ?)", [QUERY])
        assert old.execute(f"{NEAREST} LIMIT 4").fetchall() == [(1001,), *before]
        check(con, NEAREST)
    (cache,) = caches
    assert sum(len(part.rows) for part in cache._contents.parts) == 202


@pytest.mark.memory_store
def test_the_cache_outlives_small_changes_but_not_its_rows(con, caches, monkeypatch):
    monkeypatch.setattr(scan_cache, "MOST_CHANGES", 8)
    check(con, NEAREST)
    con.execute("UPDATE item SET v = v + '[1,1,1,1]' WHERE id < 20")
    check(con, NEAREST)
    assert len(caches) == 1
    size = caches[0].size()
    for start in range(0, 600, 20):
        con.execute("UPDATE item SET kind = kind + 1 WHERE id / 20 = ?", [start // 20 % 10])
        con.execute(f"{NEAREST} LIMIT 1").fetchall()
    assert caches[0].size() < 2.5 * size
    con.execute("UPDATE item SET kind = 0")
    check(con, NEAREST)
    assert len(caches) == 2


def test_search_without_room_for_a_cache(shared, monkeypatch):
    located = search.VectorCache.located
    monkeypatch.setattr(search, "_MOST_BLOCK_ROWS", 64)
    monkeypatch.setattr(
        search.VectorCache, "located", lambda self, r, q, _: located(self, r, q, 0 if len(r.rows) > 64 else None)
    )
    check(shared, "SELECT id FROM item ORDER BY (v || v) <-> '[1,2,3,4,5,6,7,8]', id")


@pytest.mark.memory_store
def test_the_cache_is_counted_and_evicted(con, monkeypatch):
    engines, create = [], batch_forms.BatchSearch._request
    monkeypatch.setattr(batch_forms.BatchSearch, "_request", lambda s: engines.append(s.txn._database) or create(s))
    check(con, NEAREST)
    assert engines[0].memory.scan_bytes > 200 * (4 * 4 + 40)
    engines[0].memory.forget_scans()
    assert engines[0].memory.scan_bytes == 0
    check(con, NEAREST)


def test_the_example_of_the_manual():
    page = (Path(__file__).parents[3] / "docs/reference/search.md").read_text(encoding="utf-8")
    with closing(exdbsql.connect()) as con:
        cursors = [con.execute(line) for line in page.partition("```sql")[2].partition("```")[0].strip().splitlines()]
        assert [row[0] for row in cursors[-1]] == [1, 3]


@pytest.mark.slow
def test_concurrent_searches_and_writes(con, tmp_path):
    def work(number):
        rng = random.Random(number)
        with closing(exdbsql.connect(tmp_path / "db")) as own:
            for _ in range(15):
                own.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
                own.execute("UPDATE item SET v = ? WHERE id = ?", [some_vector(rng), rng.randrange(50) * 4 + number])
                check(own, NEAREST)
                own.commit()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(4)))


@pytest.mark.parametrize("kind", [Vector, HalfVector])
def test_numpy_changes_no_result(kind, shared, monkeypatch):
    rng = random.Random(2)
    values = [kind.of([rng.gauss(0, 1) * 10 ** rng.randint(-4, 2) for _ in range(200)]) for _ in range(8)]
    functions = (arithmetic.l1_distance, arithmetic.l2_distance, arithmetic.inner_product, arithmetic.cosine_distance)

    def results():
        distances = [function(values[0], b) for function in functions for b in values]
        others = [arithmetic.total(values, is_mean=True), *map(arithmetic.norm, values)]
        return distances, others, shared.execute(f"{NEAREST} LIMIT 9").fetchall()

    expected = results()
    for module in (arithmetic, search):
        monkeypatch.setattr(module, "numpy", lambda: None)
    assert results() == expected


def test_elements_print_like_reals():
    rng = random.Random(3)
    numbers = [x for x in struct.unpack("2000f", rng.randbytes(8000)) if abs(x) < 1e39]
    numbers += reals(round(rng.gauss(0, 1), rng.randrange(9)) * 10 ** rng.randint(-6, 7) for _ in range(2000))
    assert str(Vector.of(numbers)) == f"[{','.join(map(format_real, numbers))}]"
