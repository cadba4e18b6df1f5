"""Finds the types, columns and routines whose stored forms only feature level 3 knows."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.routine_types import user_type_name
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.nested_types import is_plain_domain
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary


def level_3_forms(before: "Dictionary", made: "Dictionary") -> Iterator[str]:
    """A description of each such form in the entries that have changed."""
    for part, _, _, new in changed_entries(parts_of(before), parts_of(made)):
        if new is None:
            continue
        declared: list[SqlType | None] = []
        if part == "types":
            declared = [one.domain for one in new.members] if isinstance(new, Composite) else [new]
        elif part == "tables":
            declared = [one.domain for one in new.columns]
        elif part == "routines":
            yield from (one.description for one in new if one.operation)
            arrays = (user_type_name(text) or "" for one in new for text in one.types if text.endswith("[]"))
            yield from (f"type {name}[]" for name in arrays if isinstance(made.types.get(name), Domain))
        yield from (f"type {one.name}" for one in declared if isinstance(one, Domain) and not is_plain_domain(one))
