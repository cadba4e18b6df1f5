"""Loads the blocks of a range of rows before a cursor needs them, because a cursor waits for the disk with the GIL.

Only a read by key releases the GIL, and the Bloom filters stop it unless the key exists. The keys must therefore be
predicted. That works for the consecutive integers of sequences and row IDs. The cursor reads the blocks that were missed.
These include its first block in each further file, and blocks with only replaced or deleted rows.
"""

from typing import Final

from exdbsql.engine.disk.rocks import BLOCK_BYTES
from exdbsql.engine.mvcc.disk.contents import Contents
from exdbsql.schema.types.key_encoding import encode_key, leading_integer

_STEP_BYTES: Final = BLOCK_BYTES * 3 // 4
"""One key is read for so many bytes of rows."""
_ENTRY_BYTES: Final = 16
"""What a block needs for a row besides its values."""


def read_ahead(contents: Contents, bounds: tuple[bytes, bytes], reverse: bool, count: int) -> None:
    """Prepare a read of `count` rows from a range of stored keys."""
    if not contents.has_integer_keys or contents.rows.is_frozen:
        return
    low, high = leading_integer(bounds[0]) or 1, leading_integer(bounds[1])
    if high is None and reverse:
        return
    # A cursor also reads the first key beyond its range.
    high = low + count if high is None else high + 1
    low, high = (max(low - 1, high - count - 2), high) if reverse else (low, min(high, low + count))
    row_bytes = contents.row_bytes // (contents.versions.count + 1) + _ENTRY_BYTES
    step = max(1, _STEP_BYTES // row_bytes)
    probes = (high, low) if high - low <= 2 * step else (high, (low + high) // 2, low + 2 * step, low)
    if low <= high and any(map(contents.rows.is_cold, map(encode_key, probes))):
        keys = [*map(encode_key, range(low, high, step)), encode_key(high)]
        contents.rows.prefetch(keys[::-1] if reverse else keys)
