"""The lag and version of members, on a simulated clock."""

import pytest

from exdbsql.cluster.features import VERSION, MemberLevels
from exdbsql.cluster.host.member_progress import MAX_PROBES, MemberProgress, Progress
from exdbsql.cluster.transport.frames import APPLIED, ASK_APPLIED, PROGRESS
from exdbsql.schema.errors import ProtocolError


def tracker(level):
    """Node 0's view of node 1, which has this level, and the frames sent to it."""
    levels, sent = MemberLevels(0, None), []
    levels.learn(1, level, ())
    return MemberProgress(0, levels, lambda node, frame: sent.append(frame) or True), sent


def test_a_node_learns_its_own_lag_and_reports_only_changes():
    progress, sent = tracker(1)
    progress.received(1, [PROGRESS, "9", 50, 50])
    progress.tick(0, 10, 10, (0, 1), [1])
    assert progress.known[0].lag_entries == 0
    progress.tick(2, 10, 10, (0, 1), [1])
    assert progress.known == {0: Progress(VERSION, 10, 40, 2), 1: Progress("9", 50, 0, 0)}
    assert sent == [[PROGRESS, VERSION, 10, 10]]
    progress.peer_up(1)
    progress.tick(3, 10, 10, (0, 1), [1])
    assert (progress.known[1], len(sent)) == (Progress(), 2)


def test_a_stalled_released_member_gets_few_probes_and_an_exact_age():
    progress, sent = tracker(0)
    progress.tick(0, 0, 0, (0, 1), [1])
    assert progress.received(1, [APPLIED, sent.pop()[1]])
    for second in range(1, 3001):
        progress.tick(second, second, second, (0, 1), [1])
    assert [frame[0] for frame in sent] == [ASK_APPLIED] * MAX_PROBES
    assert progress.known[1] == Progress("0.1.0", 0, 3000, 2999)


def test_other_frames():
    progress, _ = tracker(1)
    assert not progress.received(1, [APPLIED, 7])
    with pytest.raises(ProtocolError):
        progress.received(1, [PROGRESS, "1", None])
