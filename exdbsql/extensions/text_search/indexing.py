"""The operator classes of text search. The terms of a vector are its lexemes."""

from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import (
    AtLeast,
    OperatorClass,
    Prefix,
    Search,
    Term,
    all_of,
    any_of,
    exactly,
)
from exdbsql.extensions.text_search.tsquery import AND, NOT, OR, Operand, TsQuery
from exdbsql.extensions.text_search.tsvector import TsVector
from exdbsql.schema.threads.preemption import yielding

_MAX_DEPTH: Final = 32
_ALL: Final = all_of(())


def _closed(is_any: bool, parts: list[Search], depth: int) -> Search:
    if depth > _MAX_DEPTH or (is_any and _ALL in parts):
        return _ALL
    parts = [part for part in parts if part != _ALL]
    return parts[0] if len(parts) == 1 else AtLeast(1 if is_any else len(parts), tuple(parts))


def _search(query: TsQuery) -> Search:
    """The rows that may match. The index knows no positions and weights, and cannot search for absence."""
    stack: list[tuple[bool, list[Search], int]] = []  # chains of OR or of AND, and their depth
    for node in yielding(query.nodes):
        if isinstance(node, Operand):
            stack.append((False, [Prefix(node.lexeme) if node.is_prefix else Term(node.lexeme)], 0))
        elif node == NOT:
            stack[-1] = False, [], 0
        else:
            right, left = (
                chain if chain[0] == (node == OR) else (node == OR, [_closed(*chain)], chain[2] + 1)
                for chain in (stack.pop(), stack.pop())
            )
            left[1].extend(right[1])
            stack.append((node == OR, left[1], max(left[2], right[2])))
    return _closed(*stack[0]) if stack else any_of(())


def _search_rows(query: TsQuery) -> Search:
    """Like `_search`. Lexemes alone decide a query without weights, phrases and negations."""
    nodes = query.nodes
    words = [Term(node[0]) for node in nodes if type(node) is Operand and node[0] and not (node[1] or node[2])]
    if words and len(words) + nodes.count(AND) == len(nodes):
        return AtLeast(len(words), tuple(words), True)
    is_exact = len(nodes) < 2 * _MAX_DEPTH and all(
        node.lexeme and not node.weights if isinstance(node, Operand) else node in (AND, OR) for node in nodes
    )
    return exactly(_search(query)) if is_exact else _search(query)


def _lexemes(query: TsQuery) -> set[str]:
    return {operand.lexeme for operand in query.operands().values()}


_SEARCHES: Final = {"@@": _search_rows, "@@@": _search_rows}
OPERATOR_CLASSES: Final = (
    OperatorClass("tsvector_ops", "gin", "tsvector", True, TsVector.lexemes, _SEARCHES),
    OperatorClass("tsvector_ops", "gist", "tsvector", True, TsVector.lexemes, _SEARCHES),
    OperatorClass("tsquery_ops", "gist", "tsquery", True, _lexemes, {"@>": lambda q: all_of(map(Term, _lexemes(q)))}),
)
