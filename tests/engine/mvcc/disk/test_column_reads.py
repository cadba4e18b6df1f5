"""Index-only reads and the column cache give the answers of a table in memory."""

import random
from contextlib import ExitStack, closing

import pytest

import exdbsql
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.disk import contents, ranges, row_cache
from exdbsql.engine.mvcc.disk.column_cache import ENTRIES, ColumnCache

PLACES = "memory", "disk"
EXACT = {
    "bigint": [0, 1, -1, 127, 128, -128, -129, 70000, -70000, 2**63 - 1, -(2**63)],
    "text": ["", "a", "a ", "é\n", "\U0001f600"],
    "boolean": ["true", "false"],
    "uuid": ["0" * 32, "0a" * 16],
    "date": ["0001-01-01", "2024-02-29"],
    "timestamp": ["1900-01-01 01:02:03.000004", "2024-02-29"],
    "timestamptz": ["1900-01-01 01:02:03+05", "2024-02-29"],
    "mood": ["sad", "glad"],
}
INEXACT = {
    "numeric": ["1", "1.0", "1.00"],
    "float8": ["0", "-0", "NaN"],
    "bpchar": ["a", "a  "],
    "citext": ["a", "A"],
    "interval": ["1 day", "24 hours"],
    "text COLLATE folded": ["a", "A"],
    "varchar": ["a", "\1", "a\1\2"],
    "timestamp(3)": ["infinity", "-infinity", "2024-02-29"],
}
QUERIES = [
    "SELECT count(*) FROM {t} WHERE a = 1",
    "SELECT sum(b), sum(c) FROM {t} WHERE a IN (0, 2) AND b >= {n}",
    "SELECT b FROM {t} WHERE a = 1 AND b < {n} ORDER BY b DESC",
    "SELECT id, c FROM {t} WHERE a = 1 AND b > {n} ORDER BY b, id",
    "SELECT sum(c) FROM {t} WHERE id BETWEEN {n} AND {n} + 300",
    "SELECT sum(c), sum(b) FROM {t} WHERE a = 0 AND c > 5 AND b > 10",
    "SELECT sum(id), sum(c) FROM {t} WHERE abs(a) = 2",
    "SELECT * FROM {t} ORDER BY id DESC",
    "SELECT sum(a), sum(c) FROM {t}",
    "SELECT * FROM {t} WHERE b IN ({n}, 7) OR c > 10 ORDER BY id + 0",
]
CHANGES = [
    "UPDATE {t} SET c = c + 1.0 WHERE id = {n}",
    "UPDATE {t} SET b = 400 - b, a = (a + 1) % 3 WHERE id BETWEEN {n} AND {n} + 3",
    "DELETE FROM {t} WHERE id = {n}",
    "INSERT INTO {t} VALUES ({new}, 1, {n}, 7)",
]


@pytest.fixture
def connect(monkeypatch, tmp_path):
    monkeypatch.setattr(ranges, "_LONG_READ", 13)
    monkeypatch.setattr(contents, "BATCH_KEYS", 30)
    monkeypatch.setattr(ranges, "_FEWEST_ENTRIES", 3)
    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(exdbsql.connect(tmp_path / "db")))


def both(con, sql, **values):
    """Run a statement on the tables in both places, and compare the answers with their scales."""
    answers = []
    for place in PLACES:
        cursor = con.execute(sql.format(t=place, **values))
        answers.append(repr(cursor.fetchall()) if cursor.description else cursor.rowcount)
    assert answers[0] == answers[1], (sql, values)


def filled(con, key="PRIMARY KEY"):
    both(con, "CREATE TABLE {t} (id integer {key}, a integer, b integer, c numeric) WITH (storage = {t})", key=key)
    both(con, "INSERT INTO {t} SELECT n, n % 3, n * 7 % 400, n % 11 FROM generate_series(1, 400) n")
    for index in "(a, b)", "(a, b) WHERE c > 5", "(abs(a))":
        both(con, "CREATE INDEX ON {t} " + index)
    con.commit()
    return con


@pytest.mark.sampled
@pytest.mark.parametrize("kind", [*EXACT, *INEXACT])
def test_the_index_supplies_only_exact_values(connect, monkeypatch, kind):
    con = connect()
    con.execute("CREATE TYPE mood AS ENUM ('sad', 'glad')")
    con.execute("CREATE EXTENSION citext")
    con.execute("CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
    both(con, "CREATE TABLE {t} (id serial PRIMARY KEY, a integer, v {kind}, b serial) WITH (storage = {t})", kind=kind)
    both(con, "CREATE INDEX ON {t} (a, v NULLS FIRST, b DESC)")
    rows = ["(1, NULL)", *(f"(1, '{value}')" for value in (EXACT | INEXACT)[kind])] * 20
    both(con, "INSERT INTO {t} (a, v) VALUES " + ", ".join(rows))
    con.commit()
    if kind in EXACT:
        monkeypatch.delattr(contents.Layouts, "split")
    for _ in range(2):
        both(con, "SELECT id, format('%L', v), b FROM {t} WHERE a = 1 ORDER BY id + 0")


@pytest.mark.sampled
@pytest.mark.parametrize("seed", [0, 3, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (1, 2))])
def test_commits_own_writes_and_old_snapshots(connect, seed):
    chance, writer, reader = random.Random(seed), filled(connect(), "PRIMARY KEY" * (seed % 2)), connect()
    for step in range(60):
        if step % 15 == 0:
            reader.rollback()
            if step == 30:
                both(writer, "ALTER TABLE {t} ADD d date DEFAULT '2024-01-01'")
                writer.commit()
            reader.execute(f"SET TRANSACTION ISOLATION LEVEL {'SERIALIZABLE' if seed > 1 else 'REPEATABLE READ'}")
        both(writer, chance.choice(CHANGES), n=chance.randrange(400), new=1000 + step)
        if chance.random() < 0.6:
            writer.commit()
        for sql in chance.sample(QUERIES, 4):
            both(chance.choice((reader, writer)), sql, n=chance.randrange(400))


@pytest.mark.sampled
@pytest.mark.parametrize("change", CHANGES)
def test_a_commit_between_the_entries_and_the_rows(connect, monkeypatch, change):
    writer, reader, original = filled(connect()), connect(), ranges._from_entries
    sql, pending = "SELECT count(*), sum(b), sum(c) FROM {t} WHERE a = 1", [change]

    def commit_first(*arguments):
        if pending:
            both(writer, pending.pop(), n=10, new=1000)
            writer.commit()
        return original(*arguments)

    monkeypatch.setattr(ranges, "_from_entries", commit_first)
    both(reader, sql)
    assert not pending
    both(writer, sql)


def test_a_commit_evicts_only_what_it_changes(connect, monkeypatch):
    con, reads, read = filled(connect()), [], KeySpace.read
    both(con, "SELECT sum(b), sum(c) FROM {t}")
    both(con, CHANGES[0], n=200)
    con.commit()
    monkeypatch.setattr(KeySpace, "read", lambda *arguments: reads.append(arguments) or read(*arguments))
    for column, expected in ("b", 0), ("c", 1):
        both(con, "SELECT sum({column}) FROM {t}", column=column)
        assert len(reads) == expected


def test_commits_stop_evicting_chunks_that_nobody_reads(connect, monkeypatch):
    con = filled(connect())
    both(con, QUERIES[1], n=0)
    monkeypatch.setattr(row_cache, "_UNREAD_WRITES", 0)
    monkeypatch.delattr(row_cache.CachedRows, "evict_chunks")
    both(con, CHANGES[0], n=200)
    con.commit()
    both(con, QUERIES[1], n=0)


def test_a_scan_decodes_other_columns_only_near_the_rows_that_pass(connect, monkeypatch):
    con, decoded, read = filled(connect()), [], ranges._read_columns
    monkeypatch.setattr(ranges, "_read_columns", lambda *arguments: decoded.append(arguments[-1]) or read(*arguments))
    both(con, "SELECT * FROM {t} WHERE b = 200")
    assert [one for one in decoded if one != {2}] == [{0, 1, 2, 3}]


def test_the_cache_is_bounded_and_ages():
    cache, segments = ColumnCache(10_000), []
    for n in range(50):
        cache.add(segments, (bytes([n]), bytes([n + 1])), 1, dict.fromkeys((0, ENTRIES), (list, bytes(500))))
    assert [one.start[0] for one in segments] == [45, 46, 47, 48, 49]
    cache.age()
    cache.get(segments[0], ())
    cache.age()
    assert [(one.start[0], list(one.chunks)) for one in segments] == [(45, [ENTRIES])]
    assert cache.size == 1000
