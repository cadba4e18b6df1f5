"""What each folder of :mod:`exdbsql.extensions` provides, so that its modules can be loaded on first use.

A lookup in a registry loads the folders that own one of its argument types. For a name that the core lacks, it also
loads the built-in and installed folders that list the name. The result thus never depends on what was loaded before.
The catalogs load all built-in and installed folders. Each folder has its own block of OIDs.
"""

import pkgutil
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final, Literal

from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.files.loads import cached_load, exposing_shortage
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

_PACKAGE: Final = "exdbsql.extensions"

Field = Literal["types", "functions", "operators", "operator_classes", "refused"]


@lazy_dataclass(frozen=True, eq=False)
class Manifest:
    """The `MANIFEST` in a folder's ``__init__``.

    Attributes:
        package: the folder's ``__name__``.
        name: as in CREATE EXTENSION.
        version: None if every database has the folder's objects without CREATE EXTENSION.
        types: the words that name its types in SQL.
        functions: the names of its functions and aggregates.
        operators: the symbols of its operators.
        operator_classes: the names of its operator classes.
        trigger_functions: the keys of ``triggers.TRIGGER_FUNCTIONS``. Every database has them.
        overloaded: those of an extension's `functions` whose names every database has too.
        scalar_method: the index method of all its operator classes, if they are the defaults for core types.
        refused: the names of functions that PostgreSQL's version has and this one lacks. A call raises 0A000.
        oid_count: the number of OIDs that are reserved for its routines and operators.
        needs_typed_operand: its operators are candidates only if an operand has one of its types.
        requires: the extensions that must be installed first.
    """

    package: str
    name: str
    version: str | None
    comment: str
    types: tuple[str, ...] = ()
    functions: tuple[str, ...] = ()
    operators: tuple[str, ...] = ()
    operator_classes: tuple[str, ...] = ()
    settings: tuple[DeclaredSetting, ...] = ()
    trigger_functions: tuple[str, ...] = ()
    scalar_method: str | None = None
    overloaded: tuple[str, ...] = ()
    refused: tuple[str, ...] = ()
    oid_count: int = 300
    needs_typed_operand: bool = False
    requires: tuple[str, ...] = ()

    def load(self, module: str, attribute: str) -> Any:
        """Return an attribute of one of the folder's modules, or None if the folder has no such module."""
        name = f"{self.package}.{module}"
        return getattr(import_module(name), attribute) if find_spec(name) else None


@cached_load
def manifests() -> tuple[Manifest, ...]:
    """Return the manifests of all folders, ordered by folder."""
    with exposing_shortage():
        folders = sorted(one.name for one in pkgutil.iter_modules(import_module(_PACKAGE).__path__) if one.ispkg)
    return tuple(import_module(f"{_PACKAGE}.{folder}").MANIFEST for folder in folders)


@cache
def extensions() -> dict[str, Manifest]:
    """Return the manifests that CREATE EXTENSION accepts, by name."""
    return {one.name: one for one in manifests() if one.version is not None}


def listing(field: Field, name: str) -> tuple[Manifest, ...]:
    """Return the manifests that list a name in a field."""
    return _listings(field).get(name, ())


@cache
def _listings(field: Field) -> dict[str, tuple[Manifest, ...]]:
    found: dict[str, tuple[Manifest, ...]] = {}
    for one in manifests():
        found |= {name: (*found.get(name, ()), one) for name in getattr(one, field)}
    return found


def install_hint(manifest: Manifest) -> str:
    """Return the hint for a member of an extension that a statement cannot see."""
    name = quote_name(manifest.name)
    return f"It belongs to the extension {name}. Run CREATE EXTENSION {name}, or add its schema to the search path."
