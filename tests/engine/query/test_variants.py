"""Each execution of a statement gets a plan that suits its values and the present contents of its tables."""

import gc
import weakref
from contextlib import closing
from itertools import product

import pytest

import exdbsql
from exdbsql import load_dictionary
from exdbsql.engine.database import Database
from exdbsql.engine.query import compilation, variants
from exdbsql.engine.query.prepare import Planner
from exdbsql.schema.ddl.parser import parse_ddl
from tests.rows_read import counting, measure

ROWS = 4000
SCHEMA = f"""
CREATE TABLE t (id int PRIMARY KEY, a int, b int, c text NOT NULL, at timestamptz);
CREATE TABLE u (id int PRIMARY KEY, t int NOT NULL);
INSERT INTO t SELECT g, CASE WHEN g % 2 = 0 THEN 0 ELSE g END, CASE WHEN g % 2 = 1 THEN 0 WHEN g > 2 THEN g END,
  'c' || g, now() - g * interval '1 hour' FROM generate_series(1, {ROWS}) g;
INSERT INTO u SELECT id, id FROM t;
CREATE INDEX ON t (a); CREATE INDEX ON t (b); CREATE INDEX ON t (c); CREATE INDEX ON t (at); CREATE INDEX ON u (t);
CREATE FUNCTION in_sql(x int, y int) RETURNS SETOF int LANGUAGE sql STABLE
  AS 'SELECT id FROM t WHERE (x IS NULL OR a = x) AND (y IS NULL OR b = y)'
"""
IN_PLPGSQL = """CREATE FUNCTION in_plpgsql(x int, y int) RETURNS SETOF int LANGUAGE plpgsql
  AS 'BEGIN RETURN QUERY SELECT id FROM t WHERE (x IS NULL OR a = x) AND (y IS NULL OR b = y); END'"""
OPTIONAL = "($1::int IS NULL OR a = $1) AND ($2::int IS NULL OR b = $2)"


@pytest.fixture(scope="module")
def counter():
    with counting() as counter:
        yield counter


@pytest.fixture(scope="module")
def loaded(counter):
    with closing(exdbsql.connect()) as con:
        for statement in [*SCHEMA.split(";"), IN_PLPGSQL]:
            con.execute(statement)
        con.commit()
        yield con


@pytest.fixture
def con(loaded):
    yield loaded
    loaded.rollback()


@pytest.fixture
def cheaply(counter, con):
    """Run a statement, and assert that it reads few rows."""

    def run(sql, parameters=()):
        read, result = measure(counter, con, sql, parameters)
        assert read < 150
        return result

    return run


@pytest.fixture
def plannings(monkeypatch):
    calls, bind = [], compilation.bind_statement
    monkeypatch.setattr(compilation, "bind_statement", lambda *arguments: calls.append(1) or bind(*arguments))
    return calls


def spelled(sql, values, as_literals):
    if not as_literals:
        return sql, values
    for number, value in enumerate(values, 1):
        sql = sql.replace(f"${number}", "NULL" if value is None else repr(value))
    return sql, ()


@pytest.mark.sampled
@pytest.mark.parametrize("as_literals", [False, True])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("query", "cases"),
    [
        ("FROM t WHERE a = $1 AND b = $2", [((0, 8), [8]), ((7, 0), [7])]),
        ("FROM t WHERE a = $1 ORDER BY id DESC LIMIT 1", [((0,), [ROWS]), ((7,), [7])]),
        ("FROM t WHERE id <= $1 AND a >= $2", [((2, 1), [1]), ((ROWS, ROWS - 1), [ROWS - 1])]),
        ("FROM t WHERE at > now() - $1 * interval '1 hour' AND id >= $2", [((2, 0), [1]), ((9999, ROWS), [ROWS])]),
        ("FROM t JOIN u ON u.t = t.id WHERE t.id <= $1 AND u.id <= $2", [((1, ROWS), [1]), ((ROWS, 1), [1])]),
        (f"FROM t WHERE {OPTIONAL}", [((7, None), [7]), ((None, 8), [8]), ((7, 8), [])]),
        ("FROM t WHERE ($1 = '' OR c = $1) AND (id = $2 OR $2 = 0)", [(("", 5), [5]), (("c6", 0), [6])]),
        ("FROM t WHERE CASE WHEN $1 THEN a = $2 ELSE b = $2 END", [((True, 7), [7]), ((None, 8), [8])]),
        ("FROM t WHERE id = coalesce($1, id) AND b = coalesce($2, b)", [((2, None), []), ((None, 8), [8])]),
        ("FROM t WHERE coalesce(c = $1, true) AND (id = $2) IS NOT FALSE", [(("c2", None), [2]), ((None, 8), [8])]),
        ("FROM t WHERE NOT ($1 = 1 AND id <> 3) AND ($1 = 1 OR id = 4)", [((1,), [3]), ((0,), [4]), ((None,), [])]),
        ("FROM t WHERE b IS NOT DISTINCT FROM $1", [((8,), [8]), ((None,), [2])]),
        ("FROM t WHERE $1 IN (-1, a) AND $2 IN (-1, b)", [((7, -1), [7]), ((-1, 8), [8])]),
        ("FROM t WHERE EXISTS (SELECT FROM u WHERE id = $1) ORDER BY id LIMIT 1", [((0,), []), ((1,), [1])]),
        ("FROM t WHERE current_setting('timezone') = $1", [(("",), [])]),
        ("FROM t WHERE 1 = $1 ORDER BY id LIMIT 1", [((0,), []), ((1,), [1])]),
        ("FROM t LEFT JOIN u ON 1 = $1 AND u.id = 2 WHERE t.id < 2", [((0,), [1]), ((1,), [1])]),
        (
            "FROM t ORDER BY CASE WHEN $1 = 'c' THEN c END, CASE $1 WHEN 'id' THEN id END DESC LIMIT 2",
            [(("c",), [1, 10]), (("id",), [ROWS, ROWS - 1])],
        ),
        ("FROM in_sql($1, $2) t (id)", [((7, None), [7]), ((None, 8), [8])]),
        ("FROM in_plpgsql($1, $2) t (id)", [((7, None), [7]), ((None, 8), [8])]),
    ],
)
def test_one_shape_suits_all_values_in_any_order(cheaply, query, cases, order, as_literals):
    sql = f"SELECT t.id AS {'up' if order > 0 else 'down'} {query}"
    for values, ids in cases[::order] * 2:
        assert cheaply(*spelled(sql, values, as_literals)) == [(one,) for one in ids]


@pytest.mark.parametrize(
    "sql",
    [
        f"SELECT id FROM t WHERE {OPTIONAL} FOR UPDATE",
        f"UPDATE t SET c = '' WHERE {OPTIONAL} RETURNING id",
        f"WITH gone AS (DELETE FROM t WHERE {OPTIONAL} RETURNING id) SELECT * FROM gone",
        f"INSERT INTO u SELECT -id, id FROM t WHERE {OPTIONAL} RETURNING t",
    ],
)
def test_changes_have_variants(cheaply, sql):
    assert [cheaply(sql, values) for values in [(7, None), (None, 8)]] == [[(7,)], [(8,)]]
    assert cheaply(sql.replace(OPTIONAL, "1 = 0")) == []


def test_executemany_and_prepare_choose_for_each_run(con, cheaply):
    runs = [(7, None), (None, 0), (None, 8)]
    assert con.executemany(f"DELETE FROM t WHERE {OPTIONAL}", runs).rowcount == ROWS // 2 + 1
    con.rollback()
    con.execute(f"PREPARE find AS SELECT id FROM t WHERE {OPTIONAL}")
    assert cheaply("EXECUTE find (7, NULL)") + cheaply("EXECUTE find (NULL, 8)") == [(7,), (8,)]


@pytest.mark.parametrize("effect", ["", "FOR UPDATE"])
def test_a_cursor_runs_its_own_variant(con, effect):
    for name in ("up", "down"):
        order = f"CASE WHEN '{name}' = 'up' THEN id ELSE -id END"
        con.execute(f"DECLARE {name} CURSOR FOR SELECT id FROM t ORDER BY {order} {effect}")
    assert [con.execute(f"FETCH {name}").fetchone()[0] for name in ("up", "down") * 2] == [1, ROWS, 2, ROWS - 1]


def test_the_length_of_an_array_decides(cheaply):
    sql, everything = "SELECT id FROM t WHERE id = ANY($1) AND a = $2", list(range(ROWS))
    assert cheaply(sql, ([1, 2, 3], 0)) + cheaply(sql, (everything, 7)) == [(2,), (7,)]


def test_explain_plans_for_its_values(con):
    for values, index in [((7, None), "t_a_idx"), ((None, 8), "t_b_idx")]:
        assert index in str(con.execute(f"EXPLAIN SELECT id FROM t WHERE {OPTIONAL}", values).fetchall())


@pytest.mark.parametrize("commits", [False, True])
def test_a_plan_follows_growth_and_a_shifting_distribution(counter, commits):
    sql = "SELECT id FROM q WHERE a = 1 AND b = 1"
    with closing(exdbsql.connect()) as con:
        for ddl in ("TABLE q (id int PRIMARY KEY, a int, b int)", "INDEX ON q (a)", "INDEX ON q (b)"):
            con.execute(f"CREATE {ddl}")
        con.commit()
        assert con.execute(sql).fetchall() == []
        for change in ("INSERT INTO q SELECT g, 1, g FROM generate_series(1, 1000) g", "UPDATE q SET a = b, b = a"):
            con.execute(change)
            if commits:
                con.commit()
            con.execute(sql)
            counter.rows = 0
            assert con.execute(sql).fetchall() == [(1,)]
            assert counter.rows < 10


@pytest.mark.parametrize("where", ["id = $1", "id = $1 AND 1 = 1", "a = $1", "id > $1", "a = $1 AND b = $1"])
def test_a_simple_statement_is_planned_once(con, plannings, where):
    for value in (7, 9, 3999):
        con.execute(f"SELECT id AS once FROM t WHERE {where}", (value,))
    assert len(plannings) == 1


def test_a_limit_that_decides_nothing_makes_no_variant(con, plannings):
    for limit in (1, 100, 3000):
        assert (
            len(con.execute("SELECT id AS paged FROM t WHERE id > 5 ORDER BY id LIMIT ?", (limit,)).fetchall()) == limit
        )
    assert len(plannings) == 1


def test_further_answers_run_the_fallback_until_the_variants_start_over(con, plannings, monkeypatch):
    monkeypatch.setattr(variants, "MOST_VARIANTS", 4)
    sql = "SELECT id FROM t WHERE id < 5 AND " + " AND ".join(f"(${n} OR id <> {n})" for n in range(1, 5))
    for flags in list(product((True, False), repeat=4))[2:]:
        assert con.execute(sql, flags).fetchall() == [(n,) for n, flag in enumerate(flags, 1) if flag]
    assert len(plannings) == 5
    for _ in range(100):
        assert con.execute(sql, (False,) * 4).fetchall() == []
    assert len(plannings) == 6


@pytest.mark.parametrize("fallback_rows", [0, 10 * ROWS])
def test_varying_values_are_not_planned_for_ever(con, plannings, monkeypatch, fallback_rows):
    monkeypatch.setattr(variants, "_MOST_LEAVES", 6)
    monkeypatch.setattr(variants, "_FALLBACK_ROWS", fallback_rows)
    sql = f"SELECT id AS id{fallback_rows} FROM t WHERE id < $1 AND a BETWEEN 1 AND $2 AND ($3 OR id <> 1) ORDER BY id LIMIT $4"
    choices = list(product((10, 100), (10, 200), (True, False), (3, 40)))
    for below, most, has_first, limit in choices * 30:
        ids = range(1 if has_first else 3, min(below, most + 1), 2)[:limit]
        assert con.execute(sql, (below, most, has_first, limit)).fetchall() == [(n,) for n in ids]
    assert 6 < len(plannings) < 30


def test_questions_neither_fail_nor_act(con):
    sql = "SELECT id FROM t WHERE a = 7 AND (id = 7 OR 1 / $1 = 1)"
    assert con.execute(sql, (0,)).fetchall() == [(7,)]
    with pytest.raises(exdbsql.DataError, match="division by zero"):
        con.execute(sql.replace("a = 7", "a = 9"), (0,))
    con.rollback()
    con.execute("CREATE SEQUENCE s")
    con.execute("SELECT id FROM t WHERE a = 7 AND (nextval('s') = 1 OR id = 9)")
    assert con.execute("SELECT currval('s')").fetchall() == [(1,)]


def test_a_variant_keeps_no_value(con, monkeypatch):
    class Values(list):
        pass

    seen, execution = [], variants.Execution

    def watched(txn, buffers, values):
        seen.append(weakref.ref(values := Values(values)))
        return execution(txn, buffers, values)

    monkeypatch.setattr(variants, "Execution", watched)
    assert con.execute(f"SELECT id AS secret FROM t WHERE {OPTIONAL}", (7, 0)).fetchall() == [(7,)]
    gc.collect()
    assert [one() for one in seen] == [None]


def test_a_partial_index_serves_only_the_values_that_imply_it(con, cheaply):
    con.execute("CREATE INDEX part ON u (id) WHERE t % 1000 = 1")
    con.commit()
    sql = "SELECT min(id), count(*) FROM u WHERE 1 = 0 OR t % 1000 = {}"
    assert cheaply(sql.format(1)) == [(1, 4)]
    assert con.execute(sql.format(2)).fetchall() == [(2, 4)]
    sql = "SELECT min(id), count(*) FROM u WHERE t % $1 = $2"
    assert cheaply(sql, (1000, 1)) == [(1, 4)]
    assert con.execute(sql, (500, 1)).fetchall() == [(1, 8)]


@pytest.mark.parametrize("order", [1, -1])
def test_a_filter_without_an_index_decides_the_join_order(counter, con, order):
    sql = f"SELECT count(*) AS n{order + 1} FROM t JOIN u ON u.t = t.id WHERE t.id + 0 <= $1 AND u.id + 0 <= $2"
    for values in [(1, ROWS), (ROWS, 1)][::order]:
        read, rows = measure(counter, con, sql, values)
        assert (rows, read < 1.1 * ROWS) == ([(1,)], True)


def test_an_outdated_statement_runs_its_first_plan_and_variants_are_accounted():
    database = Database(load_dictionary("CREATE TABLE t (a int)"))
    planner, sizes = Planner(database), []
    planner.make_room = sizes.append
    bound = planner.prepare("SELECT count(*) FROM t WHERE $1 OR a = 1")

    def added_by(value):
        sizes.clear()
        txn = database.begin()
        assert bound.statement.run(txn, bound.bind((value,))) == [(0,)]
        txn.rollback()
        return sum(sizes)

    assert added_by(True) > 20_000
    assert added_by(True) == 0
    database.execute_ddl(parse_ddl("CREATE INDEX ON t (a)")[0])
    assert added_by(False) < 1000
