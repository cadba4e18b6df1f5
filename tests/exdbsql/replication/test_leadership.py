"""ALTER CLUSTER TRANSFER LEADERSHIP and PREFER LEADER on real nodes."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql as exdb
from exdbsql.cluster.core.health_states import FULL
from exdbsql.cluster.host import leader_transfer, operator_calls, placement, placement_costs
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

TRANSFER = "ALTER CLUSTER TRANSFER LEADERSHIP TO NODE"


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(placement, "REPORT_S", 0.1)
    monkeypatch.setattr(placement, "STEADY_S", 0.2)
    monkeypatch.setattr(placement, "FRESH_S", 0.5)
    monkeypatch.setattr(leader_transfer, "FRESH_S", 1.0)
    monkeypatch.setattr(placement_costs, "REST_S", 0.5)


def shown(made, node, name):
    with made.connect(node) as con:
        return dict(con.execute("SHOW CLUSTER").fetchall()).get(name)


def await_leader(made, node):
    eventually(lambda: all(shown(made, one, "leader") == str(node) for one in made.databases), f"node {node} leads")


def runtime_of(made, node):
    return made.node(node)._listener.runtime


def await_decisions(made, node, count=10):
    """Wait until a node has had `count` occasions to hand over."""
    own, occasions = runtime_of(made, node).placement, threading.Semaphore(0)
    look = own.look
    own.look = lambda now: (look(now), occasions.release())
    assert all(occasions.acquire(timeout=DEADLINE_S) for _ in range(count))
    del own.look


def eligible(runtime):
    fit = list(filter(runtime.replica.core.health.detector.is_fit, range(3)))
    return runtime.placement._eligible(fit, time.monotonic())


def run(con, script):
    for statement in script.split(";"):
        con.execute(statement)


def refusal(con, statement):
    with pytest.raises(exdb.Error) as caught:
        con.execute(statement)
    return caught.value.sqlstate, caught.value.message


def test_any_node_moves_the_leadership_and_locks_survive(tmp_path):
    with nodes(tmp_path, (1, 1, 1, 0)) as made:
        holder, rival = made.connect(1), made.connect(0)
        run(holder, "SET row_locks = wait; INSERT INTO t VALUES (1, 'a'); BEGIN; UPDATE t SET name = 'b'")
        for asking, target in [(0, 0), (0, 0), (0, 1), (2, 2), (3, 0), (1, 2)]:
            made.connect(asking).execute(f"{TRANSFER} {target}")
            assert shown(made, asking, "leader") == str(target)
        rival.execute("SET row_locks = wait")
        assert refusal(rival, "SELECT * FROM t FOR UPDATE NOWAIT")[0] == "55P03"
        holder.execute("COMMIT")


def test_refusals_name_the_cause(tmp_path):
    with nodes(tmp_path, (2, 1, 1, 0, 0), start=False) as made:
        for node in range(5):
            made.start(node, hub_only=node == 4)
        made.ready(*range(5))
        con = made.connect(0)
        eventually(lambda: 4 in runtime_of(made, 0).status.sites)
        for statement in (TRANSFER, "ALTER CLUSTER PREFER LEADER 0,"):
            assert refusal(con, f"{statement} 7") == ("42704", "node 7 is not a member")
            assert refusal(con, f"{statement} 3") == ("55000", "node 3 cannot lead: its rank is 0")
            assert refusal(con, f"{statement} 4") == ("55000", "node 4 cannot lead: it is a site")
            assert refusal(con, statement)[0] == "42601"
        assert shown(made, 0, "preferred leaders") is None
        made.connect(4).execute(f"{TRANSFER} 0")
        runtime_of(made, 1)._machine.storage_state = lambda: FULL
        eventually(lambda: runtime_of(made, 0).status.health[1] == FULL)
        assert refusal(con, f"{TRANSFER} 1") == ("55000", "node 1 cannot lead: it is full")
        made.crash(2)
        eventually(lambda: 2 not in runtime_of(made, 0).status.present)
        assert "it is offline" in refusal(con, f"{TRANSFER} 2")[1]
        made.connect(3).execute("ALTER CLUSTER DETACH")
        assert "a detached node cannot" in refusal(made.connect(3), f"{TRANSFER} 0")[1]
        made.crash(1)
        eventually(lambda: not runtime_of(made, 0).status.has_quorum)
        for statement in (f"{TRANSFER} 0", "ALTER CLUSTER PREFER LEADER 0"):
            pytest.raises(exdb.NoQuorumError, con.execute, statement)
    with exdb.connect() as alone:
        pytest.raises(exdb.NotClusterError, alone.execute, f"{TRANSFER} 0")


def test_a_transfer_that_does_not_happen_is_cancelled_or_fails(tmp_path, monkeypatch):
    with nodes(tmp_path, (1, 1, 1)) as made, ThreadPoolExecutor() as pool:
        con, attempted = made.connect(0), threading.Event()
        con.execute(f"{TRANSFER} 0")
        runtime_of(made, 0).replica.transfer_leadership = lambda to=None: attempted.set()
        waiting = pool.submit(refusal, con, f"{TRANSFER} 1")
        assert attempted.wait(DEADLINE_S)
        con.cancel()
        assert waiting.result()[0] == "57014"
        monkeypatch.setattr(operator_calls, "TRANSFER_S", 0.3)
        assert refusal(con, f"{TRANSFER} 1") == ("55000", "node 1 did not become the leader within 0.3 s")


@pytest.mark.slow
def test_the_first_available_preferred_node_leads(tmp_path):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as made:
        run(made.connect(0), f"{TRANSFER} 0; ALTER CLUSTER PREFER LEADER 2, 1, 2")
        await_leader(made, 2)
        made.crash(2)
        await_leader(made, 1)
        run(made.connect(0), "ALTER CLUSTER REMOVE NODE 2; CHECKPOINT")
        assert shown(made, 0, "preferred leaders") == "2 (no member), 1"
        made.crash(0)
        made.crash(1)
        for node in range(3):
            made.start(node)
        made.ready()
        await_leader(made, 2)
        eventually(lambda: {shown(made, node, "preferred leaders") for node in range(3)} == {"2, 1"})
        made.connect(1).execute("ALTER CLUSTER PREFER LEADER NONE")
        assert shown(made, 1, "preferred leaders") is None


def test_a_transfer_overrides_the_preference_for_a_while(tmp_path):
    with nodes(tmp_path, (1, 1, 1)) as made:
        run(made.connect(0), f"ALTER CLUSTER PREFER LEADER 0; {TRANSFER} 1")
        await_decisions(made, 1)
        assert shown(made, 1, "role") == "leader"
        runtime_of(made, 1).placement._hold_until -= placement.HOLD_S
        await_leader(made, 0)


@pytest.mark.parametrize("trouble", ["disk", "GIL", "link"])
def test_a_preferred_node_does_not_lead_while_it_would_be_deposed(tmp_path, monkeypatch, trouble):
    with nodes(tmp_path, (1, 1, 1)) as made:
        made.connect(0).execute(f"{TRANSFER} 0")
        preferred, leader = runtime_of(made, 2), runtime_of(made, 0)
        eventually(lambda: 2 in eligible(leader))
        with monkeypatch.context() as patch:
            if trouble == "disk":
                patch.setattr(preferred._machine, "storage_state", lambda: FULL)
            elif trouble == "GIL":
                contention = preferred.contention_transfer.contention
                patch.setattr(contention, "sample", lambda: any(contention.count(1.0) for _ in range(100)))
            else:
                patch.setattr(preferred._transport, "silences", lambda _: {1: 5.0})
            eventually(lambda: 2 not in eligible(leader), "the leader knows of the trouble")
            made.connect(0).execute("ALTER CLUSTER PREFER LEADER 2")
            await_decisions(made, 0)
            assert shown(made, 0, "role") == "leader"
        await_leader(made, 2)


def test_a_leader_that_loses_its_rank_hands_over(tmp_path):
    with nodes(tmp_path, (1, 1, 1)) as made:
        run(made.connect(0), f"ALTER CLUSTER PREFER LEADER 0, 2; {TRANSFER} 0; ALTER CLUSTER NODE 0 RANK 0")
        await_leader(made, 2)
