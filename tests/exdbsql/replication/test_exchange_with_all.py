"""ALL in SCATTER and GATHER means every member, and CONNECTED those that are online."""

import pytest

import exdbsql
from waiting import eventually

from .. import real_nodes

SCHEMA = "CREATE DISTRIBUTED TABLE d (k int PRIMARY KEY)"


@pytest.fixture
def nodes(tmp_path):
    with real_nodes.nodes(tmp_path, [1, 1, 1], SCHEMA) as made:
        for node in (0, 1):
            made.connect(node).execute("INSERT INTO d VALUES (?)", (node,))
        yield made


def keys(con):
    return [k for (k,) in con.execute("SELECT k FROM d ORDER BY k")]


def test_all_fails_while_a_member_is_offline(nodes):
    con, other = nodes.connect(0), nodes.connect(1)
    nodes.crash(2)
    eventually(lambda: len(con.active_nodes()) == 2)
    for call in (
        lambda: con.execute("SCATTER d TO ALL"),
        lambda: con.execute("GATHER d FROM ALL"),
        con.scatter,
        con.gather,
    ):
        with pytest.raises(exdbsql.ClusterError, match="node 2 cannot be reached") as raised:
            call()
        assert "CONNECTED" in raised.value.hint and raised.value.retryable
    assert (keys(con), keys(other)) == ([0], [1])
    assert con.gather(nodes="connected").total == 1
    con.run_transaction(lambda con: con.execute("SCATTER d TO CONNECTED"))
    assert keys(con) == keys(other) == [0, 1]


def test_all_omits_a_detached_member(nodes):
    con = nodes.connect(0)
    nodes.connect(2).detach()
    eventually(lambda: len(con.execute("SHOW NODES").fetchall()) == 2)
    con.execute("GATHER d FROM ALL")
    assert keys(con) == [0, 1]
