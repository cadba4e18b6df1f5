"""The casts, operators and functions of hstore, with its conversions from and to arrays, records and JSON."""

import json
import operator
import re
from collections.abc import Container
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.extensions.hstore.value import Hstore, required_key
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, subscript_error
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, JSON, JSONB, RECORD, TEXT, SqlType, array_of
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.record import Record, Shape

HSTORE: Final = SqlType("hstore")

_TEXTS: Final = array_of(TEXT)
_ONE, _TWO, _KEY, _KEYS = (HSTORE,), (HSTORE, HSTORE), (HSTORE, TEXT), (HSTORE, _TEXTS)
_ORDER: Final = {"gt": "#>#", "ge": "#>=#", "lt": "#<#", "le": "#<=#"}
_SYMBOLS: Final = {
    "fetchval": "->",
    "slice_array": "->",
    "exist": "?",
    "exists_any": "?|",
    "exists_all": "?&",
    "delete": "-",
    "hs_concat": "||",
    "hs_contains": "@>",
    "hs_contained": "<@",
    "hstore_to_array": "%%",
    "hstore_to_matrix": "%#",
    "populate_record": "#=",
    **{f"hstore_{test}": symbol for test, symbol in _ORDER.items()},
}
"""The operators, by the names of their functions."""

_NUMBER: Final = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?")
_TRUTH: Final = {"t": "true", "f": "false"}


def _keys(array: Array) -> set[str]:
    return {key for key in yielding(array.flat()) if key is not None}


def _without(value: Hstore, keys: Container[str]) -> Hstore:
    return Hstore({key: text for key, text in yielding(value.pairs.items()) if key not in keys})


def _difference(left: Hstore, right: Hstore) -> Hstore:
    return _without(left, {key for key, _ in left.pairs.items() & right.pairs.items()})


def _pair(key: str | None, text: str | None) -> Hstore | None:
    return None if key is None else Hstore({key: text})


def _of_array(array: Array) -> Hstore:
    """The value of keys and values in turn, or of an array of pairs."""
    sizes, texts = array.dimensions, list(array.flat())
    if len(sizes) > 2:
        raise subscript_error("wrong number of array subscripts")
    if len(sizes) == 2 and sizes[1] != 2:
        raise subscript_error("array must have two columns")
    if len(texts) % 2:
        raise subscript_error("array must have even number of elements")
    return Hstore.of(zip(map(required_key, texts[::2]), texts[1::2], strict=True))


def _of_arrays(keys: Array | None, values: Array | None) -> Hstore | None:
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


def _of_record(types: tuple[SqlType, ...], record: Record | None) -> Hstore:
    """The output texts of the fields, by name."""
    shape = _shape(record, types[0])
    values = [None] * len(shape.names) if record is None else record.values
    return Hstore.of(zip(shape.names, map(_output, values, shape.types), strict=True))


def _populated(types: tuple[SqlType, ...], record: Record | None, changes: Hstore | None) -> Record | None:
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


def _to_json(value: Hstore, *, is_loose: bool = False) -> str:
    """A JSON object. With `is_loose`, numbers lose their quotes, and ``t`` and ``f`` become Booleans."""

    def written(text: str | None) -> str:
        if is_loose and text is not None and (text in _TRUTH or _NUMBER.fullmatch(text)):
            return _TRUTH.get(text, text)
        return json.dumps(text, ensure_ascii=False)

    members = (f"{json.dumps(key, ensure_ascii=False)}: {written(text)}" for key, text in yielding(value.pairs.items()))
    return f"{{{', '.join(members)}}}"


def _loose_json(value: Hstore) -> str:
    return _to_json(value, is_loose=True)


def _to_jsonb(value: Hstore) -> Jsonb:
    return Jsonb.of_root(value.pairs)  # jsonb has the same order of keys.


def _ordering(test: str) -> Function:
    return Function.by(f"hstore_{test}", _TWO, BOOLEAN, lambda a, b: getattr(operator, test)(a, b))


_FUNCTIONS: Final = [
    Function("fetchval", _KEY, TEXT, "{0}.pairs.get({1})", nullable=True, is_quick=True),
    Function.by("slice_array", _KEYS, _TEXTS, lambda h, keys: map_array(keys, h.pairs.get)),
    Function.by("slice", _KEYS, HSTORE, lambda h, keys: _without(h, h.pairs.keys() - _keys(keys))),
    *(Function(name, _KEY, BOOLEAN, "({1} in {0}.pairs)", is_quick=True) for name in ("exist", "isexists")),
    *(Function(name, _KEY, BOOLEAN, "({0}.pairs.get({1}) is not None)") for name in ("defined", "isdefined")),
    Function.by("exists_any", _KEYS, BOOLEAN, lambda h, keys: not h.pairs.keys().isdisjoint(keys.flat())),
    Function.by("exists_all", _KEYS, BOOLEAN, lambda h, keys: h.pairs.keys() >= _keys(keys)),
    Function.by("delete", _KEY, HSTORE, lambda h, key: _without(h, (key,))),
    Function.by("delete", _KEYS, HSTORE, lambda h, keys: _without(h, _keys(keys))),
    Function.by("delete", _TWO, HSTORE, _difference),
    Function.by("hs_concat", _TWO, HSTORE, lambda a, b: Hstore.of((a.pairs | b.pairs).items())),
    Function("hs_contains", _TWO, BOOLEAN, "({0}.pairs.items() >= {1}.pairs.items())", is_quick=True),
    Function("hs_contained", _TWO, BOOLEAN, "({0}.pairs.items() <= {1}.pairs.items())", is_quick=True),
    *map(_ordering, _ORDER),
    *(Function.by(name, (TEXT, TEXT), HSTORE, _pair, strict=False, nullable=True) for name in ("hstore", "tconvert")),
    Function.by("hstore", (_TEXTS, _TEXTS), HSTORE, _of_arrays, strict=False, nullable=True),
    Function.by("hstore", (_TEXTS,), HSTORE, _of_array),
    Function.by("hstore", (RECORD,), HSTORE, _of_record, strict=False, types_too=True),
    Function.by(
        "populate_record", (Poly.ELEMENT, HSTORE), lambda types: types[0], _populated,
        strict=False, nullable=True, types_too=True,
    ),
    Function.by("hstore_to_array", _ONE, _TEXTS, lambda h: Array(h.flat())),
    Function.by("hstore_to_matrix", _ONE, _TEXTS, lambda h: Array(h.pairs.items())),
    Function.by("hstore_to_json", _ONE, JSON, _to_json),
    Function.by("hstore_to_json_loose", _ONE, JSON, _loose_json),
    Function.by("hstore_to_jsonb", _ONE, JSONB, _to_jsonb),
    Function.by("hstore_to_jsonb_loose", _ONE, JSONB, lambda h: Jsonb.parse(_loose_json(h))),
    Function.by("akeys", _ONE, _TEXTS, lambda h: Array(h.pairs)),
    Function.by("avals", _ONE, _TEXTS, lambda h: Array(h.pairs.values())),
    Function.by("skeys", _ONE, TEXT, lambda h: list(zip(h.pairs)), rows=(("skeys", TEXT),)),
    Function.by("svals", _ONE, TEXT, lambda h: list(zip(h.pairs.values())), rows=(("svals", TEXT),), nullable=True),
    Function.by(
        "each", _ONE, TEXT, lambda h: list(h.pairs.items()), rows=(("key", TEXT), ("value", TEXT)), nullable=True
    ),
]  # fmt: skip
_CASTS: Final = [
    Cast.by(_TEXTS, HSTORE, CastContext.EXPLICIT, "as_hstore", _of_array),
    Cast.by(HSTORE, JSON, CastContext.EXPLICIT, "as_json", _to_json),
    Cast.by(HSTORE, JSONB, CastContext.EXPLICIT, "as_jsonb", _to_jsonb),
]
MODULE: Final = Module(
    _FUNCTIONS, [replace(f, name=_SYMBOLS[f.name]) for f in _FUNCTIONS if f.name in _SYMBOLS], _CASTS
)
