"""What level 2 has. tests/compatibility/level_2_inventory.py has recorded inventory.txt from release 0.2.0."""

from collections.abc import Iterator
from dataclasses import MISSING, fields
from functools import cache
from importlib.resources import files
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.sql_types import SqlType

_DERIVED_FIELDS: Final = frozenset(
    {"Operator.name", "Operator.in_catalog", "Prefix.name", "Quantified.name", "Quantified.in_catalog"}
)
"""Newer fields for syntax that level 2 accepts too."""


@cache
def _sections() -> dict[str, frozenset[str]]:
    text = files(__package__).joinpath("inventory.txt").read_text(encoding="utf-8")
    lines = (line.partition(":") for line in text.replace("\n ", "").splitlines())
    return {key: frozenset(words.split()) for key, _, words in lines}


def listed(section: str) -> frozenset[str]:
    """The words of a section. An unknown section has none."""
    return _sections().get(section, frozenset())


def unknown_fields(value: Any) -> Iterator[str]:
    """The class of a dataclass if level 2 lacks it, or else each newer field that differs from its default."""
    name = type(value).__name__
    if not (known := listed(f"class {name}")):
        yield name
        return
    for field in fields(value):
        if field.compare and field.name not in known and f"{name}.{field.name}" not in _DERIVED_FIELDS:
            default = field.default if field.default_factory is MISSING else field.default_factory()
            if getattr(value, field.name) != default:
                yield f"{name}.{field.name}"


def unknown_types(kind: SqlType, section: str) -> Iterator[str]:
    """The built-in types in a type that a section lacks."""
    for one in kind.scalar_types:
        if not is_user_defined(one) and one.name.replace(" ", "_") not in listed(section):
            yield f"type {one.name}"


def lacks_overload(function: Function) -> bool:
    """Whether level 2 has a function or an operator of this name, but only for other types."""
    known = listed(f"overloads {function.name}")
    types = (kind.value if isinstance(kind, Poly) else str(kind.represented_as) for kind in function.args)
    return bool(known) and f"({','.join(types)})".replace(" ", "_") not in known
