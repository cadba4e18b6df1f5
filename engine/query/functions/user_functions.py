"""The registry of a database's user-defined functions and aggregates.

Argument and result types are declared, because statements are typed before they run. Arguments arrive as stored values,
and the result is converted by assignment. A function receives NULL as None unless it is strict. Its exceptions become
DataError 38000, except that exdbsql errors pass unchanged. The functions are local to the process, so table definitions
cannot use them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import field
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.functions.user_aggregates import Accumulator, UserAggregate, UserAggregateRunner
from exdbsql.engine.query.ir.expressions import slots
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, Error, InterfaceError
from exdbsql.schema.lexer.identifiers import fold
from exdbsql.schema.model.objects.routines import Volatility
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.decimal_context import in_host_context
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import parse_type

EXTERNAL_ROUTINE_EXCEPTION: Final = "38000"


@lazy_dataclass()
class UserFunctions:
    """The user-defined functions and aggregates of a database. Changes copy on write, so readers need no lock.

    Attributes:
        may_come_later: a start-up schema is running, so the application has not registered its functions yet.
    """

    functions: dict[str, tuple[Function, ...]] = field(default_factory=dict)
    aggregates: dict[str, UserAggregate] = field(default_factory=dict)
    may_come_later: bool = False

    def add_function(
        self,
        name: str,
        arguments: Sequence[str],
        result: str,
        function: Callable[..., Any],
        *,
        strict: bool,
        deterministic: bool,
    ) -> None:
        """Add a function, or replace the one of the same name and types.

        Raises:
            ProgrammingError: a type that does not exist (42704), a bad name (42602).
            InterfaceError: `function` cannot be called.
        """
        name = _checked(name, function)
        args = tuple(map(parse_type, arguments))
        kind = parse_type(result)
        called = "_".join(["own", name, *("".join(c if c.isalnum() else "_" for c in str(a)) for a in args)])
        names = ((called, _guarded(name, function, kind)),)
        template = f"{called}({slots(len(args))})"
        volatility: Volatility = "immutable" if deterministic else "volatile"
        made = Function(name, args, kind, template, strict=strict, nullable=True, names=names, volatility=volatility)
        others = [f for f in self.functions.get(name, ()) if f.args != args]
        self.functions = {**self.functions, name: (made, *others)}

    def add_aggregate(
        self, name: str, arguments: Sequence[str], result: str, accumulator: Callable[[], Accumulator]
    ) -> None:
        """Add an aggregate, or replace the one of that name; `accumulator` makes an object with ``step`` and ``finalize``."""
        name = _checked(name, accumulator)
        args = tuple(map(parse_type, arguments))
        kind = parse_type(result)

        def guard(function: Callable[..., Any]) -> Callable[..., Any]:
            return _known_errors(name, in_host_context(function))

        run = UserAggregateRunner(accumulator, len(args), guard, kind.coerce)
        self.aggregates = {**self.aggregates, name: UserAggregate(name, args, kind, run)}


def _checked(name: str, function: object) -> str:
    if not callable(function):
        raise InterfaceError(f"{function!r} cannot be called")
    folded = fold(name)
    if not folded.isidentifier() or not folded.isascii():
        raise InterfaceError(f"{name!r} is not a valid function name", sqlstate=sqlstate.INVALID_NAME)
    return folded


def _guarded(name: str, function: Callable[..., Any], result: SqlType) -> Callable[..., Any]:
    """`function` with its result converted, and its exceptions as errors of ours."""
    coerce, call = result.coerce, in_host_context(function)
    return _known_errors(name, lambda *values: coerce(call(*values)))


def _known_errors(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
    """`function`, with its exceptions as errors of ours that name it."""

    def call(*values: Any) -> Any:
        try:
            return function(*values)
        except Error:
            raise
        except Exception as problem:
            raise DataError(
                f"function {name} raised {type(problem).__name__}: {problem}", sqlstate=EXTERNAL_ROUTINE_EXCEPTION
            ) from problem

    return call
