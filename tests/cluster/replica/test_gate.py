"""R21: the verdict on each frame, message and entry of a confined site, and the limits on what it can use up."""

from typing import get_type_hints

import msgpack
import pytest

from exdbsql.cluster.core import entries
from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.configuration import EMPTY, Configuration, Member
from exdbsql.cluster.core.entries import AppendReply, Entry, Proposal, Propose
from exdbsql.cluster.core.sites import SNAPSHOT_GRACES, START_BURST
from exdbsql.cluster.replica import deduplication
from exdbsql.cluster.replica.agreements import KEPT_SITE_VERDICTS, KEPT_VERDICTS, Agreements
from exdbsql.cluster.replica.gate import ABORT_MS, BURST_BYTES, ENTRY_COST, FRAMES_TO_SITES, MAX_UNSETTLED
from exdbsql.cluster.state_machine import Origin
from exdbsql.cluster.transport import frames

from ..replicas import Cluster, members

SITE = 1
FROM_SITE, TO_SITE, BOTH, NEITHER = (True, False), (False, True), (True, True), (False, False)


def table(verdicts):
    return {name: verdict for verdict, names in verdicts.items() for name in names.split()}


MESSAGES = table(
    {
        BOTH: "Hello",
        FROM_SITE: "Ask AppendReply HeartbeatReply SnapshotReply SnapshotRequest Propose Join ReadRequest",
        TO_SITE: "Answer Append GuardedAppend Heartbeat SnapshotChunk JoinRefused ReadReply Outcomes HealthReport",
        NEITHER: """PreVote PreVoteReply VoteRequest Vote ConfirmRequest Confirmation TimeoutNow Leave Found FoundReply
            Watermarks KnownQuorum LeaderCheck LongLeaderCheck LeaderCheckReply""",
    }
)
FRAMES = table(
    {
        BOTH: "CONSENSUS EXCHANGE PROGRESS ASK_APPLIED APPLIED",
        # The transport handles the second line itself: pings at any time, and the rest only in a handshake.
        NEITHER: """STOP GIL_CONTENTION REACH LOCKS PEER_CALL PEER_REPLY
            PING PONG PART HELLO WELCOME REFUSED AUTH DISCOVER MEMBERS""",
    }
)
ENTRIES = table({True: "verdict read_mark fence", False: "noop command config recovery meeting revoke"})
"""A command passes only if the state machine allows it."""


@pytest.fixture
def cluster():
    made = Cluster()
    made.start(0, members(1), resume_ms=500, compact_entries=16).core.sites.confined = frozenset({SITE})
    made.start(SITE, members(1, 0), hub_only=True, confined=True)
    made.run(made.all_ready)
    return made


@pytest.fixture
def hub(cluster):
    return cluster.nodes[0]


def plausible(hub, kind, **changed):
    core = hub.core
    named = {"cluster": core.cluster, "term": core.term, "incarnation": core.present[SITE]} | changed
    typed = {int: 1, bool: False, str: "normal", bytes: b"", Member: members(1, 0)[SITE], Configuration: EMPTY}
    return kind(*(named.get(name, typed.get(hint, ())) for name, hint in get_type_hints(kind).items()))


def admitted(hub, *proposals):
    return hub.gate.admit(SITE, plausible(hub, Propose, proposals=proposals)).proposals


def unlist(hub):
    hub.core.configuration = hub.core.configuration.voters


def test_each_message_has_a_verdict(hub):
    unlist(hub)
    messages = {kind.__name__: plausible(hub, kind) for kind in msg.MESSAGE_KINDS}
    gate = hub.gate
    assert {
        name: (bool(gate.admit(SITE, m)), bool(gate.outgoing([(SITE, m)]))) for name, m in messages.items()
    } == MESSAGES


def test_each_frame_has_a_verdict(hub):
    kinds = {name: kind for name, kind in vars(frames).items() if type(kind) is int and name != "MAX_BULK"}
    sent = {frames.CONSENSUS, frames.EXCHANGE, *FRAMES_TO_SITES}

    def passes(kind):
        return any(hub.gate.admit_frame(SITE, [kind, *rest]) for rest in ([], [1], [1, 1], ["1.0", 1, 1]))

    assert {name: (passes(kind), kind in sent) for name, kind in kinds.items()} == FRAMES
    assert hub.gate.admit_frame(SITE, [frames.PROGRESS, "1.0", 10**9, 1]) == [frames.PROGRESS, "1.0", 0, 1]
    assert not hub.gate.admit_frame(SITE, [frames.ASK_APPLIED, 1, 10**9])


def test_each_entry_has_a_verdict(hub):
    data = [msgpack.packb(value) for value in (0, "barrier", ["1-a", True])]
    found = {
        name.replace(" ", "_"): bool(admitted(hub, *(Proposal(kind, 1, 0, one) for one in data)))
        for kind, name in enumerate(entries.ENTRY_KINDS)
    }
    assert found == ENTRIES


@pytest.mark.parametrize(
    ("kind", "changed"),
    [
        (AppendReply, {"term": 99}),
        (AppendReply, {"match": 99}),
        (AppendReply, {"commit": 99}),
        (msg.HeartbeatReply, {"last_index": -2}),
        (msg.Hello, {"incarnation": 7}),
        (msg.Join, {"member": Member(SITE, "host:1", 1)}),
        (msg.Join, {"member": Member(0, "host:1", 0)}),
        (msg.Join, {"member": Member(SITE, "host\n:1", 0)}),
    ],
)
def test_fields_are_checked(hub, kind, changed):
    unlist(hub)
    assert hub.gate.admit(SITE, plausible(hub, kind, **changed)) is None


def test_a_member_cannot_change_its_address(hub):
    assert hub.gate.admit(SITE, plausible(hub, msg.Join, member=Member(SITE, "other:1", 0))) is None


def test_no_append_carries_a_confidential_command(hub, monkeypatch):
    monkeypatch.setattr(hub.config.confinement, "needs_snapshot", lambda site, index, data: data == b"verifier")
    batch = tuple(Entry(1, entries.COMMAND, 0, 1, 1, 0, data) for data in (b"a", b"verifier", b"b"))
    sent = hub.gate.outgoing(
        [(to, plausible(hub, entries.GuardedAppend, prev_index=0, entries=batch)) for to in (SITE, 2)]
    )
    assert [m.entries for _, m in sent] == [batch[:1], batch]


def test_proposals_are_bounded(hub):
    assert not admitted(hub, Proposal(entries.READ_MARK, MAX_UNSETTLED + 1, 0, b""))
    assert not admitted(hub, Proposal(entries.VERDICT, 1, 0, msgpack.packb(["10-a", True])))
    assert 0 < len(admitted(hub, *[Proposal(entries.READ_MARK, 1, 0, b"")] * 1000)) <= 2 * BURST_BYTES / ENTRY_COST


def test_a_site_cannot_keep_recovering(hub):
    before = hub.core.log.last_index
    for _ in range(100):
        last = hub.core.log.last_index
        hub.step(SITE, plausible(hub, AppendReply, recovering=True, success=True, match=last, commit=last))
    assert before < hub.core.log.last_index <= before + START_BURST


def test_a_site_cannot_hold_a_snapshot_open(cluster, hub):
    cluster.nodes[SITE].core._handlers[msg.SnapshotChunk] = lambda sender, chunk: None
    progress = hub.core.leading.progress[SITE]
    hub.core.leading.begin_snapshot(SITE, progress)
    cluster.run(lambda: progress.transfer is None, SNAPSHOT_GRACES * 500 + 2000)


def test_a_silent_site_does_not_cost_a_follower_its_backlog(cluster, hub):
    cluster.start(2, members(1, 0, 0)[::2])
    cluster.run(cluster.all_ready)
    for silent in (SITE, 2):
        cluster.cut.add(frozenset((0, silent)))
        for _ in range(45):
            hub.submit(b"line")
            cluster.run(for_ms=20)
    leader = hub.core.leading
    assert [bool(leader.backlog.read(leader.progress[node].match + 1)) for node in (SITE, 2)] == [False, True]


def test_the_verdicts_of_a_site_displace_only_its_own():
    agreed = Agreements()
    for number in range(KEPT_VERDICTS + 1):
        verdict = [f"1-{number}", True, True] if number else ["0-a", True]
        agreed.apply_verdict(Entry(1, entries.VERDICT, SITE if number else 0, 1, 1, 0, msgpack.packb(verdict)))
        if number == 10:
            agreed = Agreements.from_wire(agreed.to_wire())
    assert agreed.verdicts["0-a"] and len(agreed.verdicts) == 1 + KEPT_SITE_VERDICTS


@pytest.mark.parametrize("origin", [0, SITE])
def test_the_abort_of_a_site_outlasts_a_late_commit(cluster, hub, origin):
    site, verdicts = cluster.nodes[SITE], hub.applier.agreements.verdicts
    for name in ("0-a", *(f"{origin}-{number}" for number in range(KEPT_SITE_VERDICTS))):
        site.submit_verdict(name, False)
    cluster.run(for_ms=3000)
    hub.submit_verdict("0-a", True)
    cluster.run(for_ms=500)
    assert verdicts["0-a"] is False
    before = len(verdicts)
    hub.gate.traffic.clear()
    cluster.run(for_ms=2 * ABORT_MS)
    assert len(verdicts) > min(before, KEPT_SITE_VERDICTS)


def test_the_commands_of_a_site_displace_no_outcome(cluster, hub, monkeypatch):
    monkeypatch.setattr(deduplication, "KEPT_OUTCOMES", 2)
    monkeypatch.setattr(hub.config.confinement, "admit", lambda cluster, command: command)
    monkeypatch.setattr(hub.config.confinement, "admissions", lambda: {SITE: None})
    origins = []
    for node in (hub, *[cluster.nodes[SITE]] * 3):
        origins.append(Origin(node.core.id, node.config.incarnation, node.submit(b"line")))
        cluster.run(lambda: hub.applier.duplicates.settled(origins[-1]))
    assert list(map(hub.applier.duplicates.status, origins)) == ["committed", *["unknown"] * 3]
