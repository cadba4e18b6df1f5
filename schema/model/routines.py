"""Definitions of functions, procedures and aggregates."""

from dataclasses import dataclass
from typing import Literal

Mode = Literal["in", "out", "inout", "variadic", "table"]
Volatility = Literal["immutable", "stable", "volatile"]


@dataclass(frozen=True, slots=True)
class Argument:
    """An argument of a routine, or a column of RETURNS TABLE.

    Attributes:
        name: "" if it has none.
        type: canonical SQL text with stored names and without modifiers. It may name a pseudo-type.
        default: canonical SQL text.
    """

    name: str
    type: str
    mode: Mode = "in"
    default: str | None = None


@dataclass(frozen=True, slots=True)
class Aggregation:
    """The options of CREATE AGGREGATE. Functions are given by stored name, and the type as in `Argument`."""

    transition: str
    state_type: str
    initial: str | None = None
    final: str | None = None
    final_extra: bool = False


@dataclass(frozen=True, slots=True)
class Routine:
    """A function, procedure or aggregate.

    Attributes:
        name: the stored name. Overloads share it.
        result: the type as in `Argument`. It is ``record`` for several output arguments, and ``void`` for none.
        body: the source as it was written. Its names are resolved when it runs.
        body_form: "string", or the standard forms "return" and "atomic", whose `body` has stored names.
        settings: the SET clauses.
    """

    name: str
    kind: Literal["function", "procedure", "aggregate"] = "function"
    arguments: tuple[Argument, ...] = ()
    result: str = "void"
    returns_set: bool = False
    language: str = "sql"
    body: str = ""
    body_form: Literal["string", "return", "atomic"] = "string"
    volatility: Volatility = "volatile"
    is_strict: bool = False
    is_security_definer: bool = False
    is_leakproof: bool = False
    parallel: Literal["unsafe", "restricted", "safe"] = "unsafe"
    cost: float = 100.0
    rows: float = 0.0
    settings: tuple[tuple[str, str], ...] = ()
    aggregation: Aggregation | None = None

    @property
    def inputs(self) -> tuple[Argument, ...]:
        """The arguments that tell overloads apart."""
        return tuple(one for one in self.arguments if one.mode not in ("out", "table"))

    @property
    def outputs(self) -> tuple[Argument, ...]:
        """The arguments that form the result."""
        return tuple(one for one in self.arguments if one.mode in ("out", "inout", "table"))
