"""Writes to evicted keys, equal concurrent changes, and the table parameter strict_conflicts. Node 0 is the hub."""

from contextlib import ExitStack, closing
from itertools import count

import pytest

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.engine.distributed import pieces
from exdbsql.engine.mvcc.dots import conflict_log, memory_dots
from tests.exchange_network import Network

STRICT = "strict_conflicts"
AGAIN = "INSERT INTO t VALUES (1, 7)"


@pytest.fixture(params=["memory", pytest.param("disk", marks=pytest.mark.slow)])
def start(request, tmp_path, monkeypatch):
    """The site has sent rows 1 to 9, and has evicted the odd ones. It had evicted row 0 before it inserted them."""
    monkeypatch.setattr(pieces, "PIECE_ROWS", 3)
    monkeypatch.setattr(memory_dots, "BLOCK_BITS", 2)
    network, folders = Network(), (tmp_path / str(number) for number in count())

    def open_node(node, folder):
        con = exdbsql.connect(str(folder))
        stack.callback(con.close)
        con.autocommit = True
        host = network.start(node, con.session.engine, con.session.engine.redo._log.sync)
        host.run, host.checkpoint = con.execute, con.session._database.storage.write_checkpoint
        host.session = con.session
        host.crashed = lambda: open_node(node, copy_at_one_moment(folder, next(folders)))
        return host

    def start_nodes(*parameters, nodes=2):
        hosts = [open_node(node, next(folders)) for node in range(nodes)]
        lenient = [] if STRICT in parameters else [f"{STRICT} = false"]
        listed = ", ".join((f"storage = {request.param}", *lenient, *parameters))
        for host in hosts:
            host.run(f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, v int) WITH ({listed})")
        for keys in ("0, 0", "1, 9"):
            hosts[1].run(f"INSERT INTO t SELECT generate_series({keys}), 500")
            send(hosts[1], hosts[0])
            hosts[1].do("evict", {"t": lambda row: row[0] == 0 or row[0] % 2}, [0])
        return hosts

    with ExitStack() as stack:
        yield start_nodes


def send(source, target, **options):
    return source.do("scatter", ["t"], [target.id], **options)


def logged(host):
    return host.run("SELECT rule, (losing_row -> 'v')::int, (winning_row -> 'v')::int FROM exdb_conflicts").fetchall()


def value(host, key=1):
    return host.run("SELECT max(v) FROM t WHERE id = ?", (key,)).fetchone()[0]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("statements", "result"),
    [
        ([AGAIN], 7),
        (["INSERT INTO t VALUES (1, 500)"], 500),
        ([f"{AGAIN} ON CONFLICT (id) DO NOTHING"], 7),
        ([AGAIN, "UPDATE t SET v = v + 1"], 8),
        ([AGAIN, "DELETE FROM t"], None),
        ([AGAIN, "TRUNCATE t", AGAIN], 7),
        (["UPDATE t SET id = 1, v = 7 WHERE id = 2"], 7),
        (["BEGIN", "CREATE TABLE other (a int)", AGAIN, "COMMIT"], 7),
    ],
)
def test_a_replaced_row_is_reported_once(start, statements, result, caplog):
    hub, site = start()
    for statement in statements:
        site.run(statement)
    assert send(site, hub).replaced == {("t", 0): 1}
    assert value(hub) == result
    assert "replaced 1 row of table t on node 0" in caplog.text
    site.run("UPDATE t SET v = 0")
    assert not send(site, hub).replaced and not send(hub, site).replaced
    assert logged(hub) + logged(site) == [("reinsert", 500, result)]


def test_changes_of_held_rows_and_new_keys_are_no_conflicts(start):
    hub, site = start(STRICT)
    hub.run("UPDATE t SET v = 1 WHERE id = 1")
    send(hub, site)
    site.run("DELETE FROM t WHERE id IN (2, 4)")
    site.run("INSERT INTO t VALUES (2, 2), (10, 10)")
    send(site, hub)
    site.run("UPDATE t SET v = v + 1")
    site.do("evict", {"t": None}, [0])  # only the tombstone
    site.run("INSERT INTO t VALUES (4, 4)")
    send(site, hub)
    assert [value(hub, key) for key in (1, 2, 4, 6, 10)] == [2, 3, 4, 501, 11]
    assert logged(hub) == []


@pytest.mark.parametrize("is_reversed", [False, True])
def test_a_relay_that_never_had_the_row(start, is_reversed):
    hub, site, relay = start(nodes=3)
    site.run(AGAIN)
    send(site, relay)
    relay.run("UPDATE t SET v = v + 1 WHERE id = 2")
    receiver, sender = (relay, hub) if is_reversed else (hub, relay)
    assert receiver.do("gather", ["t"], [sender.id]).replaced == {("t", receiver.id): 1}
    send(receiver, sender)
    assert (value(hub), value(relay), logged(hub) + logged(relay)) == (7, 7, [("reinsert", 500, 7)])


@pytest.mark.sampled
@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_large_commits_restarts_moves_and_migrations(start, has_checkpoint):
    def restart(host):
        if has_checkpoint:
            host.checkpoint()
        return host.crashed()

    hub, site = start()
    for host in (hub, site):
        host.engine.placement.spill_bytes = 300
    site.run("INSERT INTO t SELECT generate_series(1, 200), 6 ON CONFLICT DO NOTHING")
    site.run("UPDATE t SET v = v + 1")
    hub, site = restart(hub), restart(site)
    for action in ("SET (storage = disk)", "ALTER v TYPE bigint", "SET (storage = memory)"):
        for host in (hub, site):
            host.run(f"ALTER TABLE t {action}")
    assert send(site, hub).replaced == {("t", 0): 5}
    hub = restart(hub)
    site.do("evict", {"t": lambda row: row[0] == 200}, [0])
    site.run("UPDATE t SET v = 9")
    send(site, hub)
    assert logged(hub) == [("reinsert", 500, 7)] * 5


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("policy", "keep", "entry"),
    [
        ("error", "source", ("keep source", 500, 7)),
        ("error", "target", ("keep target", 7, 500)),
        ("newest", None, ("newest", 500, 7)),
        ("greatest(v)", None, ("greatest(v)", 7, 500)),
    ],
)
def test_strict_conflicts_follow_the_policy(start, policy, keep, entry):
    hub, site = start(STRICT, f"on_conflict = '{policy}'")
    site.run(AGAIN)
    for message in ("written after an eviction", "was changed both"):
        if keep:
            with pytest.raises(exdbsql.ConflictError, match=message):
                send(site, hub)
        send(site, hub, keep=keep)
        send(hub, site)
        assert value(hub) == value(site)
        for host in (hub, site):
            host.run("UPDATE t SET v = v - 1 WHERE id = 1")
    assert logged(hub) + logged(site) == [entry, (entry[0], entry[2] - 1, entry[2] - 1)]


@pytest.mark.sampled
@pytest.mark.parametrize(("change", "result"), [("UPDATE t SET v = v + 1", 8), ("DELETE FROM t", None)])
@pytest.mark.parametrize(("is_strict", "spill_bytes"), [(False, 1), (True, 1 << 20)])
def test_a_change_of_a_version_that_is_concurrent_with_the_evicted_one(start, change, result, is_strict, spill_bytes):
    hub, site, other = start(f"{STRICT} = {is_strict}", nodes=3)
    other.run(AGAIN)
    send(other, site)
    site.engine.placement.spill_bytes = spill_bytes
    site.run(change)
    site = site.crashed()
    assert send(site, hub, keep="target").replaced == ({} if is_strict else {("t", 0): 1})
    assert logged(hub) == [("keep target", result, 500) if is_strict else ("evicted", 500, result)]


def test_a_concurrent_version_without_a_primary_key(start):
    hub, site, other = hosts = start(nodes=3)
    for host in hosts:
        host.run("DROP TABLE t")
        host.run(f"CREATE DISTRIBUTED TABLE t (v int) WITH ({STRICT} = false)")
    other.run("INSERT INTO t VALUES (0)")
    for step in (500, 7):
        send(other, site)
        site.run("UPDATE t SET v = v + ?", (step,))
        send(site, hub)
        site.do("evict", {"t": None}, [0])
        other.run("UPDATE t SET v = 1")
    assert logged(hub) == [("evicted", 500, 8)]


def test_a_change_descends_from_the_earlier_versions_of_the_sender(start):
    hub, site, lagging = start(STRICT, nodes=3)
    for receiver in (lagging, site):
        hub.run("UPDATE t SET v = v + 1")
        send(hub, receiver)
    site.do("evict", {"t": lambda row: row[0] > 1}, [0])
    site.run("UPDATE t SET v = 7")
    for receiver in (hub, lagging):
        send(site, receiver)
        assert (value(receiver), logged(receiver)) == (7, [])


def test_a_conflict_is_resolved_by_moving_the_new_row(start):
    hub, site = start(STRICT)
    site.run(AGAIN)
    site.run("UPDATE t SET id = 10 WHERE id = 1")
    send(site, hub, keep="target")
    assert (value(hub), value(hub, 10)) == (500, 7)


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_reinsert_outside_the_filter(start, is_strict):
    hub, site = start(f"{STRICT} = {is_strict}")
    site.run(AGAIN)
    send(site, hub, filters=ExchangeTables(site.session, ["t"], "v > 100").filters())
    assert (value(hub), logged(hub)) == ((500, []) if is_strict else (None, [("reinsert", 500, None)]))


def test_a_reinsert_is_no_successor_of_a_merged_row(start):
    hub, site = start()
    for host in (hub, site):
        host.run("UPDATE t SET v = 9 WHERE id = 2")
    send(site, hub)
    site.do("evict", {"t": None}, [0])
    for statement in ("INSERT INTO t VALUES (2, 7)", "UPDATE t SET v = 6"):
        site.run(statement)
        send(site, hub)
    assert (value(hub, 2), logged(hub)) == (6, [("merge", 9, 9), ("reinsert", 9, 7)])


def test_merges_do_not_displace_losing_rows(start, monkeypatch):
    monkeypatch.setattr(conflict_log, "MAX_ENTRIES", 2)
    hub, site = start()
    site.run(AGAIN)
    for host in (hub, site):
        host.run("UPDATE t SET v = 9 WHERE id IN (2, 4, 6)")
        host.run("DELETE FROM t WHERE id = 8")
    send(site, hub)
    hub.checkpoint()
    assert logged(hub) == logged(hub.crashed()) == [("merge", 9, 9), ("merge", 9, 9), ("reinsert", 500, 7)]


def test_the_parameter_in_definitions(tmp_path):
    def strict():
        return {name for name, store in con.session.engine.tables.items() if store.definition.strict_conflicts}

    with closing(exdbsql.connect(str(tmp_path))) as con:
        con.autocommit = True
        con.execute("CREATE DISTRIBUTED TABLE p (a int PRIMARY KEY) PARTITION BY LIST (a) WITH (strict_conflicts)")
        con.execute("CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)")
        con.execute("CREATE TABLE p2 PARTITION OF p FOR VALUES IN (2) WITH (strict_conflicts = off)")
        con.execute("CREATE DISTRIBUTED TABLE c AS SELECT 1 AS a")
    with closing(exdbsql.connect(str(tmp_path))) as con:
        con.autocommit = True
        assert strict() == {"p", "p1", "c"}
        con.execute("ALTER TABLE p SET (strict_conflicts = false)")
        con.execute("ALTER TABLE c SET (on_conflict = 'newest')")
        assert strict() == {"c"}
        con.execute("ALTER TABLE p RESET (strict_conflicts)")
        assert strict() == {"p", "p1", "p2", "c"}
        for statement, message in (
            ("ALTER TABLE p SET (strict_conflicts = maybe)", "invalid value for boolean option"),
            ("CREATE TABLE r (a int) WITH (strict_conflicts)", "only to DISTRIBUTED"),
            ("CREATE MATERIALIZED VIEW m WITH (strict_conflicts) AS SELECT 1", "only to DISTRIBUTED"),
        ):
            with pytest.raises(exdbsql.ProgrammingError, match=message):
                con.execute(statement)
