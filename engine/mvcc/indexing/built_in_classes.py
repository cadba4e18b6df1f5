"""The operator classes of built-in types: jsonb and arrays, and those that only EXCLUDE constraints need.

A scalar in a document has one term: the hash of the scalar and of the keys that lead to it. ``jsonb_ops`` also has the
top-level keys as terms. Python's hash is fast, but valid within one process only, so entries on disk have a CRC.
"""

from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Any, Final
from zlib import crc32

from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, OperatorClass, Search, Term, all_of, any_of
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jsonb import Jsonb

_ROOT: Final = 0
_EMPTY: Final = ("no elements",)

_Digest = Callable[[tuple[Any, ...]], int]


def _crc(parts: tuple[Any, ...]) -> int:
    return crc32(encode_key(parts))


def _path_terms(document: Jsonb, digest: _Digest = hash) -> list[Hashable]:
    terms: list[Hashable] = []
    root = document.root
    pending: list[tuple[int, Any]] = [(_ROOT, root if type(root) is dict else [root])]
    for path, container in pending:
        if type(container) is dict:
            for key, node in container.items():
                if type(node) is dict or type(node) is list:
                    pending.append((digest((path, key)), node))
                else:
                    terms.append(digest((path, key, node)))
        else:
            for node in container:
                if type(node) is dict or type(node) is list:
                    pending.append((path, node))
                else:
                    terms.append(digest((path, node)))
    return terms


def _path_and_key_terms(document: Jsonb, digest: _Digest = hash) -> list[Hashable]:
    terms, root = _path_terms(document, digest), document.root
    if type(root) is dict:
        terms += root
    return terms


def _has_all(terms: Callable[[Jsonb, _Digest], Iterable[Hashable]], operand: Jsonb) -> Search:
    parts = tuple(map(Term, terms(operand, hash)))
    return AtLeast(len(parts), parts, False, lambda: all_of(map(Term, terms(operand, _crc))))


def _has_key(key: str) -> Search:
    member, element = Term(key), (_ROOT, key)
    return AtLeast(1, (member, Term(hash(element))), False, lambda: any_of((member, Term(_crc(element)))))


def _has_keys(combine: Callable[[Iterable[Search]], Search], keys: Array) -> Search:
    return combine(_has_key(key) for key in keys.flat() if key is not None)


def _element_terms(array: Array) -> Iterable[Hashable]:
    elements = array.elements
    if not elements:
        return (_EMPTY,)
    return array.flat() if type(elements[0]) is Array else elements


def _elements(array: Array) -> tuple[Search, ...]:
    """No row matches a NULL element."""
    return tuple([any_of(()) if element is None else Term(element) for element in array.flat()])


def _equal_array(array: Array) -> Search:
    return all_of(Term(term) for term in _element_terms(array) if term == term)  # noqa: PLR0124 - not NaN


CLASSES: Final = (
    OperatorClass(
        "jsonb_ops",
        "gin",
        "jsonb",
        is_default=True,
        terms=_path_and_key_terms,
        terms_on_disk=partial(_path_and_key_terms, digest=_crc),
        searches={
            "@>": partial(_has_all, _path_and_key_terms),
            "=": partial(_has_all, _path_and_key_terms),
            "?": _has_key,
            "?|": partial(_has_keys, any_of),
            "?&": partial(_has_keys, all_of),
        },
    ),
    OperatorClass(
        "jsonb_path_ops",
        "gin",
        "jsonb",
        terms=_path_terms,
        terms_on_disk=partial(_path_terms, digest=_crc),
        searches=dict.fromkeys(("@>", "="), partial(_has_all, _path_terms)),
    ),
    OperatorClass(
        "array_ops",
        "gin",
        "anyarray",
        is_default=True,
        terms=_element_terms,
        searches={
            "@>": lambda array: AtLeast(len(terms := _elements(array)), terms, True),
            "&&": lambda array: AtLeast(1, _elements(array), True),
            "<@": lambda array: any_of(map(Term, (_EMPTY, *array.flat()))),
            "=": _equal_array,
        },
    ),
    OperatorClass("inet_ops", "gist", "inet", excludes=("=", "<>", "&&")),
    OperatorClass("inet_ops", "spgist", "inet", is_default=True, excludes=("=", "<>", "&&")),
    OperatorClass("text_ops", "spgist", "text", is_default=True, excludes=("=",)),
)
