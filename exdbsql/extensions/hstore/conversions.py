"""Converts hstore from and to arrays, records and JSON."""

import json
import re
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.extensions.hstore.value import Hstore, required_key
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, subscript_error
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Record, Shape

_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")
_TRUTH: Final = {"t": "true", "f": "false"}


def of_array(array: Array) -> Hstore:
    """The value of keys and values in turn, or of an array of pairs."""
    sizes, texts = array.dimensions, list(array.flat())
    if len(sizes) > 2:
        raise subscript_error("wrong number of array subscripts")
    if len(sizes) == 2 and sizes[1] != 2:
        raise subscript_error("array must have two columns")
    if len(texts) % 2:
        raise subscript_error("array must have even number of elements")
    return Hstore.of(zip(map(required_key, texts[::2]), texts[1::2], strict=True))


def of_arrays(keys: Array | None, values: Array | None) -> Hstore | None:
    """The value of separate keys and values. Without an array of values, all are NULL."""
    if keys is None:
        return None
    texts = Array.of_scalars((None,) * len(keys)) if values is None else values
    if len(keys.dimensions) > 1 or len(texts.dimensions) > 1:
        raise subscript_error("wrong number of array subscripts")
    if values is not None and keys.subscripts != values.subscripts:
        raise subscript_error("arrays must have same bounds")
    return Hstore.of(zip(map(required_key, keys), texts, strict=True))


def _shape(record: Record | None, t: SqlType) -> Shape:
    if not t.is_record or (record is None and t.attributes is None):
        raise ProgrammingError("first argument must be a rowtype", sqlstate=sqlstate.DATATYPE_MISMATCH)
    return shape_of(t) if record is None else record.shape


def _output(value: Any, t: SqlType) -> str | None:
    return None if value is None else "ft"[value] if t == BOOLEAN else t.format(value)


def of_record(types: tuple[SqlType, ...], record: Record | None) -> Hstore:
    """The output texts of the fields, by name."""
    shape = _shape(record, types[0])
    values = [None] * len(shape.names) if record is None else record.values
    return Hstore.of(zip(shape.names, map(_output, values, shape.types), strict=True))


def populated(types: tuple[SqlType, ...], record: Record | None, changes: Hstore | None) -> Record | None:
    """The record with new values for the fields that `changes` names."""
    shape = _shape(record, types[0])
    if changes is None or (record is not None and not changes.pairs):
        return record
    values = [None] * len(shape.names) if record is None else list(record.values)
    for at, (name, t) in enumerate(shape.attributes):
        if name in changes.pairs:
            text = changes.pairs[name]
            values[at] = None if text is None else t.parse(text)
    return shape(*values)


def to_json(value: Hstore, *, is_loose: bool = False) -> str:
    """A JSON object. With `is_loose`, numbers lose their quotes, and ``t`` and ``f`` become Booleans."""

    def written(text: str | None) -> str:
        if is_loose and text is not None and (text in _TRUTH or _NUMBER.fullmatch(text)):
            return _TRUTH.get(text, text)
        return json.dumps(text, ensure_ascii=False)

    members = (f"{json.dumps(key, ensure_ascii=False)}: {written(text)}" for key, text in yielding(value.pairs.items()))
    return f"{{{', '.join(members)}}}"
