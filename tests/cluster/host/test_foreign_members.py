"""The findings about members in another cluster, and how nodes pass them on."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.host import foreign_members
from exdbsql.cluster.host.member_progress import MemberProgress
from exdbsql.cluster.transport.frames import CONTROL, PROGRESS
from exdbsql.cluster.transport.handshake import Hello, check_hello, read_refusal
from exdbsql.schema.errors import ProtocolError

OURS, THEIRS = 10, 11
MEMBERS = Configuration(0, tuple(Member(node, f"db{node}:1", 1) for node in range(3)))


def hello(node, cluster):
    return Hello(node, node + 1, f"db{node}:1", 1, cluster, True, CONTROL, (), "", ())


@pytest.fixture
def pair(monkeypatch):
    """The nodes 0 and 1, which are connected."""
    monkeypatch.setattr(foreign_members, "GRACE_S", 0)
    pair = [MemberProgress(i, lambda to, frame, i=i: to > 1 or pair[to].received(i, frame) or True) for i in (0, 1)]
    for i in (0, 1):
        pair[i].received(1 - i, [PROGRESS, "9", 5, 5])
    return pair


def findings(pair, *also_connected, members=MEMBERS.members, sites=frozenset()):
    for i in (0, 1, 0, 1):
        present = {0, 1, *also_connected}
        status = SimpleNamespace(
            cluster=OURS, members=members, present=present, sites=sites, confined=set(), commit=5, applied=5
        )
        pair[i].follow_foreign(status, present - {i})
    return [one.foreign.clusters for one in pair]


def test_a_finding_spreads_and_lasts_until_the_member_has_joined(pair, caplog):
    pair[0].foreign.greeted(hello(2, THEIRS), hello(0, OURS), MEMBERS)
    assert findings(pair) == [{2: THEIRS}] * 2
    for applied, afterwards in ((0, {2: THEIRS}), (5, {})):
        for one in pair:
            one.received(2, [PROGRESS, "9", applied, applied])
        assert findings(pair, 2) == [{}, {}]
        assert findings(pair) == [afterwards] * 2
    assert [record.levelname for record in caplog.records] == ["ERROR"] * 2


def test_a_finding_ends_with_the_membership(pair):
    pair[0].foreign.greeted(hello(2, THEIRS), hello(0, OURS), MEMBERS)
    assert findings(pair) == [{2: THEIRS}] * 2
    assert findings(pair, members=MEMBERS.members[:2]) == findings(pair) == [{}, {}]


@pytest.mark.parametrize(
    "other", [hello(3, THEIRS), replace(hello(2, THEIRS), addr="elsewhere:1"), hello(2, 0), hello(2, OURS)]
)
def test_strangers_and_empty_members_are_no_finding(pair, other):
    pair[0].foreign.greeted(other, hello(0, OURS), MEMBERS)
    assert findings(pair) == [{}, {}]


@pytest.mark.parametrize(("dialled", "expected"), [(2, {2: THEIRS}), (1, {})])
def test_a_refusal_counts_if_it_comes_from_the_dialled_member(pair, dialled, expected):
    frame = check_hello(replace(hello(0, OURS), dials=dialled), hello(2, THEIRS), (), None).to_frame()
    pair[0].foreign.refused(read_refusal(frame))
    assert findings(pair) == [expected] * 2
    assert read_refusal(frame[:7]).cluster_id == 0


def test_reports_of_sites_and_malformed_ones_do_not_count(pair):
    pair[0].received(1, [PROGRESS, "9", 5, 5, None, [[2, THEIRS]]])
    assert findings(pair, sites={1}) == [{}, {}]
    with pytest.raises(ProtocolError):
        pair[0].received(1, [PROGRESS, "9", 5, 5, None, [[2, "x"]]])
