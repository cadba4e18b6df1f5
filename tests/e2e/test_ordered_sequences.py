"""PostgreSQL's clients with default settings see sequences count in order on three durable nodes."""

import itertools
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from threading import Event

import psycopg
import pytest

import exdbsql
import local_cluster
from forked import Popen
from waiting import eventually

pytestmark = pytest.mark.slow

INSERT = "INSERT INTO event (note) VALUES ('a') RETURNING id"


@pytest.fixture
def cluster(cluster_folder):
    for path in cluster_folder.glob("node*.toml"):
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
    with local_cluster.running(cluster_folder, popen=Popen) as made:
        with connect(made, 0) as con:
            con.execute("CREATE TABLE event (id serial PRIMARY KEY, note text)")
        yield made


def url(cluster, node):
    return f"postgresql://exdb@{cluster.address(node)}/exdb"


def connect(cluster, node):
    return psycopg.connect(url(cluster, node), autocommit=True)


def insert_on(cluster, node):
    with connect(cluster, node) as con:
        return con.execute(INSERT).fetchone()[0]


def leader_of(cluster):
    with cluster.connect(next(iter(cluster.processes))) as con:
        eventually(lambda: any("leader" in row for row in con.execute("SHOW NODES")), "a node leads")
        return next(row[0] for row in con.execute("SHOW NODES") if "leader" in row)


def test_polling_loading_dumping_and_restarting(cluster):
    with ExitStack() as stack:
        cons = [stack.enter_context(connect(cluster, node)) for node in range(3)]
        seen = [0]
        for turn in range(150):
            cons[turn % 3].execute(INSERT)
            rows = cons[turn // 3 % 3].execute("SELECT id FROM event WHERE id > %s ORDER BY id", seen[-1:])
            seen += [key for (key,) in rows]
        assert seen == list(range(151))
        with cons[1].cursor().copy("COPY event (note) FROM STDIN") as copy:
            copy.write("a\n" * 5000)
        cons[2].cursor().executemany("INSERT INTO event (note) VALUES (%s)", [("a",)] * 50)
        assert cons[0].execute("SELECT count(*), max(id) FROM event").fetchone() == (5200, 5200)
    for node in range(3) if shutil.which("pg_dump") else ():
        dump = subprocess.run(["pg_dump", "-a", url(cluster, node)], capture_output=True, text=True, check=True)
        assert "setval('public.event_id_seq', 5200, true)" in dump.stdout
    for expected in (5201, 5202):
        leader = leader_of(cluster)
        assert cluster.terminate(leader) == 0
        cluster.start(leader)
        cluster.wait_ready(leader)
        assert insert_on(cluster, leader) == expected


def test_no_value_comes_twice_or_out_of_order_after_failures(cluster):
    clock, stop, ordered, blocks = itertools.count(), Event(), [], []

    def draw(node):
        while not stop.wait(0.01):
            with suppress(psycopg.Error, exdbsql.Error), connect(cluster, node) as con, cluster.connect(node) as native:
                native.execute("SET sequence_allocation = blocks")
                while not stop.wait(0.002):
                    began, (value,) = next(clock), con.execute("SELECT nextval('event_id_seq')").fetchone()
                    ordered.append((value, began, next(clock)))
                    blocks.extend(native.execute("SELECT nextval('event_id_seq')").fetchone())

    def go_on():
        enough = len(ordered) + 50
        eventually(lambda: len(ordered) > enough, "values are drawn")

    with ThreadPoolExecutor(3) as pool:
        clients = [pool.submit(draw, node) for node in range(3)]
        try:
            go_on()
            leader = leader_of(cluster)
            cluster.pause(leader)
            try:
                go_on()
            finally:
                cluster.processes[leader].send_signal(signal.SIGCONT)
            go_on()
            for node in range(3):
                cluster.kill(node)
            for node in range(3):
                cluster.start(node)
            go_on()
        finally:
            stop.set()
        for client in clients:
            client.result()
    values = [value for value, *_ in ordered] + blocks
    assert len(set(values)) == len(values)
    latest_start = 0
    for value, began, ended in sorted(ordered):
        assert ended > latest_start, f"{value} was complete before a lower value was requested"
        latest_start = max(latest_start, began)
