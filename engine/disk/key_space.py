"""Key spaces: ordered maps of bytes that share one RocksDB database, each under a prefix of its own."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Protocol

from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.range_cache import Batch
from exdbsql.engine.disk.readable import Gap, around_gaps, readable
from exdbsql.engine.disk.rocks import BATCH_BYTES, FEW_KEYS, Cursor
from exdbsql.schema.files.bad_sectors import Retries
from exdbsql.schema.files.faults import is_unreadable
from exdbsql.schema.threads.locks import new_lock

if TYPE_CHECKING:
    from exdbsql.engine.disk.disk import Disk

PREFIX_BYTES: Final = 5
BATCH_KEYS: Final = 512
_WRITTEN_AT_ONCE: Final = 2048
"""A write holds the GIL."""
_LONG_READ_KEYS: Final = 128
_PREFETCHED_AT_ONCE: Final = 32
"""A multi-get returns all its values, which may be far larger than the average."""


def prefix_of(number: int) -> bytes:
    """Return the bytes with which the keys of a space begin."""
    return number.to_bytes(PREFIX_BYTES)


class Spaces(Protocol):
    """The place of temporary key spaces: a disk, or memory."""

    def new_space(self) -> KeySpace:
        """Return an empty key space."""


class Claim:
    """Keeps a key space from being deleted. All its handles share one, with the lock for its cached ranges."""

    __slots__ = ("__weakref__", "lock")

    def __init__(self) -> None:
        self.lock = new_lock()


class KeySpace:
    """A handle of a key space. One thread at a time may write, and any thread may read.

    A *frozen* handle reads the state of one moment, and keeps the files and memtables of that moment. `fork` may
    freeze a handle during a read, so each read tests for that afterwards.

    Attributes:
        number: identifies the space in a saved copy of the disk.
    """

    __slots__ = ("_claim", "_end", "_frozen", "_prefix", "disk", "number")

    def __init__(self, disk: Disk, number: int, claim: Claim) -> None:
        self.disk, self.number, self._claim = disk, number, claim
        self._prefix, self._end = prefix_of(number), prefix_of(number + 1)
        self._frozen: Cursor | None = None

    @property
    def is_frozen(self) -> bool:
        """Whether it reads the state of an earlier moment."""
        return self._frozen is not None

    def get(self, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        try:
            value: bytes | None = None if self._frozen else self.disk.rocks.get(self._prefix + key)
        except DiskError as error:
            value = self.disk.repeat(error, partial(self.disk.rocks.get, self._prefix + key))
        if self._frozen is None:
            return value
        values = self.read(key, key + b"\0", False, 1)[1]
        return values[0] if values else None

    def get_many(self, keys: Sequence[bytes]) -> list[Any]:
        """Return the result of `get` for each key."""
        try:
            if self._frozen is None:
                values = self.disk.rocks.get_many(list(map(self._prefix.__add__, keys))) if keys else []
                if not self.is_frozen:
                    return values
            elif len(keys) > FEW_KEYS:
                return self._get_nearby(keys)
        except DiskError:
            pass  # `get` raises it or waits
        return list(map(self.get, keys))

    def is_cold(self, key: bytes) -> bool:
        """Whether a read of a key's newest value may wait for the disk."""
        return self.disk.is_open and self.disk.failure is None and self.disk.rocks.is_cold(self._prefix + key)

    def prefetch(self, keys: Sequence[bytes]) -> None:
        """Have RocksDB cache the blocks of some keys. Like `read`, it ends once it has seen `BATCH_BYTES` of values."""
        rest, room, count = map(self._prefix.__add__, keys), BATCH_BYTES, 1
        with suppress(DiskError):  # A read that needs the block raises it.
            while room > 0 and (some := list(islice(rest, count))):
                sizes = list(map(len, filter(None, self.disk.rocks.get_many(some))))
                room -= sum(sizes)
                count = min(1 + room // max(sizes, default=1), _PREFETCHED_AT_ONCE)

    def _get_nearby(self, keys: Sequence[bytes]) -> list[Any]:
        """Read one batch from the lowest key on, and seek only the keys beyond it. A frozen handle has no multi-get."""
        found, values = self._read(self._prefix + min(keys), self._prefix + max(keys) + b"\0", False, len(keys))
        nearby = dict(zip(found, values, strict=True))
        return [self.get(key) if found and key > found[-1] else nearby.get(key) for key in keys]

    def read(
        self, start: bytes = b"", stop: bytes | None = None, reverse: bool = False, count: int = BATCH_KEYS
    ) -> Batch:
        """Return the first keys from `start` to before `stop`, or the last ones in descending order, and their values.

        Long values end a batch before it has `count` keys; see `is_last`.
        """
        start, stop = self._prefix + start, self._end if stop is None else self._prefix + stop
        if start >= stop:
            return [], []
        if count >= _LONG_READ_KEYS and self._frozen is None:
            with suppress(DiskError):  # It may not need the failed block.
                return self._read(start, stop, reverse, count, is_long=True)
        try:
            return self._read(start, stop, reverse, count)
        except DiskError as error:
            return self.disk.repeat(error, partial(self._read, start, stop, reverse, count))

    def _read(self, start: bytes, stop: bytes, reverse: bool, count: int, is_long: bool = False) -> Batch:
        cursor = self._frozen or self.disk.rocks.cursor(start, stop, is_long)
        return (self._frozen or cursor).read(start, stop, reverse, count, PREFIX_BYTES)

    def read_cached(self, start: bytes, stop: bytes, reverse: bool, count: int) -> Batch:
        """Like `read`, for a range that is likely to be read again (:mod:`.range_cache`)."""
        disk = self.disk
        if self._frozen is None and start < stop and count > 0 and disk.failure is None:
            try:
                with self._claim.lock:
                    batch = disk.ranges.read(self.number, self._read_newest, start, stop, reverse, count)
                if self._frozen is None:
                    return batch
            except DiskError:
                pass  # `read` raises it or waits
        return self.read(start, stop, reverse, count)

    def _read_newest(self, start: bytes, stop: bytes, reverse: bool, count: int) -> Batch:
        start, stop = self._prefix + start, self._prefix + stop
        cursor = self.disk.rocks.cursor(start, stop, count >= _LONG_READ_KEYS)
        return cursor.read(start, stop, reverse, count, PREFIX_BYTES)

    def batches(self, start: bytes = b"", stop: bytes | None = None, count: int = BATCH_KEYS) -> Iterator[Batch]:
        """Yield a range in ascending batches. Unless the handle is frozen, each sees the writes before it."""
        while (batch := self.read(start, stop, False, count))[0]:
            start = batch[0][-1] + b"\0"
            yield batch

    def readable_batches(
        self, lost: list[tuple[bytes, bytes | None]], retries: Retries | None = None
    ) -> Iterator[Batch]:
        """Like `batches`, but skip what is damaged. Every value is the current one.

        `lost` receives the start and stop of each range in which keys may be missing. Some keys of such a range may
        still be yielded. A frozen handle cannot find those, and its ranges can be wider. A caller that discards those
        ranges passes `retries`.
        """
        frozen, start, stop = self._frozen, self._prefix, self._end
        read_from = partial(around_gaps, frozen) if frozen else partial(readable, self.disk.rocks)
        rest = read_from(start, stop)
        while found := next(rest, None):
            if not isinstance(found, Gap):
                start = found[0][-1] + b"\0"
                yield [key[PREFIX_BYTES:] for key in found[0]], found[1]
            elif retries is not None and is_unreadable(found.cause) and retries.wait(found.cause):
                rest = read_from(start, stop)
            else:
                gap = found.start[PREFIX_BYTES:], found.stop[PREFIX_BYTES:] if found.stop < stop else None
                if gap not in lost:  # A repeated read can meet an earlier gap again.
                    lost.append(gap)

    def write(self, pairs: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Store values in the given order. None deletes a key. Readers may see a part of the writes."""
        assert self._frozen is None, "a frozen key space takes no writes"
        rest = iter(pairs)
        while some := list(islice(rest, _WRITTEN_AT_ONCE)):
            try:
                self.disk.write(self.number, some)
                with self._claim.lock:
                    self.disk.ranges.write(self.number, some)
            except BaseException:
                self.disk.ranges.evict(self.number)
                raise

    def forget_ranges(self) -> None:
        """Drop the cached ranges, after a change that `write` has not made."""
        with self._claim.lock:
            self.disk.ranges.evict(self.number)

    def pinned(self) -> KeySpace:
        """Return a frozen handle of the present state."""
        copy = KeySpace(self.disk, self.number, self._claim)
        copy._frozen = self.disk.lasting_cursor(self._prefix, self._end)
        return self if self._frozen else copy

    def fork(self) -> KeySpace:
        """Freeze this handle, and return one that takes the later writes."""
        self._frozen = self.pinned()._frozen
        return KeySpace(self.disk, self.number, self._claim)
