"""How many more voters may fail."""

from itertools import combinations, product
from types import SimpleNamespace

import pytest

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.quorum import QuorumRule
from exdbsql.cluster.replica.advice import Contact
from exdbsql.cluster.transport.tcp import TcpTransport
from exdbsql.monitoring.cluster_status import available_nodes, spare_voters
from exdbsql.monitoring.status import database_status
from exdbsql.sharing import turns
from tests.exdbsql.real_nodes import nodes
from waiting import eventually


def members(ranks):
    return tuple(Member(node_id, "", rank) for node_id, rank in enumerate(ranks))


def subsets(ids):
    return [set(some) for size in range(len(ids) + 1) for some in combinations(ids, size)]


@pytest.mark.parametrize("outgoing", [None, (1, 1, 1), (3, 0, 1, 1)])
def test_the_figure_agrees_with_the_quorum_rule(outgoing):
    for ranks, available in product(product((0, 1, 3), repeat=4), subsets(range(4))):
        lists = Configuration(1, members(ranks), outgoing and members(outgoing))
        fatal = [len(failed) for failed in subsets(available) if not QuorumRule(0).is_quorum(lists, available - failed)]
        status = SimpleNamespace(members=lists.members, outgoing=lists.outgoing, asks_application=False)
        assert spare_voters(status, available) == min(fatal) - 1, (ranks, available)


def test_sick_silent_and_recovering_voters_have_failed_already():
    health = dict(enumerate(("healthy", "full", "slow", "catching up", "damaged", "stalled", "healthy", "healthy")))
    status = SimpleNamespace(node_id=0, phase="normal", without_memory={6}, contact=Contact(frozenset({7}), {}))
    assert available_nodes(status, health) == {0, 1, 2}
    status.phase = "recovering"
    assert available_nodes(status, health) == {1, 2}


def tolerated(made):
    return database_status(made.databases[0]).cluster.quorum.tolerated_failures


def shown(made):
    with made.connect(0) as con:
        return dict(con.execute("SHOW CLUSTER"))


@pytest.mark.slow
def test_a_cluster_that_shrinks_names_the_voters_to_remove(tmp_path):
    with nodes(tmp_path, [1, 1, 1, 1, 1, 0]) as made:
        eventually(lambda: tolerated(made) == 2)
        for node in (5, 4, 3):
            made.crash(node)
        eventually(lambda: len(database_status(made.databases[0]).warnings) == 2)
        made.ready(0, 1, 2)
        facts = shown(made)
        assert facts["voters that may fail"] == "0"
        for node, warning in zip((3, 4), facts["warnings"].splitlines(), strict=True):
            assert made.addresses[node] in warning and warning.endswith(f"run ALTER CLUSTER REMOVE NODE {node}.")
            with made.connect(0) as con:
                con.execute(warning.rpartition("run ")[2].removesuffix("."))
        eventually(lambda: tolerated(made) == 1 and "warnings" not in shown(made))

        made.crash(1)
        made.crash(2)
        eventually(lambda: not database_status(made.databases[0]).cluster.quorum.has_quorum)
        assert (tolerated(made), database_status(made.databases[0]).warnings) == (0, ())


@pytest.mark.slow
@pytest.mark.parametrize(("callback", "expected"), [(None, 0), (lambda *others: True, None)])
def test_a_single_node_has_no_warning(tmp_path, callback, expected):
    with nodes(tmp_path, [1], quorumCallback=callback) as made:
        assert tolerated(made) == expected and "warnings" not in shown(made)


@pytest.mark.slow
def test_silent_voters_leave_the_reported_quorum_but_end_no_wait(tmp_path, monkeypatch):
    with nodes(tmp_path, [1, 1, 1]) as made:
        made.ready(0, 1, 2)
        database = made.databases[0]
        node = database.replication.node
        own = node._runtime._transport
        monkeypatch.setattr(TcpTransport, "silences", lambda one, _: {1: 3.0, 2: 3.0} if one is own else {})
        eventually(lambda: not node.quorum_report().has_quorum)
        assert database_status(database).cluster.verdict.writes == "delayed"
        assert turns._may_be_needed(node) and not turns._has_quorum_without(node)
