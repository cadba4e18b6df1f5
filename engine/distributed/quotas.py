"""The limits of a node's quarantine, over all its tables. Entries are in memory, and each checkpoint has a copy."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.engine.mvcc.dots.quarantine import Quarantine

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

SENDER_ROWS: Final = 150_000
MOST_SENDER_BYTES: Final = 48 << 20
LEAST_TOTAL_BYTES: Final = 32 << 20
MOST_TOTAL_BYTES: Final = 256 << 20
_MEMORY_SHARE: Final = 8
_REJECTION_BYTES: Final = 400
"""The memory for a rejected key while its exchange is merged."""


class Quotas(NamedTuple):
    """The limits that depend on the node. The sizes are those of the compressed entries."""

    total_bytes: int

    @staticmethod
    def of(database: EngineState) -> Quotas:
        """Return the present limits."""
        share = MOST_TOTAL_BYTES if (limit := database.memory.limit) is None else limit // _MEMORY_SHARE
        return Quotas(min(max(share, LEAST_TOTAL_BYTES), MOST_TOTAL_BYTES))

    @property
    def rows_at_once(self) -> int:
        """The most changes that one exchange can reject."""
        return max(SENDER_ROWS, self.total_bytes // _REJECTION_BYTES)

    def exceeded(self, sender: int, quarantines: Iterable[Quarantine]) -> Iterator[str]:
        """Describe each limit that a sender's new entries would exceed, if the node then had these quarantines."""
        rows, sizes = Counter[int](), Counter[int]()
        for one in quarantines:
            rows += one.counts()  # No statement removes a dismissed entry, so only its few bytes count.
            sizes.update({node: usage.stored_bytes for node, usage in one.usage.items()})
        sender_bytes = min(self.total_bytes // 2, MOST_SENDER_BYTES)
        if rows[sender] > SENDER_ROWS or sizes[sender] > sender_bytes:
            yield f"the quarantine cannot hold more than {_amounts(SENDER_ROWS, sender_bytes)} of node {sender}"
        if sizes.total() > self.total_bytes:
            yield f"the quarantine cannot hold more than {self.total_bytes >> 20} MB of all nodes"


def _amounts(rows: int, size: int) -> str:
    return f"{rows} rows or {size >> 20} MB"
