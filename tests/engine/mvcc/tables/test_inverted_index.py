"""Searches in inverted indexes give the rows of a scan, under writes, savepoints, old snapshots and concurrent commits."""

import json
from math import inf
from random import Random
from sys import maxsize

import pytest

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.base import sorted_set
from exdbsql.engine.mvcc.indexing import term_search
from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, Overlap, Prefix, Span, Term
from exdbsql.engine.mvcc.indexing.postings import Postings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.errors import Error
from interleaving import at_each_collection, at_each_line, intruders

TABLES = [
    "TABLE {} (id integer PRIMARY KEY, {})",
    "TABLE {} (id integer, {})",
    "LOCAL TABLE {} (id numeric PRIMARY KEY, {})",
    "DISTRIBUTED TABLE {} (id bigint PRIMARY KEY, {})",
]
INDEXES = [
    ["USING gin (doc)", "USING gin (tags)"],
    ["USING gin (doc jsonb_path_ops)", "USING gist (tags) WHERE n > 0"],
    ["USING gin (n, tags, doc)", "USING gin ((doc -> 'a'))"],
    ["(doc)", "(n, tags)", "((doc -> 'a'))"],
    ["USING gin (doc) WHERE n > 0", "USING gin ((tags || n))"],
]
CONDITIONS = [
    *["doc @> {doc}", "{doc} <@ doc", "doc = {doc}", "doc -> 'a' @> {doc}", "doc ? {key}", "doc ?| {keys}"],
    *["doc ?& {keys}", "tags @> {tags}", "tags && {tags}", "tags <@ {tags}", "tags = {tags}", "{tags} && tags"],
    *["tags || n @> {tags}", "n = 1 AND tags && {tags}", "n > 0 AND tags @> {tags} AND doc ? {key}"],
    *["n > 0 AND (doc @> {doc} OR tags && {tags})", "tags @> {tags} AND tags && {tags}", "tags @> {tags}::bigint[]"],
]
CHANGES = [
    "UPDATE {t} SET doc = {doc} WHERE id % 31 = 4",
    "UPDATE {t} SET tags = {tags}, n = 1 - n WHERE id % 3 = 1",
    "UPDATE {t} SET tags = tags[1:2] || 3 WHERE id = 7",
    "UPDATE {t} SET n = n + 1 WHERE doc ? {key}",
    "UPDATE {t} SET doc = {doc}, tags = NULL WHERE tags @> {tags} AND id < 20",
    "DELETE FROM {t} WHERE tags @> '{{1,2}}' AND tags && {tags}",
    "DELETE FROM {t} WHERE id % 17 = 2",
]


@pytest.fixture
def database():
    with Database("inverted", Engine(Dictionary())) as opened:
        yield opened


def connected(database):
    connection = database.connect()
    connection.autocommit = True
    return connection


def document(rng, depth=2):
    kind = rng.randrange(4 if depth else 1)
    if kind == 0:
        return rng.choice(["a", "b", 1, 1.0, 2, True, None])
    if kind == 1:
        return [document(rng, depth - 1) for _ in range(rng.randrange(3))]
    return {key: document(rng, depth - 1) for key in rng.sample("abc", rng.randrange(3))}


def operands(rng):
    def array(values):
        return f"'{{{','.join(rng.choices(values, k=rng.randrange(4)))}}}'"

    return {
        "doc": f"'{json.dumps(document(rng))}'::jsonb" if rng.random() < 0.95 else "NULL::jsonb",
        "key": f"'{rng.choice('abc')}'",
        "keys": array(["a", "b", "c", "NULL"]),
        "tags": array([*"1112234567", "NULL"]) + "::integer[]",
    }


@pytest.mark.sampled
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.slow if n < 3 else pytest.mark.soak) for n in range(1, 60))]
)
def test_searches_equal_scans(database, seed):
    rng, ids = Random(seed), iter(range(10_000))
    writer, other, old = (connected(database) for _ in range(3))

    def change(connection, *statements):
        for statement in statements:
            given = operands(rng)
            counts = {connection.execute(statement.format(t=name, **given)).rowcount for name in ("t", "plain")}
            assert len(counts) == 1, statement

    def insert(connection, count):
        rows = ["({}, {}, {tags}, {doc})".format(next(ids), rng.randrange(3), **operands(rng)) for _ in range(count)]
        for name in ("t", "plain"):
            connection.execute(f"INSERT INTO {name} VALUES {', '.join(rows)}")

    def compare(*connections):
        for condition in rng.choices(conditions, k=3):
            where = condition.format(**operands(rng))
            for connection in connections:
                found, expected = (
                    connection.execute(f"SELECT * FROM {t} WHERE {where}").fetchall() for t in ("t", "plain")
                )
                assert sorted(found) == sorted(expected), where

    for name in ("t", "plain"):
        writer.execute("CREATE " + TABLES[seed % len(TABLES)].format(name, "n integer, tags integer[], doc jsonb"))
    insert(writer, 120)
    for index in INDEXES[seed % len(INDEXES)]:
        writer.execute(f"CREATE INDEX ON t {index}")
    conditions = [
        one
        for one in CONDITIONS
        if "Bitmap"
        in str(writer.execute(f"EXPLAIN SELECT * FROM t WHERE {one.format(**operands(Random(1)))}").fetchall())
    ]
    for turn in range(3):
        old.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        compare(old)
        change(other, *rng.sample(CHANGES, 2))
        insert(other, rng.choice((1, 20)))
        writer.execute("BEGIN")
        insert(writer, rng.choice((2, 12)))
        writer.execute("SAVEPOINT s")
        for statement in [*rng.sample(CHANGES, 2), "ROLLBACK TO s", rng.choice(CHANGES)]:
            change(writer, statement)
            compare(writer)
        writer.execute("COMMIT")
        compare(old, other)
        old.execute("COMMIT")
        if turn == 1:
            change(other, "ALTER TABLE {t} ADD extra float DEFAULT 1", "ALTER TABLE {t} DROP extra")
        database.engine.tables["t"].check()


def matches(search, terms):
    match search:
        case Term(term):
            return term in terms
        case Prefix(prefix):
            return any(isinstance(term, str) and term.startswith(prefix) for term in terms)
        case Overlap(low, high):
            return any(isinstance(term, Span) and term.low <= high and term.high >= low for term in terms)
    return sum(matches(part, terms) for part in search.parts) >= search.count


@pytest.mark.parametrize("bisection_cost", [0, 16])
def test_postings_find_exactly_the_matches(monkeypatch, bisection_cost):
    monkeypatch.setattr(sorted_set, "BLOCK_ENTRIES", 4)
    for name, value in (("_BISECTION_COST", bisection_cost), ("_FEW_ROWS", 0), ("_FRUITLESS_LISTS", 99)):
        monkeypatch.setattr(term_search, name, value)
    rng, postings, rows = Random(bisection_cost), Postings([(iter, True)]), {}

    def word():
        return "".join(rng.choices("ab\U0010ffff", k=rng.randrange(4)))

    def span():
        start = rng.choice((0, 2**60)) + rng.randrange(-50, 50)
        return rng.choice((start, start, start, -inf)), start + rng.choice((0, 0.5, 1, 8, 9, 70, inf))

    def search(depth):
        if depth and rng.random() < 0.7:
            parts = tuple(search(depth - 1) for _ in range(rng.randrange(5)))
            return AtLeast(rng.randrange(len(parts) + 2), parts)
        return rng.choice((Term(word()), Term(word()), Prefix(word()), Overlap(*span())))

    for _ in range(12):
        removed = rng.sample(list(rows), len(rows) // rng.choice((2, 30)))
        postings.remove_many([(rows.pop(key), key) for key in removed])
        keys = {rng.choice((number, -number)) for number in rng.sample(range(500), rng.choice((2, 80)))} - set(rows)
        added = {key: [word(), word(), word(), Span(*sorted(span()))] for key in keys}
        postings.add_many((terms, key) for key, terms in added.items())
        rows |= added
        for one in (search(2) for _ in range(15)):
            found = term_search.find(postings, [(0, one)], maxsize)
            assert sorted(rows if found is None else found) == sorted(key for key in rows if matches(one, rows[key])), (
                one
            )


@pytest.mark.slow
@pytest.mark.parametrize("points", [at_each_line, at_each_collection])
def test_a_commit_at_any_point_of_a_search_is_invisible(database, monkeypatch, points):
    monkeypatch.setattr(term_search, "_BISECTION_COST", 0)
    reader, writer = connected(database), connected(database)
    writer.execute("CREATE TABLE t (id text PRIMARY KEY, tags integer[])")
    writer.execute("CREATE INDEX ON t USING gin (tags)")
    commit = (
        "WITH gone AS (DELETE FROM t WHERE id IN ('1', '6') RETURNING id) UPDATE t SET tags = '{0}' WHERE id = '12'"
    )

    def intrude():
        writer.execute(commit)
        writer.execute("INSERT INTO t VALUES ('new', '{0,10}')")

    for intruder in intruders(intrude, lambda: not database.engine.commit_lock.locked()):
        writer.execute("DELETE FROM t")
        writer.execute("INSERT INTO t SELECT i, ARRAY[i % 6, 10] FROM generate_series(1, 26) i")
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        expected = reader.execute("SELECT id FROM t WHERE tags @> '{0,10}'").fetchall()
        with points(intruder):
            found = reader.execute("SELECT id FROM t WHERE tags @> '{0,10}'").fetchall()
        reader.execute("COMMIT")
        assert sorted(found) == sorted(expected) == [("12",), ("18",), ("24",), ("6",)], intruder.after


def test_a_new_index_serves_an_older_snapshot(database):
    reader, writer = connected(database), connected(database)
    writer.execute("CREATE TABLE t (id integer PRIMARY KEY, tags integer[])")
    writer.execute("INSERT INTO t VALUES (1, '{1}'), (2, '{2}')")
    reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
    reader.execute("SELECT 1")
    writer.execute("UPDATE t SET tags = ARRAY[3 - id]")
    writer.execute("CREATE INDEX ON t USING gin (tags)")
    assert "Bitmap" in str(reader.execute("EXPLAIN SELECT id FROM t WHERE tags @> '{1}'").fetchall())
    assert reader.execute("SELECT id FROM t WHERE tags @> '{1}'").fetchall() == [(1,)]


def test_a_serializable_search_conflicts_with_a_new_match(database):
    first, second = connected(database), connected(database)
    first.execute("CREATE TABLE t (id integer PRIMARY KEY, tags integer[])")
    first.execute("CREATE INDEX ON t USING gin (tags)")
    for key, connection in enumerate((first, second)):
        connection.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
        assert connection.execute("SELECT id FROM t WHERE tags @> '{1}'").fetchall() == []
        connection.execute("INSERT INTO t VALUES (?, '{1}')", (key,))
    first.execute("COMMIT")
    with pytest.raises(Error) as caught:
        second.execute("COMMIT")
    assert caught.value.sqlstate == "40001"
