"""The results that the functions of json, jsonb and jsonpath had at level 1."""

import json
import re
from collections.abc import Sequence
from typing import Any, Final

from exdbsql.engine.query.library import json_paths, json_texts, json_values, jsonb_changing, jsonpath
from exdbsql.engine.query.library.json_values import RawJson
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.jsonpath_syntax import Node
from exdbsql.schema.values import jsonb
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.json_text import write
from exdbsql.schema.values.jsonb import Jsonb

_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*"', re.DOTALL)
_JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\["\\/bfnrt]|\\u(?!\{))*"')
_UNKNOWN_IN_PATHS: Final = re.compile(r"\.\s*(?!(abs|size|type|floor|ceiling|double)\b)\w+\s*\(|\$[0-9]|!\s*exists\b")


@LEVEL_1.replaces(json_paths.steps, json_paths.require_one_dimension, json_texts.checked_string)
def _unchecked(_: AnyFunction, value: Any) -> Any:
    return value


@LEVEL_1.replaces(json_paths.index_to_read)
def _index_to_read(_: AnyFunction, step: str) -> int | None:
    return int(step) if step.lstrip("+-").isdigit() and step.isascii() else None


@LEVEL_1.replaces(jsonb_changing.has_no_effect)
def _has_no_effect(_: AnyFunction, document: Jsonb, path: Sequence[str | None], *, adds: bool) -> bool:
    return not path


@LEVEL_1.replaces(json_texts.json_typeof)
def _json_typeof(_: AnyFunction, text: str) -> str:
    return jsonb.kind(Jsonb.parse(text))


@LEVEL_1.replaces(json_texts.json_path)
def _json_path(current: AnyFunction, text: str, path: Sequence[str | None]) -> Any:
    return current(text, path) if path else text


@LEVEL_1.replaces(json_texts.json_path_text)
def _json_path_text(current: AnyFunction, text: str, path: Sequence[str | None]) -> Any:
    return current(text, path) if path else json_texts.raw_text(text)


@LEVEL_1.replaces(json_texts.json_strip_nulls)
def _json_strip_nulls(_: AnyFunction, text: str) -> str:
    """The last of duplicate keys wins."""

    def members(pairs: list[tuple[str, Any]]) -> tuple[tuple[str, Any], ...]:
        return tuple(dict(pairs).items())

    return json_texts.compact(json.loads(text, parse_float=RawJson, parse_int=RawJson, object_pairs_hook=members))


@LEVEL_1.replaces(json_values.float_as_json)
def _float_as_json(_: AnyFunction, value: float) -> str:
    return write(json_values.node_of(value))


@LEVEL_1.replaces(json_values.json_object_of)
def _json_object_of(current: AnyFunction, *arrays: Array) -> Any:
    """Only the outer dimension of a larger array counts."""
    if max(len(array.dimensions) for array in arrays) <= 3 - len(arrays):
        return current(*arrays)
    keys, values = arrays if len(arrays) == 2 else (arrays[0][::2], arrays[0][1::2])
    if len(keys) != len(values):
        raise DataError("mismatched array dimensions", sqlstate=sqlstate.ARRAY_SUBSCRIPT_ERROR)
    if any(key is None for key in keys):
        raise DataError("null value not allowed for object key", sqlstate="22004")
    return list(zip(keys, values, strict=True))


class _PathRun(jsonpath.PathRun):
    def has_item(self, node: Node, current: Any) -> bool:
        """A sign does not skip the items that are no numbers."""
        return super().has_item(node, current) if self.strict else any(True for _ in self.items(node, current))


@LEVEL_1.replaces(jsonpath.start_run)
def _start_run(current: AnyFunction, document: Jsonb, path: str, *options: Any) -> tuple[jsonpath.PathRun, Node]:
    run, root = current(document, path, *options)
    if _UNKNOWN_IN_PATHS.search(_STRING.sub('""', path)) or not all(map(_JSON_STRING.fullmatch, _STRING.findall(path))):
        LEVEL_1.refuse("jsonpath with a later method, !exists or an escape that JSON lacks")
    return _PathRun(run.root, run.variables, run.strict, run.uses_zone), root
