"""Matches a scan's filters with the operators that its inverted indexes serve.

A search only narrows the rows, so the filters stay. It combines all conditions on one index, or else it is the union of
one such search for each operand of an OR.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from exdbsql.engine.mvcc.indexing.operator_classes import OperatorClass
from exdbsql.engine.mvcc.tables.inverted_index import COMPANION
from exdbsql.engine.query.ir.expressions import Call, Compare, Expr, Logical, conjuncts
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import Scan, SearchAccess, used_rels, walk
from exdbsql.engine.query.ir.volatility import is_volatile
from exdbsql.engine.query.library.similar_patterns import like_escape
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.indexes.candidate_indexes import Candidate, computed_candidate
from exdbsql.engine.query.semantics.extension_operators import as_text
from exdbsql.engine.query.semantics.operators import restated_pattern
from exdbsql.schema.types.sql_types import TEXT

SEARCH_SHARE: Final = 0.0005
"""The selectivity of a condition that an inverted index serves, unless a sample shows more."""

_MOST_BRANCHES: Final = 64
_SYMBOLS: Final = {"LIKE": "~~", "ILIKE": "~~*", "REGEXP_LIKE": "~", "REGEXP_ILIKE": "~*"}
_COMMUTATORS: Final = {"@>": "<@", "<@": "@>", **{symbol: symbol for symbol in ("=", "&&", "@@", "%", "-|-")}}
_SAME_VALUE: Final = ("{0}", "map_array({0}, lambda e: e)")
"""The casts that change only the type."""


@immutable
class IndexSearch:
    """A possible search, the conditions that it uses, and its first index."""

    access: SearchAccess
    used: tuple[Expr, ...]
    candidate: Candidate


def searches(scan: Scan, statistics: Statistics) -> list[IndexSearch]:
    """The searches that the filters of a scan allow."""
    if not statistics.inverted_indexes(scan.table):
        return []
    found = list(_in_one_index(scan, scan.filters, statistics))
    for condition in scan.filters:
        if isinstance(condition, Logical) and condition.op == "or" and len(condition.args) <= _MOST_BRANCHES:
            found += _union(scan, condition, statistics)
    return found


def is_searchable(scan: Scan, condition: Expr, statistics: Statistics) -> bool:
    """Whether an inverted index serves a condition on the table of a scan. Equalities have their own estimates."""
    return isinstance(condition, (Call, Logical)) and any(
        condition in search.used for search in searches(replace(scan, filters=(*scan.filters, condition)), statistics)
    )


def served_filters(scan: Scan) -> tuple[Expr, ...]:
    """The filters of a scan that its search serves, if it has one."""
    operands = set(scan.access.operands) if isinstance(scan.access, SearchAccess) else None
    return tuple(one for one in scan.filters if operands and not operands.isdisjoint(walk(one)))


def _union(scan: Scan, condition: Logical, statistics: Statistics) -> list[IndexSearch]:
    parts = []
    for operand in condition.args:
        found = _in_one_index(scan, tuple(conjuncts(operand)), statistics)
        if (best := max(found, key=lambda search: len(search.used), default=None)) is None:
            return []
        parts.append(best)
    branches = tuple(branch for part in parts for branch in part.access.branches)
    operands = tuple(operand for part in parts for operand in part.access.operands)
    return [IndexSearch(SearchAccess(branches, operands), (condition,), parts[0].candidate)]


def _in_one_index(scan: Scan, conditions: Sequence[Expr], statistics: Statistics) -> Iterator[IndexSearch]:
    for definition, bound, classes in statistics.inverted_indexes(scan.table):
        candidate = computed_candidate(definition, bound, scan, (*scan.filters, *conditions), statistics)
        if candidate is None:
            continue
        found = {one: probe for one in conditions if (probe := _probe(one, scan.rel, candidate, classes))}
        if not statistics.serves(scan.table, definition.name, [probe[0] for probe, _ in found.values()]):
            continue
        # A btree index serves equalities better than its companion does.
        if any(probe[1] != "=" or not definition.name.endswith(COMPANION) for probe, _ in found.values()):
            probes, operands = zip(*found.values(), strict=True)
            yield IndexSearch(
                SearchAccess(((definition.name, probes),), operands, tuple(found)), tuple(found), candidate
            )


def _probe(
    condition: Expr, rel: int, candidate: Candidate, classes: Sequence[OperatorClass]
) -> tuple[tuple[int, str], Expr] | None:
    """The position of the key part, the operator of its class, and the operand that serve a condition."""
    if (operation := _operation(condition)) is None:
        return None
    left, symbol, right = operation
    for at, (part, kind) in enumerate(zip(candidate.keys, classes, strict=True)):
        commuted = kind.commutators.get(symbol) or _COMMUTATORS.get(symbol, "")
        for side, operator, operand in ((left, symbol, right), (right, commuted, left)):
            is_value = operator in kind.searches and rel not in used_rels(operand) and not is_volatile(operand)
            if kind.type == "anyarray" and operand.type is not None:  # ltree also compares an array with one value.
                is_value = is_value and operand.type.is_array
            if is_value and any(map(part.is_same, _without_casts(side, kind))):
                return (at, operator), operand
    return None


def _operation(condition: Expr) -> tuple[Expr, str, Expr] | None:
    match condition:
        case Compare(op="==", left=left, right=right):
            return left, "=", right
        case Call(name=name, args=(left, right), routine=None):
            return left, _SYMBOLS.get(name, name), right
        case Call(name=name, args=(left, pattern, escape), routine=None) if name in _SYMBOLS:
            return left, _SYMBOLS[name], restated_pattern(like_escape, (pattern, escape))
    return None


def _without_casts(expr: Expr, kind: OperatorClass) -> Iterator[Expr]:
    yield expr
    while isinstance(expr, Call) and expr.name == "cast":
        is_spelled = kind.type == "text" and expr.type == TEXT and as_text(expr.args[0]) is not expr.args[0]
        if not (is_spelled or expr.template in _SAME_VALUE):
            return
        yield (expr := expr.args[0])
