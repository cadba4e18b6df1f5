"""With psycopg's defaults, whatever returns on one node is visible on the next. Real processes."""

import itertools
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psycopg
import pytest


def connect(cluster, node, user="exdb", database="exdb", **options):
    return psycopg.connect(f"postgresql://{user}@{cluster.address(node % 3)}/{database}", **options)


@pytest.fixture
def three(cluster):
    with ExitStack() as stack:
        connections = [stack.enter_context(connect(cluster, node)) for node in range(3)]
        connections[0].execute("CREATE TABLE parent (id integer PRIMARY KEY, n integer)")
        connections[0].execute("CREATE TABLE child (id integer PRIMARY KEY REFERENCES parent)")
        connections[0].commit()
        yield connections


def committed(connection, sql, *parameters):
    cursor = connection.execute(sql, parameters or None)
    connection.commit()
    return cursor


@pytest.mark.slow
def test_write_on_one_node_and_use_the_next(cluster, three):
    for key, (a, b, c) in enumerate(list(itertools.permutations(three)) * 8):
        committed(a, "INSERT INTO parent VALUES (%s, 0)", key)
        assert committed(b, "UPDATE parent SET n = 1 WHERE id = %s", key).rowcount == 1
        assert committed(c, "SELECT n FROM parent WHERE id = %s", key).fetchall() == [(1,)]
        committed(a, "INSERT INTO child VALUES (%s)", key)
        assert committed(b, "DELETE FROM child WHERE id = %s", key).rowcount == 1
    for key, (a, b, c) in enumerate(itertools.permutations(three)):
        committed(a, f"CREATE TABLE t{key} (id integer)")
        committed(b, f"ALTER TABLE t{key} ADD COLUMN more integer")
        assert committed(c, f"INSERT INTO t{key} VALUES (%s, 2) RETURNING more", key).fetchall() == [(2,)]
    with connect(cluster, 0, autocommit=True) as admin:
        for node in (1, 2):
            admin.execute(f"CREATE DATABASE d{node}")
            connect(cluster, node, database=f"d{node}").close()
            admin.execute(f"CREATE USER u{node}")
            with connect(cluster, node, user=f"u{node}") as user:
                assert user.execute("SELECT current_user").fetchall() == [(f"u{node}",)]


@pytest.mark.slow
def test_reads_never_go_back_while_each_node_is_paused_and_one_is_killed(cluster, three):
    """A counter is read on the nodes in turn. Each value is at least the last one that was read or acknowledged."""
    committed(three[0], "INSERT INTO parent VALUES (0, 0)")
    count = "SELECT n FROM parent"
    increment = "UPDATE parent SET n = n + 1 RETURNING n"
    with ThreadPoolExecutor(1) as pool:
        for node in range(3):
            a, b, paused = three[node - 1], three[node - 2], three[node]
            writes = pool.submit(lambda a=a: [committed(a, increment) for _ in range(60)])
            values = [committed(one, count).fetchone()[0] for _ in range(60) for one in (b, paused)]
            assert values == sorted(values)
            writes.result()
            committed(paused, count)
            cluster.pause(node)
            try:
                (latest,) = committed(a, increment).fetchone()
                assert committed(b, count).fetchone() == (latest,)
                paused.pgconn.send_query(count.encode())  # it is there when the node resumes
            finally:
                cluster.processes[node].send_signal(signal.SIGCONT)
            assert int(paused.pgconn.get_result().get_value(0, 0)) == latest
            assert paused.pgconn.get_result() is None
    cluster.kill(0)
    three[0].close()
    (latest,) = committed(three[1], increment).fetchone()
    assert committed(three[2], count).fetchone() == (latest,)
    cluster.kill(1)
    three[1].close()
    with pytest.raises(psycopg.errors.CannotConnectNow):
        while committed(three[2], count).fetchone() == (latest,):  # until its lease ends
            pass
    three[2].rollback()
    three[2].execute("SET read_consistency = local")
    assert committed(three[2], count).fetchone() == (latest,)
