"""Computes the functions that the target lacks, if their arguments are constants.

A geometry has MySQL's internal format, as in a dump: the SRID in four bytes, and then well-known binary (WKB).
"""

import hashlib
import re
import struct
from collections.abc import Callable
from datetime import date, datetime
from ipaddress import IPv4Address
from typing import Any, Final
from uuid import UUID

_SHAPES: Final = (
    "POINT",
    "LINESTRING",
    "POLYGON",
    "MULTIPOINT",
    "MULTILINESTRING",
    "MULTIPOLYGON",
    "GEOMETRYCOLLECTION",
)
_PREFIXES: Final = (
    "geom",
    "line",
    "poly",
    "mpoint",
    "mline",
    "mpoly",
    "geomcoll",
    "geometry",
    *map(str.lower, _SHAPES),
)
_FIELDS: Final = {
    **{field: field for field in ("%Y", "%y", "%m", "%d", "%H", "%S", "%f", "%p", "%b", "%a", "%j", "%%")},
    "%c": "%m",
    "%e": "%d",
    "%k": "%H",
    "%i": "%M",
    "%s": "%S",
    "%M": "%B",
    "%W": "%A",
    "%T": "%H:%M:%S",
    "%h": "%I",
    "%I": "%I",
    "%l": "%I",
    "%r": "%I:%M:%S %p",
}


def _from_text(text: str, srid: int = 0) -> bytes:
    tokens = re.findall(r"[^\s(),]+|\S", text.upper())[::-1]
    shape = _shape(tokens, _SHAPES.index(tokens.pop().replace("GEOMCOL", "GEOMETRYCOL")) + 1)
    if tokens:
        raise ValueError
    return struct.pack("<I", srid) + shape


def _shape(tokens: list[str], kind: int) -> bytes:
    """Takes a shape from the end of `tokens`. `kind` is its number in WKB."""

    def point() -> bytes:
        return struct.pack("<2d", float(tokens.pop()), float(tokens.pop()))

    def listed(read: Callable[[], bytes]) -> bytes:
        if tokens.pop() != "(":
            raise ValueError
        items = [read()]
        while (mark := tokens.pop()) == ",":
            items.append(read())
        if mark != ")":
            raise ValueError
        return struct.pack("<I", len(items)) + b"".join(items)

    if kind == 1:
        body = point() if tokens[-1] != "(" else struct.pack("<2d", *struct.unpack("<2d", listed(point)[4:]))
    elif kind in (2, 3):
        body = listed(point if kind == 2 else lambda: listed(point))
    else:
        body = listed(lambda: _shape(tokens, kind - 3 if kind < 7 else _SHAPES.index(tokens.pop()) + 1))
    return struct.pack("<BI", 1, kind) + body


def _str_to_date(text: str, pattern: str) -> date:
    value = datetime.strptime(text.strip(), fields := re.sub("%.", lambda field: _FIELDS[field[0]], pattern))
    if not (re.search("%[Yy]", fields) and re.search("%[dj]", fields) and re.search("%[mbBj]", fields)):
        raise ValueError
    if "%y" in fields and value.year == 1969:
        value = value.replace(year=2069)
    return value if re.search("%[HIMSf]", fields) else value.date()


def _uuid_to_bin(text: str, swaps: int = 0) -> bytes:
    data = UUID(text).bytes
    return data[6:8] + data[4:6] + data[:4] + data[8:] if swaps else data


# Each raises one of `FAILURES` for arguments that it does not take.
FOLDED: Final[dict[str, Callable[..., Any]]] = {
    **{f"{st}{prefix}fromtext": _from_text for st in ("", "st_") for prefix in _PREFIXES},
    **{f"{st}geomfromwkb": lambda data, srid=0: struct.pack("<I", srid) + data for st in ("", "st_")},
    **dict.fromkeys(["sha", "sha1"], lambda text: hashlib.sha1(str(text).encode(), usedforsecurity=False).hexdigest()),
    "sha2": lambda text, bits: hashlib.new(f"sha{ {0: 256, 1: 0}.get(bits, bits) }", str(text).encode()).hexdigest(),
    "point": lambda x, y: struct.pack("<IBI2d", 0, 1, 1, float(x), float(y)),
    "st_srid": lambda shape, srid: struct.pack("<I", srid) + shape[4:],
    "str_to_date": _str_to_date,
    "inet_aton": lambda text: int(IPv4Address(str(text))),
    "uuid_to_bin": _uuid_to_bin,
}
FAILURES: Final = (ValueError, TypeError, LookupError, AttributeError, RecursionError, struct.error)
