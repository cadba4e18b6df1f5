"""Sends the parts of this node's large commits through the log, and discards abandoned stages (R17).

The origin waits for the healthy members after every `LAG_PARTS` parts, and after each part once other transactions have
committed. It waits for sites at the same points, but only for a limited time (:mod:`.site_lag`).
"""

import secrets
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain
from time import monotonic
from typing import Any, Final, Protocol

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large.large_rows import check_rows, in_pieces, row_limit
from exdbsql.replication.large.site_lag import LAG_S, SiteLag
from exdbsql.replication.large.staged_rows import OutgoingRows
from exdbsql.replication.large.stages import DISCARD, ID_BYTES, JOIN, PART, Stages, discarded_conflict, staging_command
from exdbsql.schema.errors import ClusterError, CommitOutcomeUnknownError, Error, NoQuorumError
from exdbsql.schema.threads.preemption import blocking, give_way

ENTRY_BYTES: Final = 4 << 20
"""A longer command travels in parts of `PART_BYTES`."""
PART_BYTES: Final = 256 << 10

WAITING_PARTS: Final = 2
"""Other commits queue behind at most this many parts of one stage, or one more of an early stage."""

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


@dataclass(slots=True)
class OutgoingStage:
    """A stage on its origin, which has proposed `count` parts. It waits when `window` of them are `waiting`."""

    id: bytes
    sites: SiteLag
    window: int
    count: int = 0
    waiting: deque[Call] = field(default_factory=deque)


class StageSender:
    """The origin's side of all stages. `node` must be set to the cluster node whose state machine is `log`."""

    def __init__(self, log: AppliedLog) -> None:
        self.node: Any = None
        self._log = log
        self._seen: dict[bytes, float] = {}
        """By stage, when its origin was last known to be connected."""
        self._discarding: Call | None = None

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
        """Fill a new stage for the commit `token`, and return its id and number of parts. It stays until `release`.

        Raises:
            ConflictError: the stage was discarded.
            NoQuorumError, ClusterStoppedError: a part was not committed.
        """
        stage = OutgoingStage(secrets.token_bytes(ID_BYTES), sites, WAITING_PARTS)
        self._log.own_stages[stage.id] = token
        if (error := self.append(stage, parts, check) or self.finish(stage, check)) is not None:
            raise error
        return stage.id, stage.count

    def open_early(self) -> OutgoingStage:
        """Return an empty stage for a running transaction. Its id is also its token for `release`."""
        # The keys and the rows of a statement are two parts, which travel during the next statement.
        stage = OutgoingStage(secrets.token_bytes(ID_BYTES + 1), SiteLag(self.node), WAITING_PARTS + 1)
        self._log.own_stages[stage.id] = stage.id
        return stage

    def append(self, stage: OutgoingStage, parts: Iterable[bytes], check: Callable[[], object]) -> Error | None:
        """Propose parts. The last ones may still be under way afterwards. Return the error of one that has failed.

        `check` is called before each part and during waits. It raises an error to cancel the sending.
        """
        waiting, position = stage.waiting, self._log.position
        for data in parts:
            check()
            waiting.append(self.node.send_ahead(staging_command(PART, stage.id, stage.count, data)))
            stage.count += 1
            must_wait = stage.count == 1 or len(waiting) >= stage.window
            if must_wait and (error := self._wait(stage.id, waiting.popleft(), check)) is not None:
                return error
            # The commits of a member's clients also queue behind the parts that it has yet to apply.
            if self._log.position != position or stage.count % LAG_PARTS == 0:
                status = self.node.status()
                members = status.awaited if stage.count % LAG_PARTS else status.present
                with suppress(ClusterError), blocking():
                    self.node.wait_applied_everywhere(LAG_S, members - status.sites)
                stage.sites.wait()
        return None

    def finish(self, stage: OutgoingStage, check: Callable[[], object] = bool) -> Error | None:
        """Wait until this node has applied all parts. See `append`."""
        return next(filter(None, (self._wait(stage.id, sending, check) for sending in stage.waiting)), None)

    def _wait(self, stage_id: bytes, sending: Call, check: Callable[[], object]) -> Error | None:
        with blocking():
            while not sending.wait(POLL_S):
                check()
        if isinstance(sending.result, CommitOutcomeUnknownError):  # The outcome of the transaction is known.
            return NoQuorumError("the cluster did not confirm the rows of this transaction, so it was rolled back")
        if isinstance(sending.result, Error):
            return sending.result
        return None if stage_id in self._log.stages.by_id else discarded_conflict()

    def shorten(self, token: bytes, command: bytes) -> bytes:
        """Stage a long command, and return the short one that applies it. See `_send`."""
        parts = chain([b""], slices_of(command))  # The empty first part says that there are no rows to decode.
        return staging_command(JOIN, *self._send(token, parts, lambda: None, SiteLag(self.node)))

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


def slices_of(data: bytes, start: int = 0) -> Iterator[bytes]:
    """Return the bytes from `start` on, in slices of the size of a part."""
    return (data[at : at + PART_BYTES] for at in range(start, len(data), PART_BYTES))
