"""Shows the other nodes that this one is alive while its state machine holds up the replica.

The replica's clock stands still meanwhile, so this node suspects no other. A leader repeats its heartbeat, a follower
its reply, and both ping their connections. These messages grant no lease and acknowledge no entry. A node that only
waits for its log's disk sends none, so a leader with a hung disk is still replaced.
"""

import asyncio
from typing import Final

from exdbsql.cluster.core.entries import GuardedAppend
from exdbsql.cluster.core.message_codec import to_wire
from exdbsql.cluster.core.messages import Heartbeat, HeartbeatReply, Message
from exdbsql.cluster.core.phases import IN_CLUSTER, LEADER, RECOVERING
from exdbsql.cluster.core.progress import REPLICATE
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.host.hosted_machine import HostedMachine
from exdbsql.cluster.threads.strand import PULSE_S
from exdbsql.cluster.transport.frames import CONSENSUS
from exdbsql.cluster.transport.tcp import TcpTransport

PULSES_PER_PING: Final = 4


def signs_of_life(core: Core) -> list[tuple[int, Message]]:
    """Return the messages that keep the leader in office, with their receivers."""
    if core.role == LEADER:
        return [(node_id, Heartbeat(core.cluster, core.term)) for node_id in core.leading.progress]
    if core.leader is None or core.phase not in IN_CLUSTER:
        return []
    reply = HeartbeatReply(core.cluster, core.term, core.incarnation, core.phase == RECOVERING, core.log.last_index)
    return [(core.leader, reply)]


def withheld_commits(core: Core) -> list[tuple[int, Message]]:
    """Return the Appends that a lazy leader owes, so that its followers apply a long entry at the same time."""
    messages: list[tuple[int, Message]] = []
    for node_id, progress in core.leading.progress.items():
        if progress.state != REPLICATE:  # It may need a snapshot, even if the log still has its first entry.
            continue
        previous = min(progress.next - 1, core.commit)
        if progress.sent_commit < core.commit and (term := core.log.term_at(previous)) is not None:
            entries = core.log.batch(previous + 1, core.commit - previous, core.config.max_append_bytes)
            leader = core.begun.get(term, 0)
            messages.append(
                (node_id, GuardedAppend(core.cluster, core.term, previous, term, entries, core.commit, leader))
            )
    return messages


class KeepAlive:
    """Watches one runtime's replica from its event loop, outside the strand. It changes nothing in the replica."""

    def __init__(self, core: Core, machine: HostedMachine, transport: TcpTransport) -> None:
        self._core, self._machine, self._transport = core, machine, transport
        self._seen_ms = self._pulses = 0
        self._timer = asyncio.get_running_loop().call_later(PULSE_S, self._ring)
        machine.strand.pulse = self.pulse

    def _ring(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(PULSE_S, self._ring)
        self.pulse()

    def pulse(self) -> None:
        """Send signs of life if the state machine has kept the replica from ticking since the last call."""
        core, transport = self._core, self._transport
        if core.now != self._seen_ms:
            self._seen_ms, self._pulses = core.now, 0
        elif self._machine.is_working or self._machine.is_locked():
            for node_id, message in signs_of_life(core) + ([] if self._pulses else withheld_commits(core)):
                transport.send(node_id, [CONSENSUS, to_wire(message)], may_drop=True)
            if self._pulses % PULSES_PER_PING == 0:
                transport.ping_all()
            transport.turn.flush()
            self._pulses += 1

    def close(self) -> None:
        """Stop watching."""
        self._timer.cancel()
        self._machine.strand.pulse = lambda: None
