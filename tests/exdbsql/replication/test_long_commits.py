"""A commit that keeps the commit lock for seconds costs no node its health, its leadership (R19) or its memory."""

import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from exdbsql import OperationalError
from exdbsql.cluster.core.health import Health
from exdbsql.cluster.threads.strand import WATCHDOG_TICK_S
from exdbsql.engine.bulk import costs
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.replication.large import peer_builds
from waiting import DEADLINE_S

from ..real_nodes import nodes

pytestmark = [pytest.mark.slow, pytest.mark.memory_store]


@pytest.fixture(autouse=True)
def few_rows_are_long(monkeypatch):
    monkeypatch.setattr(costs, "MOST_ON_DISK", 100)
    monkeypatch.setattr(costs, "LONG_COMMIT", 100)
    monkeypatch.setattr(peer_builds, "SILENCE_S", DEADLINE_S)


def prolong_next_commit(made, node_id, table):
    """Let it compute until the node has sent heartbeats for longer than its stall timeout. Return an event for its start."""
    engine, strand = made.databases[node_id].engine, made.node(node_id)._machine.strand
    publish, tick, begun, ticks = engine.publish, strand.watchdog_tick, threading.Event(), threading.Semaphore(0)
    stall_ms = tick.__self__._ready_loop.replica.core.config.stall_ms

    def prolonged(changes, *arguments, **options):
        if any(store.name == table and type(writes) is dict for store, writes in changes):
            strand.watchdog_tick = lambda: tick() or ticks.release()
            begun.set()
            for _ in range(int(1.1 * stall_ms / 1000 / WATCHDOG_TICK_S)):
                assert ticks.acquire(timeout=DEADLINE_S), "the node is silent"
                sum(range(500_000))
        publish(changes, *arguments, **options)

    engine.publish = prolonged
    return begun


@pytest.mark.parametrize(("table", "origin", "slow"), [("t", 1, 0), ("t", 0, 1), ("l", 0, 0)])
def test_no_node_falls_sick_and_the_leader_stays(tmp_path, monkeypatch, table, origin, slow):
    """`origin` and `slow` count from the leader."""
    with nodes(tmp_path, ranks=(1, 1, 1)) as made, ThreadPoolExecutor() as threads:
        made.connect(0).execute("CREATE TABLE other (n int)")
        made.databases[0].replication.wait_applied_everywhere()
        before, sick, adopt = made.node(0).status(), {}, Health.adopt
        monkeypatch.setattr(Health, "adopt", lambda health, found: sick.update(found) or adopt(health, found))
        origin, slow, third = ((before.leader + offset) % 3 for offset in (origin, slow, 2))
        begun = prolong_next_commit(made, slow, table)
        load = threads.submit(made.connect(origin).execute, f"INSERT INTO {table} SELECT generate_series(1, 200)")
        assert begun.wait(DEADLINE_S)
        made.connect(third).execute("INSERT INTO other VALUES (1)")
        load.result()
        made.databases[third].replication.wait_applied_everywhere()
        assert made.connect(slow).execute(f"SELECT count(*) FROM {table}, other").fetchone() == (200,)
        assert {made.node(one).status().term for one in range(3)} == {before.term}
        assert not sick


@pytest.mark.rocksdb
def test_one_step_needs_room_on_every_member(tmp_path, monkeypatch):
    spilled, spill = [], costs.spill_table
    monkeypatch.setattr(costs, "spill_table", lambda txn, store: spilled.append(store.name) or spill(txn, store))
    with nodes(tmp_path, ranks=(1, 0), is_disk=True) as made:
        con, engine, service = made.connect(0), made.databases[1].engine, made.databases[1].replication._builds

        def is_prepared(text):
            spilled.clear()
            con.execute(text)
            made.databases[0].replication.wait_applied_everywhere()
            return bool(spilled)

        assert not is_prepared("INSERT INTO t SELECT generate_series(1, 200)")
        unanswered = service, "answer", service._fallback.answer
        for lack in (engine.placement, "spill_bytes", 100), (engine.memory, "allowed_growth", 0), unanswered:
            with monkeypatch.context() as patch:
                patch.setattr(*lack)
                assert is_prepared("UPDATE t SET name = 'a'"), lack
        assert not is_prepared("UPDATE t SET name = 'b'")
        engine.placement.move_to_disk(engine.tables["t"])
        assert is_prepared("UPDATE t SET name = 'c'")
        assert not is_prepared("CREATE TABLE fits AS TABLE t")
        engine.placement.settings = StorageSettings(budget=1000)
        assert is_prepared("CREATE TABLE exceeds AS TABLE t")
        made.crash(1)
        assert is_prepared("UPDATE fits SET name = 'd'")
        assert not is_prepared("INSERT INTO l SELECT id FROM t")


def test_the_wait_for_a_silent_member_can_be_cancelled(tmp_path, monkeypatch):
    with nodes(tmp_path, ranks=(1, 0)) as made, monkeypatch.context() as patch:
        con, send = made.connect(0), made.node(0).send_to_peer

        def cancel_instead(node_id, arguments):
            if arguments[0] != peer_builds._ROOM:
                return send(node_id, arguments)
            con.session.cancellation.cancel()
            return Mock(wait=Mock(side_effect=[False]))  # A second wait fails the test.

        patch.setattr(made.node(0), "send_to_peer", cancel_instead)
        with pytest.raises(OperationalError, match="canceling statement"):
            con.execute("INSERT INTO t SELECT generate_series(1, 200)")
        assert con.execute("SELECT count(*) FROM t").fetchone() == (0,)
