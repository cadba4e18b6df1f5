"""Tracks this node's pending proposals and delivers their outcomes to the callers.

Outcomes come from the replica. A proposal is withdrawn if the quorum is lost, the caller times out or the node stops.
If it certainly never left this node, it fails with :class:`NoQuorumError` or :class:`ClusterStoppedError`. Otherwise it
fails with :class:`CommitOutcomeUnknownError`, which carries the transaction id.
"""

from collections.abc import Callable
from typing import Final

from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.replica.replica import Replica
from exdbsql.cluster.state_machine import Origin, transaction_id
from exdbsql.cluster.threads.request_queue import Submission
from exdbsql.schema.errors import ClusterStoppedError, CommitOutcomeUnknownError, Error, NoQuorumError
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE

Settle = Callable[[object], None]

STOP, DETACH, CLOSE = "stop() was called", "detach() was called", "close() was called"
TAKEN_OFF: Final = "it was removed from the list of members"


def leaving_error(ended_by: str) -> ClusterStoppedError:
    """The error for a commit on a node that is leaving its cluster for this reason."""
    if ended_by not in (DETACH, TAKEN_OFF):
        return ClusterStoppedError(f"this node takes no more commits: {ended_by}")
    return ClusterStoppedError(
        f"this node takes no more commits: {ended_by}",
        sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,  # the usual one says that a node shuts down; this one goes on
        retryable=True,
        hint="Run the transaction again in a moment."
        + (" If the error persists, run ALTER CLUSTER ATTACH." if ended_by == TAKEN_OFF else ""),
    )


class Proposals:
    """The proposals of one replica. All calls come from the node's event loop.

    Attributes:
        ended_by: why this node's incarnation in its cluster ends, and nothing more is taken; "" before that.
        submit_locked: proposes a commit that involves the lock server. It returns the number, or 0 for a refusal.
    """

    def __init__(self, replica: Replica) -> None:
        self.ended_by = ""
        self.submit_locked: Callable[[bytes, CommitLocks], int] = lambda command, locks: 0
        self._replica = replica
        self._waiting: dict[int, Settle] = {}
        self._rounds: set[int] = set()
        """The last number of each group of submissions."""

    def submit(self, submissions: list[Submission]) -> None:
        """Give commands to the replica, or refuse them."""
        refusal = self._refusal()
        waiting = self._waiting
        last = 0
        for submission in submissions:
            if submission.done:
                continue
            # A lock holder had a quorum a moment ago. Like a proposal under way, it waits for `ProposalTimeout`.
            if refusal is not None and (self.ended_by or submission.locks is None or submission.locks.epoch is None):
                submission.settle(refusal)
                continue
            try:
                command, locks = submission.command, submission.locks
                number = self._replica.submit(command) if locks is None else self.submit_locked(command, locks)
            except Error as error:
                submission.settle(error)
                continue
            submission.number = last = number
            waiting[number] = submission.settle
        if last:
            self._rounds.add(last)

    @property
    def is_idle(self) -> bool:
        """Whether nobody waits for an outcome."""
        return not self._waiting

    @property
    def rounds(self) -> int:
        """How many groups of submissions are on their way: those whose last one has no outcome."""
        return len(self._rounds)

    def _refusal(self) -> Error | None:
        if self.ended_by:
            return leaving_error(self.ended_by)
        if not self._replica.has_quorum():
            return NoQuorumError(f"no quorum: {self._replica.quorum_report().text}")
        return None

    def ask(self, propose: Callable[[], int], settle: Settle) -> None:
        """Propose something that is no command; `settle` gets its outcome, or the error."""
        try:
            number = propose()
        except Error as error:
            settle(error)
            return
        self._waiting[number] = settle

    def settle(self, outcomes: list[tuple[int, object]]) -> None:
        """Deliver the replica's outcomes, by number, to their callers."""
        for number, result in outcomes:
            self._rounds.discard(number)
            waiter = self._waiting.pop(number, None)
            if waiter is not None:
                waiter(result)

    def forget(self, number: int) -> bool:
        """Stop waiting for a proposal without withdrawing it. Return whether a caller was waiting."""
        return self._waiting.pop(number, None) is not None

    def give_up(self, submission: Submission, why: str) -> None:
        """Withdraw the proposal of a caller that no longer waits."""
        if submission.done:
            return
        self._waiting.pop(submission.number, None)
        self._rounds.discard(submission.number)
        if submission.number == 0:  # still gathered by the window, which leaves out what is settled
            submission.settle(NoQuorumError(f"{why}; the transaction was not sent to any node"))
        else:
            submission.settle(self._last_word(submission.number, why, NoQuorumError))

    def give_up_all(self, why: str, definite: type[NoQuorumError | ClusterStoppedError]) -> None:
        """Withdraw all proposals. Those that never left this node fail with the definite error."""
        waiting, self._waiting = self._waiting, {}
        self._rounds.clear()
        for number, waiter in waiting.items():
            waiter(self._last_word(number, why, definite))

    def _last_word(self, number: int, why: str, definite: type[NoQuorumError | ClusterStoppedError]) -> Error:
        if self._replica.withdraw(number):
            return definite(f"{why}; the transaction was not sent to any node")
        config = self._replica.config
        name = transaction_id(Origin(config.node_id, config.incarnation, number))
        return CommitOutcomeUnknownError(
            f"whether the transaction was committed is not known: {why}",
            transaction_id=name,
            hint=f"Run SHOW TRANSACTION STATUS '{name}' on a node that has a quorum.",
        )
