"""EXCLUDE constraints with clients on three nodes."""

from concurrent.futures import ThreadPoolExecutor
from random import Random
from threading import Barrier

import pytest

import exdbsql
from tests.row_writes import writing
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

SCHEMA = """
CREATE EXTENSION btree_gist;
CREATE TABLE b (id serial PRIMARY KEY, room integer, during int4range, EXCLUDE USING gist (room WITH =, during WITH &&));
CREATE LOCAL TABLE l (during int4range, EXCLUDE USING gist (during WITH &&));
"""
BOOK = "INSERT INTO b (room, during) VALUES (?, int4range(?, ?))"
OVERLAPS = "SELECT count(*) FROM b x, b y WHERE x.id < y.id AND (x.room = y.room AND x.during && y.during) IS TRUE"
CLIENTS, ROUNDS = 6, 6

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1, 1), SCHEMA) as made:
        yield made


def connect(cluster, node, locks, level=None):
    level = level or ("read committed" if locks == "wait" else "repeatable read")
    con = cluster.connect(node)
    con.execute(f"SET row_locks = {locks}")
    con.execute(f"SET default_transaction_isolation = '{level}'")
    con.execute("SET synchronous_commit = 'all'")
    return con


def outcome(con, *statements):
    try:
        return max(con.execute(*statement).rowcount for statement in statements)
    except exdbsql.Error as error:
        con.rollback()
        return error.sqlstate


@pytest.mark.parametrize(
    ("locks", "level", "clause", "losers"),
    [
        ("wait", "read committed", "", {"23P01"}),
        ("wait", "repeatable read", "", {"23P01"}),
        ("wait", "serializable", "", {"23P01"}),
        ("wait", "read committed", "ON CONFLICT DO NOTHING", {0}),
        ("optimistic", "repeatable read", "", {"23P01"}),
        ("optimistic", "repeatable read", "ON CONFLICT DO NOTHING", {0, "40001"}),
    ],
)
def test_exactly_one_of_simultaneous_bookings_commits(cluster, locks, level, clause, losers):
    connections = [connect(cluster, number % 3, locks, level) for number in range(CLIENTS)]
    connections[0].execute("DELETE FROM b")
    start = Barrier(CLIENTS)

    def book(number):
        results = []
        for room in range(ROUNDS):
            start.wait(DEADLINE_S)
            insert = (f"{BOOK} {clause}", (room, number, 10 + number))
            results.append(outcome(connections[number], *([("BEGIN",), insert, ("COMMIT",)] if room % 2 else [insert])))
        return results

    with ThreadPoolExecutor(CLIENTS) as pool:
        for results in zip(*pool.map(book, range(CLIENTS)), strict=True):
            assert results.count(1) == 1
            assert set(results) - {1} <= losers
    assert {con.execute("SELECT count(*) FROM b").fetchone() for con in connections} == {(ROUNDS,)}


def test_only_overlapping_bookings_wait_for_another_node(cluster):
    one, two = connect(cluster, 1, "wait"), connect(cluster, 2, "wait")
    assert outcome(one, ("BEGIN",), (BOOK, (50, 1, 5))) == 1
    assert outcome(two, ("BEGIN",), (BOOK, (50, 5, 9))) == 1
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(outcome, two, (BOOK, (50, 0, 2)))
        eventually(lambda: not all(lock.granted for lock in cluster.databases[2].locks.listing()), "it waits")
        assert {outcome(one, (BOOK, (50, 8, 12))), waiting.result(DEADLINE_S)} == {"40P01", 1}
    one.rollback()
    two.rollback()


def test_mixed_clients_leave_no_double_booking(cluster):
    def work(number):
        con, rng = connect(cluster, number % 3, ("wait", "optimistic")[number % 2]), Random(number)
        for _ in range(25):
            start = rng.randrange(20)
            statements = [
                (BOOK, (60, start, start + 3)),
                ("DELETE FROM b WHERE room = 60 AND during && int4range(?, ?)", (start, start + 6)),
                (
                    "UPDATE b SET during = int4range(?, ?) WHERE room = 60 AND during @> ?::int",
                    (start, start + 2, start + 4),
                ),
            ]
            result = outcome(con, ("BEGIN",), *rng.choices(statements, (3, 1, 1), k=1), ("COMMIT",))
            assert isinstance(result, int) or result in ("23P01", "40001", "40P01")
            assert con.execute(OVERLAPS).fetchone() == (0,)

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(work, range(CLIENTS)))


def test_a_local_table_has_the_constraint_on_each_node(cluster):
    insert = ("INSERT INTO l VALUES ('[1,5)')",)
    connections = [connect(cluster, node, "wait") for node in range(3)]
    assert [outcome(con, insert) for con in connections * 2] == [1] * 3 + ["23P01"] * 3
    assert outcome(connections[0], ("ALTER TABLE l ADD EXCLUDE (during WITH =)",)) == "0A000"


def test_a_pending_commit_reserves_its_local_hours(cluster):
    engine = cluster.databases[0].engine
    store, during = engine.tables["l"], engine.tables["l"].definition.columns[0].type.coerce
    one, two, three = engine.begin(), engine.begin(), engine.begin()
    for transaction, text in ((one, "[11,15)"), (two, "[14,18)"), (three, "[15,18)")):
        writing(transaction).insert(store, (during(text),))
        writing(transaction).end_statement()
    prepared = engine.prepare_commit(one)
    with pytest.raises(exdbsql.ConflictError, match="not known yet"):
        two.commit()
    three.commit()
    engine.abort_prepared(prepared)
