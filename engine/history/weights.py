"""The positions of the change stream, which leave room for an LSN for each change.

A *stream position* counts blocks of 256 LSNs. A commit takes one block, and one more for each 256 bytes. These further
blocks are its *weight*. A stream position is therefore a log index, or a node's commit number, plus all weights so far.
Entries below feature level 5 add nothing to the cluster's sum, and earlier releases gave no commit a weight below that
level. The positions that were stored then keep their meaning.

The cluster's weights count the bytes of the replicated log, which all nodes receive alike. Each change takes at least
one of them. The sum is part of the replicated state, and the rule is part of the protocol.

A node's own weights estimate the bytes of the rows that it commits, and begin at 0 in each run.
"""

from bisect import bisect_right
from operator import itemgetter
from typing import Final, NamedTuple

LSN_SHIFT: Final = 8
"""A commit ends at the LSN that is its stream position shifted by so many bits."""

_KEPT_SUMS: Final = 4096
_index_of: Final = itemgetter(0)


class Weights(NamedTuple):
    """The sums of the weights up to some commit."""

    cluster: int = 0
    node: int = 0


NO_WEIGHTS: Final = Weights()


class LogWeights:
    """The sum of the cluster's weights by log index. The thread that applies entries changes it, and any may read it."""

    def __init__(self) -> None:
        self._sums = [(0, 0)]

    def through(self, index: int) -> int:
        """Return the sum through an entry. It is exact for recent entries, and a lower bound for old or future ones."""
        sums = self._sums
        return last[1] if (last := sums[-1])[0] <= index else sums[bisect_right(sums, index, key=_index_of) - 1][1]

    def position(self, index: int) -> int:
        """Return the stream position of a log index."""
        return index + self.through(index)

    def weigh(self, index: int, size: int) -> None:
        """Set the size in bytes of the entry that is being applied."""
        self.set(index, self.through(index - 1) + (size >> LSN_SHIFT))

    def set(self, index: int, total: int) -> None:
        """Set the sum through an entry, and forget those of later entries."""
        sums = self._sums
        if index <= sums[-1][0]:
            self._sums = [*sums[: bisect_right(sums, index - 1, key=_index_of)], (index, total)]
        elif len(sums) < _KEPT_SUMS:
            sums.append((index, total))
        else:
            self._sums = [*sums[: _KEPT_SUMS // 2 : 2], *sums[_KEPT_SUMS // 2 :], (index, total)]
