"""Version chains: the earlier row states that open snapshots may need.

A table's dict holds only the newest row of each key. While older snapshots are open, a key may also have a chain of
preimages, newest first. The link ``(version, preimage, older, depth)`` means that the row was `preimage` before
`version`. None means that no row existed.

A stored chain never changes and is replaced as a whole, so concurrent readers are safe. A bulk commit shares one link
between many keys. That link's preimage is a read-only dict of rows, which may contain extra keys. A missing key means
that no row existed.

Rows contain no version fields, because queries return the stored tuples and most tables have no chains.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import compress, islice
from operator import itemgetter
from typing import Any, Final

type Row = tuple[Any, ...]
type Key = Any
"""A key of a table: the value of a one-column primary key, a tuple for more columns, an int for a hidden row id."""

type Preimage = Row | dict[Key, Row] | dict[Key, Row | None] | None
"""A row, None where there was none, or rows of many keys."""

type Chain = tuple[int, Preimage, Any, int]

ROWS: Final = -1
"""In the place of a column's position: the rows themselves."""

THIN_AFTER: Final = 32
"""Chains are thinned after so many changes of rows that had a chain already."""
_MOST_KEPT: Final = 5000
"""The most keys that stay in `Rewrites` after a thinning. This bounds the next one, which delays commits.

A key that is left out is listed again when its row next changes.
"""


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


def old_rows(key: Key, chain: Chain | None) -> Iterator[Row]:
    """The rows that a chain has for a key, newest first."""
    while chain is not None:
        if (row := row_before(key, chain)) is not None:
            yield row
        chain = chain[2]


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


def thinned(chain: Chain, is_read: Callable[[int, int], bool]) -> Chain:
    """The chain without the preimages that no snapshot sees. `is_read` is a `Readers.overlap_test`.

    The first link keeps the version of the last change, because conflict detection compares it with a snapshot.
    """
    changes = links(chain)
    written_at = [version for version, _ in changes[1:]] + [-1]
    kept = [link for link, begin in zip(changes, written_at, strict=True) if is_read(begin, link[0])]
    if len(kept) == len(changes):
        return chain
    return longer(_chain_of(kept[1:]), chain[0], kept[0][1] if kept else None)


class Rewrites(list[Key]):
    """The keys that have changed again while they had a chain. Only such chains can hold rows that nobody sees."""

    __slots__ = ("due_at",)

    def __init__(self) -> None:
        self.due_at = THIN_AFTER

    def thin(self, chains: dict[Key, Chain], is_read: Callable[[int, int], bool]) -> int:
        """Thin the chains of these keys in place, and return their number.

        A chain that keeps several links stays listed, because one of its readers may end before the others.
        """
        keys = list(filter(chains.__contains__, dict.fromkeys(self)))
        former = list(map(chains.__getitem__, keys))
        distinct = dict(zip(map(id, former), former, strict=True))  # Many keys may share a chain.
        shorter = {identity: thinned(chain, is_read) for identity, chain in distinct.items()}
        thin = list(map(shorter.__getitem__, map(id, former)))
        chains.update(zip(keys, thin, strict=True))
        self.restart(compress(keys, map(itemgetter(2), thin)))
        return len(keys)

    def restart(self, keys: Iterable[Key] = ()) -> None:
        """List only these keys. The next thinning waits until the list has doubled, so its cost per change is constant."""
        self[:] = islice(keys, _MOST_KEPT)
        self.due_at = THIN_AFTER + 2 * len(self)
