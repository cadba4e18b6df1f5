"""What each folder of :mod:`exdbsql.extensions` provides, so that its modules can be loaded on first use."""

import pkgutil
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

from exdbsql.schema.base.declared_settings import DeclaredSetting

_PACKAGE: Final = "exdbsql.extensions"


@dataclass(frozen=True, slots=True)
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
        refused: the names of functions that PostgreSQL's version has and this one lacks. A call raises 0A000.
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
    refused: tuple[str, ...] = ()

    def load(self, module: str, attribute: str) -> Any:
        """Return an attribute of one of the folder's modules, or None if the folder has no such module."""
        name = f"{self.package}.{module}"
        return getattr(import_module(name), attribute) if find_spec(name) else None


@cache
def manifests() -> tuple[Manifest, ...]:
    """Return the manifests of all folders, ordered by folder."""
    folders = sorted(one.name for one in pkgutil.iter_modules(import_module(_PACKAGE).__path__) if one.ispkg)
    return tuple(import_module(f"{_PACKAGE}.{folder}").MANIFEST for folder in folders)
