"""Autocommit statements in a cluster lock their rows, and wait as in PostgreSQL."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.cluster.locks.server import LockServer

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

INCREMENT = "UPDATE c SET n = n + 1 WHERE id = ? RETURNING n"
UPSERT = "INSERT INTO c VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET n = c.n + 1 RETURNING n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1, 1), "CREATE TABLE c (id int PRIMARY KEY, n int);") as made:
        yield made


@pytest.fixture
def connections(cluster):
    """One for each node. Their statements have cached plans."""
    made = [cluster.connect(node) for node in range(3)]
    for con in made:
        con.execute("SET row_locks = wait")
        con.execute("SET read_consistency = 'current'")
        con.execute("SET default_transaction_isolation = 'read committed'")
        for sql in (UPSERT, INCREMENT) * 5:
            con.execute(sql, [0])
    made[0].execute("DELETE FROM c")
    made[0].execute("INSERT INTO c VALUES (1, 0)")
    yield made
    for con in made:
        con.close()


def test_a_free_row_needs_one_lock_request(connections, monkeypatch):
    requests, acquire = [], LockServer._acquire
    monkeypatch.setattr(LockServer, "_acquire", lambda *all: (requests.append(all), acquire(*all)))
    connections[0].execute("SELECT pg_advisory_xact_lock(1)")  # it follows the release of the fixture's locks
    requests.clear()
    assert [con.execute(INCREMENT, [1]).fetchall() for con in connections] == [[(1,)], [(2,)], [(3,)]]
    assert [[*one.order] for _, _, parts in requests for one in parts if one.space[0] == "row"] == [[1]] * 3


def test_a_locked_row_is_not_changed(connections):
    holder, *others = connections
    holder.execute("BEGIN")
    holder.execute("SELECT n FROM c WHERE id = 1 FOR UPDATE")
    for con in others:
        con.execute("SET lock_timeout = 20")
        with pytest.raises(exdbsql.OperationalError) as raised:
            con.execute(INCREMENT, [1])
        assert raised.value.sqlstate == "55P03"
    holder.execute("UPDATE c SET n = 10")
    holder.execute("COMMIT")
    others[0].execute("RESET lock_timeout")
    assert others[0].execute(INCREMENT, [1]).fetchall() == [(11,)]


def test_statements_and_blocks_count_together_without_an_error(connections):
    def count(con):
        found = []
        for key in range(2, 22):
            con.execute(UPSERT, [key])
            found += con.execute(INCREMENT, [1]).fetchone()
            con.execute("BEGIN")
            found += con.execute(INCREMENT, [1]).fetchone()
            con.execute("COMMIT")
        return found

    with ThreadPoolExecutor(3) as pool:
        assert sorted(n for found in pool.map(count, connections) for n in found) == [*range(1, 121)]
    assert connections[0].execute("SELECT DISTINCT n FROM c WHERE id > 1").fetchall() == [(3,)]
