"""Reads around the damaged blocks of table files.

A cursor fails throughout a *gap*: the keys for which it would need a damaged block. A read of one key is more exact,
because it skips each file whose bounds or Bloom filter exclude the key. The other files therefore supply candidates
for a gap, and single reads decide. These never return a value that the damaged block may have replaced.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import Final, NamedTuple

from exdbsql.engine.disk.damage import table_file_in
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.range_cache import Batch
from exdbsql.engine.disk.rocks import Cursor, Rocks
from exdbsql.schema.files.faults import DAMAGE, classify

_BATCH_KEYS: Final = 512
_EXTRA_BYTES: Final = 16
"""The search for the end of a gap uses keys that are so much longer than the known ones."""


class Gap(NamedTuple):
    """Keys from `start` to before `stop` may be missing. `cause` is the message of the error."""

    start: bytes
    stop: bytes
    cause: str


def around_gaps(cursor: Cursor, start: bytes, stop: bytes) -> Iterator[Batch | Gap]:
    """Yield what a cursor can read of a range, and its gaps, in ascending order."""
    count = _BATCH_KEYS
    while start < stop:
        found = _attempt(cursor, start, stop, count)
        if not isinstance(found, str):
            if not found[0]:
                return
            start = found[0][-1] + b"\0"
            yield found
        elif count > 1:
            count //= 2
        else:
            gap = Gap(start, _end_of_gap(cursor, start, stop, found), found)
            start, count = gap.stop, _BATCH_KEYS
            yield gap


def readable(rocks: Rocks, start: bytes, stop: bytes, without: tuple[str, ...] = ()) -> Iterator[Batch | Gap]:
    """Like `around_gaps` for the newest state. The pairs that can be read within a gap follow it."""
    with (
        rocks.view(start, stop, lambda name: name not in without) if without else closing(rocks.cursor(start, stop))
    ) as cursor:
        for found in around_gaps(cursor, start, stop):
            if not isinstance(found, Gap):
                yield from _confirmed(rocks, found, without) if without else [found]
            elif file := next((one for one in rocks.files() if one.name == table_file_in(found.cause)), None):
                lost = Gap(max(found.start, file.first_key), min(found.stop, file.last_key + b"\0"), found.cause)
                if lost.start < lost.stop:
                    yield lost
                if rocks.is_running:
                    rocks.flush()  # a view has only files
                yield from readable(rocks, found.start, found.stop, (*without, file.name))
            else:
                yield found


def _confirmed(rocks: Rocks, candidates: Batch, damaged: tuple[str, ...]) -> Iterator[Batch | Gap]:
    pairs, files = {}, [file for file in rocks.files() if file.name in damaged]
    for key, candidate in zip(*candidates, strict=True):
        if len(files) == len(damaged) and not any(file.first_key <= key <= file.last_key for file in files):
            pairs[key] = candidate  # Among very few files, RocksDB would not test their bounds.
            continue
        try:
            if (value := rocks.get(key)) is not None:
                pairs[key] = value
        except DiskError as error:
            if table_file_in(cause := _cause(error)) not in damaged:  # otherwise a gap has the key already
                yield Gap(key, key + b"\0", cause)
    if pairs:
        yield list(pairs), list(pairs.values())


def _end_of_gap(cursor: Cursor, start: bytes, stop: bytes, cause: str) -> bytes:
    """Bisect the keys as numbers. The error names the block, so a second damaged block does not mislead the search."""
    width = max(len(start), len(stop)) + _EXTRA_BYTES
    while True:
        low, high = (int.from_bytes(key.ljust(width, b"\0")) for key in (start, stop))
        while high - low > 1:
            key = (middle := (low + high) // 2).to_bytes(width).rstrip(b"\0")
            if _attempt(cursor, key, stop, 1) == cause:
                low, start = middle, key
            else:
                high, stop = middle, key
        # Keys that are longer than `width` can still lie between the two.
        between = _attempt(cursor, start, stop, 1, reverse=True)
        if isinstance(between, str) or not between[0]:
            return stop
        stop = between[0][0]
        width = max(width, len(stop)) + _EXTRA_BYTES


def _attempt(cursor: Cursor, start: bytes, stop: bytes, count: int, reverse: bool = False) -> Batch | str:
    try:
        return cursor.read(start, stop, reverse, count, 0)
    except DiskError as error:
        return _cause(error)


def _cause(error: DiskError) -> str:
    if classify(error) not in DAMAGE:
        raise error
    return error.message
