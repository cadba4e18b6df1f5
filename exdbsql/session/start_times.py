"""The start of a session's statement and of its transaction, for ``statement_timestamp()`` and ``now()``.

The session notes both as values of `perf_counter`. They become timestamps only when a statement asks for them.
"""

from datetime import UTC, datetime
from time import perf_counter, time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from exdbsql.session.statement_timer import StatementTimer
    from exdbsql.session.transactions.transaction_block import TransactionBlock


class SessionStartTimes:
    """The `StartTimes` of one session."""

    def __init__(self, block: "TransactionBlock", timer: "StatementTimer") -> None:
        self._block, self._timer = block, timer
        self._offset_s = time() - perf_counter()
        self._statement = 0.0, datetime.now(UTC)

    def statement(self) -> datetime:
        """The start of the client's statement. An untimed statement is short, and starts now."""
        started = self._timer.started = self._timer.started or perf_counter()
        if started != self._statement[0]:
            self._statement = started, self._timestamp(started)
        return self._statement[1]

    def transaction(self) -> datetime:
        """The start of the first statement of the transaction."""
        block, statement = self._block, self.statement()
        return (
            statement if block.autocommitting or not block.started else min(statement, self._timestamp(block.started))
        )

    def _timestamp(self, moment: float) -> datetime:
        # The thread may pause between the readings. The offset changes only as far as they prove it wrong.
        before, now, after = perf_counter(), time(), perf_counter()
        self._offset_s = min(max(self._offset_s, now - after), now - before)
        return datetime.fromtimestamp(moment + self._offset_s, UTC)
