"""The IDs that the log assigns to addresses."""

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.messages import MAX_MEMBERS
from exdbsql.cluster.core.node_ids import IdRequest, NodeIds

VOTERS = tuple(Member(i, f"db{i}:1", 1) for i in range(3))


def further(addr):
    return IdRequest(addr, 3, 3)


def test_removed_members_keep_their_ids_but_only_a_voter_gets_its_own_back():
    ids = NodeIds()
    ids.assign(further("a:1"), (*VOTERS, Member(3, "site:1", 0)), {4})
    left = VOTERS[:2]
    assert [ids.choose(further(addr), left, {4}) for addr in ("a:1", "db2:1", "site:1")] == [5, 2, 6]
    assert ids.choose(IdRequest("new:1", 2, 3), left, {4}) == 6


def test_an_assignment_ends_when_its_node_moves_or_a_site_takes_the_id():
    ids = NodeIds()
    ids.assign(further("a:1"), VOTERS, ())
    assert ids.choose(further("a:1"), (*VOTERS, Member(3, "b:1", 1)), ()) == 4
    assert ids.choose(further("a:1"), VOTERS, {3}) == 4


def test_a_full_cluster_assigns_nothing():
    assert NodeIds().choose(further("a:1"), VOTERS, range(3, MAX_MEMBERS)) is None
