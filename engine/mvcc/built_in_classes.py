"""The operator classes of built-in types: jsonb and arrays, and those that only EXCLUDE constraints need.

A scalar in a document has one term: the hash of the scalar and of the keys that lead to it. ``jsonb_ops`` also has the
top-level keys as terms. A hash is valid within one process only, and index entries never leave the process.
"""

from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.operator_classes import AtLeast, OperatorClass, Search, Term, all_of, any_of
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.jsonb import Jsonb

_ROOT: Final = 0
_EMPTY: Final = ("no elements",)


def _path_terms(document: Jsonb) -> list[Hashable]:
    terms: list[Hashable] = []
    root = document.root
    pending: list[tuple[int, Any]] = [(_ROOT, root if type(root) is dict else [root])]
    for path, container in pending:
        if type(container) is dict:
            for key, node in container.items():
                if type(node) is dict or type(node) is list:
                    pending.append((hash((path, key)), node))
                else:
                    terms.append(hash((path, key, node)))
        else:
            for node in container:
                if type(node) is dict or type(node) is list:
                    pending.append((path, node))
                else:
                    terms.append(hash((path, node)))
    return terms


def _path_and_key_terms(document: Jsonb) -> list[Hashable]:
    terms, root = _path_terms(document), document.root
    if type(root) is dict:
        terms += root
    return terms


def _has_all(terms: Callable[[Any], Iterable[Hashable]], operand: Any) -> Search:
    return all_of(map(Term, terms(operand)))


def _has_key(key: str) -> Search:
    return any_of((Term(key), Term(hash((_ROOT, key)))))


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
