"""Dask workers read and write the segments of three node processes."""

import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from threading import Event
from uuid import UUID

import dask.dataframe as dd
import duckdb
import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
from dask.distributed import Client, LocalCluster

import exdbsql
import local_cluster
from exdbsql.daemon.initialize import InitPlan, write_cluster
from exdbsql.integrations.dask import read_table, reading, versions, write_table, writing
from loopback import free_ports

from .served_database import served_database

SEGMENT_SIZE = 12_000_000


@contextmanager
def three_nodes(folder):
    base = free_ports(6).start
    write_cluster(folder, InitPlan(nodes=3, sql_port=base, cluster_port=base + 3, is_disk=False))
    for path in folder.glob("node*.toml"):
        path.write_text(path.read_text().replace("[database]", f"[database]\ndb_segment_size = {SEGMENT_SIZE}"))
    with local_cluster.running(folder) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with three_nodes(tmp_path_factory.mktemp("dask") / "cluster") as running:
        yield running


@pytest.fixture
def url(cluster):
    return f"exdb://{cluster.address(1)}/"


@pytest.fixture
def nodes(cluster):
    connections = [cluster.connect(node) for node in range(3)]
    for con in connections:
        con.execute("SET synchronous_commit = remote_apply")
    yield connections
    connections[0].execute("DROP TABLE IF EXISTS t, u")
    for con in connections:
        con.close()


@pytest.fixture(scope="module")
def workers():
    options = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with (
        LocalCluster(n_workers=2, threads_per_worker=1, **options) as pool,
        Client(pool, set_as_default=False) as client,
    ):
        yield client


def rows(frame):
    result = frame.compute(scheduler="sync")
    return sorted(result.astype(object).where(result.notna(), None).itertuples(index=False, name=None), key=repr)


def test_a_table_larger_than_any_node_agrees_with_duckdb(nodes, url, workers):
    nodes[0].execute(
        "CREATE DISTRIBUTED TABLE t (sensor integer, taken_at timestamp, kind text, value float8, cost numeric(9, 2),"
        " PRIMARY KEY (sensor, taken_at))"
    )
    count, generator = 60_000, np.random.default_rng(1)
    source = pd.DataFrame(
        {
            "sensor": np.arange(count) % 97,
            "taken_at": pd.Timestamp("2025-01-01") + pd.to_timedelta(np.arange(count), unit="s"),
            "kind": generator.choice(["wind", "rain", "sun", None], count),
            "value": np.where(generator.random(count) < 0.1, np.nan, generator.normal(size=count)),
            "cost": [Decimal(int(cents)) / 100 for cents in generator.integers(0, 10**6, count)],
        }
    )
    with workers.as_current():
        assert write_table(dd.from_pandas(source.drop(columns="cost"), npartitions=4), url, "t") == count
        assert write_table(source, url, "t") == count
        held = [con.execute("SELECT count(*) FROM t").fetchone()[0] for con in nodes]
        assert sum(held) == count and min(held) > 0.3 * count
        with pytest.raises(exdbsql.OperationalError) as full:
            nodes[0].cursor().insert_arrow("t", source.assign(sensor=source.sensor + 100).iloc[held[0] :])
        assert full.value.sqlstate == "53200"

        frame = read_table(url, "t", partition_rows=8000)
        sizes = frame.map_partitions(len).compute()
        assert 4000 < sizes.median() <= sizes.max() <= 8000 and len(frame) == count
        totals = frame.groupby("kind").agg({"value": ["count", "mean", "max"], "sensor": "sum"}).compute().sort_index()
        windy = read_table(
            url, "t", ["sensor", "cost"], "kind = 'wind' AND taken_at < '2025-01-01 06:00'", decimals=True
        )
        costs = windy.groupby("sensor").cost.sum().compute().sort_index()
    with duckdb.connect() as duck:
        duck.register("source", source)
        query = "SELECT kind, count(value), avg(value), max(value), sum(sensor) FROM source WHERE kind NOTNULL"
        expected = duck.sql(f"{query} GROUP BY kind ORDER BY kind").fetchall()
        assert list(totals.itertuples(name=None)) == [pytest.approx(row) for row in expected]
        query = "SELECT sensor, sum(cost) FROM source WHERE kind = 'wind' AND taken_at < '2025-01-01 06:00'"
        assert list(costs.items()) == duck.sql(f"{query} GROUP BY sensor ORDER BY sensor").fetchall()


@pytest.mark.parametrize("key", [", PRIMARY KEY (id)", ""], ids=["keyed", "keyless"])
def test_only_the_newest_version_counts(nodes, url, key):
    a, b, c = nodes
    a.execute(f"CREATE DISTRIBUTED TABLE t (id integer, v text{key})")
    a.execute("INSERT INTO t SELECT n, 'old' FROM generate_series(1, 5) n")
    a.execute("SCATTER t TO ALL")
    b.execute("UPDATE t SET v = 'new' WHERE id = 2")
    c.execute("DELETE FROM t WHERE id = 3")
    for con in (a, b):
        con.execute("DELETE FROM t WHERE id = 4")
    c.execute("INSERT INTO t VALUES (6, 'new')")
    for size in (1, 7, 1000):
        assert rows(read_table(url, "t", partition_rows=size)) == [(1, "old"), (2, "new"), (5, "old"), (6, "new")]
    assert rows(read_table(url, "t", ["id"], "v = 'old'")) == [(1,), (5,)]
    assert len(read_table(url, "t", [])) == 4
    assert rows(read_table(url, "t", where="id < 0")) == []


@pytest.mark.parametrize("change", ["UPDATE t SET v = 'other'", "DELETE FROM t"])
def test_an_unresolved_conflict_is_an_error(nodes, url, change):
    a, _, c = nodes
    a.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v text)")
    a.execute("INSERT INTO t VALUES (1, 'old')")
    a.execute("SCATTER t TO ALL")
    a.execute(change)
    c.execute("UPDATE t SET v = 'mine'")
    frame = read_table(url, "t", where="v = 'mine'")
    with pytest.raises(exdbsql.ConflictError, match=r"\(id\)=\(1\) of table t was changed independently") as caught:
        rows(frame)
    assert not caught.value.retryable
    a.execute("GATHER t FROM NODE 2 ON CONFLICT KEEP SOURCE")
    assert rows(frame) == [(1, "mine")]


@pytest.mark.parametrize("hub_id", [0, 2])
def test_filtered_rows_are_read_once(nodes, url, hub_id):
    hub, site = nodes[hub_id], nodes[1]
    hub.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v text)")
    hub.execute("INSERT INTO t VALUES (1, 'in'), (2, 'in'), (3, 'in'), (4, 'in'), (5, 'out')")
    hub.execute("SCATTER t WHERE v = 'in' TO 1")
    site.execute("UPDATE t SET v = 'site' WHERE id = 2")
    site.execute("DELETE FROM t WHERE id = 3")
    hub.execute("UPDATE t SET v = 'hub' WHERE id = 4")
    assert rows(read_table(url, "t")) == [(1, "in"), (2, "site"), (4, "hub"), (5, "out")]
    assert rows(read_table(url, "t", where="v = 'in'")) == [(1, "in")]
    site.execute("INSERT INTO t VALUES (5, 'in')")
    with pytest.raises(exdbsql.ConflictError, match="changed independently"):
        rows(read_table(url, "t"))


def test_rows_that_are_evicted_during_the_read_are_read_once(nodes, url, monkeypatch):
    site = nodes[1]
    site.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v text)")
    site.execute("INSERT INTO t SELECT n, 'old' FROM generate_series(1, 4) n")
    frame, fetch = read_table(url, "t"), reading._fetch

    def fetch_and_move(*arguments):
        answer = fetch(*arguments)
        site.execute("SCATTER t TO 0")
        site.execute("EVICT t WHERE id > 2 RECEIVED BY 0")
        return answer

    with monkeypatch.context() as patch:
        patch.setattr(reading, "_fetch", fetch_and_move)
        assert rows(frame) == [(n, "old") for n in range(1, 5)]
    site.execute("DELETE FROM t WHERE id = 1")
    site.execute("INSERT INTO t VALUES (4, 'new')")
    assert rows(frame) == [(2, "old"), (3, "old"), (4, "new")]


def test_identical_rows_are_no_conflict(nodes, url):
    nodes[0].execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v text)")
    for con in nodes:
        con.execute("INSERT INTO t VALUES (1, 'same')")
    frame = read_table(url, "t")
    assert (rows(frame), len(frame)) == ([(1, "same")], 1)


def test_a_conflict_that_is_resolved_during_the_read_gives_no_duplicate(nodes, url, monkeypatch):
    a, b, _ = nodes
    a.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v text)")
    a.execute("INSERT INTO t VALUES (1, 'a')")
    b.execute("INSERT INTO t VALUES (1, 'b')")

    def resolve_first(*arguments):
        a.execute("GATHER t FROM ALL ON CONFLICT KEEP SOURCE")
        a.execute("SCATTER t TO ALL")
        return versions.newest_rows(*arguments)

    monkeypatch.setattr(reading, "newest_rows", resolve_first)
    with pytest.raises(exdbsql.ConflictError):
        rows(read_table(url, "t"))
    assert rows(read_table(url, "t")) == [(1, "b")]


@pytest.mark.parametrize("seed", range(6))
def test_a_read_agrees_with_gathering_everything(nodes, url, seed):
    generator = random.Random(seed)
    nodes[0].execute("CREATE DISTRIBUTED TABLE t (a text, b integer, v integer, PRIMARY KEY (a, b))")
    nodes[0].execute("ALTER TABLE t SET (strict_conflicts = false)")  # A read takes equal rows for one.
    outcomes = set()
    for _ in range(12):
        for _ in range(generator.randrange(1, 12)):
            con, key = generator.choice(nodes), [generator.choice("xyz"), generator.randrange(4)]
            match generator.randrange(5):
                case 0:
                    con.execute("DELETE FROM t WHERE a = ? AND b = ?", key)
                case 1:
                    other = generator.choice([node for node in range(3) if nodes[node] is not con])
                    con.execute(f"SCATTER t TO NODE {other} ON CONFLICT KEEP SOURCE")
                case _:
                    upsert = "INSERT INTO t VALUES (?, ?, ?) ON CONFLICT (a, b) DO UPDATE SET v = excluded.v"
                    con.execute(upsert, [*key, generator.randrange(100)])
        try:
            whole = rows(read_table(url, "t", partition_rows=15))
            even = rows(read_table(url, "t", where="v % 2 = 0"))
        except exdbsql.ConflictError:
            whole = even = None
        try:
            nodes[0].execute("GATHER t FROM ALL")
        except exdbsql.ConflictError:
            nodes[0].execute("GATHER t FROM ALL ON CONFLICT KEEP SOURCE")
            assert whole is None
        else:
            gathered = sorted(nodes[0].execute("SELECT * FROM t"), key=repr)
            assert whole == gathered and even == [row for row in gathered if row[2] % 2 == 0]
        outcomes.add(whole is None)
    assert False in outcomes


@pytest.mark.parametrize("key", [", PRIMARY KEY (id)", ""], ids=["keyed", "keyless"])
def test_each_row_counts_once_beside_updates_and_exchanges(nodes, url, key):
    nodes[0].execute(f"CREATE DISTRIBUTED TABLE t (id integer, v integer{key})")
    for node, con in enumerate(nodes):
        con.execute("INSERT INTO t SELECT 3 * n + ?, 0 FROM generate_series(0, 2499) n", [node])
    stop = Event()

    def churn():
        while not stop.is_set():
            for node, con in enumerate(nodes):
                con.execute("UPDATE t SET v = v + 1 WHERE id % 3 = ?", [node])
                con.execute(f"SCATTER t TO NODE {(node + 1) % 3}")

    with ThreadPoolExecutor() as pool:
        running = pool.submit(churn)
        try:
            for _ in range(6):
                assert sorted(read_table(url, "t", partition_rows=5000).id.compute(scheduler="sync")) == [*range(7500)]
        finally:
            stop.set()
        running.result()


def test_only_the_needed_columns_are_read(nodes, url):
    nodes[0].execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, span interval)")
    nodes[2].execute("INSERT INTO t VALUES (1, '1 month')")
    frame = read_table(url, "t")
    assert frame.id.sum().compute(scheduler="sync") == 1
    with pytest.raises(exdbsql.DataError, match=r'column "span".*has months'):
        rows(frame)


def test_values_survive_a_round_trip(nodes, url):
    nodes[0].execute("CREATE TYPE mood AS ENUM ('sad', 'glad')")
    columns = (
        '"Key" uuid, m mood, flag boolean, big bigint, day date, at timestamptz, span interval, raw bytea, doc jsonb,'
        ' tags text[], price numeric(6, 2), free numeric, small real, PRIMARY KEY (m, "Key")'
    )
    for table in "tu":
        nodes[0].execute(f"CREATE DISTRIBUTED TABLE {table} ({columns})")
    key, at = "00000000-0000-0000-0000-000000000001", datetime(2024, 2, 29, 12, tzinfo=UTC)
    full = [key, "glad", True, 2**62 + 1, date(2024, 2, 29), at, timedelta(hours=3), b"\0\xff", {"a": 1}, ["x", None]]
    nodes[0].execute(f"INSERT INTO t VALUES ({'?, ' * 10} 12.5, 0.25, 0.1)", full)
    nodes[0].execute("INSERT INTO t VALUES (?, 'sad')", [key])
    with pytest.raises(exdbsql.NotSupportedError, match=r'"free".*exactly'):
        read_table(url, "t")
    prices = read_table(url, "t", ["price"], "flag").price.compute(scheduler="sync")
    assert list(map(repr, prices)) == ["Decimal('12.50')"]
    frame = read_table(url, "t", partition_rows=1, decimals=False)
    assert frame.compute(scheduler="sync").dtypes.to_dict() == frame.dtypes.to_dict()
    assert (frame.price.mean().compute(scheduler="sync"), frame.day.max().compute(scheduler="sync").day) == (12.5, 29)
    assert write_table(frame, url, "u") == 2
    nodes[0].execute("GATHER u FROM ALL")
    original, copied = (nodes[0].execute(f"SELECT * FROM {table} ORDER BY m").fetchall() for table in "tu")
    assert copied == original


def test_objects_of_a_pandas_frame_keep_their_types(nodes, url):
    nodes[0].execute("CREATE TABLE t (id uuid PRIMARY KEY, tags text[], doc jsonb, raw bytea)")
    columns = {"tags": [["a"], np.nan], "doc": [{"a": 1}, {"b": [2]}], "raw": [b"\xff", pd.NA]}
    frame = pd.DataFrame({"id": [UUID(int=1), UUID(int=2)], **columns})
    assert (write_table(frame, url, "t"), write_table(frame.iloc[:0], url, "t")) == (2, 0)
    assert nodes[1].execute("SELECT id, tags::text, doc::text, raw FROM t ORDER BY id").fetchall() == [
        (UUID(int=1), "{a}", '{"a": 1}', b"\xff"),
        (UUID(int=2), None, '{"b": [2]}', None),
    ]


def test_keys_that_differ_in_nanoseconds_are_not_merged(nodes, url):
    nodes[0].execute("CREATE TABLE t (at timestamp PRIMARY KEY)")
    with pytest.raises(exdbsql.DataError, match="nanoseconds"):
        write_table(pd.DataFrame({"at": pd.to_datetime([1, 2], unit="ns")}), url, "t")


def test_only_what_pandas_counts_as_missing_is_null(nodes, url):
    nodes[0].execute("CREATE TABLE t (id integer PRIMARY KEY, a float8, b float8)")
    distinct = pd.arrays.ArrowExtensionArray(pa.array([np.nan, None]))
    write_table(pd.DataFrame({"id": [1, 2], "a": [np.nan, None], "b": distinct}), url, "t")
    assert nodes[0].execute("SELECT a, b::text FROM t ORDER BY id").fetchall() == [(None, "NaN"), (None, None)]


def test_a_retried_task_duplicates_no_row(nodes, url, monkeypatch):
    nodes[0].execute("CREATE DISTRIBUTED TABLE t (id numeric PRIMARY KEY, v integer)")
    frame, write = pd.DataFrame({"id": range(300), "v": 1}), writing._write_partition
    monkeypatch.setattr(writing, "_write_partition", lambda *arguments: write(*arguments) and write(*arguments))
    assert write_table(dd.from_pandas(frame, npartitions=3), url, "t") == 300
    for kind in (float, str):
        write_table(frame.astype({"id": kind}).assign(v=2).set_index("id"), url, "t")
    assert sum(con.execute("SELECT count(*) FROM t").fetchone()[0] for con in nodes) == 300
    assert rows(read_table(url, "t", ["v"])) == [(2,)] * 300


@pytest.mark.parametrize(("kind", "expected"), [("REPLICATED", [(1,), (2,)]), ("LOCAL", [(1,), (1,), (2,)])])
def test_other_table_kinds(nodes, url, kind, expected):
    nodes[0].execute(f"CREATE {kind} TABLE t (id integer PRIMARY KEY)")
    nodes[0].execute("INSERT INTO t VALUES (1), (2)")
    nodes[2].execute("INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING")
    assert rows(read_table(url, "public.t", partition_rows=1)) == expected


def test_a_standalone_server():
    with served_database() as address, closing(exdbsql.connect(url := f"exdb://{address}/")) as con:
        con.autocommit = True
        con.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, at timestamptz DEFAULT now())")
        assert write_table(pd.DataFrame({"id": [1, 2]}), url, "t") == 2
        assert rows(read_table(url, "t", ["id"], "at > now() - interval '1 hour'")) == [(1,), (2,)]


def test_invalid_arguments(nodes, url):
    nodes[0].execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, v integer)")
    nodes[0].execute("CREATE DISTRIBUTED TABLE u (v integer)")
    for call, message in [
        (lambda: read_table("./folder", "t"), "need the URL of a server"),
        (lambda: read_table(url, "missing"), 'relation "missing" does not exist'),
        (lambda: read_table(url, "t", ["w"]), 'column "w" of relation "t" does not exist'),
        (lambda: read_table(url, "t", where="w > 1"), 'column "w" does not exist'),
        (lambda: read_table(url, "t", where="v IN (SELECT v FROM u)"), "subquery"),
        (lambda: read_table(url, "t", where="random() < 0.5"), "volatile"),
        (lambda: read_table(url, "t", partition_rows=0), "positive integer"),
        (lambda: write_table(pd.DataFrame({"v": [1]}), url, "u"), "no primary key"),
        (lambda: write_table(pd.DataFrame({"v": [1]}), url, "t"), r"lacks a part of the key \(id\)"),
        (lambda: write_table(pd.DataFrame({"id": [1], "v": ["x"]}), url, "t"), "invalid input syntax"),
    ]:
        with pytest.raises(exdbsql.Error, match=message):
            call()
    frame = read_table(url, "t")
    nodes[0].execute("ALTER TABLE t DROP COLUMN v")
    with pytest.raises(exdbsql.ConflictError, match="has changed"):
        rows(frame)


def test_reading_needs_the_select_privilege(nodes):
    con = nodes[0]
    con.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY)")
    con.execute("CREATE ROLE guest")
    con.execute("SET ROLE guest")
    for call in ("exdb_segment('t')", "exdb_segment_samples('t', 1)", "exdb_segment_rows('t', '', '{id}', '', '')"):
        with pytest.raises(exdbsql.ProgrammingError, match="permission denied for table t"):
            con.execute(f"SELECT * FROM {call}")
    con.execute("RESET ROLE")
    con.execute("CREATE MATERIALIZED VIEW leak AS SELECT * FROM exdb_segment_samples('t', 1) WITH NO DATA")
    con.execute("ALTER MATERIALIZED VIEW leak OWNER TO guest")
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied for table t"):
        con.execute("REFRESH MATERIALIZED VIEW leak")


def test_an_unreachable_node_is_an_error(tmp_path, workers):
    with three_nodes(tmp_path / "cluster") as cluster, workers.as_current():
        url = f"exdb://{cluster.address(0)}/"
        with cluster.connect(0) as con:
            con.execute("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY)")
        write_table(pd.DataFrame({"id": range(30)}), url, "t")
        frame = read_table(url, "t")
        cluster.kill(2)
        with pytest.raises(exdbsql.OperationalError) as caught:
            frame.compute()
        assert (caught.value.sqlstate, caught.value.context) == ("08001", "connecting to node 2 for table t")
        with pytest.raises(exdbsql.OperationalError, match="node 2 is not reachable"):
            read_table(url, "t")


def test_the_example():
    program = Path(local_cluster.__file__).with_name("dask_sensors.py")
    output = subprocess.run([sys.executable, program, "3000"], stdout=subprocess.PIPE, text=True, check=True).stdout
    for node in range(3):
        assert f"node {node} holds 12,000 readings" in output
        assert f"node {node} has 36 daily rows for 36,000 readings" in output
