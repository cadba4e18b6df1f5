"""The registry of built-in casts, operators and functions.

The binder looks them up here, and ``pg_cast``, ``pg_operator``, ``pg_proc`` and ``pg_aggregate`` list the same entries.
To add some, write a `Module` and name it in :mod:`exdbsql.engine.query.functions.built_in`. Types are registered in
:mod:`exdbsql.schema.types.registry`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.functions.signatures import Function

_FIRST_ROUTINE_OID: Final = 7000
"""Built-in objects must stay below 16384, or pg_dump takes them for the user's."""


class CastContext(Enum):
    """Where a cast applies without being written. The values are those of ``pg_cast.castcontext``."""

    IMPLICIT = "i"
    ASSIGNMENT = "a"
    EXPLICIT = "e"


class Cast(NamedTuple):
    """A conversion between two types. `template`, `checked` and `names` are as in `Function`."""

    source: SqlType
    target: SqlType
    context: CastContext
    template: str = "{0}"
    checked: bool = False
    names: tuple[tuple[str, Any], ...] = ()

    @classmethod
    def by(
        cls, source: SqlType, target: SqlType, context: CastContext, name: str, function: Callable[[Any], Any]
    ) -> Cast:
        """A cast that calls `function`. Generated code knows the function as `name`."""
        return cls(source, target, context, f"{name}({{0}})", False, ((name, function),))


class RoutineKind(Enum):
    """The values are those of ``pg_proc.prokind``, except for operators."""

    FUNCTION = "f"
    AGGREGATE = "a"
    WINDOW = "w"
    OPERATOR = "o"


class Signature(NamedTuple):
    """A routine or operator as the catalogs show it. Types are given by their canonical names."""

    name: str
    args: tuple[str, ...]
    result: str
    kind: RoutineKind = RoutineKind.FUNCTION
    volatility: str = "i"
    strict: bool = True
    variadic: bool = False
    returns_set: bool = False
    direct_args: int = 0


@dataclass(frozen=True, slots=True)
class Module:
    """Entries that belong together, such as those of one type or extension.

    Attributes:
        declared: gives the signatures of what the binder compiles by rule and not from a `Function`.
        aggregates: ``{0}`` in a template is the list of a group's values, which may be empty. Several arguments come
            as a tuple. A strict aggregate gets no row with a NULL. A `Growing` in `names` serves running windows.
    """

    functions: Sequence[Function] = ()
    operators: Sequence[Function] = ()
    casts: Sequence[Cast] = ()
    declared: Callable[[], Iterable[Signature]] = tuple
    aggregates: Sequence[Function] = ()


class Registry:
    """The entries of all registered modules. Among equally good overloads, the one registered first wins.

    Attributes:
        casts: by the names of the source and target types.
    """

    def __init__(self) -> None:
        self.functions: dict[str, list[Function]] = {}
        self.operators: dict[str, list[Function]] = {}
        self.aggregates: dict[str, list[Function]] = {}
        self.casts: dict[tuple[str, str], Cast] = {}
        self._modules: list[Module] = []
        self._signatures: dict[int, Signature] | None = None

    def register(self, module: Module) -> None:
        """Add the entries of a module."""
        for table, entries in ((self.functions, module.functions), (self.operators, module.operators)):
            for entry in entries:
                table.setdefault(entry.name, []).append(entry)
        for entry in module.aggregates:
            self.aggregates.setdefault(entry.name, []).append(entry)
        self.casts.update({(cast.source.name, cast.target.name): cast for cast in module.casts})
        self._modules.append(module)
        self._signatures = None

    def add_alias(self, alias: str, name: str) -> None:
        """Give a function a second name. A plan has the first name, so that calls by either name are equal."""
        self.functions[alias] = self.functions[name]
        self._signatures = None

    @property
    def signatures(self) -> dict[int, Signature]:
        """All routines and operators by OID. The OIDs are the same on all nodes of one version."""
        if self._signatures is None:
            from exdbsql.engine.query.functions.described import signature_of  # It imports this module.

            found: dict[tuple[str, tuple[str, ...]], Signature] = {}
            for kind, table in ((RoutineKind.FUNCTION, self.functions), (RoutineKind.OPERATOR, self.operators)):
                for name, overloads in table.items():
                    for entry in overloads:
                        one = signature_of(entry, kind)._replace(name=name)
                        found.setdefault((name, one.args), one)
            for entry in (entry for overloads in self.aggregates.values() for entry in overloads):
                one = signature_of(entry, RoutineKind.AGGREGATE)._replace(strict=False)
                found[one.name, one.args] = one
            for module in self._modules:
                found = {(one.name, one.args): one for one in module.declared()} | found
            self._signatures = {oid: found[key] for oid, key in enumerate(sorted(found), _FIRST_ROUTINE_OID)}
        return self._signatures


REGISTRY: Final = Registry()
