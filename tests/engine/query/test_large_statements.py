"""Generated code follows the size of a statement's text, and absurd sizes are refused with 54001."""

from unittest.mock import Mock

import pytest
import tiny_batches
from long_runs import soak

import exdbsql
from exdbsql.engine.mvcc.base import generated_code
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.parser import lexical, literal_lists
from exdbsql.engine.query.semantics import expansion
from exdbsql.schema.threads.cancellation import executing


@pytest.fixture
def con():
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (a integer PRIMARY KEY, b integer)")
        con.execute("INSERT INTO t VALUES (0, 7)")
        yield con


@pytest.fixture
def compiled(monkeypatch):
    monkeypatch.setattr(generated_code, "compile", spy := Mock(wraps=compile), raising=False)
    return spy


def each(form, count, separator=", "):
    return separator.join(form.replace("#", str(i)) for i in range(count))


def lengths(compiled):
    return [len(call.args[0]) for call in compiled.call_args_list]


def refusal(con, sql):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(sql)
    assert caught.value.sqlstate == "54001"
    return caught.value.message


def test_the_code_of_a_cube_does_not_grow_with_its_sets(con, compiled):
    keys = each("b + #", 12)
    rows = con.execute(f"SELECT grouping({keys}), count(*), sum(b) FROM t GROUP BY CUBE ({keys})").fetchall()
    assert sorted(rows) == [(mask, 1, 7) for mask in range(4096)]
    assert sum(lengths(compiled)) < 10_000


def test_omitted_columns_are_not_written_for_each_row(con, compiled):
    con.execute(f"CREATE TABLE w (id serial, a integer, {each('c# integer DEFAULT #', 100)})")
    con.execute(f"INSERT INTO w (a) VALUES (0), {each('(lastval())', 60)}")
    assert max(lengths(compiled)) < 18_000
    assert con.execute("SELECT id, a, c99 FROM w ORDER BY id").fetchall()[-1][::2] == (61, 99)


@pytest.mark.slow
@pytest.mark.parametrize("count", [500, soak(3000)])
def test_values_with_a_subquery_in_each_row(con, compiled, count):
    con.execute("INSERT INTO t VALUES " + each("(# + 1, (SELECT b FROM t WHERE a = #))", count))
    assert con.execute("SELECT count(*), sum(b) FROM t").fetchall() == [(count + 1, 14)]
    assert max(lengths(compiled)) <= generated_code.MOST_AT_ONCE


@pytest.mark.slow
@pytest.mark.parametrize(
    "sql",
    [
        f"SELECT CASE {each('WHEN b > a + # THEN a + #', 100, ' ')} END FROM t",
        f"SELECT coalesce({each('b + #', 100)}), b IN ({each('a + #', 100)}), {each('b > #', 100, ' OR ')} FROM t",
        f"SELECT {each('b', 100, ' + ')} FROM t WHERE {each('a + b <> -#', 100, ' AND ')}",
        f"SELECT {each('sum(b) FILTER (WHERE a < #)', 100)} FROM t GROUP BY a",
        each("SELECT a FROM t WHERE b = #", 100, " UNION ALL "),
    ],
    ids=["case", "lists", "chains", "aggregates", "union"],
)
def test_each_call_of_compile_is_bounded(con, compiled, monkeypatch, sql):
    whole = con.execute(sql).fetchall()
    monkeypatch.setattr(generated_code, "MOST_AT_ONCE", 6000)
    compiled.reset_mock()
    assert con.execute(sql.replace("FROM t", "FROM t AS again")).fetchall() == whole
    assert max(lengths(compiled)) <= 6000 < sum(lengths(compiled))


def test_a_statement_can_be_cancelled_between_two_parts(con, compiled, monkeypatch):
    tiny_batches.plan_as_large(monkeypatch.setattr)
    compiled.side_effect = lambda *arguments: executing.get().cancel() or compile(*arguments)
    with pytest.raises(exdbsql.OperationalError) as caught:
        con.execute(f"SELECT {each('b + #', 50)} FROM t")
    assert (caught.value.sqlstate, compiled.call_count) == ("57014", 1)


def test_too_many_grouping_sets(con):
    cubes = each(f"CUBE ({each('b + #', 12)})", 20)
    assert "too many grouping sets" in refusal(con, f"SELECT FROM t GROUP BY GROUPING SETS ({cubes})")


def test_too_many_tokens(con, monkeypatch):
    monkeypatch.setattr(expansion, "MOST_TOKENS", 100)
    assert "tokens" in refusal(con, f"SELECT {each('a', 50)} FROM t")
    assert con.execute(f"SELECT {each('a', 49)} FROM t").fetchall() == [(0,) * 49]
    assert con.execute(f"SELECT a FROM t WHERE b IN ({each('#', 500)})").fetchall() == [(0,)]


@pytest.mark.parametrize(
    ("form", "leaf", "whole"),
    [("SELECT *, * FROM ({}) x", "SELECT 1", "{}"), ("ROW(({}).*)::t", "t", "SELECT {} FROM t")],
)
def test_stars_that_double(con, monkeypatch, form, leaf, whole):
    monkeypatch.setattr(expansion, "MOST_STAR_COLUMNS", 1000)
    for _ in range(40):
        leaf = form.format(leaf)
    assert "stars" in refusal(con, whole.format(leaf))


def test_views_that_multiply_are_refused_before_they_are_bound(con, monkeypatch):
    con.execute("CREATE VIEW v AS SELECT a FROM t")
    con.execute("CREATE VIEW w AS " + each("TABLE v", 30, " UNION ALL "))
    monkeypatch.setattr(expansion, "MOST_STORED_CHARACTERS", 50_000)
    bound, bind_text = [], QueryBinder.bind_text
    monkeypatch.setattr(QueryBinder, "bind_text", lambda *arguments: bound.append(1) or bind_text(*arguments))
    query = each("TABLE w", 100, " UNION ALL ")
    assert "views and policies" in refusal(con, query)
    assert len(bound) < 120
    assert "views and policies" in refusal(con, f"CREATE VIEW x AS {query}")
    assert len(con.execute("TABLE w").fetchall()) == 30


@pytest.mark.slow
def test_stored_definitions_load_whatever_their_size(tmp_path, monkeypatch):
    with exdbsql.connect(tmp_path) as con:
        con.execute(f"CREATE TABLE t (a integer CHECK ({each('a <> #', 20, ' AND ')}))")
        con.execute("CREATE VIEW v AS SELECT * FROM t")
        con.execute("CREATE VIEW w AS SELECT * FROM v")
        con.commit()
    tiny_batches.plan_as_large(monkeypatch.setattr)
    monkeypatch.setattr(expansion, "MOST_STORED_CHARACTERS", 0)
    with exdbsql.connect(tmp_path) as con:
        con.autocommit = True
        con.execute("INSERT INTO t VALUES (20)")
        assert con.execute("SELECT attname FROM pg_attribute WHERE attrelid = 'w'::regclass").fetchall() == [("a",)]
        con.execute("DROP VIEW w")
        with pytest.raises(exdbsql.IntegrityError):
            con.execute("INSERT INTO t VALUES (19)")


def test_a_long_text_is_read_in_windows(monkeypatch):
    text = "SELECT 'a', 1.5 FROM t WHERE " + each("a IN (1, 2, #, 4, 5, 6, 7, 8, 9, 10)", 30, " OR ")
    lifted, literals = lexical.lift_literals(text), lexical.find_literals(text)
    key = literal_lists.find_layout(lifted[0]).key
    monkeypatch.setattr(lexical, "LONG_TEXT", 7)
    monkeypatch.setattr(literal_lists, "LONG_TEXT", 7)
    assert (lexical.lift_literals(text), lexical.find_literals(text)) == (lifted, literals)
    assert literal_lists.find_layout(lifted[0]).key == key
