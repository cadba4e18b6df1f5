"""The lag and version of members, on a simulated clock."""

import pytest

from exdbsql.cluster.features import VERSION
from exdbsql.cluster.host.member_progress import MemberProgress, Progress
from exdbsql.cluster.transport.frames import PROGRESS
from exdbsql.schema.errors import ProtocolError


def tracker():
    """Node 0's view of node 1, and the frames sent to it."""
    sent = []
    return MemberProgress(0, lambda node, frame: sent.append(frame) or True), sent


def test_a_node_learns_its_own_lag_and_reports_only_changes():
    progress, sent = tracker()
    progress.received(1, [PROGRESS, "9", 50, 50])
    progress.tick(0, 10, 10, (0, 1), [1])
    assert progress.known[0].lag_entries == 0
    progress.tick(2, 10, 10, (0, 1), [1])
    assert progress.known == {0: Progress(VERSION, 10, 40, 2), 1: Progress("9", 50, 0, 0)}
    assert sent == [[PROGRESS, VERSION, 10, 10]]
    progress.peer_up(1)
    progress.tick(3, 10, 10, (0, 1), [1])
    assert (progress.known[1], len(sent)) == (Progress(), 2)


def test_a_stalled_member_has_an_exact_age():
    progress, _ = tracker()
    progress.received(1, [PROGRESS, "9", 0, 0])
    for second in range(3001):
        progress.tick(second, second, second, (0, 1), [1])
    assert progress.known[1] == Progress("9", 0, 3000, 2999)


def test_a_malformed_report():
    progress, _ = tracker()
    with pytest.raises(ProtocolError):
        progress.received(1, [PROGRESS, "1", None])
