"""Chooses among the overloads of a routine, by the rules of PostgreSQL's manual, section 10.3."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from exdbsql.engine.query.functions.conversions import can_convert_implicitly, is_same_type
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.partition_rows import is_partition_row
from exdbsql.engine.query.semantics.polymorphism import element_of, polymorphism
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.routines import Argument, Routine
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.pseudo_types import POLYMORPHIC, is_polymorphic
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import BOOLEAN, DOUBLE, INTERVAL, OID, TEXT, TIMESTAMPTZ, SqlType

ANY: Final = SqlType("internal")
"""Stands for the type "any" of built-in functions."""
_PREFERRED: Final = frozenset({*(t.name for t in (BOOLEAN, DOUBLE, INTERVAL, OID, TEXT, TIMESTAMPTZ)), "inet"})

Types = Sequence[SqlType | None]


class Candidate(NamedTuple):
    """An overload that takes the arguments of a call by their number and names.

    Attributes:
        routine: None for a built-in function.
        rank: the position of its schema in the search path.
        types: the declared type of each argument of the call.
        positions: the parameter of each argument. Several may have the variadic one.
        is_expanded: whether the last arguments are the elements of the variadic parameter.
    """

    routine: Routine | None
    rank: float
    types: tuple[SqlType, ...]
    positions: tuple[int, ...] = ()
    is_expanded: bool = False


def arrangement(
    parameters: Sequence[Argument], names: Sequence[str | None], *, expands: bool
) -> tuple[tuple[int, ...], bool] | None:
    """`Candidate.positions` and `is_expanded` for arguments of these names, or None if the parameters do not fit."""
    count, last = len(names), len(parameters) - 1
    is_variadic = expands and last >= 0 and parameters[last].mode == "variadic"
    if is_variadic and count > last:
        return None if any(names) else (tuple(min(at, last) for at in range(count)), True)
    known = {parameter.name: at for at, parameter in enumerate(parameters)}
    positions = tuple(at if name is None else known.get(name, last + 1) for at, name in enumerate(names))
    omitted = [parameter for at, parameter in enumerate(parameters) if at not in positions]
    fits = len(omitted) == len(parameters) - count and all(parameter.default is not None for parameter in omitted)
    return (positions, False) if fits else None


def candidate(
    routine: Routine | None, rank: int, declared: Sequence[SqlType], positions: tuple[int, ...], is_expanded: bool
) -> Candidate:
    """The candidate for an `arrangement` of parameters with the `declared` types."""
    if is_expanded:
        declared = [*declared[:-1], element_of(declared[-1])]
    return Candidate(routine, rank, tuple(declared[at] for at in positions), positions, is_expanded)


def best(dictionary: Dictionary, candidates: Sequence[Candidate], given: Types) -> list[Candidate]:
    """The best candidates for arguments of these types (None: unknown). Several mean that the call is ambiguous."""
    found = [one for one in candidates if not any(_hides(other, one) for other in candidates)]
    exact = [one for one in found if all(t and is_same_type(t, kind) for t, kind in zip(given, one.types, strict=True))]
    if exact:
        return exact
    types = [t and base_and_domain(t)[0] for t in given]
    found = [one for one in found if _accepts(dictionary, one, types)]
    known = [(at, t) for at, t in enumerate(types) if t is not None]
    found = _most(found, lambda one: sum(one.types[at].name == t.name for at, t in known))
    found = _most(found, lambda one: sum(_is_same_or_preferred(one.types[at], t) for at, t in known))
    if len(found) > 1 and len(known) < len(types):
        found = _by_category(found, [at for at, t in enumerate(types) if t is None])
    if len(found) > 1 and len({t.name for _, t in known}) == 1:
        alike = [one for one in found if _accepts(dictionary, one, [known[0][1]] * len(types))]
        return alike if len(alike) == 1 else found
    return found


def _hides(one: Candidate, other: Candidate) -> bool:
    return one.types == other.types and (one.rank, one.is_expanded) < (other.rank, other.is_expanded)


def _accepts(dictionary: Dictionary, one: Candidate, types: Types) -> bool:
    return polymorphism(one.types, types) is not None and all(
        t is None
        or kind is ANY
        or is_polymorphic(kind)
        or can_convert_implicitly(t, base_and_domain(kind)[0])
        or is_partition_row(dictionary, t, base_and_domain(kind)[0])
        for t, kind in zip(types, one.types, strict=True)
    )


def _most(found: list[Candidate], score: Callable[[Candidate], int]) -> list[Candidate]:
    highest = max(map(score, found), default=0)
    return [one for one in found if score(one) == highest]


def _is_same_or_preferred(kind: SqlType, t: SqlType) -> bool:
    return kind.name == t.name or (kind.name in _PREFERRED and _category(kind) == _category(t))


def _by_category(found: list[Candidate], unknown: Sequence[int]) -> list[Candidate]:
    """An unknown argument is a string if a candidate allows that, and else of the one category that all have."""
    kept = found
    for at in unknown:
        categories = {_category(one.types[at]) for one in found}
        if "S" not in categories and len(categories) > 1:
            return found
        wanted = "S" if "S" in categories else min(categories)
        fitting = {one.types[at].name for one in found if _category(one.types[at]) == wanted}
        kept = [one for one in kept if one.types[at].name in (fitting & _PREFERRED or fitting)]
    return kept or found


def _category(declared: SqlType) -> str:
    """``pg_type.typcategory``."""
    t = base_and_domain(declared)[0]
    if t.is_array or t.is_enum or t.is_composite:
        return "A" if t.is_array else "E" if t.is_enum else "C"
    return "P" if t.name in POLYMORPHIC else (t.definition or TYPES.by_name[t.name]).layout[0]


class Match(NamedTuple):
    """A routine, how it takes the arguments of a call, and these arguments."""

    routine: Routine
    candidate: Candidate
    args: list[Expr]
