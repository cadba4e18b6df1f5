"""Tracks this node's pending proposals and delivers their outcomes to the callers.

Outcomes come from the replica. A proposal is withdrawn if the quorum is lost, the caller times out or the node stops.
If it certainly never left this node, it fails with :class:`NoQuorumError` or :class:`ClusterStoppedError`. Otherwise it
fails with :class:`CommitOutcomeUnknownError`, which carries the transaction id.
"""

from collections.abc import Callable
from typing import Final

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


def _tell(waiter: Submission | Settle, result: object) -> None:
    if isinstance(waiter, Submission):
        waiter.settle(result)
    else:
        waiter(result)


class Proposals:
    """The proposals of one replica. All calls come from whoever holds the I/O lock.

    Attributes:
        ended_by: why this node's incarnation in its cluster ends, and nothing more is taken; "" before that.
    """

    def __init__(self, replica: Replica) -> None:
        self.ended_by = ""
        self._replica = replica
        self._waiting: dict[int, Submission | Settle] = {}
        self._asked: set[int] = set()  # numbers of what is no command
        self._rounds: list[int] = []

    def submit(self, submissions: list[Submission]) -> None:
        """Give commands to the replica, or refuse them."""
        refusal = self._refusal()
        waiting = self._waiting
        number = 0
        for submission in submissions:
            if submission.done:
                continue
            if refusal is not None:
                submission.settle(refusal)
                continue
            try:
                number = self._replica.submit(submission.command)
            except Error as error:
                submission.settle(error)
                continue
            submission.number = number
            waiting[number] = submission
        if number:
            self._rounds.append(number)

    @property
    def is_idle(self) -> bool:
        """Whether nobody waits for an outcome."""
        return not self._waiting

    @property
    def rounds(self) -> int:
        """How many groups of submissions are on their way: those whose last one has no outcome."""
        rounds = self._rounds
        while rounds and rounds[0] not in self._waiting:
            rounds.pop(0)
        return len(rounds)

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
        self._asked.add(number)

    def settle(self, outcomes: list[tuple[int, object]], *, inline: bool = False) -> list[tuple[int, object]]:
        """Deliver the replica's outcomes to their callers.

        Args:
            outcomes: by number.
            inline: this is not the listener's thread.

        Returns:
            Those that are to be settled there, and still wait: what is no command has its answer dealt with by the
                node.
        """
        deferred = []
        for number, result in outcomes:
            if self._asked and number in self._asked:
                if inline:
                    deferred.append((number, result))
                    continue
                self._asked.discard(number)
            waiter = self._waiting.get(number)
            if waiter is not None:
                del self._waiting[number]
                _tell(waiter, result)
        return deferred

    def forget(self, number: int) -> bool:
        """Stop waiting for a proposal without withdrawing it. Return whether a caller was waiting."""
        self._asked.discard(number)
        return self._waiting.pop(number, None) is not None

    def give_up(self, submission: Submission, why: str) -> None:
        """Withdraw the proposal of a caller that no longer waits."""
        if submission.done:
            return
        self._waiting.pop(submission.number, None)
        if submission.number == 0:  # still gathered by the window, which leaves out what is settled
            submission.settle(NoQuorumError(f"{why}; the transaction was not sent to any node"))
        else:
            submission.settle(self._last_word(submission.number, why, NoQuorumError))

    def give_up_all(self, why: str, definite: type[NoQuorumError] | type[ClusterStoppedError]) -> None:
        """Withdraw all proposals. Those that never left this node fail with the definite error."""
        waiting, self._waiting = self._waiting, {}
        self._asked.clear()
        for number, waiter in waiting.items():
            _tell(waiter, self._last_word(number, why, definite))

    def _last_word(self, number: int, why: str, definite: type[NoQuorumError] | type[ClusterStoppedError]) -> Error:
        if self._replica.withdraw(number):
            return definite(f"{why}; the transaction was not sent to any node")
        config = self._replica.config
        return CommitOutcomeUnknownError(
            f"whether the transaction was committed is not known: {why}",
            transaction_id=transaction_id(Origin(config.node_id, config.incarnation, number)),
            hint="Call transaction_status(transaction_id) when the cluster is available again.",
        )
