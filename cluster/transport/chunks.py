"""Content-defined chunking: splits data so that a local change alters only the chunks around it.

A chunk ends where a hash of the preceding bytes has a certain value (Muthitacharoen et al., "A Low-bandwidth Network
File System", 2001). One multiplication computes that hash for all positions, because each byte of a product depends
on the few bytes of the long factor below it.
"""

import re
from collections.abc import Iterator
from typing import Final

HEAD_BYTES: Final = 64
"""The first chunk has this size. It holds the fields that change when a frame is repeated, such as an operation's name."""

MIN_BYTES: Final = 256
MAX_BYTES: Final = 16 * 1024
"""The bounds of the other chunks. Their mean size is 1.3 kB."""

_FACTOR: Final = 0x9E3779B97F4A7C15F39CC0605CEDC835
_BOUNDARY: Final = re.compile(rb"\xa5[\x00-\x3f]")


def chunks(data: bytes) -> Iterator[bytes]:
    """Yield the chunks of `data` in order."""
    yield data[:HEAD_BYTES]
    data, start = data[HEAD_BYTES:], 0
    hashes = (int.from_bytes(data, "little") * _FACTOR).to_bytes(len(data) + 16, "little")
    while start < len(data):
        boundary = _BOUNDARY.search(hashes, start + MIN_BYTES, start + MAX_BYTES)
        end = start + MAX_BYTES if boundary is None else boundary.end()
        yield data[start:end]
        start = end
