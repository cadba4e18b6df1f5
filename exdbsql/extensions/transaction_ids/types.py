"""The type ``xid8``, whose values are integers, and the two types of snapshots, whose values are canonical texts."""

import re
import struct
from functools import lru_cache
from typing import Any, Final

from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.values.conversion import Conversions, mismatch, out_of_range, unreadable

_IDS: Final = 2**64
_ID_TEXT: Final = re.compile(r"\s*[+-]?\d{1,40}\s*", re.ASCII)
_SNAPSHOT_TEXT: Final = re.compile(r"(\d{1,20}):(\d{1,20}):((?:\d{1,20}(?:,|\Z))*)", re.ASCII)
_UINT64: Final = struct.Struct("!Q")
_HEAD: Final = struct.Struct("!IQQ")


def _coerce_id(value: Any) -> int | None:
    if value is None:
        return None
    if isinstance(value, str):
        if not _ID_TEXT.fullmatch(value):
            raise unreadable("xid8", value)
    elif type(value) is not int:
        raise mismatch("xid8", value)
    if abs(number := int(value)) >= _IDS:
        raise out_of_range("xid8")
    return number % _IDS


@lru_cache(maxsize=8)
def read_snapshot(text: str) -> tuple[int, int, tuple[int, ...]]:
    """The parts of ``xmin:xmax:running,...``."""
    if found := _SNAPSHOT_TEXT.fullmatch(text):
        xmin, xmax, running = int(found[1]), int(found[2]), [int(one) for one in found[3].split(",") if one]
        has_bounds = xmin <= xmax < _IDS and xmin % 2**32 and xmax % 2**32  # No ID has 0 as its lower half.
        if has_bounds and running == sorted(running) and all(xmin <= one < xmax for one in running):
            return xmin, xmax, tuple(dict.fromkeys(running))
    raise unreadable("pg_snapshot", text)


def snapshot_text(xmin: int, xmax: int, running: tuple[int, ...]) -> str:
    """The inverse of `read_snapshot`."""
    return f"{xmin}:{xmax}:{','.join(map(str, running))}"


def _snapshot_conversions(t: Modifiers) -> Conversions:
    def coerce(value: Any) -> str | None:
        if value is not None and not isinstance(value, str):
            raise mismatch(t.name, value)
        return None if value is None else snapshot_text(*read_snapshot(value))

    return Conversions(None, None, coerce, coerce, str)


def _encode(text: str) -> bytes:
    xmin, xmax, running = read_snapshot(text)
    return _HEAD.pack(len(running), xmin, xmax) + b"".join(map(_UINT64.pack, running))


def _decode(data: bytes) -> str:
    count, xmin, xmax = _HEAD.unpack_from(data)
    text = snapshot_text(xmin, xmax, struct.unpack(f"!{count}Q", data[_HEAD.size :]))
    return snapshot_text(*read_snapshot(text))


TYPES: Final = (
    TypeDefinition(
        "xid8", "xid8", 5069, 271, 8, "Udp", lambda t: Conversions(None, None, _coerce_id, _coerce_id, str), ("xid8",),
        binary=BinaryForm(_UINT64.pack, lambda data: _UINT64.unpack(data)[0]), accepts=(int,),
    ),
    *(
        TypeDefinition(
            name, name, oid, array_oid, -1, "Udx", _snapshot_conversions, (name,),
            binary=BinaryForm(_encode, _decode), io_prefix=f"{name}_", has_order=False,
        )
        for name, oid, array_oid in (("pg_snapshot", 5038, 5039), ("txid_snapshot", 2970, 2949))
    ),
)  # fmt: skip
