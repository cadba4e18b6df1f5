"""Sends the parts of this node's large commits through the log, and discards abandoned stages (R17).

The origin waits for the healthy members after every `LAG_PARTS` parts, and after each part once other transactions have
committed. It waits for sites at the same points, but only for a limited time (:mod:`.site_lag`).
"""

import secrets
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from time import monotonic
from typing import Any, Final, Protocol

from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large.early_data import Sending
from exdbsql.replication.large.large_rows import check_rows, in_pieces, row_limit
from exdbsql.replication.large.site_lag import LAG_S, SiteLag
from exdbsql.replication.large.staged_rows import OutgoingRows
from exdbsql.replication.large.stages import DISCARD, JOIN, PART, Stages, discarded_conflict, staging_command
from exdbsql.schema.errors import ClusterError, CommitOutcomeUnknownError, Error, NoQuorumError
from exdbsql.schema.threads.preemption import blocking, give_way

ENTRY_BYTES: Final = 4 << 20
"""A longer command travels in parts of `PART_BYTES`."""
PART_BYTES: Final = 256 << 10

WAITING_PARTS: Final = 2
"""Other commits queue behind at most this many parts of one stage."""

LAG_PARTS: Final = 16
"""After so many parts, the origin waits for the slowest member, which could otherwise need a snapshot."""

ABANDONED_S: Final = 60.0
"""A stage is discarded when its origin has been disconnected from the leader for this long."""

POLL_S: Final = 0.05


class AppliedLog(Protocol):
    """What a sender needs of its node's state machine."""

    stages: Stages
    own_stages: dict[bytes, bytes]

    @property
    def position(self) -> int:
        """The log position of the last applied commit or part."""


class StageSender:
    """The origin's side of all stages. `node` must be set to the cluster node whose state machine is `log`."""

    def __init__(self, log: AppliedLog) -> None:
        self.node: Any = None
        self._log = log
        self._seen: dict[bytes, float] = {}
        """By stage, when its origin was last known to be connected."""
        self._discarding: Sending | None = None

    def send_rows(self, token: bytes, transaction: Transaction, rows: OutgoingRows) -> None:
        """Stage the rows of a transaction, and show the progress. See `_send`."""
        builds, total = transaction.own_builds(), sum(map(len, rows.tables.values()))

        def check() -> None:
            builds.job.report("sending rows", rows.sent_rows, total)
            builds.keep_alive()
            give_way()

        for writes in rows.tables.values():
            check_rows(writes, row_limit(transaction._database))
        rows.stage = self._send(token, in_pieces(rows.parts()), check, sites := SiteLag(self.node))
        sites.wait()  # A site that has not seen the stage cannot begin its preparation.
        builds.elapsed_s += sites.worked_s
        builds.site_waits_s += sites.waited_s

    def _send(
        self, token: bytes, parts: Iterable[bytes], check: Callable[[], None], sites: SiteLag
    ) -> tuple[bytes, int]:
        """Append parts to a new stage, and return its id and their number. It stays open until `release`.

        Args:
            token: identifies the commit.
            parts: in the order of their numbers.
            check: called before each part and during waits. It raises an error to cancel the commit.
            sites: limits and records the waits for sites.

        Raises:
            ConflictError: the stage was discarded.
            NoQuorumError, ClusterStoppedError: a part was not committed.
        """
        stage_id, count, waiting = secrets.token_bytes(16), 0, deque[Sending]()
        self._log.own_stages[stage_id], position = token, self._log.position
        for number, data in enumerate(parts):
            check()
            waiting.append(self.node.send_ahead(staging_command(PART, stage_id, number, data)))
            count += 1
            if number == 0 or len(waiting) == WAITING_PARTS:
                self._wait(stage_id, waiting.popleft(), check)
            # The commits of a member's clients also queue behind the parts that it has yet to apply.
            if self._log.position != position or count % LAG_PARTS == 0:
                status = self.node.status()
                members = status.awaited if count % LAG_PARTS else status.present
                with suppress(ClusterError), blocking():
                    self.node.wait_applied_everywhere(LAG_S, members - status.sites)
                sites.wait()
        for sending in waiting:
            self._wait(stage_id, sending, check)
        return stage_id, count

    def _wait(self, stage_id: bytes, sending: Sending, check: Callable[[], None]) -> None:
        with blocking():
            while not sending.wait(POLL_S):
                check()
        if isinstance(sending.result, CommitOutcomeUnknownError):  # that of the transaction is known
            raise NoQuorumError("the cluster did not confirm the rows of this transaction, so it was rolled back")
        if isinstance(sending.result, Error):
            raise sending.result
        if stage_id not in self._log.stages.by_id:
            raise discarded_conflict()

    def shorten(self, token: bytes, command: bytes) -> bytes:
        """Stage a long command, and return the short one that applies it. See `_send`."""
        return staging_command(JOIN, *self._send(token, slices_of(command), lambda: None, SiteLag(self.node)))

    def release(self, token: bytes) -> None:
        """Leave the stages of a finished commit to `discard_abandoned`, unless its entry has closed them."""
        for stage_id, owner in self._log.own_stages.copy().items():
            if owner == token:
                del self._log.own_stages[stage_id]

    def discard_abandoned(self) -> None:
        """Propose to discard a stage that no commit will use. The node's strand calls this periodically."""
        stages, now = self._log.stages.by_id, monotonic()
        self._seen = {stage_id: self._seen.get(stage_id, now) for stage_id in stages}
        if not stages or not (self._discarding is None or self._discarding.wait(0)):
            return
        status = self.node.status()
        if self.node.node_id in status.confined:
            return
        leads = status.leader == self.node.node_id
        connected = {member.node_id for member in self.node.active_nodes()} - status.confined
        for stage_id, stage in stages.items():
            is_own = stage.node_id == self.node.node_id
            if is_own or not leads or stage.node_id in connected:
                self._seen[stage_id] = now
            if now > self._seen[stage_id] + ABANDONED_S or (is_own and stage_id not in self._log.own_stages):
                self._discarding = self.node.send_ahead(staging_command(DISCARD, stage_id))


def slices_of(command: bytes) -> Iterator[bytes]:
    """Yield the parts of a long command. The empty first part says that they have no rows to decode."""
    yield b""
    for start in range(0, len(command), PART_BYTES):
        yield command[start : start + PART_BYTES]
