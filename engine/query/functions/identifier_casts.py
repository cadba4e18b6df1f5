"""The casts of ``name``, ``oid``, ``xid`` and ``regproc``."""

import re
from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.functions.registry import REGISTRY, Cast, CastContext, Module
from exdbsql.engine.query.functions.standard_casts import STRINGS
from exdbsql.schema.base.caches import text_cache
from exdbsql.schema.base.manifests import listing, manifests
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, NAME, OID, REGPROC, SMALLINT, TEXT, XID, XID8
from exdbsql.schema.values.conversion import out_of_range

_IMPLICIT, _ASSIGNMENT, _ = CastContext


def _bigint_to_oid(value: int) -> int:
    if not 0 <= value < 2**32:
        raise out_of_range("OID")
    return value


@text_cache(512)
def routine_oid(name: str) -> int:
    """The OID of a built-in function, or 0."""
    return next((oid for _, oid, _ in REGISTRY.named(name)), 0) or _io_function_oid(name)


def _io_function_oid(name: str) -> int:
    folders = listing("types", re.sub("_?(in|out|recv|send)$", "", name))
    folders = folders or tuple(one for one in manifests() if one.version is None)  # Types may share these functions.
    return next((oid for one in folders for oid, own in REGISTRY.of(one).signatures.items() if own.name == name), 0)


def routine_name(oid: int) -> str:
    """The value of a regproc."""
    found = REGISTRY.signature(oid)
    return str(oid or "-") if found is None else found.name


def _casts() -> Iterator[Cast]:
    for string in STRINGS:
        yield Cast.by(string, NAME, _IMPLICIT, "coerce_name", NAME.coerce)
        yield Cast(NAME, string, _IMPLICIT if string == TEXT else _ASSIGNMENT)
    for number in (SMALLINT, INTEGER):
        yield Cast(number, OID, _IMPLICIT, "({0} & 0xFFFFFFFF)")
        yield Cast(number, XID, _IMPLICIT, "({0} & 0xFFFFFFFF)")
    yield Cast(XID8, XID, CastContext.EXPLICIT, "({0} & 0xFFFFFFFF)")
    yield Cast.by(BIGINT, OID, _IMPLICIT, "bigint_to_oid", _bigint_to_oid)
    yield Cast(OID, INTEGER, _ASSIGNMENT, "(({0} ^ 0x80000000) - 0x80000000)")
    yield Cast(OID, BIGINT, _ASSIGNMENT)
    for number in (SMALLINT, INTEGER, BIGINT, OID):
        yield Cast.by(number, REGPROC, _IMPLICIT, "routine_name", routine_name)
        if number != SMALLINT:
            yield Cast.by(REGPROC, number, _IMPLICIT if number == OID else _ASSIGNMENT, "routine_oid", routine_oid)


MODULE: Final = Module(casts=tuple(_casts()))
