"""What a feature level has. tests/compatibility/record_inventories.py has recorded the files from the releases."""

from collections.abc import Iterator
from dataclasses import MISSING, fields
from functools import cached_property
from importlib.resources import files
from typing import Any, Final

from exdbsql.engine.query.functions.established_names import established_names
from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.schema.files.loads import cached_load
from exdbsql.schema.lexer.tokens import is_operator_symbol
from exdbsql.schema.types.nested_types import is_user_defined
from exdbsql.schema.types.sql_types import SqlType

_DERIVED_FIELDS: Final = frozenset(
    {"Operator.name", "Operator.in_catalog", "Prefix.name", "Quantified.name", "Quantified.in_catalog"}
)
"""Newer fields for syntax that level 2 accepts too."""


@cached_load
def _recorded(level: int) -> str:
    return files(__package__).joinpath(f"level_{level}.txt").read_text(encoding="utf-8")


class Inventory:
    """The file of a level has sections of words. It lists only what the level has added to its `base`."""

    def __init__(self, level: int, base: Inventory | None = None) -> None:
        self.level, self._base = level, base

    @cached_property
    def _sections(self) -> dict[str, frozenset[str]]:
        text = _recorded(self.level)
        known = dict(self._base._sections) if self._base else {"functions": established_names()}
        for key, _, words in (line.rpartition(":") for line in text.replace("\n ", "").splitlines()):
            known[key] = known.get(key, frozenset()).union(words.split())
        return known

    def listed(self, section: str) -> frozenset[str]:
        """The words of a section. An unknown section has none."""
        return self._sections.get(section, frozenset())

    def unknown_fields(self, value: Any) -> Iterator[str]:
        """The class of a dataclass if the level lacks it, or else each newer field that differs from its default."""
        name = type(value).__name__
        if not (known := self.listed(f"class {name}")):
            yield name
            return
        for field in fields(value):
            if field.compare and field.name not in known and f"{name}.{field.name}" not in _DERIVED_FIELDS:
                default = field.default if field.default_factory is MISSING else field.default_factory()
                if getattr(value, field.name) != default:
                    yield f"{name}.{field.name}"

    def unknown_types(self, kind: SqlType, section: str) -> Iterator[str]:
        """The built-in types in a type that a section lacks."""
        for one in kind.scalar_types:
            if not is_user_defined(one) and one.name.replace(" ", "_") not in self.listed(section):
                yield f"type {one.name}"

    def lacks_overload(self, function: Function) -> bool:
        """Whether the level lacks an operator, or has a function of this name only for other types."""
        known = self.listed(f"overloads {function.name}")
        types = (kind.value if isinstance(kind, Poly) else str(kind.represented_as) for kind in function.args)
        is_listed = f"({','.join(types)})".replace(" ", "_") in known
        return not is_listed and (bool(known) or is_operator_symbol(function.name))


OF_LEVEL_2: Final = Inventory(2)
OF_LEVEL_4: Final = Inventory(4, OF_LEVEL_2)
