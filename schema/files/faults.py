"""Classifies every storage error: those of the system, those of RocksDB, and the SQL errors that report either.

RocksDB gives only a text, such as "IO error: While pread offset 0 len 53: PATH: Input/output error".
"""

import errno
import os
import re
from enum import Enum, auto
from typing import Final

from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import DATA_CORRUPTED, DISK_FULL, INSUFFICIENT_RESOURCES, IO_ERROR


class Fault(Enum):
    """The class of a storage error."""

    NO_SPACE = auto()
    NO_DESCRIPTOR = auto()
    CORRUPT = auto()
    """Stored data is wrong or missing."""
    UNREADABLE = auto()
    """The device does not return stored data. A bad sector stays so, but a lost connection to the device can pass."""
    FAILED = auto()
    """Any other error. It does not show that data is lost, but the disk is not healthy."""


DAMAGE: Final = frozenset({Fault.CORRUPT, Fault.UNREADABLE})
"""Repair and salvage read around these."""

_STATES: Final = {
    Fault.NO_SPACE: DISK_FULL,
    Fault.NO_DESCRIPTOR: INSUFFICIENT_RESOURCES,
    Fault.UNREADABLE: DATA_CORRUPTED,
    Fault.CORRUPT: DATA_CORRUPTED,
    Fault.FAILED: IO_ERROR,
}
_BY_STATE: Final = {state: fault for fault, state in _STATES.items()}
_NAMES: Final = {
    Fault.NO_SPACE: ("ENOSPC", "EDQUOT"),
    Fault.NO_DESCRIPTOR: ("EMFILE", "ENFILE"),
    # Linux reports medium errors and the file system's wrong checksums with the last four.
    Fault.UNREADABLE: ("EIO", "ENODATA", "EILSEQ", "EBADMSG", "EUCLEAN"),
}
_BY_NUMBER: Final = {
    getattr(errno, name): fault for fault, names in _NAMES.items() for name in names if hasattr(errno, name)
}
_BY_TEXT: Final = {f": {os.strerror(number)}": fault for number, fault in _BY_NUMBER.items()} | {
    "(cyclic redundancy check)": Fault.UNREADABLE,  # RocksDB on Windows
    "an I/O device error": Fault.UNREADABLE,
}
_ROCKSDB_READ: Final = re.compile(r"IO error: [^:]*([rR]ead|Req failed)")


def classify(problem: BaseException, *, is_read: bool = False) -> Fault | None:
    """Return the class of an error, or None if it is no storage error.

    An OSError does not name its call, so `is_read` tells that it comes from a read of stored data.
    """
    if isinstance(problem, Error):
        fault = _BY_STATE.get(problem.sqlstate or "")
        return Fault.UNREADABLE if fault is Fault.CORRUPT and is_unreadable(problem.message) else fault
    if isinstance(problem, OSError):
        fault = _BY_NUMBER.get(problem.errno)
    elif type(problem) is Exception:  # from the binding of RocksDB
        text = str(problem)
        fault, is_read = _named_in(text), _ROCKSDB_READ.search(text) is not None
        if "No such file" in text or (text.startswith("Corruption") and "IO error" not in text):
            fault = fault or Fault.CORRUPT
    else:
        return None
    return Fault.FAILED if fault is None or (fault is Fault.UNREADABLE and not is_read) else fault


def is_unreadable(damage: str) -> bool:
    """Whether a description of damage is that of `Fault.UNREADABLE`."""
    return _named_in(damage) is Fault.UNREADABLE


def file_sqlstate(problem: BaseException, *, is_read: bool = False) -> str:
    """Return the SQLSTATE of a failed file operation."""
    return _STATES[classify(problem, is_read=is_read) or Fault.FAILED]


def _named_in(text: str) -> Fault | None:
    return next((fault for words, fault in _BY_TEXT.items() if words in text), None)
