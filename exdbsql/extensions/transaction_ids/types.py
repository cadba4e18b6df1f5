"""The two types of snapshots."""

import re
import struct
from functools import lru_cache
from typing import Any, Final

from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable
from exdbsql.schema.values.typed_value import CanonicalText

_IDS: Final = 2**64
_SNAPSHOT_TEXT: Final = re.compile(r"(\d{1,20}):(\d{1,20}):((?:\d{1,20}(?:,|\Z))*)", re.ASCII)
_UINT64: Final = struct.Struct("!Q")
_HEAD: Final = struct.Struct("!IQQ")


@lru_cache(maxsize=8)
def read_snapshot(text: str) -> tuple[int, int, tuple[int, ...]]:
    """The parts of ``xmin:xmax:running,...``."""
    check_parsing(text)
    if found := _SNAPSHOT_TEXT.fullmatch(text):
        xmin, xmax, running = int(found[1]), int(found[2]), [int(one) for one in found[3].split(",") if one]
        has_bounds = xmin <= xmax < _IDS and xmin % 2**32 and xmax % 2**32  # No ID has 0 as its lower half.
        if has_bounds and running == sorted(running) and all(xmin <= one < xmax for one in running):
            return xmin, xmax, tuple(dict.fromkeys(running))
    raise unreadable("pg_snapshot", text)


def snapshot_text(xmin: int, xmax: int, running: tuple[int, ...]) -> str:
    """The inverse of `read_snapshot`."""
    return f"{xmin}:{xmax}:{','.join(map(str, running))}"


def _encode(value: CanonicalText) -> bytes:
    xmin, xmax, running = read_snapshot(value.text)
    return _HEAD.pack(len(running), xmin, xmax) + b"".join(map(_UINT64.pack, running))


def _definition(name: str, oid: int, array_oid: int) -> TypeDefinition:
    def coerce(value: Any) -> CanonicalText | None:
        if value is not None and not isinstance(value, (str, CanonicalText)):
            raise mismatch(name, value)
        return None if value is None else CanonicalText(name, snapshot_text(*read_snapshot(str(value))))

    def decode(data: bytes) -> CanonicalText | None:
        count, xmin, xmax = _HEAD.unpack_from(data)
        return coerce(snapshot_text(xmin, xmax, struct.unpack(f"!{count}Q", data[_HEAD.size :])))

    return TypeDefinition(
        name, name, oid, array_oid, -1, "Udx", slots_size("text"),
        lambda _: Conversions(None, None, coerce, coerce, str), (name,),
        binary=BinaryForm(_encode, decode), io_prefix=f"{name}_", has_order=False,
    )  # fmt: skip


TYPES: Final = _definition("pg_snapshot", 5038, 5039), _definition("txid_snapshot", 2970, 2949)
