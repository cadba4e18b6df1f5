"""Functions of the type json. Extracted values keep their original text, including whitespace."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from exdbsql.engine.query.library.json_paths import index_to_read, steps
from exdbsql.engine.query.library.json_values import RawJson
from exdbsql.schema.errors import DataError, ProgrammingError, invalid_argument
from exdbsql.schema.memory.size_limits import OBJECT_BYTES, check_pieces
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.json_text import check_syntax, check_text, write
from exdbsql.schema.versioning.overrides import overridable

_DECODER: Final = json.JSONDecoder(parse_float=bool, parse_int=bool)
_BLANKS: Final = " \t\n\r"
_KINDS: Final = {"{": "object", "[": "array", '"': "string", "t": "boolean", "f": "boolean", "n": "null"}


def json_typeof(text: str) -> str:
    """``json_typeof``."""
    return _KINDS.get(text.lstrip(_BLANKS)[0], "number")


def is_json(text: str, what: str = "VALUE", unique: bool = False) -> bool:
    """``text IS JSON [VALUE | ARRAY | OBJECT | SCALAR] [WITH UNIQUE KEYS]``."""
    try:
        check_syntax(text)
    except DataError:
        return False
    first = text.lstrip(_BLANKS)[:1]
    kind = {"{": "OBJECT", "[": "ARRAY"}.get(first, "SCALAR")
    if what not in ("VALUE", kind):
        return False
    return not unique or _unique_keys(text)


def _unique_keys(text: str) -> bool:
    def check(pairs: list[tuple[str, Any]]) -> None:
        if len({key for key, _ in pairs}) < len(pairs):
            raise ProgrammingError("duplicate key")

    check_pieces(text, ":", 3 * OBJECT_BYTES)
    try:
        json.loads(text, object_pairs_hook=check, parse_float=bool, parse_int=bool)
    except ProgrammingError:
        return False
    return True


def _skip(text: str, at: int) -> int:
    while at < len(text) and text[at] in _BLANKS:
        at += 1
    return at


def _as_text(string: str) -> str:
    """A decoded JSON string. json keeps escapes of U+0000 and of lone surrogates, which text cannot hold."""
    return string if string.isprintable() else checked_string(string)


@overridable
def checked_string(string: str) -> str:
    """`string`, if it is valid as text."""
    return check_text(string)


def raw_members(text: str) -> Iterator[tuple[str, str]]:
    """Keys and texts of the values of an object."""
    at = _skip(text, _skip(text, 0) + 1)
    while text[at] != "}":
        if preempted:
            give_way()
        key, at = _DECODER.raw_decode(text, at)
        start = _skip(text, _skip(text, at) + 1)
        _, end = _DECODER.raw_decode(text, start)
        yield _as_text(key), text[start:end]
        at = _skip(text, end)
        if text[at] == ",":
            at = _skip(text, at + 1)


def raw_elements(text: str) -> Iterator[str]:
    """Texts of the elements of an array."""
    at = _skip(text, _skip(text, 0) + 1)
    while text[at] != "]":
        if preempted:
            give_way()
        _, end = _DECODER.raw_decode(text, at)
        yield text[at:end]
        at = _skip(text, end)
        if text[at] == ",":
            at = _skip(text, at + 1)


def json_get(text: str, key: str | int) -> str | None:
    """``json -> key``."""
    first = text.lstrip(_BLANKS)[:1]
    if isinstance(key, str):
        return dict(raw_members(text)).get(key) if first == "{" else None
    if first != "[":
        return None
    elements = list(raw_elements(text))
    return elements[key] if -len(elements) <= key < len(elements) else None


def raw_text(text: str | None) -> str | None:
    """The text of a json value as ``->>`` gives it."""
    if text is None:
        return None
    node = _as_text(json.loads(text)) if text.lstrip(_BLANKS)[:1] == '"' else None
    return node if node is not None else None if text.strip(_BLANKS) == "null" else text


def json_get_text(text: str, key: str | int) -> str | None:
    """``json ->> key``."""
    return raw_text(json_get(text, key))


def json_path(text: str, path: Sequence[str | None]) -> str | None:
    """``json #> path``."""
    for key in yielding(steps(path)):
        if key is None:
            return None
        index = index_to_read(key) if text.lstrip(_BLANKS)[:1] == "[" else None
        found = json_get(text, key if index is None else index)
        if found is None:
            return None
        text = found
    return text.strip(_BLANKS)


def json_path_text(text: str, path: Sequence[str | None]) -> str | None:
    """``json #>> path``."""
    return raw_text(json_path(text, path))


def _require(text: str, first: str, what: str) -> None:
    if text.lstrip(_BLANKS)[:1] != first:
        raise invalid_argument(f"cannot {what}")


def json_array_length(text: str) -> int:
    """``json_array_length``."""
    _require(text, "[", "get array length of a non-array")
    return sum(1 for _ in raw_elements(text))


def json_array_elements(text: str) -> list[tuple[str]]:
    """``json_array_elements``."""
    _require(text, "[", "call json_array_elements on a non-array")
    return [(element,) for element in raw_elements(text)]


def json_array_elements_text(text: str) -> list[tuple[str | None]]:
    """``json_array_elements_text``."""
    _require(text, "[", "call json_array_elements_text on a non-array")
    return [(raw_text(element),) for element in raw_elements(text)]


def json_each(text: str) -> list[tuple[str, str]]:
    """``json_each``."""
    _require(text, "{", "deconstruct an array as an object")
    return list(raw_members(text))


def json_each_text(text: str) -> list[tuple[str, str | None]]:
    """``json_each_text``."""
    _require(text, "{", "deconstruct an array as an object")
    return [(key, raw_text(value)) for key, value in raw_members(text)]


def json_object_keys(text: str) -> list[tuple[str]]:
    """``json_object_keys``."""
    _require(text, "{", "call json_object_keys on an array")
    return [(key,) for key, _ in raw_members(text)]


def json_strip_nulls(text: str, in_arrays: bool = False) -> str:
    """``json_strip_nulls``."""
    check_pieces(text, ",:[{", 2 * OBJECT_BYTES)
    return compact(json.loads(text, parse_float=RawJson, parse_int=RawJson, object_pairs_hook=tuple), in_arrays)


def compact(node: Any, in_arrays: bool = False) -> str:
    """A node as text without blanks and null members. An object is a tuple of members, and a number is its text."""
    if isinstance(node, RawJson):
        return str(node)
    if isinstance(node, tuple):
        return (
            "{"
            + ",".join(
                f"{compact(key)}:{compact(value, in_arrays)}" for key, value in yielding(node) if value is not None
            )
            + "}"
        )
    if isinstance(node, str):
        return write(_as_text(node))
    if isinstance(node, list):
        return "[" + ",".join(compact(n, in_arrays) for n in yielding(node) if n is not None or not in_arrays) + "]"
    return write(node)
