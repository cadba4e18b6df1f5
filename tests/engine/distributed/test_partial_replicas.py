"""Nodes that hold a part of a table stay correct and small over a long time. Node 0 is the hub."""

from contextlib import ExitStack

import pytest

import exdbsql
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.engine.distributed import pieces, tombstones
from exdbsql.schema.distribution import knowledge
from exdbsql.schema.threads.steps import run_steps
from tests.exchange_network import Network

GRACE = 3


@pytest.fixture(params=[("memory", 1000), ("disk", 2)], ids=["memory", "disk-in-pieces"])
def start(request, monkeypatch):
    storage, piece_rows = request.param
    monkeypatch.setattr(pieces, "PIECE_ROWS", piece_rows)
    monkeypatch.setattr(tombstones, "GRACE_ANSWERS", GRACE)
    monkeypatch.setattr(knowledge, "MAX_RANGES", 4)
    monkeypatch.setattr(knowledge, "MAX_FILTERS", 4)
    network = Network()

    def start_node(node, policy="error"):
        """Start an empty node, which replaces an earlier one with this ID."""
        con = exdbsql.connect()
        stack.callback(con.close)
        con.autocommit = True
        host = network.start(node, con.session.engine)
        host.run, host.session = con.execute, con.session
        con.execute(
            f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, v int) WITH (storage = {storage}, on_conflict = '{policy}')"
        )
        return host

    with ExitStack() as stack:
        yield start_node


def fill(host, last):
    host.run(f"INSERT INTO t SELECT g, g FROM generate_series(1, {last}) g")


def ship(source, target, where=None):
    """Return the number of rows that travel."""
    filters = ExchangeTables(source.session, ["t"], where).filters()
    return sum(source.do("scatter", ["t"], [target.id], filters=filters).travelled.values())


def evict(site, condition=None, keeper=0):
    return site.do("evict", {"t": condition}, [keeper]).evicted["t"]


def ids(host):
    return [row[0] for row in host.run("SELECT id FROM t ORDER BY 1")]


def tombstones_after(sweeps, host):
    for _ in range(sweeps):
        host.network.sweep()
    return host.engine.exchange.tombstones("t")


@pytest.mark.sampled
@pytest.mark.parametrize("policy", ["error", "newest"])
@pytest.mark.parametrize("abandoned", ["v > 2", None])
def test_an_abandoned_filter_holds_tombstones_only_for_the_grace_period(start, abandoned, policy):
    hub, site = start(0, policy), start(1, policy)
    fill(hub, 4)
    ship(hub, site, abandoned)
    ship(hub, site, "v <= 2")
    hub.run("DELETE FROM t WHERE id IN (1, 4)")
    assert tombstones_after(3 * GRACE, hub) == 2
    ship(hub, site, "v <= 2")
    assert tombstones_after(GRACE, hub) == 2
    assert tombstones_after(GRACE, hub) == tombstones_after(0, site) == 0
    assert ship(hub, site, "v <= 2") == 0 and ids(site) == [2, 3, 4]
    ship(hub, site, abandoned)
    assert ids(site) == [2, 3]


def test_a_node_that_has_evicted_keeps_the_tombstones_of_an_abandoned_filter(start):
    hub, site = start(0), start(1)
    fill(hub, 4)
    ship(hub, site)
    evict(hub, lambda row: row[0] == 4, keeper=1)
    hub.run("DELETE FROM t WHERE id = 3")
    ship(hub, site, "v <= 2")
    assert tombstones_after(3 * GRACE, hub) == 1
    ship(hub, site)
    assert ids(site) == [1, 2, 4]


@pytest.mark.parametrize("has_unshipped_change", [False, True])
def test_one_old_row_of_a_site_holds_tombstones_only_for_the_grace_period(start, has_unshipped_change):
    hub, site = start(0), start(1)
    fill(site, 5)
    ship(site, hub)
    evict(site, lambda row: row[0] > 2)
    hub.run("DELETE FROM t")
    assert tombstones_after(GRACE, hub) == 5
    if has_unshipped_change:
        site.run("UPDATE t SET v = 0 WHERE id = 2")
        assert tombstones_after(3 * GRACE, hub) == 5
    else:
        assert tombstones_after(GRACE, hub) == 0
        ship(hub, site)
        assert ids(site) == []


@pytest.mark.sampled
@pytest.mark.parametrize("has_second_hub", [False, True])
def test_a_wiped_hub_awaits_only_rows_that_still_exist(start, has_second_hub):
    hub, site, second = start(0), start(1), start(2)
    fill(site, 5)
    site.do("scatter", None, [0, 2][: 1 + has_second_hub])
    evict(site, lambda row: row[0] < 3)
    hub = start(0)
    ship(site, hub)
    evict(site)
    hub.run("DELETE FROM t")
    ship(hub, second)
    assert tombstones_after(2, hub) == (3 if has_second_hub else 0)


def test_a_tombstone_that_fills_a_gap_during_a_sweep_is_swept_later(start):
    hub, site = start(0), start(1)
    fill(hub, 2)
    hub.run("DELETE FROM t WHERE id = 2")
    ship(hub, site, "id = 1")
    steps = site.engine.exchange.forget_tombstones("t", [])
    next(steps)
    ship(hub, site)
    run_steps(steps)
    assert tombstones_after(1, site) == 0


@pytest.mark.sampled
@pytest.mark.parametrize("first", [None, "v < 5"])
def test_a_row_that_has_left_a_filter_is_not_passed_on_as_received(start, first):
    hub, site, outdated, new = map(start, range(4))
    fill(hub, 2)
    ship(hub, outdated)
    ship(hub, site, first)
    hub.run("UPDATE t SET v = 9 WHERE id = 1")
    ship(hub, site, "v < 5")
    ship(outdated, site)
    ship(site, new)
    ship(outdated, new)
    assert (ids(site), ids(new)) == ([2], [1, 2])


def test_a_moving_window_keeps_its_rows_current_and_spares_a_steady_filter(start):
    hub, site = start(0), start(1)
    fill(hub, 20)
    ship(hub, site, "v = 1")
    for turn in range(2, 9):
        hub.run("DELETE FROM t WHERE id = ?", (turn + 1,))
        hub.run("UPDATE t SET v = 0 WHERE id = ?", (turn + 10,))
        ship(hub, site, f"v > {turn}")
        query = f"SELECT * FROM t WHERE v > {turn} ORDER BY 1"
        assert site.run(query).fetchall() == hub.run(query).fetchall()
    site.run("UPDATE t SET v = -1 WHERE id = 1")
    assert ship(site, hub) == 1


@pytest.mark.sampled
@pytest.mark.parametrize("policy", ["error", "newest"])
def test_scattered_old_rows_reach_a_wiped_hub_and_can_be_evicted(start, policy):
    hub, site, second = (start(node, policy) for node in range(3))
    fill(site, 20)
    site.do("scatter", None, [0, 2])
    evict(site, lambda row: row[0] % 2 == 0)
    hub = start(0, policy)
    assert ship(site, hub) == 10
    ship(site, hub)
    assert ship(site, hub) == 0 == site.coordinator.peers.unshipped([0])["t", 0]
    site.run("UPDATE t SET v = 0 WHERE id = 7")
    assert evict(site) == 9 and ship(site, hub) == 1
    ship(second, hub)
    assert len(ids(hub)) == 20 and not hub.engine.exchange.vectors(["t"])["t"].is_partial


def test_a_relay_of_filtered_rows_ships_only_what_is_new_to_it(start):
    hub, relay, site = map(start, range(3))
    fill(site, 30)
    ship(site, relay, "v % 3 = 0")
    assert ship(relay, hub) == 10
    ship(relay, hub)
    site.run("INSERT INTO t VALUES (33, 33)")
    ship(site, relay, "v % 3 = 0")
    assert ship(relay, hub) == 1
    ship(site, relay, "v % 3 = 1")  # old dots, which the hub's bookmark covers
    assert evict(relay, lambda row: row[1] % 3 == 1) == 0
    ship(relay, hub)
    assert ids(hub) == ids(relay)


def test_knowledge_travels_even_if_the_filter_empties_the_last_piece(start):
    hub, relay, site = map(start, range(3))
    fill(site, 9)
    ship(site, relay, "v > 0")
    ship(relay, hub, "id < 4")
    assert ids(hub) == [1, 2, 3] and ship(relay, hub, "id < 4") == 0
    assert hub.engine.tables["t"].distributed.vector == site.engine.tables["t"].distributed.vector


@pytest.mark.sampled
@pytest.mark.parametrize("last", [6, 40])
def test_a_relay_sweeps_the_tombstones_between_gaps(start, last):
    hub, relay, site = map(start, range(3))
    fill(site, last)
    for deleted in ("false", "id > 2", "id = 2"):
        for _ in range(2):
            ship(relay, hub)
        site.run(f"DELETE FROM t WHERE {deleted}")
        ship(site, relay, "id % 2 = 0")
    assert tombstones_after(1, relay) == 1
    ship(relay, hub)
    assert tombstones_after(1, relay) == 0 and ids(hub) == []


def test_a_row_cannot_leave_a_filter_while_its_earlier_version_is_prepared(start):
    hub, site = start(0), start(1)
    source, target = hub.engine.exchange, site.engine.exchange
    fill(hub, 1)
    filters = ExchangeTables(hub.session, ["t"], "v < 5").filters()
    run_steps(target.prepare("earlier", [(0, source.read_changes({"t": {}}, filters))]))
    hub.run("UPDATE t SET v = 9")
    with pytest.raises(exdbsql.ConflictError, match="a filtered or deleted row"):
        ship(hub, site, "v < 5")
    run_steps(target.finish("earlier", True))
    assert ids(site) == [1]
    ship(hub, site, "v < 5")
    assert ids(site) == []


@pytest.mark.sampled
@pytest.mark.parametrize("policy", ["error", "newest", "newest_column"])
def test_a_partial_replica_cannot_bring_a_row_while_its_forgotten_delete_is_prepared(start, policy):
    hub, relay, target = (start(node, policy) for node in range(3))
    fill(hub, 2)
    ship(hub, relay, "v = 1")
    hub.run("DELETE FROM t WHERE id = 1")
    ship(hub, relay, "v = 3")
    assert tombstones_after(3 * GRACE, hub) == 0
    run_steps(target.engine.exchange.prepare("delete", [(0, hub.engine.exchange.read_changes({"t": {}}))]))
    with pytest.raises(exdbsql.ConflictError, match="a filtered or deleted row"):
        ship(relay, target)
    run_steps(target.engine.exchange.finish("delete", True))
    ship(relay, target)
    assert ids(target) == [2]


@pytest.mark.sampled
@pytest.mark.parametrize("order", ["successor first", "overlapping", "through a relay"])
def test_a_row_does_not_stay_because_a_filter_has_dropped_its_successor(start, order):
    hub, lagging, current, relay, target = map(start, range(5))
    fill(hub, 2)
    ship(hub, lagging, "v = 1")
    ship(hub, current, "id = 2")
    for node in (relay, target):
        ship(current, node, "v < 5")
    hub.run("UPDATE t SET v = 9 WHERE id = 1")
    ship(hub, current, "id = 1")
    if order == "overlapping":
        filters = ExchangeTables(hub.session, ["t"], "v < 5").filters()
        run_steps(
            target.engine.exchange.prepare("old", [(1, lagging.engine.exchange.read_changes({"t": {}}, filters))])
        )
    ship(current, target, "v < 5")
    if order == "overlapping":
        run_steps(target.engine.exchange.finish("old", True))
    elif order == "through a relay":
        for source in (current, lagging):
            ship(source, relay, "v < 5")
        ship(relay, target, "v < 5")
    else:
        ship(lagging, target, "v < 5")
    ship(hub, target, "v < 5")
    assert ids(target) == [2]


def test_a_gather_from_a_partial_and_a_whole_node_repeats_no_old_rows(start):
    partial, whole, target = map(start, range(3))
    fill(whole, 40)
    ship(whole, partial)
    evict(partial, lambda row: row[0] == 1, keeper=1)
    filters, travelled = ExchangeTables(target.session, ["t"], "v < 30").filters(), []
    for _ in range(4):
        whole.run("UPDATE t SET v = v + 1 WHERE id = 40")
        ship(whole, partial)
        travelled.append(sum(target.do("gather", ["t"], [0, 1], filters=filters).travelled.values()))
    assert travelled[2:] == [0, 0]
