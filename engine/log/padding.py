"""The padding that preallocates the last segment of the log (:mod:`exdbsql.engine.log.wal`, rule 6).

A sync of overwritten bytes is cheaper than one of appended bytes, because the file system has no new length or blocks
to record. ``fallocate`` does not have this effect. Padding is not zero, because lost data often reads as zeros.

A disk that drops the last synced writes leaves padding, as it would leave a shorter file. Only the synced length in
the lock file can reveal either.
"""

import os
from pathlib import Path
from typing import Final

from exdbsql.schema.files.bad_sectors import BadSectors

BYTE: Final = b"\xc1"
STEP_BYTES: Final = 64 << 10


def padding_after(end: int, record_bytes: int) -> bytes:
    """The padding for a record that extends its segment to `end`. Short segments and large records get none."""
    return BYTE * (-end % STEP_BYTES) if record_bytes <= STEP_BYTES // 2 <= end else b""


def unpadded_size(path: Path) -> int:
    """Where the padding of a file begins. The last bytes of a record can look like padding too."""
    with BadSectors().open(path) as file:
        start = file.seek(max(0, file.seek(0, os.SEEK_END) - STEP_BYTES))
        return start + len(file.read().rstrip(BYTE))
