"""Function signatures (fixed, polymorphic and variadic) and overload resolution.

Resolution is a simplified form of PostgreSQL's (manual, section 10.3). Among the overloads to which all arguments
convert implicitly, the one with the most exact matches wins. A tie between timestamp types goes to timestamptz, which is the
preferred type of its category. Table order breaks other ties, as for literals of unknown type.

An overload with an extension's type applies to arguments without such a type only if no other overload fits. Among such
overloads, an unknown argument is text if possible, and else it has the type of the other arguments.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum
from typing import Any, Final

from exdbsql.engine.query.functions.conversions import can_convert_implicitly, common_type
from exdbsql.engine.query.functions.registry import folder_of
from exdbsql.engine.query.ir.expressions import slots
from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.model.objects.routines import Volatility
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import CHAR, DOUBLE, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, array_of
from exdbsql.schema.versioning.overrides import overridable


class Poly(Enum):
    """Polymorphic types. Each resolves to one type per call, except `ANY`, which resolves per argument."""

    ELEMENT = "anyelement"
    ARRAY = "anyarray"
    ANY = "any"


type Kind = SqlType | Poly
type Result = Kind | Callable[[Sequence[SqlType]], SqlType]


@lazy_dataclass(frozen=True)
class Function:
    """One overload.

    Attributes:
        name: SQL name.
        args: types of the arguments.
        result: type of the result; polymorphic, or computed from the arguments' types.
        template: Python source, ``{0}`` for the first argument, ``{all}`` for all of them with commas.
        checked: check the result against the range of its type.
        strict: NULL if any argument is NULL.
        variadic: the last argument comes any number of times.
        least: how many arguments a variadic call has at least.
        nullable: NULL may come out though no argument is NULL.
        names: objects that the template refers to, beside those of the runtime.
        types_too: the template's function gets the tuple of the arguments' types before the arguments.
        rows: a set-returning function: names and kinds of its columns; `result` is that of its only column, if there is one.
        volatility: a stable or volatile function is refused in indexes and generated columns. A volatile one is also
            called exactly as often as SQL specifies.
        is_quick: a call takes microseconds, so the server's event loop may run it.
    """

    name: str
    args: tuple[Kind, ...]
    result: Result
    template: str
    checked: bool = False
    strict: bool = True
    variadic: bool = False
    least: int = 0
    nullable: bool = False
    names: tuple[tuple[str, Any], ...] = ()
    types_too: bool = False
    rows: tuple[tuple[str, Kind], ...] | None = None
    volatility: Volatility = "immutable"
    is_quick: bool = False

    @classmethod
    def by(
        cls,
        name: str,
        args: tuple[Kind, ...],
        result: Result,
        function: Callable[..., Any],
        setting: DeclaredSetting | None = None,
        with_txn: bool = False,
        **more: Any,
    ) -> Function:
        """An overload that calls `function`. With a `setting`, it is stable and passes the value as a last argument.

        `with_txn` passes the transaction first.
        """
        passed = ["txn"] * with_txn + [f"{{{i}}}" for i in range(len(args))]
        names: tuple[tuple[str, Any], ...] = (("called", function),)
        if setting is not None:
            passed.append("setting(txn)")
            names, more = (*names, ("setting", setting.value)), {"volatility": "stable", **more}
        return cls(name, args, result, f"called({', '.join(passed)})", names=names, **more)


def calling(name: str, args: tuple[Kind, ...], result: Kind, function: Any, passing: str = "", **more: Any) -> Function:
    """An overload whose generated code calls `function` by its own name.

    `passing` is the template of that call's arguments. By default, they are those of the overload.
    """
    passing = passing or ("{all}" if more.get("variadic") else slots(len(args)))
    called = function.__name__
    return Function(name, args, result, f"{called}({passing})", names=((called, function),), **more)


class FunctionList(list[Function]):
    """The functions or the operators of a module, in the order of preference."""

    def add(self, name: str, args: tuple[Kind, ...], result: Kind, function: Any, **more: Any) -> None:
        """Append the overload that `calling` makes."""
        self.append(calling(name, args, result, function, **more))

    def add_set(self, name: str, args: tuple[Kind, ...], result: Kind, function: Any, **more: Any) -> None:
        """Like `add`, for a function that returns a set of single values."""
        self.add(name, args, result, function, rows=((name, result),), **more)


@lazy_dataclass(frozen=True)
class Resolved:
    """An overload, with the type that each argument becomes, and the type of the result."""

    function: Function
    args: tuple[SqlType | None, ...]
    result: SqlType
    columns: tuple[tuple[str, SqlType], ...] = ()


def is_extension_type(kind: Kind | None) -> bool:
    """Whether a folder of :mod:`exdbsql.extensions` defines a type, or the elements of an array type."""
    return isinstance(kind, SqlType) and folder_of(kind) is not None


def takes_extension_type(function: Function) -> bool:
    """Whether an overload has a parameter for which `is_extension_type` holds."""
    return any(map(is_extension_type, function.args))


def resolve(candidates: Sequence[Function], types: Sequence[SqlType | None]) -> Resolved | None:
    """The overload for arguments of these types (None: unknown); None where no one fits."""
    tied = _best(candidates, types)
    if any(takes_extension_type(one.function) for one in tied):
        if not any(map(is_extension_type, types)):
            tied = _best([one for one in candidates if not takes_extension_type(one)], types) or tied
        if any(takes_extension_type(one.function) for one in tied):
            return max(tied, key=lambda one: _preference(types, one.args))
    if not tied:
        return None
    return tied[0] if len(tied) == 1 else preferred_overload(tied)


def _preference(types: Sequence[SqlType | None], args: Sequence[SqlType | None]) -> tuple[int, int]:
    """How many arguments become text, and how many unknown ones take the type of another argument."""
    pairs, known = list(zip(types, args, strict=True)), {t.name for t in types if t is not None}
    return sum(a == TEXT for _, a in pairs), sum(t is None and a is not None and a.name in known for t, a in pairs)


def _best(candidates: Sequence[Function], types: Sequence[SqlType | None]) -> list[Resolved]:
    tied: list[Resolved] = []
    best_score = (-1, 0)
    for function in candidates:
        found = _fitted(function, types)
        if found is not None and (score := _score(types, found.args)) >= best_score:
            tied, best_score = [*tied, found] if score == best_score else [found], score
    return tied


@overridable
def preferred_overload(tied: list[Resolved]) -> Resolved:
    """The first overload, or its timestamptz variant if an argument can only be one of the timestamp types."""
    for i, first in enumerate(tied[0].args):
        if first == TIMESTAMP and {one.args[i] for one in tied} == {TIMESTAMP, TIMESTAMPTZ}:
            return next(one for one in tied if one.args[i] == TIMESTAMPTZ)
    return tied[0]


def _score(types: Sequence[SqlType | None], args: Sequence[SqlType | None]) -> tuple[int, int]:
    """How many arguments are of the very type, and how many unknown ones become what PostgreSQL prefers among numbers."""
    pairs = list(zip(types, args, strict=True))
    exact = sum(1 for t, a in pairs if t is not None and a is not None and t.name == a.name)
    return exact, sum(1 for t, a in pairs if t is None and a == DOUBLE)


def _expanded(function: Function, count: int) -> tuple[Kind, ...] | None:
    if not function.variadic:
        return function.args if len(function.args) == count else None
    fixed = function.args[:-1]
    if count < max(len(fixed), function.least):
        return None
    return (*fixed, *[function.args[-1]] * (count - len(fixed)))


def _fitted(function: Function, types: Sequence[SqlType | None]) -> Resolved | None:
    kinds = _expanded(function, len(types))
    if kinds is None:
        return None
    element = None
    if any(isinstance(k, Poly) and k is not Poly.ANY for k in kinds):
        with suppress(TypeError):
            element = _element(kinds, types)
        if element is None:
            return None
    targets = [bound(kind, element) for kind in kinds]
    for t, target in zip(types, targets, strict=True):
        if t is not None and target is not None and not can_convert_implicitly(t, target):
            return None
    shown = [target or t or TEXT for target, t in zip(targets, types, strict=True)]
    result = function.result
    made = bound(result, element) if isinstance(result, (SqlType, Poly)) else result(shown)
    assert made is not None
    columns = tuple((name, bound(kind, element) or TEXT) for name, kind in function.rows or ())
    return Resolved(function, tuple(targets), made, columns)


def bound(kind: Kind, element: SqlType | None) -> SqlType | None:
    """The type that a kind stands for, where `element` is the polymorphic element; None for ANY."""
    if isinstance(kind, SqlType):
        return kind
    if kind is Poly.ANY or element is None:
        return None
    return array_of(element) if kind is Poly.ARRAY else element


def _element(kinds: Sequence[Kind], types: Sequence[SqlType | None]) -> SqlType | None:
    """The element type that the polymorphic arguments agree on; None where nothing says it; TypeError where they do not agree."""
    found: list[SqlType] = []
    for kind, t in zip(kinds, types, strict=True):
        if t is None or not isinstance(kind, Poly) or kind is Poly.ANY:
            continue
        if kind is Poly.ARRAY:
            if t.element is None:
                raise TypeError
            found.append(t.element.unconstrained)
        else:
            found.append(t.unconstrained)
    if found and all(t.is_text for t in found) and found[0].name not in (CHAR.name, "aclitem"):
        return found[0]  # the character types convert to each other, and PostgreSQL then keeps the first
    return common_type(found)


_SHOWN: Final = 4


def takes(name: str, overloads: Sequence[Function]) -> str:
    """A hint that shows which arguments a function takes."""
    shown = []
    for function in overloads:
        kinds = [kind.name if isinstance(kind, SqlType) else kind.value for kind in function.args]
        if function.variadic:
            kinds[-1] += ", ..."
        text = f"{name}({', '.join(kinds)})"
        if text not in shown:
            shown.append(text)
    more = len(shown) - _SHOWN
    return f"there is {', '.join(shown[:_SHOWN])}{f' and {more} more' if more > 0 else ''}; you might need a cast"
