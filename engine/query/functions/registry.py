"""The registry of built-in casts, operators and functions.

The binder looks them up here, and ``pg_cast``, ``pg_operator``, ``pg_proc`` and ``pg_aggregate`` list the same entries.
To add some, write a `Module` in a folder of :mod:`exdbsql.extensions`, which is loaded on first use. The core modules
are listed in :mod:`exdbsql.engine.query.functions.built_in`. Types are registered in
:mod:`exdbsql.schema.types.registry`.

The volatility of a `Function` governs constant folding, short forms, indexes and generated columns. `is_quick` allows a
call in the server's event loop.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from enum import Enum
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from exdbsql.schema.extensions.manifests import Manifest, listing, manifests
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.query.functions.signatures import Function

_FIRST_ROUTINE_OID: Final = 7000
"""Built-in objects must stay below 16384, or pg_dump takes them for the user's."""
_FIRST_FOLDER_OID: Final = 9500
_FIRST_EXTENSION_OID: Final = 2**30 + 2**16
"""Above the OIDs that are derived from the names of the user's objects."""
_CORE_SYMBOLS: Final = frozenset(("||", "~", "~*", "~~", "~~*", "+", "-", "*", "/", "&", "|", "#", "<<", ">>"))
"""The operators whose meaning for strings and untyped literals no folder changes."""

Types = Sequence[SqlType | None]
"""The types of arguments. An untyped literal has None."""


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

    def of(self, folder: Manifest | None) -> BuiltIn:
        """The routine as an object with privileges, given its folder."""
        return BuiltIn(folder.name if folder and folder.version else "", self.name, self.args)


@lazy_dataclass(frozen=True)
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


class Entries:
    """The entries of the core modules or of one folder. Among equally good overloads, the one registered first wins.

    Attributes:
        casts: by the names of the source and target types.
    """

    def __init__(self, folder: Manifest | None = None) -> None:
        self.functions: dict[str, list[Function]] = {}
        self.operators: dict[str, list[Function]] = {}
        self.aggregates: dict[str, list[Function]] = {}
        self.casts: dict[tuple[str, str], Cast] = {}
        self._folder = folder
        self._modules: list[Module] = []

    def register(self, module: Module) -> None:
        """Add the entries of a module."""
        tables = self.functions, self.operators, self.aggregates
        for table, entries in zip(tables, (module.functions, module.operators, module.aggregates), strict=True):
            for entry in entries:
                table.setdefault(entry.name, []).append(entry)
        self.casts.update({(cast.source.name, cast.target.name): cast for cast in module.casts})
        self._modules.append(module)

    def add_alias(self, alias: str, name: str) -> None:
        """Give a function a second name. A plan has the first name, so that calls by either name are equal."""
        self.functions[alias] = self.functions[name]

    @cached_property
    def signatures(self) -> dict[int, Signature]:
        """The routines and operators by OID. The OIDs are the same on all nodes of one version."""
        from exdbsql.engine.query.functions.described import of_folder, signature_of  # It imports this module.

        found = {(one.name, one.args): one for one in (of_folder(self._folder) if self._folder else ())}
        for module in reversed(self._modules):
            found |= {(one.name, one.args): one for one in module.declared()}
        for kind, table in ((RoutineKind.FUNCTION, self.functions), (RoutineKind.OPERATOR, self.operators)):
            for name, overloads in table.items():
                for one in (signature_of(entry, kind)._replace(name=name) for entry in reversed(overloads)):
                    found[name, one.args] = one
        for entry in (entry for overloads in self.aggregates.values() for entry in overloads):
            one = signature_of(entry, RoutineKind.AGGREGATE)._replace(strict=False)
            found[one.name, one.args] = one
        return {oid: found[key] for oid, key in enumerate(sorted(found), first_oid(self._folder))}

    @property
    def numbered_casts(self) -> Iterable[tuple[int, Cast]]:
        """The casts with their OIDs."""
        return enumerate(self.casts.values(), first_oid(self._folder))


def first_oid(folder: Manifest | None) -> int:
    """The first OID of the block for a folder's routines and operators, and for its casts. None stands for the core."""
    if folder is None:
        return _FIRST_ROUTINE_OID
    alike = [one for one in manifests() if (one.version is None) == (folder.version is None)]
    start = _FIRST_FOLDER_OID if folder.version is None else _FIRST_EXTENSION_OID
    return start + sum(one.oid_count for one in alike[: alike.index(folder)])


def _folder_at(oid: int) -> Manifest | None:
    return next((one for one in manifests() if 0 <= oid - first_oid(one) < one.oid_count), None)


def extension_at(oid: int) -> str:
    """The name of the extension that has the routine with an OID, or "" if every database has it."""
    return folder.name if (folder := _folder_at(oid)) and folder.version else ""


def folder_of(kind: SqlType | None) -> Manifest | None:
    """The folder that defines a type, or the elements of an array type."""
    t = kind and (kind.element or kind)
    if isinstance(t, RangeType):
        return listing("types", "numrange")[0]
    found = listing("types", t.name) if t is not None and t.labels is None and t.attributes is None else ()
    return found[0] if found else None


@lru_cache(256)
def range_entries(kind: RangeType) -> Entries:
    """The entries for a user's range type and its multirange type."""
    entries, folder = Entries(), folder_of(kind)
    assert folder is not None
    entries.register(folder.load("functions", "user_module")(kind.range))
    return entries


class Registry(Entries):
    """The core entries, and the lookups that add those of the folders.

    A lookup chooses its folders by its arguments alone, so its result does not depend on what is loaded.
    """

    def __init__(self) -> None:
        super().__init__()
        self._loaded: dict[Manifest, Entries] = {}

    def of(self, folder: Manifest) -> Entries:
        """The entries of a folder. Threads that load it at once all get the result of the first."""
        if folder not in self._loaded:
            entries = Entries(folder)
            entries.register(folder.load("functions", "MODULE") or Module())
            self._loaded.setdefault(folder, entries)
        return self._loaded[folder]

    def _overloads(self, table: str, name: str, types: Types, installed: Container[str] | None) -> list[Function]:
        """Those of the core and of the folders of `types`. Unless `installed` is None, also of the available folders."""
        found: list[Function] = getattr(self, table).get(name, [])
        for folder in listing("operators" if table == "operators" else "functions", name):
            is_available = installed is not None and (folder.version is None or folder.name in installed)
            is_available &= not (table == "operators" and folder.needs_typed_operand)
            if is_available or any(t and folder in (folder_of(t), folder_of(t.represented_as)) for t in types):
                found = found + getattr(self.of(folder), table).get(name, [])
                for kind in dict.fromkeys(
                    t.range for t in types if isinstance(t, RangeType) and folder is folder_of(t)
                ):
                    found += getattr(range_entries(kind), table).get(name, [])
        return found

    def functions_for(self, name: str, types: Types, installed: Container[str]) -> list[Function]:
        """The overloads that a call may mean. A folder overloads a core function only for its own types."""
        return self._overloads("functions", name, types, None if name in self.functions else installed)

    def all_functions(self, name: str, installed: Container[str]) -> list[Function]:
        """The overloads of all available folders. An argument may convert implicitly to the type of one."""
        return self._overloads("functions", name, (), installed)

    def aggregates_for(self, name: str, types: Types, installed: Container[str] | None) -> list[Function]:
        """Like `functions_for`. `installed` is None for the name of a core aggregate."""
        return self._overloads("aggregates", name, types, installed)

    def operators_for(self, symbol: str, types: Types, installed: Container[str] = ()) -> list[Function]:
        """The overloads that an operator may mean. A folder overloads a core one for its own types and for strings."""
        is_open = symbol not in self.operators or all(t is None or t.is_text or folder_of(t) for t in types)
        return self._overloads(
            "operators", symbol, types, installed if is_open and symbol not in _CORE_SYMBOLS else None
        )

    def cast(self, source: SqlType, target: SqlType) -> Cast | None:
        """The registered cast between two types."""
        key = source.name, target.name
        found = (range_entries(source) if isinstance(source, RangeType) else self).casts.get(key)
        if found is None and not any(
            (t.element or t).is_enum or (t.element or t).is_composite for t in (source, target)
        ):
            for folder in filter(None, map(folder_of, (source, target))):
                found = found or self.of(folder).casts.get(key)
        return found

    def signature(self, oid: int) -> Signature | None:
        """The routine or operator with an OID."""
        return (self.of(folder) if (folder := _folder_at(oid)) else self).signatures.get(oid)

    def named(self, name: str) -> Iterator[tuple[Manifest | None, int, Signature]]:
        """The routines of a name, each with its folder and its OID. The core ones come first."""
        for folder in (None, *listing("functions", name)):
            signatures = (self if folder is None else self.of(folder)).signatures.items()
            yield from ((folder, oid, one) for oid, one in signatures if one.name == name)


REGISTRY: Final = Registry()
