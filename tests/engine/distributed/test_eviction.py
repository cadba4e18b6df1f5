"""Eviction and the sweep of tombstones, through real coordinators. Node 0 is the hub."""

import gc
import tracemalloc
from contextlib import ExitStack, closing
from dataclasses import replace
from unittest.mock import patch

import pytest

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.cluster.exchange import tasks
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.engine.distributed import pieces
from exdbsql.engine.placement import settings
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.schema.distribution.shipment import RowFilter
from tests.exchange_network import Network

TABLE = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, up int)"
CHILD = "CREATE DISTRIBUTED TABLE c (id int PRIMARY KEY, up int REFERENCES t ON DELETE CASCADE)"
FILTERS = {"odd": RowFilter(lambda row: row[0] % 2 == 1), "even": RowFilter(lambda row: row[0] % 2 == 0)}


@pytest.fixture(params=["auto", "disk"])
def start(request, tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(request.param, cache=1 << 20))
    monkeypatch.setattr(pieces, "PIECE_ROWS", 3)
    monkeypatch.setattr(tasks, "TURN_ROWS", 1)

    def start_nodes(count=2, *, schema=(TABLE,), durable=(), is_star=False):
        network = Network(is_star=is_star)
        for node in range(count):
            con = exdbsql.connect(str(tmp_path / str(node))) if node in durable else exdbsql.connect()
            stack.callback(con.close)
            con.autocommit, engine = True, con.session.engine
            engine.exchange.compile_filter = lambda store, text: FILTERS[text]
            host = network.start(node, engine, engine.redo._log.sync if node in durable else None)
            host.run, host.storage = con.execute, con.session._database.storage
            host.session = con.session
            for statement in schema:
                con.execute(statement)
        assert engine.tables["t"].is_on_disk == (request.param == "disk")
        return network.hosts.values()

    with ExitStack() as stack:
        yield start_nodes


def collect(site, first, last, up="NULL", to=(0,)):
    site.run(f"INSERT INTO t SELECT g, {up} FROM generate_series({first}, {last}) g")
    site.do("scatter", None, to)


def evict(site, condition=None, nodes=(0,)):
    report = site.do("evict", {"t": condition}, nodes)
    return report.evicted["t"], report.kept["t"]


def ids(host, table="t"):
    return [row[0] for row in host.run(f"SELECT id FROM {table} ORDER BY 1")]


def swept(*hosts):
    hosts[0].network.sweep()
    return [host.engine.exchange.tombstones("t") for host in hosts]


def test_only_received_versions_go_and_the_hub_keeps_them(start, tmp_path):
    hub, site = start(durable=(0, 1))
    collect(site, 1, 9)
    site.run("DELETE FROM t WHERE id = 9")
    site.do("scatter", None, [0])
    site.run("UPDATE t SET up = 1 WHERE id = 1")
    site.run("DELETE FROM t WHERE id = 2")
    assert evict(site, lambda row: row[0] < 8) == (5, 1)
    dots = site.engine.tables["t"].distributed
    assert ids(site) == [1, 8] and sorted(dict(dots.items())) == [1, 2, 8]
    copy_at_one_moment(tmp_path / "1", tmp_path / "crashed")
    with closing(exdbsql.connect(str(tmp_path / "crashed"))) as again:
        found = again.session.engine.tables["t"].distributed
        assert (dict(found.items()), found.knowledge) == (dict(dots.items()), dots.knowledge)
        assert again.execute("SELECT count(*) FROM t").fetchall() == [(2,)]
    assert hub.do("gather", None, [1]).total == 2 and ids(hub) == [1, 3, 4, 5, 6, 7, 8]
    hub.run("UPDATE t SET up = 1 WHERE id = 4")
    assert hub.do("scatter", None, [1]).total == 1 and ids(site) == [1, 4, 8]


def test_an_evicted_row_that_arrives_during_an_attach_leaves_no_tombstone(start):
    hub, site, other = start(3)
    collect(site, 1, 2)
    evict(site, lambda row: row[0] == 1)
    kept = KeptTables(site.engine)
    kept.set_aside()
    hub.do("scatter", None, [1])
    kept.convert_all()
    site.do("scatter", None, [2])
    hub.do("scatter", None, [2])
    assert (ids(site), ids(other)) == ([2], [1, 2])


def test_every_named_node_must_hold_the_row(start):
    _, site, other = start(3)
    collect(site, 1, 6)
    assert evict(site, nodes=[0, 2]) == (0, 6)
    site.do("scatter", None, [2], filters={"t": "odd"})
    assert evict(other, lambda row: row[0] == 1) == (1, 0)
    assert evict(site, nodes=[0, 2]) == (2, 4) and ids(site) == [1, 2, 4, 6]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("nodes", "message"), [([], "at least one"), ([1], "its own"), ([2], "cannot be reached"), ([0], "in-memory")]
)
def test_nodes_that_cannot_confirm(start, nodes, message):
    _, site, _ = start(3, durable=[1])
    collect(site, 1, 1)
    site.network.cut(2)
    with pytest.raises(exdbsql.Error, match=message):
        evict(site, nodes=nodes)
    assert ids(site) == [1]


def test_a_receipt_follows_a_sync(start):
    hub, site = start()
    sent_at_sync = []
    hub.network.start(0, hub.engine, lambda: sent_at_sync.append(len(hub.network.frames[0, 1])))
    with pytest.raises(exdbsql.ClusterError, match="not on disk yet"):
        evict(site)
    with patch.object(hub.engine, "redo"):
        evict(site)
    assert sent_at_sync == [0]


def test_the_receipt_of_an_earlier_table_with_that_name_is_refused(start):
    _, site = start()
    collect(site, 1, 1)
    for statement in ("DROP TABLE t", TABLE, "INSERT INTO t VALUES (7)"):
        site.run(statement)
    with pytest.raises(exdbsql.ConflictError, match="same definition"):
        evict(site)


def test_referenced_rows_stay_without_cascades(start):
    _, site = start(schema=(TABLE, CHILD))
    collect(site, 1, 5)
    site.run("INSERT INTO c VALUES (1, 1), (2, 2), (3, NULL)")
    site.do("scatter", None, [0])
    report = site.do("evict", {"t": None, "c": lambda row: row[0] == 1}, [0])
    assert (report.evicted, ids(site), ids(site, "c")) == ({"t": 4, "c": 1}, [2], [2, 3])


@pytest.mark.parametrize(("up", "kept"), [("greatest(g - 1, 1)", [1, 2]), ("least(g + 1, 9)", list(range(2, 10)))])
def test_a_chain_of_references_goes_in_one_eviction(start, up, kept):
    _, site = start(schema=[TABLE.replace("up int", "up int REFERENCES t")])
    collect(site, 1, 9, up)
    assert evict(site, lambda row: row[0] != 2) == (9 - len(kept), len(kept) - 1) and ids(site) == kept
    assert evict(site) == (len(kept), 0)


@pytest.mark.parametrize("locks", ["optimistic", "wait"])
def test_an_open_transaction_keeps_its_rows_and_its_snapshot(start, locks):
    _, site = start(schema=(TABLE, CHILD, f"SET row_locks = {locks}"))
    collect(site, 1, 4)
    site.run("BEGIN ISOLATION LEVEL REPEATABLE READ")
    site.run("UPDATE t SET up = 0 WHERE id = 1")
    site.run("INSERT INTO c VALUES (1, 2)")
    assert evict(site) == (2, 2) and ids(site) == [1, 2, 3, 4]
    site.run("COMMIT")
    assert ids(site) == [1, 2]


@pytest.mark.parametrize(("lock", "kept"), [("SELECT * FROM t WHERE id = 1 FOR UPDATE", 1), ("LOCK t", 4)])
def test_locked_rows_stay(start, lock, kept):
    _, site = start(schema=(TABLE, "SET row_locks = wait"))
    collect(site, 1, 4)
    site.run("BEGIN")
    site.run(lock)
    assert evict(site) == (4 - kept, kept)


def begin_eviction(site):
    results, rows = site.begin("evict", {"t": None}, [0]), ids(site)
    while ids(site) == rows:
        site.network.events()[0]()
    return results


def test_commits_between_the_steps_keep_their_rows(start):
    _, site = start(schema=(TABLE, CHILD))
    collect(site, 1, 9)
    begin_eviction(site)
    site.run("INSERT INTO c VALUES (1, 8)")
    site.run("UPDATE t SET up = 0 WHERE id = 9")
    site.run("INSERT INTO t VALUES (1)")
    site.network.settle()
    assert ids(site) == [1, 8, 9]


@pytest.mark.parametrize("ddl", [CHILD, "ALTER TABLE t DROP up"])
def test_ddl_between_the_steps_ends_the_eviction(start, ddl):
    _, site = start()
    collect(site, 1, 9)
    results = begin_eviction(site)
    site.run(ddl)
    site.network.settle()
    assert results[0].retryable and len(ids(site)) == 6 and not site.engine.snapshots


@pytest.mark.sampled
@pytest.mark.parametrize("is_star", [False, True])
def test_sites_that_send_only_to_the_hub_leave_no_tombstones(start, is_star):
    hub, site, other = start(3, is_star=is_star)
    collect(site, 1, 5)
    collect(other, 6, 9)
    site.run("DELETE FROM t")
    assert swept(site) == [5]
    site.do("scatter", None, [0])
    assert swept(hub, site) == [0, 0]


def test_the_hub_keeps_a_tombstone_for_a_site_that_has_the_row(start):
    hub, site, other = start(3, durable=[0], is_star=True)
    collect(site, 1, 2)
    hub.do("scatter", None, [2])
    site.run("DELETE FROM t")
    site.do("scatter", None, [0])
    assert swept(hub, site) == [2, 0]
    written = hub.engine.redo.written
    assert swept(hub) == [2] and hub.engine.redo.written == written
    other.run("UPDATE t SET up = 0")
    with pytest.raises(exdbsql.ConflictError, match="both"):
        hub.do("gather", None, [2])


def test_members_need_not_be_online_together(start):
    hub, *_ = start(3)
    collect(hub, 1, 2, to=None)
    hub.run("DELETE FROM t")
    for away, left in ((1, 2), (2, 0)):
        hub.network.offline = {away}
        hub.do("scatter", None, "connected")
        assert swept(hub) == [left]


@pytest.mark.sampled
@pytest.mark.parametrize("second", [{"t": "even"}, {}])
def test_a_delete_must_travel_by_every_filter_in_use(start, second):
    hub, site = start()
    collect(hub, 1, 4, to=[])
    for filters in ({"t": "odd"}, second):
        hub.do("scatter", None, [1], filters=filters)
    hub.run("DELETE FROM t")
    for filters, left in (({"t": "odd"}, 4), (second, 0)):
        hub.do("scatter", None, [1], filters=filters)
        assert swept(hub) == [left]
    assert ids(site) == [] and swept(site) == [0]


def test_the_hub_forgets_its_deletes_of_rows_that_a_busy_site_has_evicted(start):
    hub, site = start()
    for turn in range(12):
        collect(site, turn, turn)
        evict(site, lambda row, turn=turn: row[0] < turn - 1)
        hub.run(f"DELETE FROM t WHERE id < {turn - 3}")
        assert swept(hub)[0] <= 3


def test_an_unshipped_change_still_conflicts_with_a_delete_by_the_hub(start):
    hub, site = start()
    collect(site, 1, 2)
    site.run("UPDATE t SET up = 0 WHERE id = 1")
    evict(site)
    hub.run("DELETE FROM t")
    assert swept(hub) == swept(hub) == [2]
    with pytest.raises(exdbsql.ConflictError, match="both"):
        hub.do("gather", None, [1])


def test_a_tombstone_that_can_win_stays_until_the_changes_of_the_members_have_arrived(start):
    hub, site = start(schema=[TABLE + " WITH (on_conflict = 'newest')"])
    collect(site, 1, 1)
    collect(site, 2, 2, to=[])
    hub.run("DELETE FROM t")
    hub.do("scatter", None, [1])
    assert swept(hub) == [1]
    hub.do("gather", None, [1])
    collect(site, 3, 3, to=[])
    assert swept(hub) == [0]


def test_a_tombstone_that_fills_a_gap_is_swept(start):
    hub, site = start()
    collect(hub, 1, 2, to=[])
    hub.run("DELETE FROM t WHERE id = 2")
    hub.do("scatter", None, [1], filters={"t": "odd"})
    assert site.engine.exchange.tombstones("t") == 0
    hub.do("scatter", None, [1])
    assert site.engine.exchange.tombstones("t") == 1 and swept(site) == [0]


@pytest.mark.slow
def test_memory_and_checkpoints_stay_flat(start, monkeypatch, tmp_path):
    """The hub deletes what it has received, so both nodes stay small."""
    monkeypatch.setattr(pieces, "PIECE_ROWS", 1000)
    hub, site = start(schema=[TABLE, "CREATE INDEX ON t (up)"], durable=(0, 1))

    def sizes_after(turns):
        for turn in turns:
            site.run("INSERT INTO t SELECT g, g FROM generate_series(?::int, ?::int) g", (turn * 500, turn * 500 + 499))
            hub.do("gather", None, [1])
            assert evict(site) == (500, 0)
            hub.run("DELETE FROM t")
            assert swept(hub, site) == [0, 0]
        site.storage.write_checkpoint()
        gc.collect()
        files = [*tmp_path.glob("1/*.checkpoint"), *tmp_path.glob("1/*.wal")]
        if not tracemalloc.is_tracing():
            return None
        # pathlib interns names, which can reallocate the interpreter's whole table of them.
        traces = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(False, "*/pathlib*")]).traces
        return sum(trace.size for trace in traces), sum(file.stat().st_size for file in files)

    sizes_after(range(2))
    tracemalloc.start()
    try:
        before, after = sizes_after(range(2, 6)), sizes_after(range(6, 22))
    finally:
        tracemalloc.stop()
    assert after[0] - before[0] < 200_000 and 0 < after[1] < before[1] + 1000


def cascading(site, where):
    chosen = ExchangeTables(site.session, ["t"], where)
    chosen.cascade()
    return chosen.predicates()


@pytest.mark.sampled
@pytest.mark.parametrize("index", ["id", "up", "up, id"])
def test_a_cascade_evicts_only_whole_families(start, index):
    grandchild = "CREATE DISTRIBUTED TABLE g (id int, up int REFERENCES c)"
    _, site = start(schema=(TABLE, CHILD, grandchild, *(f"CREATE INDEX ON {table} ({index})" for table in "cg")))
    collect(site, 1, 6)
    site.run("INSERT INTO c SELECT n, n / 10 FROM generate_series(10, 69) n")
    site.run("INSERT INTO g SELECT id, id FROM c")
    site.do("scatter", None, [0])
    site.run("INSERT INTO g VALUES (0, 25)")
    site.run("UPDATE t SET up = 0 WHERE id = 3")
    report = site.do("evict", cascading(site, "id < 6"), [0])
    assert (report.evicted, report.kept["t"]) == ({"t": 3, "c": 30, "g": 30}, 2)
    assert ids(site) == [2, 3, 6]
    assert ids(site, "c") == ids(site, "g")[1:] == [*range(20, 40), *range(60, 70)]


def test_a_cascade_follows_a_chain_and_leaves_a_cycle(start):
    _, site = start(schema=(TABLE.replace("up int", "up int REFERENCES t"),))
    collect(site, 1, 9, "greatest(g - 1, 1)")
    collect(site, 10, 11, "21 - g")
    site.do("evict", cascading(site, "id IN (1, 5, 10)"), [0])
    assert ids(site) == [10, 11]


@pytest.mark.sampled
@pytest.mark.parametrize(
    "where", ["id BETWEEN 3 AND 5", "up >= 2 * 28 - 1 AND 57 >= up", "id < 6::bigint AND id / 3 = 1"]
)
def test_a_condition_reads_only_a_range_of_an_index(start, where):
    _, site = start(schema=(TABLE, "CREATE INDEX ON t (up DESC, id)"))
    collect(site, 1, 40, "60 - g")
    site.run("DELETE FROM t WHERE id = 40")
    site.do("scatter", None, [0])
    choice, tested = ExchangeTables(site.session, ["t"], where).predicates()["t"], []
    assert evict(site, replace(choice, matches=lambda row: tested.append(row) or choice(row))) == (3, 0)
    assert len(tested) <= 6
    assert (ids(site), site.engine.exchange.tombstones("t")) == ([1, 2, *range(6, 40)], 0)


def test_a_cascade_reads_a_row_once_however_many_paths_reach_it(start):
    _, site = start(schema=("CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, a int REFERENCES t, b int REFERENCES t)",))
    collect(site, 1, 50, "greatest(g - 1, 1), greatest(g - 2, 1)")
    assert site.do("evict", cascading(site, "id = 1"), [0]).evicted == {"t": 50}


def test_a_row_that_stays_keeps_the_children_of_its_matching_parent(start, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.distributed.eviction.MAX_FAMILY", 4)
    _, site = start(schema=(TABLE.replace("up int", "up int REFERENCES t"), CHILD))
    collect(site, 1, 5, "CASE g WHEN 2 THEN 1 END")
    site.run("INSERT INTO c SELECT n, up FROM unnest('{1,3,3,4,5,5,5,5,5}'::int[]) WITH ORDINALITY u (up, n)")
    site.do("scatter", None, [0])
    site.run("INSERT INTO c VALUES (0, 2)")
    site.do("evict", cascading(site, None), [0])
    assert (ids(site), ids(site, "c")) == ([1, 2, 5], [0, 1, 5, 6, 7, 8, 9])
