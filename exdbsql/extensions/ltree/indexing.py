"""The operator classes of ltree. The terms of a path are its labels, its ancestors and itself.

A mark that no label contains tells these kinds apart: ``<`` for an ancestor, and ``=`` for the path.
"""

from collections.abc import Callable, Sequence
from itertools import accumulate, takewhile
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass, Prefix, Search, Term, all_of, any_of
from exdbsql.extensions.ltree import lquery, ltxtquery
from exdbsql.extensions.ltree.lquery import Item, LabelPattern
from exdbsql.extensions.ltree.value import Ltree
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.typed_value import CanonicalText

_DEEPEST: Final = 24
"""A path is cut to so many labels in its terms, whose size would otherwise be quadratic."""
_LONGEST_CONDITION: Final = 64
_ALL_ROWS: Final = all_of(())


def _prefix_terms(mark: str, labels: Sequence[str]) -> list[str]:
    """The terms from the empty path down to a path."""
    return list(accumulate((f"{one}." for one in labels[:_DEEPEST]), initial=mark))


def _terms(path: Ltree) -> set[str]:
    labels = path.labels
    return {*labels, *_prefix_terms("<", labels)[1:], _prefix_terms("=", labels)[-1]}


def _array_terms(paths: Array) -> set[str]:
    return {term for path in paths.flat() if path is not None for term in _terms(path)}


def _below(labels: Sequence[str]) -> Search:
    return Term(_prefix_terms("<", labels)[-1]) if labels else _ALL_ROWS


def _with_label(pattern: LabelPattern) -> Search:
    if not pattern.modifiers:
        return Term(pattern.label)
    return Prefix(pattern.label) if pattern.modifiers == "*" else _ALL_ROWS


def _is_label(item: Item) -> bool:
    return not (item.is_negated or item.has_count or len(item.patterns) > 1 or item.patterns[0].modifiers)


def _matching(pattern: CanonicalText) -> Search:
    items = lquery.parse(pattern.text)
    root = [item.patterns[0].label for item in takewhile(_is_label, items)]
    required = (item for item in items[len(root) :] if item.least and not item.is_negated)
    return all_of([_below(root), *(any_of(map(_with_label, item.patterns)) for item in required)])


def _satisfying(condition: CanonicalText) -> Search:
    stack: list[Search] = []
    if len(steps := ltxtquery.parse(condition.text)) > _LONGEST_CONDITION:
        return _ALL_ROWS
    for step in steps:
        if isinstance(step, LabelPattern):
            stack.append(_with_label(step))
        elif step == "!":
            stack[-1] = _ALL_ROWS
        else:
            stack.append((all_of if step == "&" else any_of)((stack.pop(), stack.pop())))
    return stack[0]


_PATTERNS: Final[dict[str, Callable[..., Search]]] = {
    "~": _matching,
    "?": lambda patterns: any_of(_ALL_ROWS if one is None else _matching(one) for one in patterns.flat()),
    "@": _satisfying,
}
_SEARCHES: Final[dict[str, Callable[..., Search]]] = {
    **_PATTERNS,
    # With an array as the operand, these two symbols stand for other operators.
    "<@": lambda path: _below(path.labels) if isinstance(path, Ltree) else _ALL_ROWS,
    "@>": lambda path: any_of(map(Term, _prefix_terms("=", path.labels))) if isinstance(path, Ltree) else _ALL_ROWS,
}
_EQUALITY: Final = {"=": lambda path: Term(_prefix_terms("=", path.labels)[-1])}
_COMMUTATORS: Final = {one: one for one in _PATTERNS}
OPERATOR_CLASSES: Final = (
    OperatorClass("ltree_ops", "btree", "ltree", True),
    OperatorClass("hash_ltree_ops", "hash", "ltree", True),
    OperatorClass("gist_ltree_ops", "gist", "ltree", True, _terms, _SEARCHES | _EQUALITY, commutators=_COMMUTATORS),
    OperatorClass("gist__ltree_ops", "gist", "ltree[]", True, _array_terms, _SEARCHES, commutators=_COMMUTATORS),
)
