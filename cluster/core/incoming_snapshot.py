"""Puts the pieces of an arriving snapshot in order, and passes them to a spool.

Pieces may be lost, repeated or late. A leader may also start again at the same index, with the rows in another order.
A repeated piece that differs from its first copy reveals that. A piece with the number -1 only asks for an answer.

The receiver decodes and stores each piece before it acknowledges it, and installs the result in one step.
"""

from array import array
from zlib import crc32

from exdbsql.cluster.core.messages import MAX_NUMBER, SnapshotChunk
from exdbsql.cluster.core.progress import SMALL_IN_FLIGHT
from exdbsql.cluster.core.spool import Spool


class IncomingSnapshot:
    """The part of one snapshot that has arrived.

    Attributes:
        leader: the sender and its term.
        configuration: the first piece.
        spool: the later pieces before `wanted`.
        size: their bytes.
        heard_ms: when the last piece arrived.
    """

    def __init__(self, sender: int, first: SnapshotChunk, spool: Spool) -> None:
        self.leader = sender, first.term
        self.configuration = b""
        self.spool = spool
        self.size = self.heard_ms = 0
        self.log_index = first.log_index
        self._place = first.log_index, first.index_term
        self._total = MAX_NUMBER
        self._checksums = array("I")
        self._early: dict[int, bytes] = {}

    @property
    def wanted(self) -> int:
        """The number of the first missing piece."""
        return len(self._checksums)

    @property
    def is_complete(self) -> bool:
        """Whether all pieces have arrived."""
        return self.wanted >= self._total

    def includes(self, m: SnapshotChunk) -> bool:
        """Whether a piece from the same leader belongs to this snapshot."""
        if (m.log_index, m.index_term) != self._place:
            return False
        return not 0 <= m.number < self.wanted or self._checksums[m.number] == crc32(m.data)

    def add(self, m: SnapshotChunk) -> None:
        """Take a piece. Raises the errors of the spool."""
        if m.last:
            self._total = m.number + 1
        if self.wanted <= m.number < self.wanted + SMALL_IN_FLIGHT:
            self._early[m.number] = m.data
        while not self.is_complete and (piece := self._early.pop(self.wanted, None)) is not None:
            if self.wanted:
                self.spool.append(piece)
                self.size += len(piece)
            else:
                self.configuration = piece
            self._checksums.append(crc32(piece))
