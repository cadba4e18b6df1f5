"""An operator's changes of the member list: nodes that are gone are taken off, members get other ranks."""

import shutil
import threading
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

import exdbsql as exdb
from waiting import DEADLINE_S, eventually

from ..real_nodes import SCHEMA, free_addresses, nodes


def listed(con: exdb.Connection) -> dict[int, tuple[int, str]]:
    """Node -> (rank, state) as SHOW NODES has it."""
    return {node: (rank, state.split(" (")[0]) for node, _, rank, state, _ in con.execute("SHOW NODES").fetchall()}


def test_a_dead_node_is_taken_off_and_its_rank_leaves_the_sum(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:
        con = made.connect(0)
        made.crash(2)
        eventually(lambda: listed(con)[2] == (1, "offline"))
        con.execute("ALTER CLUSTER REMOVE NODE 2")
        assert listed(con).keys() == {0, 1}
        assert con.execute("SHOW QUORUM").fetchall()[-1][2:4] == (2, 2)
        con.execute("INSERT INTO t VALUES (1, 'still here')")
        other = made.connect(1)
        eventually(lambda: listed(other).keys() == {0, 1})


def test_a_machine_is_replaced_by_another_at_a_new_address(tmp_path: Path) -> None:
    """Once taken off, its id is free: the new machine has the id of the old, and a state folder of its own."""
    with nodes(tmp_path, (1, 1, 1)) as made:
        con = made.connect(0)
        con.execute("INSERT INTO t VALUES (1, 'kept')")
        made.crash(2)
        eventually(lambda: len(con.active_nodes()) == 2, "its end is noticed")
        con.remove_node(2)
        (made.addresses[2],) = free_addresses(1)
        made.folder = tmp_path / "new machine"
        made.start(2)
        made.ready(2)
        assert made.connect(2).execute("SELECT * FROM t").fetchall() == [(1, "kept")]
        eventually(lambda: listed(con).get(2) == (1, "active"))
        assert {n.node_id: n.addr for n in con.active_nodes()}[2] == made.addresses[2]


def test_a_node_that_was_taken_off_by_mistake_joins_again(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:
        con = made.connect(0)
        made.crash(2)
        eventually(lambda: len(con.active_nodes()) == 2, "its end is noticed")
        con.remove_node(2)
        con.execute("INSERT INTO t VALUES (1, 'meanwhile')")
        made.start(2)
        made.ready(2)
        assert made.connect(2).execute("SELECT * FROM t").fetchall() == [(1, "meanwhile")]
        eventually(lambda: listed(con).get(2) == (1, "active"))


def test_a_machine_may_also_be_replaced_without_taking_it_off(tmp_path: Path) -> None:
    """The node with the same id at a new address takes the place of the dead one; its rank never left the sum."""
    with nodes(tmp_path, (1, 1, 1)) as made:
        con = made.connect(0)
        con.execute("INSERT INTO t VALUES (1, 'kept')")
        made.crash(2)
        (made.addresses[2],) = free_addresses(1)
        made.folder = tmp_path / "new machine"
        made.start(2)
        made.ready(2)
        assert made.connect(2).execute("SELECT * FROM t").fetchall() == [(1, "kept")]
        eventually(lambda: {n.node_id: n.addr for n in con.active_nodes()}.get(2) == made.addresses[2])


def test_a_new_node_at_the_address_of_a_dead_member_stays_connected(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The others go on looking for the dead one there, and leave the new one's connections alone."""
    lost = []
    with nodes(tmp_path, (1, 1, 1), start=False) as made:
        made.start(0, notifyCallback=lambda code, node: lost.append(node.node_id) if code else None)
        for node_id in (1, 2):
            made.start(node_id)
        made.ready()
        made.crash(2)
        eventually(lambda: lost == [2], "its end is noticed")
        addresses = [made.addresses[0], made.addresses[1], "", made.addresses[2]]
        made.start(3, nodes=[exdb.ClusterNodeParams(address) for address in addresses])
        made.ready(3)
        eventually(lambda: caplog.text.count(", not node 2") or len(lost) > 1)
        assert lost == [2]


@contextmanager
def removed_while_silent(tmp_path):
    """Yield nodes 0 and 1, and node 2, which has learned of its removal."""
    goes_on = threading.Event()
    with nodes(tmp_path, (1, 1, 1, 0), start=False) as made:
        made.common = {"nwparams": {"connectInterval": 20, "keepAliveTime": 100, "keepAliveProbes": 5}}
        made.start(2, notifyCallback=lambda code, node: goes_on.wait(60) if (code, node.node_id) == (1, 3) else None)
        for node_id in (0, 1, 3):
            made.start(node_id)
        made.ready()
        made.connect(2).execute("INSERT INTO t VALUES (7, 'kept')")
        try:
            made.crash(3)
            con = made.connect(0)
            eventually(lambda: listed(con)[2] == (1, "offline"))
            con.remove_node(2)
        finally:
            goes_on.set()
        other = made.connect(2)
        eventually(lambda: dict(other.execute("SHOW CLUSTER").fetchall())["state"] == "detached")
        yield made, other


def test_a_removed_node_keeps_its_rows_from_another_cluster(tmp_path):
    with removed_while_silent(tmp_path) as (made, other):
        for node_id in (0, 1):
            made.crash(node_id)
            shutil.rmtree(tmp_path / str(node_id))
        for node_id in (0, 1):
            made.start(node_id, nodes=[exdb.ClusterNodeParams(address) for address in made.addresses[:2]])
        made.ready(0, 1)
        with pytest.raises(exdb.ClusterError, match="not the one that this node left"):
            other.attach()
        assert other.execute("SELECT * FROM t").fetchall() == [(7, "kept")]
        (saved,) = other.attach(on_local_changes="discard")
        assert "kept" in Path(saved).read_text()


def test_a_node_that_was_taken_off_while_it_was_silent_says_so_and_how_it_comes_back(tmp_path, caplog):
    with removed_while_silent(tmp_path) as (_, other):
        facts = dict(other.execute("SHOW CLUSTER").fetchall())
        assert facts["can write to replicated tables"] == "no"
        assert "ALTER CLUSTER ATTACH" in facts["why"]
        assert "node 2 leaves: it was removed from the list of members; ALTER CLUSTER ATTACH" in caplog.text
        with pytest.raises(exdb.ClusterStoppedError, match="removed from the list") as caught:
            other.execute("INSERT INTO t VALUES (1, 'x')")
        assert "ALTER CLUSTER ATTACH" in str(caught.value.hint)
        other.execute("ALTER CLUSTER ATTACH")
        other.execute("INSERT INTO t VALUES (1, 'x')")


def test_a_rank_that_was_changed_in_the_configuration_alone_is_told(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:
        assert "RANK" not in caplog.text
        made.crash(2)
        made.ranks[2] = 3
        made.start(2)
        made.ready(2)
        eventually(lambda: "node 2 has rank 1 in the cluster, but rank 3" in caplog.text)


def test_a_rank_changes_while_others_write(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1, 1)) as made:
        con = made.connect(0)
        stop = threading.Event()
        failed: list[Exception] = []

        def write() -> None:
            writer = made.connect(1)
            number = 0
            while not stop.is_set():
                number += 1
                try:
                    writer.execute("INSERT INTO t VALUES (?, 'x')", (number,))
                except exdb.Error as error:
                    failed.append(error)
                    return

        thread = threading.Thread(target=write)
        thread.start()
        for rank in (3, 0, 1):
            con.execute(f"ALTER CLUSTER NODE 2 RANK {rank}")
            assert listed(con)[2] == (rank, "active")
        stop.set()
        thread.join(30)
        assert not failed
        con.set_rank(0, 3)
        made.crash(1)
        made.crash(2)
        eventually(lambda: con.execute("SHOW QUORUM").fetchall()[-1][2:4] == (5, 3))
        con.execute("INSERT INTO t VALUES (-1, 'alone, with rank 3 of 5')")


def test_refusals_name_what_is_wrong(tmp_path: Path) -> None:
    with nodes(tmp_path, (2, 1, 1)) as made:
        con = made.connect(0)

        def refused(statement: str) -> exdb.ClusterError:
            with pytest.raises(exdb.ClusterError) as caught:
                con.execute(statement)
            return caught.value

        error = refused("ALTER CLUSTER REMOVE NODE 7")
        assert (error.sqlstate, error.message, error.hint) == (
            "42704",
            "node 7 is not a member",
            "The members are 0, 1, 2.",
        )
        assert refused("ALTER CLUSTER NODE 7 RANK 1").sqlstate == "42704"
        assert refused("ALTER CLUSTER REMOVE NODE 0").message == "node 0 is this node"
        error = refused("ALTER CLUSTER REMOVE NODE 1")
        assert error.message == f"node 1 at {made.addresses[1]} is connected" and "DETACH" in str(error.hint)
        error = refused("ALTER CLUSTER NODE 1 RANK 1000001")
        assert isinstance(error, exdb.InvalidParameterError) and "rank: 1000001" in error.message
        assert isinstance(refused("ALTER CLUSTER NODE 1 RANK -1"), exdb.InvalidParameterError)
        made.crash(2)
        eventually(lambda: listed(con)[2][1] == "offline")
        error = refused("ALTER CLUSTER NODE 2 RANK 3")
        assert error.message == "this would leave no quorum"
        assert error.detail == "The ranks present would be 3 of 6; more than half is needed."
        con.execute("ALTER CLUSTER NODE 2 RANK 1")  # the rank that it has
        made.crash(1)
        eventually(lambda: not con.execute("SHOW QUORUM").fetchall()[-1][4].startswith("quorum"))
        assert isinstance(refused("ALTER CLUSTER REMOVE NODE 1"), exdb.NoQuorumError)
        with pytest.raises(exdb.ProgrammingError, match="REMOVE NODE"):
            con.execute("ALTER CLUSTER DROP NODE 1")
    with exdb.connect() as alone, pytest.raises(exdb.NotClusterError):
        alone.execute("ALTER CLUSTER REMOVE NODE 1")


def test_a_node_that_still_recovers_is_not_said_to_write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Operators wait for that before they restart the next node: the ranks alone are there sooner (R6)."""
    with nodes(tmp_path, (1,)) as made:
        con = made.connect(0)
        node = made.node(0)
        assert dict(con.execute("SHOW CLUSTER").fetchall())["can write to replicated tables"] == "yes"
        recovering = replace(node.cluster_state(), state="recovering")
        monkeypatch.setattr(node, "cluster_state", lambda: recovering)
        assert dict(con.execute("SHOW CLUSTER").fetchall())["can write to replicated tables"] == "no"


@pytest.mark.parametrize("is_disk", [False, True])
def test_the_first_node_of_a_cluster_that_grew_comes_back_to_it(tmp_path: Path, is_disk: bool) -> None:
    """Its list names nobody but itself. It is off the member list when it starts again: taken off while it was down, or detached."""
    with nodes(tmp_path, (1, 1, 1), is_disk=is_disk, start=False) as made:
        alone = [exdb.ClusterNodeParams(made.addresses[0])]
        made.start(0, nodes=alone)
        made.ready(0)
        for node_id in (1, 2):
            made.start(node_id)
            made.ready(node_id)
        con = made.connect(1)
        made.crash(0)
        eventually(lambda: len(con.active_nodes()) == 2, "its end is noticed")
        con.remove_node(0)
        for value in (1, 2):
            con.execute("INSERT INTO t VALUES (?, 'meanwhile')", (value,))
            made.start(0, nodes=alone)
            made.ready(0)
            with made.connect(0) as first:
                assert first.execute("SELECT count(*) FROM t").fetchall() == [(value,)]
                first.detach()
            made.crash(0)


def test_the_first_node_founds_again_when_nobody_has_a_cluster_any_more(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1), start=False) as made:
        alone = [exdb.ClusterNodeParams(made.addresses[0])]
        made.start(0, nodes=alone)
        made.ready(0)
        made.start(1)
        made.ready(1)
        made.connect(0).detach()
        made.connect(1).stop()
        for node_id in (0, 1):
            made.crash(node_id)
        made.start(0, nodes=alone)
        with made.connect(0) as con:
            eventually(lambda: "not heard of: node 1" in dict(con.execute("SHOW CLUSTER").fetchall())["waits for"])
        made.start(1)
        made.ready()


def test_who_left_a_cluster_that_is_gone_may_go_on_alone_and_keeps_the_rows_in_a_file(tmp_path: Path) -> None:
    with nodes(tmp_path, (1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO t VALUES (1, 'the only copy')")
            con.detach()
        for node_id in (0, 1):
            made.crash(node_id)
        made.start(0, nodes=[exdb.ClusterNodeParams(made.addresses[0])])
        with made.connect(0) as con:
            eventually(
                lambda: "left; not heard of: node 1" in dict(con.execute("SHOW CLUSTER").fetchall())["waits for"]
            )
            con.execute("ALTER CLUSTER FORCE RECOVERY")
            made.ready(0)
            (saved,) = (tmp_path / "0").glob("discarded-rows-*.sql")
            con.execute(saved.read_text())
            assert con.execute("SELECT * FROM t").fetchall() == [(1, "the only copy")]


@pytest.mark.parametrize("is_disk", [False, True])
def test_a_node_that_starts_with_nothing_may_have_the_newer_schema_file(tmp_path: Path, is_disk: bool) -> None:
    """Rows from before a change of their table are there too, however short the log is."""
    newer = SCHEMA.replace("name text", "name text, more integer DEFAULT 4")
    with nodes(tmp_path, (1, 1, 1), is_disk=is_disk) as made:
        con = made.connect(0)
        con.execute("INSERT INTO t VALUES (1, 'before')")
        con.execute("ALTER TABLE t ADD COLUMN more integer DEFAULT 4")
        for node_id in (2, 1, 0):
            made.crash(node_id)
            shutil.rmtree(tmp_path / str(node_id)) if not is_disk or node_id == 2 else None
            made.start(node_id, schema=newer)
            made.ready(node_id)
            with made.connect(node_id) as other:
                assert other.execute("SELECT * FROM t").fetchall() == [(1, "before", 4)]


def waits_for(con: exdb.Connection) -> str:
    """What a node waits for, as SHOW CLUSTER has it."""
    return str(dict(con.execute("SHOW CLUSTER").fetchall())["waits for"])


def test_who_has_not_come_to_a_barrier_is_named(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        entered = threading.Thread(target=made.connect(0).barrier)
        entered.start()
        for con in (a, b):
            eventually(lambda con=con: waits_for(con) == "barrier() to be called at node 1, as elsewhere")
        b.barrier()
        entered.join(DEADLINE_S)
        eventually(lambda: waits_for(a) == waits_for(b) == "nothing")
