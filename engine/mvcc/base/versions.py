"""Version chains: the earlier row states that open snapshots may need.

A table's dict holds only the newest row of each key. While older snapshots are open, a key may also have a chain of
preimages, newest first. The link ``(version, preimage, older, depth)`` means that the row was `preimage` before
`version`. None means that no row existed.

A stored chain never changes and is replaced as a whole, so concurrent readers are safe. A bulk commit shares one link
between many keys. That link's preimage is a read-only dict of rows, which may contain extra keys. A missing key means
that no row existed.

Rows contain no version fields, because queries return the stored tuples and most tables have no chains.
"""

from collections.abc import Sequence
from typing import Any, Final

type Row = tuple[Any, ...]
type Key = Any
"""A key of a table: the value of a one-column primary key, a tuple for more columns, an int for a hidden row id."""

type Preimage = Row | dict[Key, Row] | dict[Key, Row | None] | None
"""A row, None where there was none, or rows of many keys."""

type Chain = tuple[int, Preimage, Any, int]

ROWS: Final = -1
"""In the place of a column's position: the rows themselves."""

THIN_AT_DEPTH: Final = 32
"""A chain is thinned when its depth reaches a power of two from here on: a hot row under one long reader stays short."""


def longer(chain: Chain | None, version: int, preimage: Preimage) -> Chain:
    """The chain with one more change: `version` replaced `preimage`."""
    return (version, preimage, chain, 1 if chain is None else chain[3] + 1)


def row_at(key: Key, chain: Chain | None, newest: Row | None, snapshot: int) -> Row | None:
    """The row of `key` as `snapshot` sees it, where `newest` was read from the table before the chain was."""
    found: Preimage = newest
    while chain is not None and chain[0] > snapshot:
        found = chain[1]
        chain = chain[2]
    return found.get(key) if type(found) is dict else found  # type: ignore[return-value]  # a row or None, as it is no dictionary


def row_before(key: Key, chain: Chain) -> Row | None:
    """The row of `key` before the newest change of its chain."""
    found = chain[1]
    return found.get(key) if type(found) is dict else found  # type: ignore[return-value]  # as in `row_at`


def links(chain: Chain | None) -> list[tuple[int, Preimage]]:
    """The changes of a chain, (version, preimage), newest first."""
    found = []
    while chain is not None:
        found.append((chain[0], chain[1]))
        chain = chain[2]
    return found


def _chain_of(changes: Sequence[tuple[int, Preimage]]) -> Chain | None:
    chain: Chain | None = None
    for version, preimage in reversed(changes):
        chain = longer(chain, version, preimage)
    return chain


def trimmed(chain: Chain, floor: int) -> Chain | None:
    """The chain without what no snapshot from `floor` on needs: changes that all of them already see."""
    if chain[0] <= floor:
        return None
    if chain[2] is None:
        return chain
    return _chain_of([link for link in links(chain) if link[0] > floor])


def wants_thinning(chain: Chain) -> bool:
    """Whether the depth has just reached a size at which thinning pays; amortised constant per change."""
    depth = chain[3]
    return depth >= THIN_AT_DEPTH and depth & (depth - 1) == 0


def thinned(chain: Chain, snapshots: Sequence[int]) -> Chain | None:
    """The chain with only those preimages that one of `snapshots` (ascending: all that are open) sees.

    The newest link always stays: conflict detection compares its version with a snapshot.
    """
    changes = links(chain)
    kept = []
    remaining = len(snapshots)
    for position, (version, preimage) in enumerate(changes):
        replaced_at = changes[position + 1][0] if position + 1 < len(changes) else -1
        while remaining and snapshots[remaining - 1] >= version:
            remaining -= 1
        if position == 0 or (remaining and snapshots[remaining - 1] >= replaced_at):
            kept.append((version, preimage))
    return _chain_of(kept)
