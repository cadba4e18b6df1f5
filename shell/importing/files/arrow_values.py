"""The SQL types and the text of Arrow arrays. Lists of scalars become arrays, and other nested values jsonb."""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final

from exdbsql.dbapi.arrow import from_array
from exdbsql.shell.importing.files.fields import array_element
from exdbsql.shell.importing.translation.values import integer

# isort: split
import pyarrow as pa  # after `dbapi.arrow`, which explains a missing package
import pyarrow.compute as pc

_ARROW_NAMES: Final = {
    "boolean": ("bool",),
    "smallint": ("int8", "uint8", "int16"),
    "integer": ("uint16", "int32"),
    "bigint": ("uint32", "int64"),
    "numeric(20,0)": ("uint64",),
    "real": ("halffloat", "float"),
    "double precision": ("double",),
    "bytea": ("binary", "large_binary", "binary_view", "fixed_size_binary"),
    "date": ("date32", "date64"),
    "time": ("time32", "time64"),
    "interval": ("duration",),
    "uuid": ("extension<arrow.uuid>",),
    "jsonb": ("extension<arrow.json>",),
}
_SQL_TYPES: Final = {name: sql_type for sql_type, names in _ARROW_NAMES.items() for name in names}
_INTEGER: Final = re.compile(r"smallint|integer|bigint|int[248]?")
_DIGITS: Final = {"s": 0, "ms": 3, "us": 6, "ns": 9}
_json_string: Final = json.JSONEncoder(ensure_ascii=False).encode


def sql_type(kind: Any) -> str:
    """The SQL type that holds the values of an Arrow type."""
    if known := _SQL_TYPES.get(str(kind).partition("[")[0]):
        return known
    if isinstance(kind, pa.BaseExtensionType):
        return sql_type(kind.storage_type)
    if pa.types.is_dictionary(kind):
        return sql_type(kind.value_type)
    if pa.types.is_decimal(kind):
        return f"numeric({kind.precision},{kind.scale})"
    if pa.types.is_timestamp(kind):
        return "timestamptz" if kind.tz else "timestamp"
    if _is_list(kind) and not pa.types.is_nested(kind.value_type):
        return sql_type(kind.value_type) + "[]"
    return "jsonb" if pa.types.is_nested(kind) else "text"


def foreign_extension(field: Any) -> str | None:
    """The name of a field's extension type, unless Arrow itself defines it. An example is ``pandas.period``."""
    unregistered = (field.metadata or {}).get(b"ARROW:extension:name", b"").decode(errors="replace")
    name: str = getattr(field.type, "extension_name", unregistered)
    return name if name and not name.startswith("arrow.") else None


def has_nanoseconds(array: Any) -> bool:
    """Whether a time at any depth is not a whole number of microseconds."""
    return any(not pc.multiply(pc.divide(counts, 1000), 1000).equals(counts) for counts in nanoseconds(array, ("ns",)))


def nanoseconds(array: Any, units: Sequence[str] = ("us", "ns")) -> list[Any]:
    """The times at any depth that have one of `units`, as counts of nanoseconds modulo 2**64."""
    array = _plain(array)
    if pa.types.is_nested(array.type):
        children = array.flatten() if pa.types.is_struct(array.type) else [array.values]
        return [counts for child in children for counts in nanoseconds(child, units)]
    unit = getattr(array.type, "unit", "")
    return [pc.multiply(array.cast(pa.int64()), 10 ** (9 - _DIGITS[unit]))] if unit in units else []


def to_texts(array: Any, target: str) -> Sequence[str | None]:
    """The values as input for the SQL type `target`."""
    array = _plain(array)
    kind, own = array.type, sql_type(array.type)
    if _is_list(kind) and target.startswith("vector"):
        return _json_texts(array)
    if _is_list(kind) and target.endswith("]"):
        is_nested = _is_list(kind.value_type)
        items = to_texts(array.flatten(), target if is_nested else target.removesuffix("[]"))
        return _groups(array, (item if is_nested and item else array_element(item) for item in items), "{}")
    if pa.types.is_nested(kind) or (target in ("json", "jsonb") and own not in ("text", "jsonb")):
        return _json_texts(array)
    if own == "bytea" and not target.startswith(("text", "char", "varchar")):
        prefix = "" if target == "uuid" else "\\x"
        return [None if value is None else prefix + value.hex() for value in from_array(array)]
    if own == "interval":
        return [None if count is None else _duration(count, kind.unit) for count in from_array(array.cast(pa.int64()))]
    if own in ("uuid", "jsonb"):
        return [None if value is None else str(value) for value in from_array(array)]
    if own == "timestamptz":  # in UTC, because Arrow prints no seconds of an offset and needs a zone database
        moments = to_texts(array.cast(pa.timestamp(kind.unit)), target)
        return [text + "+00" if text and text[-1].isdigit() else text for text in moments]
    if pa.types.is_floating(kind) and _INTEGER.fullmatch(target):  # pandas stores integers with nulls as floats
        return [None if value is None else integer(value) for value in from_array(array.cast(pa.float64()))]
    if own == "real":
        array = array.cast(pa.float64() if target == "double precision" else pa.float32())
    texts = from_array(array.cast(pa.large_string()))
    if pa.types.is_temporal(kind):
        return [_infinity(text) if text and text[0] == "<" else text for text in texts]
    return texts


def _infinity(text: str) -> str:
    """Arrow prints "<value out of range: 1>" and raises no error. DuckDB stores infinity as the largest number."""
    count = text.strip("<>").rpartition(" ")[2]
    if count.lstrip("-") not in (str(2**31 - 1), str(2**63 - 1)):
        raise ValueError(f"the date or time with the stored number {count} is out of range")
    return "-infinity" if count.startswith("-") else "infinity"


def _duration(count: int, unit: str) -> str:
    seconds, fraction = divmod(abs(count), 10 ** _DIGITS[unit])
    return f"{'-' if count < 0 else ''}{seconds}.{fraction:0{_DIGITS[unit]}} seconds"


def _json_texts(array: Any) -> Sequence[str | None]:
    array = _plain(array)
    kind, own = array.type, sql_type(array.type)
    if pa.types.is_map(kind):
        array = array.cast(pa.list_(pa.struct([kind.key_field, kind.item_field])))
        keys, values = array.flatten().flatten()
        labels = to_texts(keys, "")
        if len(set(zip(from_array(pc.list_parent_indices(array)), labels, strict=True))) < len(labels):
            raise ValueError("a map repeats a key, and a JSON object would keep only one of its values")
        return _groups(array, map(_member, labels, _json_texts(values)), "{}")
    if pa.types.is_struct(kind):
        names = [field.name for field in kind]
        rows = zip(from_array(array.is_valid()), *map(_json_texts, array.flatten()), strict=True)
        return ["{" + ",".join(map(_member, names, row)) + "}" if is_valid else None for is_valid, *row in rows]
    if _is_list(kind):
        return _groups(array, (item or "null" for item in _json_texts(array.flatten())), "[]")
    texts = to_texts(array, own)
    if pa.types.is_floating(kind):
        return [_json_string(text) if text in ("nan", "inf", "-inf") else text for text in texts]
    if pa.types.is_integer(kind) or pa.types.is_decimal(kind) or own in ("boolean", "jsonb"):
        return texts
    return [None if text is None else _json_string(text) for text in texts]


def _member(key: str | None, value: str | None) -> str:
    return f"{_json_string(key)}:{value or 'null'}"


def _groups(lists: Any, items: Iterator[str], brackets: str) -> list[str | None]:
    lengths = from_array(pc.list_value_length(lists))
    return [None if size is None else brackets[0] + ",".join(islice(items, size)) + brackets[1] for size in lengths]


def _is_list(kind: Any) -> bool:
    return pa.types.is_nested(kind) and not (pa.types.is_struct(kind) or pa.types.is_map(kind))


def _plain(array: Any) -> Any:
    if isinstance(array.type, pa.BaseExtensionType) and str(array.type) not in _SQL_TYPES:
        return _plain(array.storage)
    return array.dictionary_decode() if pa.types.is_dictionary(array.type) else array
