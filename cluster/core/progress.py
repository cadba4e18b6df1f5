"""The leader's replication state for one follower, which is in one of three modes.

- probe: one Append at a time, to find where the logs match.
- replicate: Appends are pipelined, up to a limit.
- snapshot: the follower needs compacted entries, so it first receives a snapshot, a few chunks at a time.

The retransmission timeout and the windows grow with the round trip (round_trips.py), and the timeout doubles each time.
Large Appends use a bulk connection. Later ones follow on it until those are acknowledged, which preserves order. During
commits, a snapshot gets about 20 chunks or 384 KiB per tick.

No timeout suits a large transfer on a thin link, where each duplicate would delay the rest. The leader therefore
resends at most `RESEND_BYTES` on a timeout. Behind more data it sends an empty Append or chunk, and resends only what
the answer shows to be missing.
"""

from collections.abc import Iterator
from dataclasses import field
from typing import Final

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

PROBE, REPLICATE, SNAPSHOT = "probe", "replicate", "snapshot"
LARGE_IN_FLIGHT: Final = 8
"""So many pieces of a snapshot, or Appends, are on their way to a node at most where each is as large as may be."""

SMALL_IN_FLIGHT: Final = 64
"""The same for pieces that are small together."""

SMALL_BYTES: Final = 256 * 1024
"""So much may wait for acknowledgement where pieces count as small."""

RESEND_BYTES: Final = 64 * 1024
"""The most data that is sent without knowing that the follower needs it."""

MAX_RESEND_HEARTBEATS: Final = 32
"""For how many heartbeats at most a node may say nothing of what it was sent, before that is sent again."""


@lazy_dataclass()
class Transfer:
    """A snapshot on its way to one node: pieces are made as they are wanted, and kept until acknowledged."""

    log_index: int
    term: int
    pieces: Iterator[bytes]
    wanted: int = 0
    made: int = 0
    sent: int = 0
    kept: dict[int, bytes] = field(default_factory=dict)
    kept_bytes: int = 0
    made_bytes: int = 0
    total: int | None = None
    began_ms: int = 0
    spent_bytes: int = 0
    """What the pieces count for that were sent since the last tick."""
    asked: int = -1
    """The highest number that the receiver has asked for since pieces were last sent again; -1: it has said nothing."""
    queries: list[int] = field(default_factory=list)
    """For each unanswered empty chunk, the number of pieces that were sent before it."""

    def shows_loss(self, wanted: int) -> bool:
        """Whether an answer acknowledges nothing new, although an empty chunk has followed the missing piece."""
        self.queries = [sent for sent in self.queries if sent >= wanted]
        return wanted <= self.wanted and bool(self.queries) and self.queries.pop(0) > wanted

    def acknowledge(self, wanted: int) -> None:
        """The receiver has everything below `wanted`. An older answer may come behind a newer one.

        The last piece is kept all the same: only who has taken the whole snapshot needs it no more, and says so.
        """
        self.asked = max(self.asked, wanted)
        wanted = min(wanted, self.made - 1)
        for number in range(self.wanted, wanted):
            self.kept_bytes -= len(self.kept.pop(number))
        self.wanted = max(self.wanted, wanted)
        self.sent = max(self.sent, self.wanted)

    def rewind(self) -> bool:
        """Send again from the first piece that is not acknowledged; False where the receiver lacks one that was, and is
        not kept.
        """
        is_lost = 0 <= self.asked < self.wanted
        self.sent, self.asked, self.queries = self.wanted, -1, []
        return not is_lost

    def next_piece(self, windows: int = 1) -> tuple[int, bytes, bool] | None:
        """(number, data, whether it is the last) of the piece to send now, or None."""
        most = windows * SMALL_IN_FLIGHT if self.kept_bytes < windows * SMALL_BYTES else LARGE_IN_FLIGHT
        if self.sent >= self.wanted + most:
            return None
        # One piece is made ahead, so that the last one is known as such.
        while self.total is None and self.made < self.sent + 2:
            piece = next(self.pieces, None)
            if piece is None:
                self.total = self.made
            else:
                self.kept[self.made] = piece
                self.kept_bytes += len(piece)
                self.made_bytes += len(piece)
                self.made += 1
        if self.sent not in self.kept:
            return None
        number = self.sent
        self.sent += 1
        return number, self.kept[number], self.total is not None and number == self.total - 1


@lazy_dataclass()
class Progress:
    """One follower, as its leader sees it.

    Attributes:
        incarnation: the start of the node that these facts are about (R6 c); 0 while none was heard of.
        match: its log equals the leader's up to here.
        next: index of the entry to send next.
        commit: what it last said to know as committed.
        heard_ms: when it last answered in this term; -1 for never.
        mark: index of the last RECOVERY entry that the leader appended for it, 0 for none.
        is_far_behind: the last Append was as large as may be, and there is more.
        moved_ms: when `match`, `commit` or its snapshot last moved, or nothing was on its way.
        resend_heartbeats: for how many heartbeats nothing may move, with something on its way, before that is taken for
            lost.
        taken_bytes: size of the last snapshot that it has taken.
        windows: `RoundTrips.windows` at its last answer to a heartbeat.
    """

    next: int
    incarnation: int = 0
    recovering: bool = False
    state: str = PROBE
    match: int = 0
    commit: int = 0
    inflight: int = 0
    waiting: bool = False
    sent_commit: int = -1
    heard_ms: int = -1
    mark: int = 0
    is_far_behind: bool = False
    moved_ms: int = 0
    resend_heartbeats: int = 1
    transfer: Transfer | None = None
    taken_bytes: int = 0
    windows: int = 1

    def restart(self, incarnation: int, next_index: int) -> None:
        """Probe the log of a new incarnation, which may have lost all entries (R6 c)."""
        self.incarnation = incarnation
        self.match = self.commit = self.mark = self.taken_bytes = 0
        self.next = next_index
        self.probe()

    def probe(self) -> None:
        """Something was lost or refused: find out again where the logs agree."""
        self.state = PROBE
        self.transfer = None
        self.inflight = 0
        self.waiting = False
        self.sent_commit = -1
        self.next = max(self.next, self.match + 1)
        self.is_far_behind = False

    def snapshot_bytes(self) -> int:
        """The snapshot bytes sent to this follower while it is far behind, otherwise 0."""
        if self.transfer is not None:
            return self.transfer.made_bytes
        return self.taken_bytes if self.state == PROBE or self.is_far_behind else 0

    def owes_answer(self) -> bool:
        """Whether any data sent to the follower is unacknowledged."""
        if self.transfer is not None:
            return self.transfer.wanted < self.transfer.sent
        return self.waiting or self.match < self.next - 1 or self.commit < self.sent_commit

    def has_lost(self, now_ms: int, heartbeat_ms: int, allowance_ms: int) -> bool:
        """Whether to resend the data in flight. Called when the follower answers.

        It need not be lost. A follower that applies large entries reads nothing meanwhile, and then answers several
        heartbeats before the next entries; to send those again would keep it busy for longer. So the timeout grows each
        time, until it has answered all.
        """
        if now_ms - self.moved_ms < self.resend_heartbeats * heartbeat_ms + allowance_ms:
            return False
        self.resend_heartbeats = min(2 * self.resend_heartbeats, MAX_RESEND_HEARTBEATS)
        self.moved_ms = now_ms
        return True
