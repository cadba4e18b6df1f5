"""Casts, functions and operators of inet and cidr (PostgreSQL's manual, section 9.12)."""

from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.functions.standard_casts import STRINGS
from exdbsql.schema.errors import NotSupportedError, invalid_argument
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, CIDR, INET, INTEGER, TEXT
from exdbsql.schema.values.conversion import out_of_range
from exdbsql.schema.values.inet import Inet


def _contains(outer: Inet, inner: Inet) -> bool:
    is_wider = outer.width == inner.width and outer.prefix <= inner.prefix
    return is_wider and inner.address & ~outer.hostmask == outer.network


def _with_prefix(value: Inet, prefix: int) -> Inet:
    if not -1 <= prefix <= value.width:
        raise invalid_argument(f"invalid mask length: {prefix}")
    return replace(value, prefix=value.width if prefix == -1 else prefix)


def _plus(value: Inet, offset: int) -> Inet:
    if not 0 <= value.address + offset < 1 << value.width:
        raise out_of_range("inet")
    return replace(value, address=value.address + offset)


def _require_same_family(left: Inet, right: Inet) -> None:
    if left.width != right.width:
        raise invalid_argument("cannot combine addresses of different families")


def _difference(left: Inet, right: Inet) -> Any:
    _require_same_family(left, right)
    return BIGINT.coerce(left.address - right.address)


def _abbreviated(network: Inet) -> str:
    """The text of a cidr without the groups behind its prefix."""
    if network.width == 32:
        return f"{'.'.join(network.host.split('.')[: max(1, (network.prefix + 7) // 8)])}/{network.prefix}"
    raise NotSupportedError("abbrev of an IPv6 cidr is not supported", hint="Cast the value to inet.")


def _merge(left: Inet, right: Inet) -> Any:
    _require_same_family(left, right)
    common = left.width - (left.address ^ right.address).bit_length()
    return CIDR.coerce(replace(left, prefix=min(common, left.prefix, right.prefix)))


_CASTS: Final = [
    Cast.by(CIDR, INET, CastContext.IMPLICIT, "as_inet", INET.coerce),
    Cast.by(INET, CIDR, CastContext.ASSIGNMENT, "as_cidr", CIDR.coerce),
    *(Cast.by(INET, t, CastContext.ASSIGNMENT, "inet_to_text", lambda v: f"{v.host}/{v.prefix}") for t in STRINGS),
]
FUNCTIONS: Final = [
    Function.by("abbrev", (INET,), TEXT, INET.format),
    Function.by("abbrev", (CIDR,), TEXT, _abbreviated),
    Function.by("host", (INET,), TEXT, lambda v: v.host),
    Function.by("masklen", (INET,), INTEGER, lambda v: v.prefix),
    Function.by("family", (INET,), INTEGER, lambda v: 4 if v.width == 32 else 6),
    Function.by("network", (INET,), CIDR, CIDR.coerce),
    Function.by("broadcast", (INET,), INET, lambda v: replace(v, address=v.address | v.hostmask)),
    Function.by("hostmask", (INET,), INET, lambda v: Inet(v.width, v.hostmask, v.width)),
    Function.by("netmask", (INET,), INET, lambda v: Inet(v.width, (1 << v.width) - 1 - v.hostmask, v.width)),
    Function.by("set_masklen", (INET, INTEGER), INET, _with_prefix),
    Function.by("set_masklen", (CIDR, INTEGER), CIDR, lambda v, prefix: CIDR.coerce(_with_prefix(v, prefix))),
    Function.by("inet_same_family", (INET, INET), BOOLEAN, lambda a, b: a.width == b.width),
    Function.by("inet_merge", (INET, INET), CIDR, _merge),
]
_OPERATORS: Final = [
    Function.by(">>=", (INET, INET), BOOLEAN, _contains),
    Function.by("<<=", (INET, INET), BOOLEAN, lambda a, b: _contains(b, a)),
    Function.by(">>", (INET, INET), BOOLEAN, lambda a, b: a.prefix < b.prefix and _contains(a, b)),
    Function.by("<<", (INET, INET), BOOLEAN, lambda a, b: b.prefix < a.prefix and _contains(b, a)),
    Function.by("&&", (INET, INET), BOOLEAN, lambda a, b: _contains(a, b) or _contains(b, a)),
    Function.by("+", (INET, BIGINT), INET, _plus),
    Function.by("+", (BIGINT, INET), INET, lambda offset, v: _plus(v, offset)),
    Function.by("-", (INET, BIGINT), INET, lambda v, offset: _plus(v, -offset)),
    Function.by("-", (INET, INET), BIGINT, _difference),
]
MODULE: Final = Module(FUNCTIONS, _OPERATORS, _CASTS)
