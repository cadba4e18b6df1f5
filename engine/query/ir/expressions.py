"""Typed expressions: the output of the binder and the input of code generation.

Each expression records its type and nullability, so that unnecessary NULL tests can be omitted. A column is identified
by relation number and index. Nodes are immutable and compare by value, as GROUP BY matching requires.

A type of None means *unknown*: a string literal, NULL or parameter whose context has not fixed it yet.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import field
from operator import eq, ge, gt, le, lt, ne
from typing import TYPE_CHECKING, Any, Final, Literal

from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.schema.values.identity import identical

if TYPE_CHECKING:
    from exdbsql.engine.query.ir.plan import Plan
    from exdbsql.engine.txn.routine_host import RoutineCall


class Node:
    """An expression or a plan node. It never changes, so the functions of `plan` cache their results in its slots."""

    __slots__ = ("_below", "_hash", "_plan_fields", "_used_rels")
    _below: list[Any]
    _hash: int
    _plan_fields: tuple[str, ...]
    _used_rels: tuple[int, ...]


@immutable
class Expr(Node):
    """Base of all expressions."""

    type: SqlType | None
    nullable: bool

    @property
    def known_type(self) -> SqlType:
        """The type, which must be known by now."""
        assert self.type is not None, self
        return self.type


@immutable
class Const(Expr):
    """A value known when the statement is prepared, in the stored form of its type."""

    value: Any

    def __eq__(self, other: object) -> bool:
        """Equal constants replace each other, so values that are equal in SQL must also be spelled alike."""
        if type(other) is not Const:
            return False
        return (self.type, self.nullable) == (other.type, other.nullable) and identical(self.value, other.value)

    def __hash__(self) -> int:
        return hash((self.type, self.nullable, self.value))


@immutable
class Param(Expr):
    """A value given at each run: a lifted literal or a user's parameter, at `slot` of the parameter tuple."""

    slot: int

    def __hash__(self) -> int:
        return self.slot


@immutable
class ParamList(Expr):
    """Items of an `InList`: the tuple at `slot`, which has about `count` values and at most `most`.

    `item` computes an item from a value, which is its `Accumulator`. None stands for the value itself.
    """

    slot: int
    count: int
    most: int
    item: Expr | None


@immutable
class Column(Expr):
    """Column `index` of relation `rel`; `name` is for messages only."""

    rel: int
    index: int
    name: str

    def __hash__(self) -> int:
        return hash((self.rel, self.index))


@immutable
class Call(Expr):
    """A function or operator.

    Attributes:
        name: the SQL name, for plans and messages.
        template: Python source with ``{0}``, ``{1}`` for the arguments. User text belongs in `args` or `names`.
        args: the arguments.
        strict: NULL if any argument is NULL; otherwise the template deals with None.
        checked: the result is checked against the range of the type (22003).
        names: objects that the template refers to, beside those of the runtime. The names are local to the template.
        routine: the routine of the dictionary that the template calls as ``routine``.
        volatility, is_quick: those of the registered function.
    """

    name: str
    template: str
    args: tuple[Expr, ...]
    strict: bool = True
    checked: bool = False
    names: tuple[tuple[str, Any], ...] = ()
    routine: RoutineCall | None = None
    volatility: str = "immutable"
    is_quick: bool = False


@immutable
class Accumulator(Expr):
    """The intermediate result of a `Fold`."""


@immutable
class Fold(Expr):
    """A long operator chain, ``first + a - b + ...``. Each step reads the previous result as its `Accumulator`.

    The chain is flat, so it can be processed without recursion.
    """

    first: Expr
    steps: tuple[Expr, ...]


@immutable
class Compare(Expr):
    """``left op right`` with op one of ``== != < <= > >=``."""

    op: str
    left: Expr
    right: Expr


COMPARATORS: Final[dict[str, Callable[[Any, Any], bool]]] = {"==": eq, "!=": ne, "<": lt, "<=": le, ">": gt, ">=": ge}
COMMUTATORS: Final = {"<": ">", ">": "<", "<=": ">=", ">=": "<=", "==": "==", "!=": "!="}
"""For each `Compare.op`, the operator that gives the same result with the operands swapped."""


@immutable
class Logical(Expr):
    """AND or OR of two or more."""

    op: str
    args: tuple[Expr, ...]


@immutable
class Not(Expr):
    """Three-valued NOT."""

    arg: Expr


@immutable
class IsNull(Expr):
    """``arg IS [NOT] NULL``."""

    arg: Expr
    negated: bool


@immutable
class IsTruth(Expr):
    """``arg IS [NOT] TRUE`` or FALSE."""

    arg: Expr
    value: bool
    negated: bool


@immutable
class IsDistinct(Expr):
    """``left IS [NOT] DISTINCT FROM right``."""

    left: Expr
    right: Expr
    negated: bool


@immutable
class InList(Expr):
    """``arg IN (items)``."""

    arg: Expr
    items: tuple[Expr, ...]


@immutable
class InArray(Expr):
    """``arg = ANY (array)`` of an array that is the same for all rows."""

    arg: Expr
    array: Expr


@immutable
class Case(Expr):
    """Searched CASE; the simple form is bound to it."""

    whens: tuple[tuple[Expr, Expr], ...]
    default: Expr


@immutable
class Coalesce(Expr):
    """The first argument that is not NULL."""

    args: tuple[Expr, ...]


@immutable
class ScalarSubquery(Expr):
    """The value of a single-column subquery: NULL for no rows, and error 21000 for several.

    With `whole`, the result is an array of all values.
    """

    plan: Plan
    whole: bool = False


@immutable
class RowSubquery(Expr):
    """The single row of a subquery as a tuple, or NULL for no rows. The parent must unpack it.

    In ``SET (a, b) = (SELECT ...)``, each column has a copy. The copies share an unused relation number, `assignment`.
    """

    plan: Plan
    assignment: int | None = None


@immutable
class Exists(Expr):
    """Whether the subquery has a row."""

    plan: Plan


@immutable
class HasMatch(Expr):
    """A hashed EXISTS: whether the uncorrelated `plan` has a row with these values, none of which is NULL.

    `unplanned` is as in `InSubquery`.
    """

    args: tuple[Expr, ...]
    plan: Plan
    unplanned: object = field(default=None, compare=False, repr=False)


@immutable
class InSubquery(Expr):
    """``args IN (plan)``, one argument for each column.

    `unplanned` is set while the optimizer may still choose index probes. It is an earlier form of the uncorrelated
    `plan`, and `walk` omits it.
    """

    args: tuple[Expr, ...]
    plan: Plan
    unplanned: object = field(default=None, compare=False, repr=False)


@immutable
class Quantified(Expr):
    """``arg op ANY (plan)`` or ALL.

    With `is_repeated`, the plan holds a volatile operand of the outer query. It runs each time, even if uncorrelated.
    """

    op: str
    arg: Expr
    plan: Plan
    every: bool
    is_repeated: bool = False


@immutable
class Clock(Expr):
    """The start time of the transaction or statement.

    Attributes:
        variable: its name in generated code.
    """

    variable: Literal["transaction_start", "statement_start"] = "transaction_start"


def slots(count: int) -> str:
    """The part of a template that lists this many arguments."""
    return ", ".join([f"{{{at}}}" for at in range(count)])


def python_call(
    function: Any, result: SqlType | None, nullable: bool, name: str, *args: Expr, strict: bool = True
) -> Call:
    """A `Call` that passes its arguments to a Python function. Generated code knows that by its own name."""
    called = function.__name__
    return Call(result, nullable, name, f"{called}({slots(len(args))})", args, strict, names=((called, function),))


def combined(op: str, parts: Sequence[Expr]) -> Expr:
    """AND or OR of one or more parts."""
    return parts[0] if len(parts) == 1 else Logical(BOOLEAN, any(p.nullable for p in parts), op, tuple(parts))


def null(type_: SqlType | None = None) -> Const:
    """NULL, of a type or of none yet."""
    return Const(type_, True, None)


def true() -> Const:
    """TRUE."""
    return Const(BOOLEAN, False, True)


def conjunction(parts: list[Expr]) -> Expr | None:
    """AND of all parts; None of none."""
    return combined("and", parts) if parts else None


def conjuncts(condition: Expr | None) -> list[Expr]:
    """The parts of a condition that are joined by AND at its top."""
    if condition is None:
        return []
    if isinstance(condition, Logical) and condition.op == "and":
        return [part for arg in condition.args for part in conjuncts(arg)]
    return [condition]
