"""Renames or moves objects, and updates the fields that name them. :mod:`.dependents` then updates the texts."""

from collections.abc import Mapping
from typing import Any, Final

from exdbsql.schema.lexer.stored_names import sibling_name, split_name, stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.entry_wire import key_to_wire
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.entries.parts import Entry, value_of, with_entries
from exdbsql.schema.model.objects.access import BUILT_IN, Role
from exdbsql.schema.model.objects.row_types import relation_of, row_type_name
from exdbsql.schema.model.objects.table import Column, CommentKey, IndexDef, Sequence, Table, View
from exdbsql.schema.model.table_rules import with_constraint_names
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.nested_types import is_user_defined, with_parts
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType, array_of

_AFFECTED: Final = {
    "relation": (("tables", "indexes", "sequences", "views"), ("name", "columns", "parent", "partition of", "type")),
    "type": (("types",), ("name", "type")),
    "schema": (("schemas",), ("schema",)),
    "database": (("databases",), ("database",)),
    "extension": (("extensions",), ("extension",)),
}
"""For each kind of name, the parts that hold it and the terms by which entries refer to it."""

_FOLLOWING_LATER: Final = ("routines", "triggers", *(name for name, part in OPTIONAL_PARTS.items() if not part.moved))


def with_new_names(dictionary: Dictionary, **renames: Mapping[str, str]) -> Dictionary:
    """The dictionary with new stored names. The keywords are relation, type, schema, database and extension."""
    move = _Move(renames)
    old: dict[Entry, Any] = {}
    new: dict[Entry, Any] = {}
    for entry in sorted(_affected(dictionary, renames), key=lambda entry: (entry[0], key_to_wire(*entry))):
        value = value_of(dictionary, *entry)
        place, made = move.entry(*entry, value)
        if (place, made) != (entry, value):
            old[entry], new[place] = None, made
    return dictionary.changed(**with_entries(dictionary, old | new))


def _affected(dictionary: Dictionary, renames: Mapping[str, Mapping[str, str]]) -> set[Entry]:
    """The entries that are renamed, and those that refer to one. Routines and triggers follow later."""
    found: set[Entry] = set()
    for kind, names in renames.items():
        parts, words = _AFFECTED[kind]
        found |= {(part, name) for name in names for part in parts if value_of(dictionary, part, name) is not None}
        found |= dictionary.dependents(*((word, name) for name in names for word in words))
    for name in [key for part, key in found if part == "types"]:  # Columns and other types hold copies of a domain.
        found.update(dictionary.structure.entries.get(("type", name), ()))
    return {entry for entry in found if entry[0] not in _FOLLOWING_LATER}


class _Move:
    def __init__(self, renames: Mapping[str, Mapping[str, str]]) -> None:
        self._renames = {"type": {}, "schema": {}, "database": {}, "relation": {}, "extension": {}, **renames}

    def name(self, name: str, kind: str = "relation") -> str:
        return self._renames.get(kind, self._renames["relation"]).get(name, name)

    def entry(self, part: str, key: Any, value: Any) -> tuple[Entry, Any]:
        match part:
            case "comments":
                key = self.comment(key)
            case "objects" if key.kind in ("language", BUILT_IN):
                database, place, name = split_name(key.name)
                key = key._replace(name=stored_name(self.name(database, "database"), place, name))
            case "objects":
                key = key._replace(name=self.name(key.name, key.kind))
            case "defaults":
                key = key._replace(schema=self.name(key.schema, "schema"))
            case "view_options":
                key = self.name(key[0]), key[1]
            case "extensions":
                key = self.name(key, "extension")
                value = value._replace(name=key, schema=self.name(value.schema, "schema"))
            case "schemas" | "databases":
                key = self.name(key, part[:-1])
            case _ if part in OPTIONAL_PARTS and (move := OPTIONAL_PARTS[part].moved):
                key, value = move(key, value, self.name)
            case _:
                value = getattr(self, "index" if part == "indexes" else part[:-1])(value)
                key = value.name
        return (part, key), value

    def type(self, one: SqlType) -> SqlType:
        if not is_user_defined(one.element or one):
            return one
        if one.element is not None:
            return array_of(self.type(one.element))
        if isinstance(one, RangeType):
            one = replace(one, partner_name=self.name(one.partner_name, "type"))
        is_row_type = isinstance(one, Composite) and one.source != "type"
        name = row_type_name(self.name(relation_of(one.name))) if is_row_type else self.name(one.name, "type")
        return replace(with_parts(one, self.type), name=name)

    def _column(self, one: Column) -> Column:
        base, domain = base_and_domain(self.type(one.domain or one.type))
        return replace(one, type=base, domain=domain)

    def table(self, one: Table) -> Table:
        made = replace(
            one,
            name=self.name(one.name),
            columns=tuple(map(self._column, one.columns)),
            foreign_keys=tuple(replace(key, parent=self.name(key.parent)) for key in one.foreign_keys),
            partition_of=one.partition_of and one.partition_of._replace(parent=self.name(one.partition_of.parent)),
        )
        return one if made == one else with_constraint_names(made)

    def index(self, one: IndexDef) -> IndexDef:
        return replace(one, name=self.name(one.name), table=self.name(one.table))

    def sequence(self, one: Sequence) -> Sequence:
        owner = one.owned_by and (self.name(one.owned_by[0]), one.owned_by[1])
        return replace(one, name=self.name(one.name), owned_by=owner)

    def view(self, one: View) -> View:
        return replace(one, name=self.name(one.name))

    def role(self, one: Role) -> Role:
        moved = {self.name(name, "database"): values for name, values in one.database_settings.items()}
        return replace(one, database_settings=moved)

    def comment(self, key: CommentKey) -> CommentKey:
        is_field = key.kind == "COLUMN" and key.name in self._renames["type"]
        name = self.name(key.name, "type" if is_field else key.kind.lower())
        return replace(key, name=name, part=sibling_name(name, key.part) if key.kind == "CONSTRAINT" else key.part)


def moved_comments(dictionary: Dictionary, new_keys: Mapping[CommentKey, CommentKey]) -> PersistentMap[CommentKey, str]:
    """The comments, with those of the given keys under their new keys."""
    comments = dictionary.comments
    return comments.edited([(new, comments[old]) for old, new in new_keys.items() if old in comments], new_keys)
