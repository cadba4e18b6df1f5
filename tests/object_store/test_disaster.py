"""Three nodes feed a PostgreSQL subscriber and an archive through failures, and are then restored from the archive."""

import json
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import psycopg
import pytest
from store_contract import new_key

from benchmarks.postgres_server import PostgresServer, find_binaries
from local_cluster import EXDBSQL, LocalCluster
from waiting import eventually

TABLES = "pgbench_accounts", "pgbench_branches", "pgbench_tellers", "pgbench_history"
TIMEOUT_S = 120


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


def ask(url, sql):
    with psycopg.connect(url, autocommit=True) as con:
        cursor = con.execute(sql)
        return cursor.fetchall() if cursor.description else None


def rows(url):
    return [sorted(ask(url, f"TABLE {table}")) for table in TABLES]


def commits(url):
    time.sleep(0.1)  # Polling must leave the processor to the nodes.
    with suppress(psycopg.OperationalError):  # during an election
        return ask(url, "SELECT count(*) FROM pgbench_history")[0][0]
    return 0


def await_commits(url):
    eventually(lambda: commits(url), "a first commit", TIMEOUT_S)
    wanted = commits(url) + 50
    eventually(lambda: commits(url) >= wanted, f"further commits at {url}", TIMEOUT_S)


def await_archives(cluster, condition):
    def holds(node):
        with cluster.connect(node) as con:
            return condition(json.loads(con.execute("SELECT exdb_status()::text").fetchone()[0])["archive"])

    for node in cluster.nodes:
        cluster.wait_for(node, lambda node=node: holds(node), TIMEOUT_S)


def kill_and_restart(cluster, subscriber, is_chosen):
    """The subscriber continues while the chosen node is down."""
    found = []
    eventually(lambda: found.extend(node for node in cluster.nodes if is_chosen(cluster.url(node))) or found)
    cluster.kill(found[0])
    await_commits(cluster.multi_host_url)
    wanted = commits(cluster.multi_host_url)
    eventually(lambda: commits(subscriber) >= wanted, "the subscriber follows", TIMEOUT_S)
    cluster.start(found[0])
    cluster.wait_ready(found[0], TIMEOUT_S)


def leads(url):
    return ("role", "leader") in ask(url, "SHOW CLUSTER")


def streams(url):
    return ask(url, "SELECT 1 FROM pg_stat_replication")


@pytest.mark.timeout(600)
def test_the_subscriber_and_the_archive_miss_nothing(s3, tmp_path):
    pgbench, archive, stop = find_binaries() / "pgbench", s3.url("bank"), threading.Event()
    cluster, recipient = LocalCluster.create(tmp_path / "cluster"), new_key(tmp_path / "key")
    url, reading = cluster.multi_host_url, (archive, "--identity", tmp_path / "key")
    for node in cluster.nodes:
        path = cluster.folder / f"node{node}.toml"
        path.write_text(f'{path.read_text()}\n[archive]\nurl = "{archive}&timeout=3"\nrecipients = ["{recipient}"]\n')

    def load(node):
        while not stop.wait(0.2):  # pgbench ends when its node dies.
            subprocess.run([pgbench, "-n", "-T2", "-R40", cluster.url(node)], capture_output=True, check=False)

    with cluster, ExitStack() as stack:
        server = PostgresServer(settings=["wal_retrieve_retry_interval=200ms", "shared_buffers=32MB"])
        stack.callback(server.stop)
        subscriber = server.address
        run(pgbench, "-i", url)
        run(pgbench, "-i", "-Idtp", subscriber)
        ask(url, "CREATE LOCAL TABLE note (node int); CREATE DISTRIBUTED TABLE visit (node int PRIMARY KEY)")
        ask(url, f"CREATE PUBLICATION bank FOR TABLE {', '.join(TABLES)}")
        ask(url, "CREATE ROLE feed SUPERUSER LOGIN PASSWORD 'feed'")  # PostgreSQL may run under another account.
        await_archives(cluster, lambda status: status["last_backup"])

        with ThreadPoolExecutor() as pool, ExitStack() as loading:
            loading.callback(stop.set)
            pool.map(load, cluster.nodes)
            ask(subscriber, f"CREATE SUBSCRIPTION bank CONNECTION '{url}&user=feed&password=feed' PUBLICATION bank")
            await_commits(subscriber)
            kill_and_restart(cluster, subscriber, leads)
            with s3.paused():
                kill_and_restart(cluster, subscriber, leads)
                await_archives(cluster, lambda status: status["is_failing"] and status["lag_s"])
            kill_and_restart(cluster, subscriber, streams)

        expected = rows(url)
        assert sum(row[2] for row in expected[0]) == sum(row[3] for row in expected[3])
        eventually(lambda: rows(subscriber) == expected, "the subscriber has equal rows", TIMEOUT_S)
        for node in cluster.nodes:
            ask(cluster.url(node), f"INSERT INTO note VALUES ({node}); INSERT INTO visit VALUES ({node})")
        ask(url, "DELETE FROM pgbench_tellers")
        assert not any(ask(one, "TABLE pgbench_tellers") for one in cluster.urls)
        await_archives(cluster, lambda status: not status["lag_s"])
        for node in cluster.nodes:
            cluster.kill(node)
            shutil.rmtree(cluster.folder / f"state{node}")

    (line,) = run(EXDBSQL, "history", *reading, "--action", "delete", "--table", "pgbench_tellers").splitlines()
    mistake, _, *what = line.split("\t")
    assert what == ["exdb", "delete pgbench_tellers (10)"]
    configs = [f"-cnode{node}.toml" for node in cluster.nodes]
    run(EXDBSQL, "restore", *reading, "--before", mistake, *configs, cwd=cluster.folder)
    with cluster:
        for node in cluster.nodes:
            assert rows(cluster.url(node)) == expected
            assert ask(cluster.url(node), "TABLE note UNION ALL TABLE visit") == [(node,)] * 2
        run(pgbench, "-n", "-t5", url)
        await_archives(cluster, lambda status: status["last_backup"])
    run(EXDBSQL, "verify", *reading)
