"""Evaluates searches on the newest postings on disk (:mod:`.search_keys`), without reading a long list whole.

A search moves through the stored keys in *windows*. Each term has a buffer with its next keys. The buffers of the rarest
terms reach furthest, so they supply the candidates and the end of the window. The other terms only confirm candidates.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import chain, compress, islice
from operator import attrgetter
from typing import Final

from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.disk.range_cache import is_last
from exdbsql.engine.mvcc.encoding.entry_keys import END
from exdbsql.engine.mvcc.encoding.search_keys import SPANS
from exdbsql.engine.mvcc.encoding.span_keys import overlapping, read_range
from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, Prefix, Search, Term
from exdbsql.engine.mvcc.indexing.term_search import Condition, Matches
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.key_encoding import encode_key

_FIRST_BUFFER: Final = 32
_LARGEST_BUFFER: Final = 512


class _List:
    """The stored keys of a term. `keys` has all that lie between the start of the window and `reach`."""

    def __init__(self, space: KeySpace, prefix: bytes, all_keys: Iterable[bytes] | None = None) -> None:
        self._space, self._prefix, self._size = space, prefix, _FIRST_BUFFER
        self.keys = sorted(set(all_keys or ()))
        self.reach = b"" if all_keys is None else END

    def advance(self, start: bytes) -> None:
        """Begin a window. `reach` lies after its start afterwards."""
        del self.keys[: bisect_left(self.keys, start)]
        if self.reach != END and len(self.keys) < self._size // 4:
            give_way()
            batch = self._space.read(self._prefix + max(start, self.reach), self._prefix + END, False, self._size)
            self.keys += batch[1]
            self.reach = END if is_last(batch, self._size) else self.keys[-1] + b"\0"
            self._size = min(2 * self._size, _LARGEST_BUFFER)

    def before(self, stop: bytes) -> Collection[bytes]:
        """Return the matches from the start of the window to a position that is not after `reach`."""
        return self.keys[: bisect_left(self.keys, stop)]

    def among(self, keys: set[bytes]) -> set[bytes]:
        """Return the matches among some keys of the window."""
        last = max(keys)
        found = keys.intersection(self.before(last + b"\0"))
        if last >= self.reach:
            unread = [key for key in keys if key >= self.reach]
            found.update(compress(unread, self._space.get_many([self._prefix + key for key in unread])))
        return found


class _Several:
    """The keys that are in `count` or more parts, with the methods of `_List`."""

    def __init__(self, count: int, parts: list[_List | _Several]) -> None:
        self._count, self._parts = count, parts
        self._seeds = len(parts) - count + 1  # Any choice of so many parts has all matches.
        self.reach = b""

    def advance(self, start: bytes) -> None:
        for part in self._parts:
            part.advance(start)
        self._parts.sort(key=attrgetter("reach"), reverse=True)
        self.reach = self._parts[self._seeds - 1].reach

    def before(self, stop: bytes) -> Collection[bytes]:
        hits = Counter(chain.from_iterable(part.before(stop) for part in self._parts[: self._seeds]))
        return self._confirmed(set(hits), hits, self._parts[self._seeds :])

    def among(self, keys: set[bytes]) -> set[bytes]:
        return self._confirmed(keys, Counter(), self._parts)

    def _confirmed(self, keys: set[bytes], hits: Counter[bytes], parts: Sequence[_List | _Several]) -> set[bytes]:
        for needed, part in enumerate(parts, self._count - len(parts) + 1):
            if not keys:
                break
            give_way()
            hits.update(part.among(keys))
            if needed > 0:
                keys = {key for key in keys if hits[key] >= needed}
        return keys


class _Resolver:
    """Turns searches into lists. None stands for all rows.

    The postings of a prefix or an overlap are not ordered by key. They are read at once, up to `room` in total.
    """

    def __init__(self, space: KeySpace, room: int) -> None:
        self._space, self.room = space, room

    def resolve(self, position: bytes, search: Search) -> _List | _Several | None:
        space = self._space
        if isinstance(search, Term):
            return _List(space, position + encode_key(search.term))
        if isinstance(search, AtLeast):
            if search.on_disk is not None:
                return self.resolve(position, search.on_disk())
            return self.combine(search.count, [self.resolve(position, part) for part in search.parts])
        found: Iterable[bytes]
        if isinstance(search, Prefix):
            start = position + encode_key(search.prefix).removesuffix(b"\0")
            found = chain.from_iterable(keys for _, keys in read_range(space, start, start + END))
        else:
            found = overlapping(space, position + SPANS, encode_key(search.low), encode_key(search.high) + END)
        keys = list(islice(found, self.room + 1))
        self.room -= len(keys)
        return None if self.room < 0 else _List(space, b"", keys)

    def combine(self, count: int, nodes: Sequence[_List | _Several | None]) -> _List | _Several | None:
        parts = [node for node in nodes if node is not None]
        count -= len(nodes) - len(parts)
        if count <= 0:
            return None
        if count > len(parts):
            return _List(self._space, b"", ())
        return parts[0] if len(parts) == 1 else _Several(count, parts)


def find(space: KeySpace, conditions: Sequence[Condition], most: int) -> list[bytes] | None:
    """Like :func:`exdbsql.engine.mvcc.indexing.term_search.find`, for ascending stored keys."""
    resolver = _Resolver(space, most)
    nodes = [resolver.resolve(encode_key(at), search) for at, search in conditions]
    if (root := resolver.combine(len(nodes), nodes)) is None:
        return None
    is_exact = all(isinstance(search, AtLeast) and search.is_exact for _, search in conditions)
    found: list[bytes] = Matches() if is_exact and None not in nodes and resolver.room >= 0 else []
    start = b""
    while start != END and len(found) <= most:
        root.advance(start)
        found += sorted(root.before(start := root.reach))
    return found if len(found) <= most else None
