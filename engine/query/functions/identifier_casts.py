"""The casts of ``name``, ``"char"``, ``xid``, ``oid`` and its alias types."""

import re
from collections.abc import Iterator
from functools import cache
from typing import Final

from exdbsql.engine.query.functions.registry import REGISTRY, Cast, CastContext, Module
from exdbsql.engine.query.functions.standard_casts import STRINGS
from exdbsql.schema.extensions.manifests import Manifest, listing, manifests
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.sql_types import (
    BIGINT,
    CHAR,
    INTEGER,
    NAME,
    OID,
    REGCLASS,
    REGPROC,
    SMALLINT,
    TEXT,
    VARCHAR,
    XID,
    XID8,
    SqlType,
)
from exdbsql.schema.values.conversion import out_of_range
from exdbsql.schema.values.single_bytes import char_to_integer, integer_to_char

_IMPLICIT, _ASSIGNMENT, _EXPLICIT = CastContext


def _bigint_to_oid(value: int) -> int:
    if not 0 <= value < 2**32:
        raise out_of_range("OID")
    return value


@text_cache(512)
def routine_oid(name: str) -> int:
    """The OID of a built-in function, or 0."""
    if name == "-":
        return 0
    stem = re.sub("_?(in|out|recv|send|init|lexize)$", "", name)
    built_in = (one for one in manifests() if one.version is None)
    folders = (None, *listing("functions", name), *listing("types", stem), *listing("functions", stem), *built_in)
    return next((known[name] for known in map(_routine_oids, folders) if name in known), 0)


@cache
def _routine_oids(folder: Manifest | None) -> dict[str, int]:
    signatures = (REGISTRY if folder is None else REGISTRY.of(folder)).signatures
    return {one.name: oid for oid, one in reversed(signatures.items())}


def _casts() -> Iterator[Cast]:
    for string in STRINGS:
        yield Cast.by(string, NAME, _IMPLICIT, "coerce_name", NAME.coerce)
        yield Cast(NAME, string, _IMPLICIT if string == TEXT else _ASSIGNMENT)
        yield Cast.by(string, CHAR, _ASSIGNMENT, "coerce_char", CHAR.coerce)
        yield Cast(CHAR, string, _IMPLICIT if string == TEXT else _ASSIGNMENT)
    yield Cast.by(CHAR, INTEGER, _EXPLICIT, "char_to_integer", char_to_integer)
    yield Cast.by(INTEGER, CHAR, _EXPLICIT, "integer_to_char", integer_to_char)
    for number in (SMALLINT, INTEGER):
        yield Cast(number, XID, _IMPLICIT, "({0} & 0xFFFFFFFF)")
    yield Cast(XID8, XID, _EXPLICIT, "({0} & 0xFFFFFFFF)")
    yield from _oid_casts()


def _oid_casts() -> Iterator[Cast]:
    aliases = list(map(SqlType, OID_ALIASES))
    for t in (OID, *aliases):
        yield from (Cast(number, t, _IMPLICIT, "({0} & 0xFFFFFFFF)") for number in (SMALLINT, INTEGER))
        yield Cast.by(BIGINT, t, _IMPLICIT, "bigint_to_oid", _bigint_to_oid)
        yield Cast(t, INTEGER, _ASSIGNMENT, "(({0} ^ 0x80000000) - 0x80000000)")
        yield Cast(t, BIGINT, _ASSIGNMENT)
    related = (REGPROC, SqlType("regprocedure")), (SqlType("regoper"), SqlType("regoperator"))
    for one, other in (*related, *((OID, t) for t in aliases)):
        yield from (Cast(one, other, _IMPLICIT), Cast(other, one, _IMPLICIT))
    yield from (Cast.by(string, REGCLASS, _IMPLICIT, "parse_regclass", REGCLASS.parse) for string in (TEXT, VARCHAR))


MODULE: Final = Module(casts=tuple(_casts()))
