"""``exdbsql import`` into tables that the other nodes of a cluster use."""

import sys
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

import exdbsql
import forked
from exdbsql.daemon.local_cluster import LocalCluster
from waiting import eventually


@pytest.fixture(scope="module")
def urls(tmp_path_factory):
    with LocalCluster.create(tmp_path_factory.mktemp("import") / "nodes") as cluster:
        yield cluster.urls


def run(url, sql):
    with psycopg.connect(url, autocommit=True) as connection:
        cursor = connection.execute(sql)
        return cursor.description and cursor.fetchall()


def load(url, table, *options):
    run(url, f"TABLE {table}")  # A current read waits until this node has the table.
    arguments = [sys.executable, "-m", "exdbsql", "import", "-", url, "--table", table, *options]
    done = forked.run(arguments, input="id,note\n2,a\n3,b\n")
    assert done.returncode == 0, done.stderr
    assert "notes:" not in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["replicated", "distributed"])
def test_no_node_generates_an_imported_key(urls, kind):
    insert = f"INSERT INTO {kind}_t DEFAULT VALUES RETURNING id"
    with exdbsql.connect(urls[0]) as native:
        native.autocommit = True
        native.execute("SET read_consistency = current")
        native.execute(f"CREATE {kind} TABLE {kind}_t (id serial PRIMARY KEY, note text)")
        assert native.execute(insert).fetchall() == [(1,)]
        load(urls[1], f"{kind}_t", "--append")
        keys = [native.execute(insert).fetchone()[0], *(run(url, insert)[0][0] for url in urls)]
    assert len(set(keys)) == 4 and min(keys) > 3


@pytest.mark.parametrize(("table", "options"), [("dropped", []), ("emptied", ["--data-only"])])
def test_replace_waits_for_a_writer(urls, table, options):
    run(urls[0], f"CREATE TABLE {table} (id integer PRIMARY KEY, note text)")
    with ThreadPoolExecutor() as pool, psycopg.connect(urls[0]) as writer:
        writer.execute(f"INSERT INTO {table} VALUES (9)")
        loading = pool.submit(load, urls[1], table, "--replace", *options)
        eventually(lambda: loading.done() or run(urls[1], "SELECT 1 FROM pg_locks WHERE NOT granted"))
        writer.commit()
        loading.result()
    assert run(urls[2], f"SELECT id FROM {table} ORDER BY id") == [(2,), (3,)]
