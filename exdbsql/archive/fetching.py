"""Downloads the next objects of a series while the reader replays the present one."""

from collections import deque
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final

from exdbsql.archive.layout import Point, Series

REQUESTS = 16
"""The most requests at a time."""
AHEAD_BYTES = 32 << 20
"""The most bytes that wait in memory. An object of over a quarter of them is streamed when the reader reaches it."""
_AHEAD_OBJECTS: Final = 256


def prefetched(series: Series, first: Point) -> Iterator[tuple[Point, Iterator[bytes]]]:
    """Yield the start and the bytes of each object from `first` on. Reading the bytes raises a download's error.

    The window grows with each object, because many readers need only the first one.
    """
    window: deque[tuple[Point, int, Iterator[bytes]]] = deque()
    pool, limit, waiting = ThreadPoolExecutor(REQUESTS, "exdbsql-fetch"), 1, 0
    try:
        for start, size in series.sizes(first):
            chunks = series.store.stream(series.name(start))
            if size := size * (size <= AHEAD_BYTES // 4):
                chunks, waiting = _awaited(pool.submit(b"".join, chunks)), waiting + size
            window.append((start, size, chunks))
            while len(window) >= limit or waiting > AHEAD_BYTES * 3 // 4:
                start, size, chunks = window.popleft()
                yield start, chunks
                limit, waiting = min(limit + 1, _AHEAD_OBJECTS), waiting - size
        yield from ((start, chunks) for start, _, chunks in window)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


def _awaited(download: Future[bytes]) -> Iterator[bytes]:
    yield download.result()
