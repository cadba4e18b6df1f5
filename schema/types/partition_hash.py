"""PostgreSQL's hash of a partition key. Dumps load partitions directly, so both systems must agree on each row's place.

PostgreSQL hashes an enum value by its OID, which differs between databases. Its label is hashed here.
"""

import math
from collections.abc import Callable, Sequence
from datetime import time
from functools import partial
from struct import pack, unpack_from
from typing import Any, Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.binary_numbers import NUMBER_FORMS
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jenkins_hash import hash_bytes, integer_hasher

Hasher = Callable[[Any], int]

_SEED: Final = 0x7A5B22367996DCFD
_COMBINER: Final = 0x49A0F4DD15E5A8E3
_MASK: Final = 2**64 - 1
_SPECIAL_NUMERIC: Final = 0xC000
_of_bigint: Final = integer_hasher(_SEED)


def key_hasher(types: Sequence[SqlType]) -> Callable[..., int]:
    """A function from the values of a key to their hash. Raises NotSupportedError for a type that has none."""
    hashers = list(map(_hasher, types))

    def of_several(*values: Any) -> int:
        result = 0
        for hasher, value in zip(hashers, values, strict=True):
            if value is not None:
                result ^= hasher(value) + _COMBINER + (result << 54) + (result >> 7) & _MASK
        return result

    if len(hashers) > 1:
        return of_several
    (only,) = hashers
    return lambda value: 0 if value is None else only(value) + _COMBINER & _MASK


def _hasher(kind: SqlType) -> Hasher:
    if kind.element is not None:
        return partial(_of_array, _hasher(kind.element))
    if kind.is_enum:
        return lambda value: _of_text(str(value))
    if kind.name in _BY_TYPE:
        return _BY_TYPE[kind.name]
    if kind.name in NUMBER_FORMS:
        encode = NUMBER_FORMS[kind.name].encode
        return lambda value: _of_bigint(int.from_bytes(encode(value), signed=True))
    raise NotSupportedError(f"hash partitioning by a key of type {kind} is not supported")


def _of_integer(value: Any) -> int:
    """A query may compare the key with any number. The hash of one that equals no integer does not matter."""
    return _of_bigint(value if type(value) is int else int(value) if math.isfinite(value) else 0)


def _of_float(value: float) -> int:
    return hash_bytes(pack("<d", math.nan if math.isnan(value) else value), _SEED) if value else _SEED


def _of_numeric(value: Any) -> int:
    data = NUMBER_FORMS["numeric"].encode(value)
    count, weight, sign = unpack_from("!HhH", data)
    if not count:
        return _SEED if sign >= _SPECIAL_NUMERIC else _SEED - 1
    return (hash_bytes(pack(f"<{count}H", *unpack_from(f"!{count}H", data, 8)), _SEED) ^ int(weight)) & _MASK


def _of_text(value: str) -> int:
    return hash_bytes(value.encode(), _SEED)


def _of_time(value: time) -> int:
    return _of_bigint(((value.hour * 60 + value.minute) * 60 + value.second) * 1_000_000 + value.microsecond)


def _of_array(of_element: Hasher, value: Array) -> int:
    result = 1
    for element in value.flat():
        result = 31 * result + (0 if element is None else of_element(element)) & _MASK
    return result


_BY_TYPE: Final[dict[str, Hasher]] = {
    **dict.fromkeys(("smallint", "integer", "bigint", "oid", "boolean"), _of_integer),
    **dict.fromkeys(("real", "double precision"), _of_float),
    **dict.fromkeys(("text", "character varying", "name"), _of_text),
    "numeric": _of_numeric,
    "character": lambda value: _of_text(value.rstrip(" ")),
    "citext": lambda value: _of_text(str(value).lower()),
    "bytea": lambda value: hash_bytes(value, _SEED),
    "uuid": lambda value: hash_bytes(value.bytes, _SEED),
    "time without time zone": _of_time,
    "interval": lambda value: _of_bigint((value.sort_key() + 2**63 & _MASK) - 2**63),
}
