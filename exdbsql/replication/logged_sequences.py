"""Cluster-wide sequences. Each allocation is a log entry, which advances the sequence on every node.

Implements :class:`~exdbsql.engine.txn.sequences.SequenceLog`.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.replication.state_machine import SET, TAKE
from exdbsql.schema.errors import Error
from exdbsql.schema.types import codec


class LoggedSequences:
    """Allocates values with `ask`, which returns errors as values and raises only if nothing was proposed."""

    def __init__(self, ask: Callable[[bytes], object]) -> None:
        self._ask = ask

    def take(self, sequence_id: int, number: int) -> range:
        """Take values of a sequence for this node, at most `number`.

        Raises:
            DataError: the sequence is at its end.
            Error: the cluster's, as for a commit.
        """
        taken: range = self._propose([TAKE, sequence_id, number])
        return taken

    def set(self, sequence_id: int, upcoming: int) -> None:
        """Have a sequence go on from `upcoming` on every node; raises the cluster's errors."""
        self._propose([SET, sequence_id, upcoming])

    def _propose(self, command: list[Any]) -> Any:
        outcome = self._ask(codec.pack(command))
        if isinstance(outcome, Error):
            raise outcome
        return outcome
