"""Finds the definitions that a node of some level cannot read or evaluate. DDL that makes one needs a later level.

Whatever the level's inventory lacks counts, so a new part, field, type, extension, function or catalog needs no gate of its own.
"""

from collections.abc import Iterator
from dataclasses import fields, is_dataclass
from typing import Any, Final

from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_2, Inventory
from exdbsql.engine.compat.inventories.texts import forms_in_body, forms_in_text, is_newer_function, is_newer_relation
from exdbsql.engine.query.binder.row_types import routine_type
from exdbsql.schema.changes.type_rules import other_types
from exdbsql.schema.lexer.stored_names import bare_name, without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import described_entry
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.nested_types import is_plain_domain, user_types
from exdbsql.schema.types.sql_types import SqlType

_DESCRIPTIONS: Final = {
    "Call.database": "a function name with a database",
    "Call.json": "SQL/JSON",
    "Column.is_virtual": "a virtual generated column",
    "Role.database_settings": "a setting of a role in one database",
    "Routine.operation": "a user-defined operator",
    "Table.has_late_constraints": "a new constraint on an existing DISTRIBUTED table",
    "Table.on_conflict": "the on_conflict parameter of a table",
    "Table.partition_key": "a partitioned table",
    "Table.storage": "the storage parameter of a table",
    "TableRef.sample": "TABLESAMPLE",
    "View.check_option": "a check option",
    "View.defaults": "a default of a view",
}
"""How messages name a class or a field."""


def newer_forms(before: Dictionary, made: Dictionary, known: Inventory = OF_LEVEL_2) -> list[str]:
    """Describe each such form that a change adds. A form that its entry already had does not count."""
    added: list[str] = []
    for part, key, old, new in changed_entries(parts_of(before), parts_of(made)):
        if new is not None and new != old and (forms := list(_entry_forms(known, made, part, key, new))):
            former = set(() if old is None else _entry_forms(known, before, part, key, old))
            added += [one for one in forms if one not in former]
    return [without_prefixes(_DESCRIPTIONS.get(one, one)) for one in dict.fromkeys(added)]


def _entry_forms(known: Inventory, dictionary: Dictionary, part: str, key: Any, value: Any) -> Iterator[str]:
    if part not in known.listed("parts"):
        yield described_entry(part, key)
        return
    if part == "extensions" and bare_name(key) not in known.listed("extensions"):
        yield f"extension {bare_name(key)}"
    if part == "objects" and (
        key.kind.replace(" ", "_") not in known.listed("objects") or is_newer_relation(known, key.name)
    ):
        yield f"an owner or a privilege of {key.kind} {key.name}"
    if part == "types" and known is OF_LEVEL_2:
        yield from (f"type {one.name} in a domain's expression" for one in other_types(dictionary, value))
    yield from value_forms(known, value)
    for routine in value if part == "routines" else ():
        yield from _routine_forms(known, dictionary, routine)
    for text in texts_of(part, value):
        yield from forms_in_text(known, text, dictionary)


def value_forms(known: Inventory, value: Any) -> Iterator[str]:
    """The newer fields and types of a definition, or of a tuple of definitions, at any depth."""
    if isinstance(value, SqlType):
        yield from _type_forms(known, value, "column types")
    elif isinstance(value, tuple):
        for item in value:
            yield from value_forms(known, item)
    elif is_dataclass(value):
        yield from known.unknown_fields(value)
        names = known.listed(f"class {type(value).__name__}")
        yield from value_forms(known, tuple(getattr(value, one.name) for one in fields(value) if one.name in names))


def _type_forms(known: Inventory, kind: SqlType, section: str) -> Iterator[str]:
    for one in (kind, *user_types(kind)):
        if known is OF_LEVEL_2:
            members = (member.domain for member in getattr(one, "members", ()))
            yield from (f"type {t.name}" for t in (one, *members) if isinstance(t, Domain) and not is_plain_domain(t))
        if is_newer_relation(known, one.name) or any(known.unknown_fields(one)):
            yield f"type {one.name}"
    yield from known.unknown_types(base_and_domain(kind)[0], section)


def _routine_forms(known: Inventory, dictionary: Dictionary, routine: Routine) -> Iterator[str]:
    for text in routine.types:
        yield from _type_forms(known, routine_type(dictionary, text), "routine types")
    for name in routine.support_names:
        if name not in dictionary.routines and is_newer_function(known, bare_name(name)):
            yield f"function {name}"
    if routine.body_form == "string":
        yield from forms_in_body(known, routine, dictionary)
