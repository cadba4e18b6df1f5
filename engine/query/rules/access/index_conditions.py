"""Restates a scan's filters as restrictions that an index may serve: ``side op value``.

The side reads only the scanned relation, and must match a key part. The value reads none of it and is not volatile. A
restriction holds for every row that passes its filter. If it is exact, the converse holds too.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import cached_property
from typing import Final

from exdbsql.engine.query.functions.c_locale import with_pattern_in
from exdbsql.engine.query.ir import expressions as e
from exdbsql.engine.query.ir.expressions import COMMUTATORS, Call, Column, Compare, Const, Expr, Logical, conjuncts
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import used_rels
from exdbsql.engine.query.ir.volatility import differs_per_call, has_effects, needs_guard
from exdbsql.engine.query.library.similar_patterns import like_escape, similar_to_escape
from exdbsql.engine.query.rules.common import Statistics
from exdbsql.engine.query.rules.costing.estimates import estimate
from exdbsql.engine.query.rules.indexes.candidate_indexes import KeyPart
from exdbsql.engine.query.runtime.key_intervals import TIME_CASTS
from exdbsql.engine.query.semantics.operators import restated_pattern
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, TEXT

_SOME_VALUES: Final = 10.0
_NEGATED: Final = {"<": ">=", ">": "<=", "<=": ">", ">=": "<", "==": "!=", "!=": "=="}
_PLAIN_PATTERNS: Final = {
    "like({0}, {1})": ("LIKE", None),
    "like({0}, {1}, check_escape({2}))": ("LIKE", like_escape),
    "ilike({0}, {1})": ("ILIKE", None),
    "ilike({0}, {1}, check_escape({2}))": ("ILIKE", like_escape),
    "regexp_like({0}, {1})": ("~", None),
    "similar_to({0}, {1})": ("~", similar_to_escape),
    "similar_to({0}, {1}, check_escape({2}))": ("~", similar_to_escape),
    "{0}.startswith({1})": ("^@", None),
}
"""By the template of a match, its operator and the function that restates its pattern for that operator."""
_PATTERNS: Final = _PLAIN_PATTERNS | {
    with_pattern_in(locale, one): found for one, found in _PLAIN_PATTERNS.items() for locale in ("c", "icu")
}
_WITH_ARRAY: Final = {
    "quantified_array({0}, {1}, compare_eq, False)": "==",
    "quantified_array({0}, {1}, compare_lt, False)": "<",
    "quantified_array({0}, {1}, compare_le, False)": "<=",
    "quantified_array({0}, {1}, compare_gt, False)": ">",
    "quantified_array({0}, {1}, compare_ge, False)": ">=",
    "quantified_array({0}, {1}, match_like, False)": "LIKE",
}


@immutable
class Restriction:
    """``side op value``, which follows from the filter `condition`. See `KeyTest` for the other attributes.

    For one column of a row IN, `field` is its position in the row.
    """

    condition: Expr
    side: Expr
    op: str
    value: Expr
    is_list: bool = False
    field: int | None = None
    cast: str = ""
    padding: int = 0
    is_exact: bool = True

    @property
    def rejects_null(self) -> bool:
        """Whether the side cannot be NULL."""
        return self.op == "IS NOT" or not (self.op == "IS" or is_null_value(self.value))


class Conditions:
    """The restrictions and the ORs among some filters of relation `rel`."""

    def __init__(self, rel: int, filters: Iterable[Expr]) -> None:
        self.rel, self.filters = rel, tuple(filters)
        self.restrictions: list[Restriction] = []
        self._ors: list[tuple[Expr, Logical]] = []
        for condition in self.filters:
            self._take(condition, _normalized(condition))

    def on(self, part: KeyPart) -> list[Restriction]:
        """The restrictions of a key part."""
        found = [one for one in self.restrictions if part.is_same(one.side)]
        if part.matches is not None and part.expr.type == BOOLEAN:
            for one in self.filters:
                if part.is_same(one):
                    found.append(Restriction(one, one, "==", e.true()))
                elif isinstance(one, e.Not) and part.is_same(one.arg):
                    found.append(Restriction(one, one.arg, "==", Const(BOOLEAN, False, False)))
        return found

    @cached_property
    def disjunctions(self) -> list[tuple[Expr, list[Conditions]]]:
        """Each filter that is an OR, with its arms. A lookup computes the values of all arms before it reads a row."""
        found = []
        for condition, either in self._ors:
            arms = [conjuncts(arm) for arm in _arms(either)]
            if not needs_guard(either) or not (has_effects(either) or any(map(self._may_be_guarded, arms))):
                found.append((condition, [Conditions(self.rel, arm) for arm in arms]))
        return found

    def _may_be_guarded(self, arm: list[Expr]) -> bool:
        """Whether a value may fail that the filter would not compute, as in ``n <> 0 AND key = 1 / n``."""
        has_guard = any(self.rel not in used_rels(part) for part in arm)
        return any(needs_guard(part) and (has_guard or len(used_rels(part)) > 1) for part in arm)

    def _take(self, condition: Expr, test: Expr) -> None:
        match test:
            case Compare(op=op) if op != "!=":
                self._compare(condition, test.left, op, test.right)
            case e.IsDistinct(left=left, right=right, negated=True):
                self._compare(condition, left, "IS" if left.nullable and right.nullable else "==", right)
            case e.IsNull(arg=arg):
                self._add(Restriction(condition, arg, "IS NOT" if test.negated else "==", Const(arg.type, False, None)))
            case e.InList(items=values) | e.InArray(array=values) if self._is_value(values):
                self._add(Restriction(condition, test.arg, "==", test, True))
            case e.InList(arg=arg, items=items) if self._is_value(arg) and all(map(used_rels, items)):
                self._take(condition, _either(*(Compare(BOOLEAN, True, "==", item, arg) for item in items)))
            case e.InSubquery(args=(arg,)) if self.rel not in used_rels(test.plan):
                self._add(Restriction(condition, arg, "==", test, True))
            case e.InSubquery(args=args) if used_rels(test) == {self.rel} and not used_rels(test.plan):
                for field, arg in enumerate(args):
                    self._add(Restriction(condition, arg, "==", test, True, field))
            case Logical(op="or"):
                self._ors.append((condition, test))
            case Call(args=(side, array), template=template) if template in _WITH_ARRAY and self._is_value(array):
                self._add(
                    Restriction(condition, side, _WITH_ARRAY[template], e.InArray(BOOLEAN, True, side, array), True)
                )
            case Call(args=args, template=template) if template in _PATTERNS and self._is_value(args[1:]):
                self._add(Restriction(condition, args[0], *_pattern(test)))

    def _compare(self, condition: Expr, left: Expr, op: str, right: Expr) -> None:
        if self._is_value(right):
            self._add(Restriction(condition, left, op, right))
        elif self._is_value(left):
            self._add(Restriction(condition, right, COMMUTATORS.get(op, op), left))

    def _is_value(self, value: Expr | tuple[Expr, ...]) -> bool:
        return type(value) is e.Param or (self.rel not in used_rels(value) and not differs_per_call(value))

    def _add(self, restriction: Restriction) -> None:
        found: Restriction | None = restriction if used_rels(restriction.side) == {self.rel} else None
        while found is not None:
            self.restrictions.append(found)
            found = _without_cast(found)


def list_length(condition: Expr, statistics: Statistics) -> float:
    """The estimated number of values of IN or = ANY."""
    if isinstance(condition, e.InSubquery):
        return estimate(condition.plan, statistics)
    known = statistics.magnitude(condition)
    return _SOME_VALUES if known is None else max(1.0, known)


def is_null_value(value: Expr) -> bool:
    """Whether a value stands for IS NULL. A NULL that is compared with is nullable, and finds nothing."""
    return isinstance(value, Const) and value.value is None and not value.nullable


@recursive
def _normalized(test: Expr) -> Expr:
    """A condition that is TRUE for the same rows, and is a comparison or an OR if possible."""
    match test:
        case Column():
            return _has_value(test, True)
        case Compare(op="<" | "<=" | ">" | ">=", left=Call(name="record") as left, right=Call(name="record") as right):
            pairs = tuple(field for pair in zip(left.args, right.args, strict=False) for field in pair)
            are_rows = left.template == right.template and left.template.startswith("make_record(")
            if are_rows and pairs and not any(field.nullable for field in pairs):  # Records order NULLs differently.
                return _row_comparison(test.op, pairs)
        case Compare(op="!=", left=Column() as column, right=Const(value=bool(value))):
            return _has_value(column, not value)
        case e.IsTruth(arg=arg, value=value, negated=negated):
            plain = _normalized(arg if value is not negated else e.Not(BOOLEAN, True, arg))
            return _either(plain, e.IsNull(BOOLEAN, False, arg, False)) if negated and arg.nullable else plain
        case e.Not(arg=arg):
            return _negation(arg) or test
        case Call(name="~<~" | "~<=~" | "~>~" | "~>=~", args=(left, right), routine=None):
            return Compare(BOOLEAN, test.nullable, test.name.strip("~"), left, right)
        case Call(name=op, args=args) if test.template.startswith("ordered_as("):
            return _row_comparison(op, args)
    return test


def _negation(test: Expr) -> Expr | None:
    match test:
        case Column():
            return _has_value(test, False)
        case Compare():
            return _normalized(replace(test, op=_NEGATED[test.op]))
        case e.IsNull() | e.IsTruth() | e.IsDistinct():
            return _normalized(replace(test, negated=not test.negated))
        case e.Not():
            return _normalized(test.arg)
        case Logical(op="and"):
            return _either(*(e.Not(BOOLEAN, True, arg) for arg in test.args))
    return None


def _has_value(column: Expr, value: bool) -> Expr:
    return Compare(BOOLEAN, column.nullable, "==", column, Const(BOOLEAN, False, value))


def _either(*arms: Expr) -> Expr:
    return Logical(BOOLEAN, True, "or", arms)


def _row_comparison(op: str, pairs: tuple[Expr, ...]) -> Expr:
    """Spell out a row comparison that the binder has left as one call. `pairs` alternates between the two rows."""
    arms, equal = [], list[Expr]()
    for at in range(0, len(pairs), 2):
        decides = Compare(BOOLEAN, True, op if at + 2 == len(pairs) else op[0], pairs[at], pairs[at + 1])
        arms.append(Logical(BOOLEAN, True, "and", (*equal, decides)))
        equal.append(replace(decides, op="=="))
    return _either(*arms)


@recursive
def _arms(test: Expr) -> list[Expr]:
    return [arm for arg in test.args for arm in _arms(arg)] if isinstance(test, Logical) and test.op == "or" else [test]


def _pattern(match: Call) -> tuple[str, Expr]:
    (op, restate), args = _PATTERNS[match.template], match.args[1:]
    return op, args[0] if restate is None else restated_pattern(restate, args)


def _without_cast(one: Restriction) -> Restriction | None:
    """What follows for the operand of a side that is a cast. The cast must keep the order, or nearly so."""
    side = one.side
    if type(side) is not Call or len(side.args) != 1 or side.checked or one.cast or one.padding:
        return None
    arg, kind = side.args[0], side.args[0].type or TEXT
    if side.template == "{0}" or (side.template == "Decimal({0})" and kind.is_integer):
        return replace(one, side=arg)
    if side.template in TIME_CASTS:
        return replace(one, side=arg, cast=side.template)
    if side.template == "{0}.rstrip(' ')" and kind.name == "character" and kind.length and one.op == "==":
        if one.is_list or is_null_value(one.value):
            return replace(one, side=arg, padding=kind.length)
        padded = Call(kind, one.value.nullable, "cast", f"{{0}}.ljust({kind.length})", (one.value,))
        return replace(one, side=arg, value=padded, is_exact=False)
    return None
