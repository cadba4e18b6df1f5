"""Extraction, containment and expansion of jsonb values (PostgreSQL's manual, section 9.16)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Any

from exdbsql.engine.query.library.json_paths import index_to_read, steps
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values import jsonb as documents
from exdbsql.schema.values.json_text import write
from exdbsql.schema.values.jsonb import MISSING, Jsonb


def _step(node: Any, key: str | int) -> tuple[bool, Any]:
    """Whether a node has a member or element, and which."""
    if isinstance(node, dict):
        return (key in node, node.get(key)) if isinstance(key, str) else (False, None)
    if isinstance(node, list):
        index = index_to_read(key) if isinstance(key, str) else key
        return (True, node[index]) if index is not None and -len(node) <= index < len(node) else (False, None)
    return False, None


def jsonb_get(document: Jsonb, key: str | int) -> Jsonb | None:
    """``document -> key``: a text for objects, a number for arrays."""
    if isinstance(key, str):
        node = document.member(key)
        return None if node is MISSING else Jsonb.of_root(node)
    root = document.root
    if isinstance(root, dict):
        return None
    if not isinstance(root, list):
        return document if key in (0, -1) else None  # as if it were in an array
    found, node = _step(root, key)
    return Jsonb.of_root(node) if found else None


def node_text(node: Any) -> str | None:
    """What ``->>`` makes of a node: NULL of null, a string without quotes."""
    return node if node is None or isinstance(node, str) else write(node)


def jsonb_get_text(document: Jsonb, key: str | int) -> str | None:
    """``document ->> key``."""
    if isinstance(key, str):
        node = document.member(key)
        return node if type(node) is str else None if node is MISSING else node_text(node)
    found = jsonb_get(document, key)
    return None if found is None else node_text(found.root)


def _at_path(document: Jsonb, path: Sequence[str | None]) -> tuple[bool, Any]:
    node: Any = document
    for key in steps(path):
        if key is None:
            return False, None
        if node is document and (member := document.member(key)) is not MISSING:
            node = member
            continue
        found, node = _step(document.root if node is document else node, key)
        if not found:
            return False, None
    return True, document.root if node is document else node


def jsonb_path(document: Jsonb, path: Sequence[str | None]) -> Jsonb | None:
    """``document #> path``."""
    found, node = _at_path(document, path)
    return Jsonb.of_root(node) if found else None


def jsonb_path_text(document: Jsonb, path: Sequence[str | None]) -> str | None:
    """``document #>> path``."""
    found, node = _at_path(document, path)
    return node_text(node) if found else None


def jsonb_contains(document: Jsonb, other: Jsonb) -> bool:
    """``document @> other``."""
    b = other.root
    if b and type(b) is dict:
        for key, wanted in b.items():
            if (node := document.member(key)) is MISSING or not _contains(node, wanted):
                return False
        return True
    a = document.root
    if isinstance(a, list) and not isinstance(b, (list, dict)):
        return any(_same(node, b) for node in yielding(a))
    return _contains(a, b)


def jsonb_contained(document: Jsonb, other: Jsonb) -> bool:
    """``document <@ other``."""
    return jsonb_contains(other, document)


def _contains(a: Any, b: Any) -> bool:
    if type(b) is str:
        return isinstance(a, str) and a == b
    if isinstance(b, dict):
        return isinstance(a, dict) and all(k in a and _contains(a[k], v) for k, v in yielding(b.items()))
    if isinstance(b, list):
        if not isinstance(a, list):
            return False
        return all(any(_contains(node, wanted) for node in yielding(a)) for wanted in yielding(b))
    return _same(a, b)


def _same(a: Any, b: Any) -> bool:
    if isinstance(a, bool) or isinstance(b, bool):
        return a is b
    if isinstance(a, (dict, list)) or isinstance(a, str) is not isinstance(b, str):
        return False
    return bool(a == b)


def jsonb_exists(document: Jsonb, key: str) -> bool:
    """``document ? key``: a key of an object, a string of an array, or the string itself."""
    if members := document.members():
        return key in members[0]
    root = document.root
    return key in root if isinstance(root, list) else bool(root == key)


def jsonb_exists_any(document: Jsonb, keys: Sequence[str | None]) -> bool:
    """``document ?| keys``."""
    return any(key is not None and jsonb_exists(document, key) for key in yielding(steps(keys)))


def jsonb_exists_all(document: Jsonb, keys: Sequence[str | None]) -> bool:
    """``document ?& keys``."""
    return all(key is None or jsonb_exists(document, key) for key in yielding(steps(keys)))


def jsonb_array_length(document: Jsonb) -> int:
    """``jsonb_array_length``."""
    return len(_array(document, "get array length of"))


def _array(document: Jsonb, what: str) -> list[Any]:
    root = document.root
    if isinstance(root, list):
        return root
    raise invalid_argument(f"cannot {what} {'an object' if isinstance(root, dict) else 'a scalar'}")


def _object(document: Jsonb, what: str) -> Iterable[tuple[str, Any]]:
    if members := document.members():
        return zip(*members)  # noqa: B905  the argument is slow
    root = document.root
    raise invalid_argument(f"cannot {what} {'an array' if isinstance(root, list) else 'a scalar'}")


def jsonb_array_elements(document: Jsonb) -> list[tuple[Jsonb]]:
    """``jsonb_array_elements``."""
    return [(Jsonb.of_root(node),) for node in yielding(_array(document, "extract elements from"))]


def jsonb_array_elements_text(document: Jsonb) -> list[tuple[str | None]]:
    """``jsonb_array_elements_text``."""
    return [(node_text(node),) for node in yielding(_array(document, "extract elements from"))]


def jsonb_each(document: Jsonb) -> list[tuple[str, Jsonb]]:
    """``jsonb_each``."""
    return [(key, Jsonb.of_root(node)) for key, node in yielding(_object(document, "call jsonb_each on"))]


def jsonb_each_text(document: Jsonb) -> list[tuple[str, str | None]]:
    """``jsonb_each_text``."""
    return [(key, node_text(node)) for key, node in yielding(_object(document, "call jsonb_each_text on"))]


def jsonb_object_keys(document: Jsonb) -> list[tuple[str]]:
    """``jsonb_object_keys``."""
    return [(key,) for key, _ in _object(document, "call jsonb_object_keys on")]


def jsonb_to_recordset(document: Jsonb, names: Sequence[str], parsers: Sequence[Any]) -> list[tuple[Any, ...]]:
    """``jsonb_to_recordset(document) AS (names types)``."""
    return [_record(node, names, parsers) for node in yielding(_array(document, "call jsonb_to_recordset on"))]


def jsonb_to_record(document: Jsonb, names: Sequence[str], parsers: Sequence[Any]) -> list[tuple[Any, ...]]:
    """``jsonb_to_record(document) AS (names types)``."""
    return [_record(document.root, names, parsers)]


def _record(node: Any, names: Sequence[str], parsers: Sequence[Any]) -> tuple[Any, ...]:
    if not isinstance(node, dict):
        raise invalid_argument("argument must be an array of objects, or an object")
    return tuple(typed_node(node.get(name), parser) for name, parser in zip(names, parsers, strict=True))


def typed_node(node: Any, t: Any) -> Any:
    """A node as a value of a type, as jsonb_to_record converts it."""
    if node is None:
        return None
    if t.is_json:
        return Jsonb.of_root(node) if t.name == "jsonb" else write(node)
    if t.is_array and isinstance(node, list):
        return t.coerce(
            [typed_node(n, t if isinstance(n, list) and not t.element.is_json else t.element) for n in yielding(node)]
        )
    if t.is_composite and isinstance(node, dict):
        return t.shape(*_record(node, t.shape.names, t.shape.types))
    return t.parse(node if isinstance(node, str) else write(node))


def jsonb_to_scalar(document: Jsonb, name: str) -> Any:
    """A number or boolean out of a jsonb, for a cast to type `name`."""
    root = document.root
    if name == "boolean" and isinstance(root, bool):
        return root
    if name != "boolean" and isinstance(root, (int, Decimal)) and not isinstance(root, bool):
        return Decimal(root)
    found = documents.kind(document)
    raise invalid_argument(f"cannot cast jsonb {found} to type {name}")
