"""Implements ``SET document[key]... = value``. Unlike ``jsonb_set``, it creates missing parents and pads arrays."""

import re
from collections.abc import Sequence
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.memory.size_limits import check_elements
from exdbsql.schema.types.value_size import checked_document
from exdbsql.schema.values.json_text import ordered
from exdbsql.schema.values.jsonb import Jsonb

_MISSING: Final = object()
_INTEGER: Final = re.compile(r"\s*[+-]?\d{1,10}", re.ASCII)


def assigned_member(document: Jsonb | None, value: Jsonb | None, *path: str | int | None) -> Jsonb:
    """A copy of `document` with `value` at `path`."""
    if None in path:
        raise DataError("jsonb subscript in assignment must not be null", sqlstate="22004")
    root: Any = document.root if document is not None else [] if isinstance(path[0], int) else {}
    new = None if value is None else value.root
    checked_document(new, len(path))
    return checked_document(_assigned(root, list(map(str, path)), 0, new))


def _assigned(node: Any, path: Sequence[str], depth: int, value: Any) -> Any:
    if depth == len(path):
        return value
    key = path[depth]
    index = int(key) if _INTEGER.fullmatch(key) and -(2**31) <= int(key) < 2**31 else None
    if node is _MISSING:
        node, index = ({}, None) if index is None else ([], max(index, 0))
    if isinstance(node, dict):
        return ordered([*node.items(), (key, _assigned(node.get(key, _MISSING), path, depth + 1, value))])
    if not isinstance(node, list):
        raise invalid_argument("cannot assign to a member of a jsonb scalar")
    element = f"path element at position {depth + 1}"
    if index is None:
        raise DataError(f'{element} is not an integer: "{key}"', sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
    if index < -len(node):
        raise invalid_argument(f"{element} is out of range: {index}")
    check_elements(max(index + 1, len(node)))
    items = node + [None] * (index + 1 - len(node))
    items[index] = _assigned(node[index] if index < len(node) else _MISSING, path, depth + 1, value)
    return items
