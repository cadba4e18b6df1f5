"""Limits what a session holds between its statements, while the node is short of memory.

Prepared statements, settings, channels, savepoints and cursors cannot be evicted, and each is too small for the limit on
a statement. A session that holds little may always add more, so ordinary clients go on working on a full node.
"""

from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from exdbsql.commands.syntax.prepared_syntax import Prepare
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import OUT_OF_MEMORY
from exdbsql.session.transactions.transaction_block import TransactionBlock

ALLOWED_BYTES: Final = 4 * 2**20
_ALLOWED_WHEN_EXHAUSTED: Final = 2**18
_ENTRY_BYTES: Final = 512


class HeldState:
    """The state of one session that only its client can release."""

    def __init__(self, engine: EngineState, block: TransactionBlock, prepared: dict[str, Prepare]) -> None:
        self._engine, self._block, self._prepared = engine, block, prepared

    def check_growth(self, size: int) -> None:
        """Raise 53200 if the session may not keep a further entry of `size` bytes."""
        growth = self._engine.memory.allowed_growth
        if growth is None:
            return
        allowed = ALLOWED_BYTES if growth else _ALLOWED_WHEN_EXHAUSTED
        if any(total > allowed for total in accumulate((one + _ENTRY_BYTES for one in self._sizes()), initial=size)):
            raise OperationalError(
                "out of memory: the node is short of memory, and this session holds too much of it",
                sqlstate=OUT_OF_MEMORY,
                hint="Release prepared statements, cursors, savepoints, settings or channels, or reconnect.",
            )

    def _sizes(self) -> Iterator[int]:
        block = self._block
        for statement in self._prepared.values():
            yield statement.size_bytes
        for cursor in block.cursors.values():
            yield len(cursor.text) + cursor.parameter_bytes
        yield from block.held_sizes()
        yield from block.locks.notifications.held_sizes()
