"""Computes ``ctid`` and ``xmin``. Rows store neither, so both derive from what all nodes have: the key and the values."""

from hashlib import blake2b
from typing import Any, Final

from exdbsql.schema.types.codec import pack

_HASHED: Final = 1 << 104
"""Marks an identifier that is a hash. It lies above all integer keys."""
_FIRST_NORMAL_XID: Final = 3


def row_identifier(*key: Any) -> int:
    """The ``ctid`` of a key. Non-negative integers keep their order, so row ids follow a node's order of insertion."""
    if len(key) == 1 and type(key[0]) is int and key[0] >= 0:
        return key[0]
    return _HASHED | int.from_bytes(blake2b(pack(key), digest_size=13).digest())


def row_version(*values: Any) -> int:
    """The ``xmin`` of a row: a hash of its values that also fits a signed 32-bit integer."""
    return max(int.from_bytes(blake2b(pack(values), digest_size=4).digest()) >> 1, _FIRST_NORMAL_XID)
