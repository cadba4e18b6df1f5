"""Matches expressions to index expressions and proves the predicates of partial indexes.

An index definition is bound with lifted literals, so that it has the same form as in a statement. The expressions are
then compared node by node, and literals by value. A literal that decides the result is *pinned*: the plan is valid only
for that value. A parameter matches a literal only in a plan variant.

Implication follows a subset of PostgreSQL's `predtest.c`. A condition implies itself. An AND implies its operands, and
an operand implies its OR. A true condition on a value implies IS NOT NULL. A comparison with a constant implies a
weaker comparison. For parameters, computed values and bounds, the planner's `truth` decides this in each execution.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from dataclasses import field, fields, replace
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.indexing.index_inputs import may_have_conflicts
from exdbsql.engine.query.binder.definitions import is_corrected, selected
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.value_tests import (
    ValueTest,
    implication,
    is_implied,
    plain_condition,
    value_test,
    with_bare_values,
)
from exdbsql.engine.query.functions.catalog_functions import preset_option
from exdbsql.engine.query.ir.expressions import (
    Call,
    Column,
    Compare,
    Const,
    Expr,
    InList,
    IsNull,
    IsTruth,
    Logical,
    Param,
    ParamList,
    conjuncts,
)
from exdbsql.engine.query.ir.plan import CHILD_FIELDS, rewrite, walk
from exdbsql.engine.query.ir.strictness import rejects_nulls
from exdbsql.engine.query.ir.zone_dependence import evaluated_in_utc, reads_date_style
from exdbsql.engine.query.parser.lexical import find_literals
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.collation_keys import collate_definition, column_key
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.padding_keys import padded_definition, unpadded_key
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import may_use_dates
from exdbsql.schema.model.objects.table import IndexColumn, IndexDef, Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.types.sql_types import BOOLEAN
from exdbsql.schema.values import date_style
from exdbsql.schema.values.identity import identical
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored

REL: Final = 1
"""The relation number of the row in the expressions of an index."""

Truth = Callable[[Expr], bool | None]

_UNKNOWN: Final = object()


@lazy_dataclass(frozen=True)
class BoundIndex:
    """The expressions of an index over a row as relation `REL`.

    Attributes:
        parts: the expression of each key part, or None for a column.
        where: the conjuncts of the predicate.
        contexts: the binding context of each part, then of the predicate. They hold the values of the literals.
        unique: whether no two stored rows share a key.
    """

    parts: tuple[Expr | None, ...]
    where: tuple[Expr, ...]
    contexts: tuple[StatementContext | None, ...]
    unique: bool

    def over(self, rel: int) -> tuple[Expr | None, ...]:
        """The parts over relation `rel`, with their literals as constants."""
        return tuple(
            None if part is None else rewrite(part, partial(_constant, context, rel))
            for part, context in zip(self.parts, self.contexts[:-1], strict=True)
        )


def _constant(context: StatementContext | None, rel: int, expr: Expr) -> Expr | None:
    if isinstance(expr, Column):
        return replace(expr, rel=rel)
    value = _value(expr, context) if isinstance(expr, Param) else _UNKNOWN
    return None if value is _UNKNOWN else Const(expr.type, False, value)


def bound_index(table: Table, index: IndexDef, dictionary: Dictionary) -> BoundIndex:
    """Bind the expressions of an index, which was checked when it was made."""
    bound = [_bound_part(table, part, dictionary) for part in index.columns]
    condition = None if index.where is None else bind_stored(_bound, table, index.where, dictionary)
    return BoundIndex(
        tuple(None if one is None else one[1] for one in bound),
        () if condition is None else tuple(conjuncts(condition[1])),
        (*(None if one is None else one[0] for one in bound), None if condition is None else condition[0]),
        index.unique and not (may_have_conflicts(table, index) or is_corrected(table, index, dictionary)),
    )


def _bound_part(table: Table, part: IndexColumn, dictionary: Dictionary) -> tuple[StatementContext, Expr] | None:
    if part.expression is None:
        return (_bound(table, "NULL", dictionary)[0], column_key(table, part, REL)) if part.key_rule else None
    context, expr = bind_stored(_bound, table, part.collated_expression, dictionary)
    return context, unpadded_key(expr) if part.ignores_padding else expr


def _bound(table: Table, text: str, dictionary: Dictionary) -> tuple[StatementContext, Expr]:
    if date_style.current.get() != date_style.DEFAULT:  # The keys are computed in UTC, unlike the same text in a query.
        context, expr = in_utc(_bind_text, table, text, dictionary)
        expr = in_utc(rewrite, expr, partial(_constant, context, REL))
        return context, evaluated_in_utc(expr, partial(_may_follow_session, dictionary))
    return _bind_text(table, text, dictionary)


def _may_follow_session(dictionary: Dictionary, call: Call) -> bool:
    """Whether a call may read the zone or DateStyle, although it has no timestamptz."""
    return reads_date_style(call) if call.routine is None else may_use_dates(dictionary, [call.routine.routine])


def _bind_text(table: Table, text: str, dictionary: Dictionary) -> tuple[StatementContext, Expr]:
    statement = f"SELECT {text}"
    parsed = parse_statement(statement)
    context = StatementContext.of(parsed, dictionary, find_literals(statement))
    row = table_source(table, table.name, REL)
    context.owner, context.next_rel = table.name, REL + 1
    node = selected(parsed)
    expr = rewrite(row_binder(context, "an index", row).bind(node), preset_option)
    expr = padded_definition(context, collate_definition(context, expr, table, REL, is_key=True), is_key=True)
    return context, operators.typed(context, node, expr)


@lazy_dataclass(eq=False, repr=False)
class Matcher:
    """Compares a statement's expressions over one relation with those of an index.

    Attributes:
        pinnable: in a plan variant, the slots that the first plan has pinned. Other literals count as parameters.
        pinned: the slots of the literals that were compared.
        decisive: the subset that was compared for equality.
    """

    context: StatementContext | None
    rel: int
    truth: Truth | None = None
    pinnable: Container[int] | None = None
    pinned: set[int] = field(default_factory=set)
    decisive: set[int] = field(default_factory=set)

    def pin(self, *, matched: bool) -> None:
        """Pin the compared literals. If nothing `matched`, pin only the decisive ones."""
        if self.context is not None:
            for slot in self.pinned if matched else self.decisive:
                self.context.slots[slot].pinned = True

    def same(self, mine: Any, other: Any, context: StatementContext | None) -> bool:
        """Whether `mine` equals `other`, which was bound in `context`."""
        mine, other = _unlabelled(mine), _unlabelled(other)
        if isinstance(mine, (Param, Const)):
            if not isinstance(other, (Param, Const)) or not _are_alike(mine, other):
                return False
            value = self._value(mine, decisive=True)
            wanted = _value(other, context)
            return self._equals_now(mine, wanted) if value is _UNKNOWN else identical(value, wanted)
        if isinstance(mine, Column):
            return isinstance(other, Column) and (mine.rel, mine.index) == (self.rel, other.index)
        if isinstance(mine, tuple):
            both = isinstance(other, tuple) and len(mine) == len(other)
            return both and all(self.same(a, b, context) for a, b in zip(mine, other, strict=True))
        if type(mine) is not type(other):
            return False
        if type(mine) not in CHILD_FIELDS:
            return bool(mine == other)
        if isinstance(mine, InList) and self.same(mine.arg, other.arg, context):
            self._need_items(mine)
        names = [field.name for field in fields(mine) if field.name != "nullable"]
        return all(self.same(getattr(mine, name), getattr(other, name), context) for name in names)

    def _equals_now(self, parameter: Expr, wanted: Any) -> bool:
        """Ask `truth` whether a parameter has a value. Equal values of other types can differ, such as 1.0 and 1.00."""
        if self.truth is None or type(wanted) not in (str, int):
            return False
        return bool(self.truth(Compare(BOOLEAN, True, "==", parameter, Const(parameter.type, False, wanted))))

    def implies(self, conditions: Sequence[Expr], wanted: Expr, context: StatementContext | None) -> bool:
        """Whether `conditions` imply `wanted`, which was bound in `context`."""
        wanted = plain_condition(wanted)
        if isinstance(wanted, Logical):
            combine = all if wanted.op == "and" else any
            if combine(self.implies(conditions, part, context) for part in wanted.args):
                return True
        return any(self._one_implies(condition, wanted, context) for condition in conditions)

    def _one_implies(self, condition: Expr, wanted: Expr, context: StatementContext | None) -> bool:
        condition = plain_condition(condition)
        if isinstance(condition, Logical):
            combine = any if condition.op == "and" else all
            if combine(self.implies((part,), wanted, context) for part in condition.args):
                return True
        if tests := self._value_tests(condition, wanted, context):
            return self._follows(*tests, is_reversed=False)
        if self.same(condition, wanted, context):
            return True
        if isinstance(wanted, IsNull) and wanted.negated:
            return rejects_nulls(condition, lambda part: self.same(part, wanted.arg, context))
        if isinstance(condition, IsTruth) and condition.value and not condition.negated:
            return self._one_implies(condition.arg, wanted, context)
        return False

    def is_ensured(self, condition: Expr, known: Expr, context: StatementContext | None) -> bool:
        """The converse of `implies`: whether `known`, which was bound in `context`, implies a condition."""
        known = plain_condition(known)
        if tests := self._value_tests(condition, known, context):
            return self._follows(*tests, is_reversed=True)
        return self.same(condition, known, context)

    def _value_tests(
        self, mine: Expr, other: Expr, context: StatementContext | None
    ) -> tuple[ValueTest, ValueTest] | None:
        """Two conditions as tests of the same side, if their values can be compared. Those of `other` become constants."""
        if not (second := value_test(other)) or not (first := value_test(mine)):
            return None
        if not self.same(first.side, second.side, context):
            return None
        second = second._replace(values=rewrite(second.values, partial(_constant, context, REL)))
        if self.truth is not None:
            return (first, second) if all(map(_is_fixed, walk(second.values))) else None
        if isinstance(mine, InList):
            self._need_items(mine)
        second = with_bare_values(second)
        return (first, second) if self._are_literals(first, second) else None

    def _are_literals(self, *tests: ValueTest) -> bool:
        return not any(test.is_array or self._known(one) is _UNKNOWN for test in tests for one in test.values)

    def _follows(self, mine: ValueTest, other: ValueTest, *, is_reversed: bool) -> bool:
        """A literal that is compared with a label, such as a status, has few values, so it is pinned."""
        given, wanted = (other, mine) if is_reversed else (mine, other)
        has_few_values = mine.op == other.op == "==" or all(isinstance(one, Const) for one in mine.values)
        if self.truth is not None and not (has_few_values and self._are_literals(mine, other)):
            return bool(self.truth(implication(given, wanted)))
        left, right = ([self._value(one, decisive=True) for one in test.values] for test in (given, wanted))
        return is_implied(given.op, left, wanted.op, right)

    def _need_items(self, condition: InList) -> None:
        """An index may depend on the values of a list, so the statement must be planned with them."""
        if self.context and self.pinnable is None and any(isinstance(item, ParamList) for item in condition.items):
            self.context.used_lists.clear()

    def _known(self, expr: Expr) -> Any:
        if isinstance(expr, Param) and self.pinnable is not None and expr.slot not in self.pinnable:
            return _UNKNOWN
        return _value(expr, self.context)

    def _value(self, expr: Expr, *, decisive: bool = False) -> Any:
        """The value of a literal of the statement, on which the plan depends from now on."""
        found = self._known(expr)
        if found is not _UNKNOWN and isinstance(expr, Param):
            self.pinned.add(expr.slot)
            if decisive:
                self.decisive.add(expr.slot)
        return found


def _value(expr: Expr, context: StatementContext | None) -> Any:
    """The value of a constant or of a literal of `context`; `_UNKNOWN` of anything else."""
    if isinstance(expr, Const):
        return expr.value
    if not isinstance(expr, Param) or context is None or expr.slot >= len(context.literals):
        return _UNKNOWN
    literal = context.literals[expr.slot]
    if literal.type is None and expr.type is not None and not expr.type.is_text:
        try:
            return expr.type.parse(str(literal.value))
        except Error:
            return _UNKNOWN
    return literal.value


def _is_fixed(part: Any) -> bool:
    """Whether a part of a predicate's value is the same in every session. A conversion of a time need not be."""
    if not isinstance(part, Call) or part.routine is not None or part.name not in ("cast", "array", "rtrim", "-"):
        return isinstance(part, Const)
    kinds = [kind.element or kind for kind in (one.known_type for one in (part, *part.args))]
    return all(kind.is_text or kind.is_enum for kind in kinds) or all(kind.is_numeric for kind in kinds)


def _unlabelled(node: Any) -> Any:
    """An expression without the casts between text and varchar around it."""
    while type(node) is Call and node.template == "{0}" and _is_plain_text(node) and _is_plain_text(node.args[0]):
        node = node.args[0]
    return node


def _is_plain_text(expr: Expr) -> bool:
    return expr.type is not None and expr.type.name in ("text", "character varying")


def _are_alike(left: Expr, right: Expr) -> bool:
    return left.type == right.type or (_is_plain_text(left) and _is_plain_text(right))
