"""The preconditions of a delta: the facts of the origin's dictionary that must still hold where it is applied (R14).

1. Each entry that the delta writes is unchanged. That includes the absence of the names that it takes.
2. Whatever these entries depend on (:mod:`exdbsql.schema.model.entries.dependencies`) is unchanged.
3. Whatever the delta drops or changes has no new or changed dependent.
4. No routine or type changes beside a new index or partition key that calls a routine, because a body may use any of them.
5. The roles that ran the statements have lost no right to the objects.
6. The tables of a partition tree that it relies on have the same definitions, indexes, triggers and partitions.

Facts are compared by value, through digests. Nodes therefore need no history, and a change that was undone is no conflict.

A foreign key depends only on the referenced key. An index, a view and an owned sequence depend on all columns of their
table. A new object gets the default privileges that its transaction saw.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial
from typing import Any, Final

from exdbsql.schema.errors import ConflictError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import key_term
from exdbsql.schema.model.entries.entry_wire import key_from_wire, key_to_wire, value_to_wire
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.entries.parts import value_of
from exdbsql.schema.model.entries.wire import column_to_wire
from exdbsql.schema.model.names.named_routines import REACHED_PARTS
from exdbsql.schema.model.objects.access import ROUTINE_KINDS, SUPERUSER, ObjectKey, database_key, schema_key
from exdbsql.schema.model.objects.publications import MEMBER_PARTS
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_changes import PARTITIONED, referenced_trees, relied_on_tables
from exdbsql.schema.model.partitioning.partition_tree import partitions_of
from exdbsql.schema.model.published import members_of
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

NUMBERED_PARTS: Final = ("tables", "sequences", "roles")
_ONLY_FOR_LOOKUPS: Final = frozenset(
    (
        "id",
        "oid",
        "key name",
        "constraint name",
        "parent",
        "materialized",
        "operator",
        "indexed calls",
        "partitioned",
        "partition of",
        "default of",
    )
)
_OWNED_KINDS: Final = {"tables": "table", "sequences": "sequence", "views": "view", "types": "type"}
_NEEDED_BY_DDL: Final = ("CREATE", "USAGE", "REFERENCES", "TRIGGER", "EXECUTE")
_NOUNS: Final = {
    **_OWNED_KINDS,
    **{name: part.noun for name, part in OPTIONAL_PARTS.items()},
    "databases": "database",
    "schemas": "schema",
    "indexes": "index",
    "routines": "routine",
    "extensions": "extension",
    "code": "a routine or type",
    "routine indexes": "an index that calls a routine",
    "triggers": "the triggers of",
    "roles": "role",
    "members": "role",
    "admissions": "the admission of site",
    "comments": "the comment on",
    "objects": "the privileges on",
    "defaults": "the default privileges of",
    "view_options": "the options of view",
    "name": "the object named",
    "columns": "the columns of",
    "key": "a key of table",
    "listing": "the members of publication",
    "tree": "the partition tree of",
    "owner": "the owner of table",
}

Fact = tuple[int, bytes]
"""The ID of the object or 0, and a digest of the rest. The digest is empty if there is no such object."""

_NOTHING: Final[tuple[int, Any]] = 0, None


@lazy_dataclass(frozen=True)
class Preconditions:
    """The conditions under which a delta applies.

    Attributes:
        facts: by term. The name of a part and a key form the term for that whole entry.
        dependents: the digests of the dependents that may exist, by term.
        rights: the rights that must remain, by role and object.
    """

    facts: Mapping[Term, Fact]
    dependents: Mapping[Term, frozenset[bytes]]
    rights: Mapping[tuple[str, ObjectKey], frozenset[str]]

    def check(self, dictionary: Dictionary, ids: Mapping[int, int], role_ids: Mapping[int, int]) -> None:
        """Raise ConflictError unless all hold. The mappings translate the IDs that earlier deltas gave out."""
        for term, (number, digest) in self.facts.items():
            numbers = role_ids if term[0] in ("role", "roles") else ids
            if _fact(*_state(dictionary, term)) != (numbers.get(number, number), digest):
                raise _conflict(f"It {'changed' if digest else 'created'} {_described(term)}.")
        for term, allowed in self.dependents.items():
            if not _dependents(dictionary, term) <= allowed:
                raise _conflict(f"It added or changed an object that depends on {_described(term)}.")
        for (role, key), rights in self.rights.items():
            if not rights <= _rights(dictionary, role, key):
                raise _conflict(f"It changed the rights of role {role} to {key}.")


def _conflict(detail: str) -> ConflictError:
    message = "another transaction changed the definitions first"
    return ConflictError(message, detail=without_prefixes(detail), hint="Run the transaction again.")


def _described(term: Term) -> str:
    word, *names = term
    return " ".join(map(str, [_NOUNS.get(word, word), *(names[:1] if word == "key" else filter(None, names))]))


def preconditions_of(
    before: Dictionary,
    after: Dictionary,
    changes: Iterable[tuple[str, Any, Any, Any]],
    roles: Iterable[str],
    relations: Iterable[str],
) -> Preconditions:
    """The preconditions of `changes`, each of which is a part, a key, the old value and the new value."""
    relations = list(relations)
    needed: list[Term] = [(part, name) for name in relations for part in ("tables", "sequences")]
    for table in filter(None, map(before.tables.get, relations)):  # Converted values may reference other partitions.
        needed += (("tree", name) for name in referenced_trees(before, table))
    dependents: dict[Term, frozenset[bytes]] = {}
    objects: list[ObjectKey] = []
    states = cache(partial(_state, before))
    for part, key, old, new in changes:
        needed.append((part, *key_to_wire(part, key)))
        needed += _needs(after, part, key, old, new)
        needed += (("tree", name) for name in relied_on_tables(before, after, part, key))
        objects += _guarded_objects(part, key, old, new)
        for term in dict.fromkeys(_provided(before, part, key, old, new)):
            if (state := states(term)) != _state(after, term):
                needed.append(term)
                if state != _NOTHING:
                    dependents[term] = _dependents(before, term)
    rights = {
        (role, key): _rights(before, role, key)
        for role in sorted(set(roles) - {SUPERUSER})
        for key in dict.fromkeys([*objects, ObjectKey("database", "")])
    }
    return Preconditions({term: _fact(*states(term)) for term in dict.fromkeys(needed)}, dependents, rights)


def _needs(after: Dictionary, part: str, key: Any, old: Any, new: Any) -> Iterator[Term]:
    """What an entry depends on. Views and memberships count transitively, so that two deltas cannot close a cycle."""
    terms = after.terms_of(part, key)
    yield from (term for term in terms if term[0] not in _ONLY_FOR_LOOKUPS)
    if part == "indexes" and new is not None and _calls_routine(after, key):
        yield "code", ""
    if part == "tables" and old is None and new is not None and _key_calls_routine(after, new):
        yield "code", ""
    if part in REACHED_PARTS:
        yield "routine indexes", ""
    if part in MEMBER_PARTS:  # A publication cannot have both schemas and column lists.
        yield from (("listing", one.publication_key) for one in new or ())
    if part == "roles" and new is not None:
        yield from (("members", of) for of in new.member_of if old is None or of not in old.member_of)
    seen, todo = {key}, list(terms) if part == "views" else []
    for word, name, *_ in todo:
        if word == "columns" and name in after.views and name not in seen:
            seen.add(name)
            todo += after.terms_of("views", name)
            yield word, name


def _calls_routine(dictionary: Dictionary, name: str, part: str = "indexes") -> bool:
    return any(term[0] == "routine" and term[1] in dictionary.routines for term in dictionary.terms_of(part, name))


def _key_calls_routine(dictionary: Dictionary, table: Table) -> bool:
    """The answer is also true if only another expression of a table with a computed key calls one."""
    is_computed = table.partition_key is not None and any(part.expression for part in table.partition_key.parts)
    return is_computed and _calls_routine(dictionary, table.name, "tables")


def _provided(before: Dictionary, part: str, key: Any, old: Any, new: Any) -> Iterator[Term]:
    """The terms whose state the change of an entry may affect."""
    if part in OPTIONAL_PARTS:
        yield part, *key_to_wire(part, key)
    if part in ("tables", "indexes", "sequences", "views", "types"):
        yield "name", key
    if part in ("tables", "views"):
        yield "columns", key
    if part in ("types", "schemas", "databases", "roles", "extensions"):
        yield _NOUNS[part], key
    if part == "routines":
        yield "routine", key
    if part == "objects" and key.kind == "table":
        yield "owner", key.name
    if part == "indexes" and old is not None and old.unique and old.is_plain:
        yield key_term(old.table, old.column_names)
    if part == "indexes" and old is not None and old.exclusion is not None and new is None:
        yield "constraint", old.table, key
    if part == "tables":
        yield from (("name", unique.name) for table in (old, new) if table is not None for unique in table.unique_keys)
    if part == "tables" and old is not None:
        yield from (key_term(key, columns) for _, columns in _unique_keys(before, old))
        kept = set() if new is None else {*new.column_names}
        yield from (("column", key, name) for name in old.column_names if name not in kept)
        kept = set() if new is None else {*new.constraint_names}
        yield from (("constraint", key, name) for name in old.constraint_names if name not in kept)


def _guarded_objects(part: str, key: Any, old: Any, new: Any) -> Iterator[ObjectKey]:
    """The objects on which the change of an entry may have needed a right."""
    if part in OPTIONAL_PARTS:
        yield from OPTIONAL_PARTS[part].guards(key)
    if part in _OWNED_KINDS:
        yield from (ObjectKey(_OWNED_KINDS[part], key), schema_key(key))
    if part == "tables" and new is not None:
        yield from (ObjectKey("table", foreign.parent) for foreign in new.foreign_keys)
    if part == "indexes":
        yield from (schema_key(key), *([] if new is None else [ObjectKey("table", new.table)]))
    if part == "routines":
        yield from (schema_key(key), *(routine.key for routine in old or ()))
    if part == "triggers":
        yield from (schema_key(key), ObjectKey("table", key), ObjectKey("view", key))
        yield from (Routine(trigger.function).key for trigger in new or ())
    if part == "schemas":
        yield from (ObjectKey("schema", key), database_key(key))
    if part == "extensions":
        yield from (ObjectKey("extension", key), database_key(key))
    if part == "databases":
        yield ObjectKey("database", key)
    if part == "comments":
        yield ObjectKey("table" if key.part else key.kind.lower().replace("index", "table"), key.name)


def _rights(dictionary: Dictionary, role: str, key: ObjectKey) -> frozenset[str]:
    """The privileges that DDL can need, ownership, and the role's attributes and memberships."""
    access = dictionary.access
    if role not in access.roles:
        return frozenset()
    rights = {privilege for privilege in _NEEDED_BY_DDL if access.allows(role, key, privilege)}
    for column in {one.column for one in access.acl(key).grants if one.column and one.privilege == "REFERENCES"}:
        if "REFERENCES" not in rights and access.allows(role, key, "REFERENCES", columns=(column,)):
            rights.add(f"REFERENCES {column}")
    rights |= access.roles[role].attributes & {"superuser", "createrole", "createdb"}
    rights |= {f"member of {of}" for of in access.memberships(role)}
    return frozenset(rights | {"owner"} if access.owns(role, key) and _exists(dictionary, key) else rights)


def _exists(dictionary: Dictionary, key: ObjectKey) -> bool:
    if key.kind in ROUTINE_KINDS:
        return any(routine.key == key for routine in dictionary.routines.get(key.stored_name, ()))
    return value_of(dictionary, f"{key.kind.removesuffix('s')}s", key.name) is not None


def _digest(data: Any) -> bytes:
    return b"" if data is None else hashlib.blake2b(json.dumps(data).encode(), digest_size=12).digest()


def _fact(number: int, data: Any) -> Fact:
    return number, _digest(data)


def _dependents(dictionary: Dictionary, term: Term) -> frozenset[bytes]:
    return frozenset(
        _digest([part, key_to_wire(part, key), _entry_state(dictionary, part, key)[1]])
        for part, key in dictionary.dependents(term)
    )


def _entry_state(dictionary: Dictionary, part: str, key: Any) -> tuple[int, Any]:
    value = value_of(dictionary, part, key)
    packed = value_to_wire(part, value)
    if value is None or part not in NUMBERED_PARTS:
        return 0, packed
    del packed[part == "roles"]  # The position of the ID.
    return value.id, packed


def _state(dictionary: Dictionary, term: Term) -> tuple[int, Any]:
    """The ID and the plain data of what a term stands for."""
    word, name, *rest = term
    access = dictionary.access
    match word:
        case "name":
            return _named(dictionary, name)
        case "columns" if name in dictionary.views:
            return _entry_state(dictionary, "views", name)
        case "columns" | "key" | "column" | "constraint" | "owner":
            table = dictionary.tables.get(name)
            data = None if table is None else _table_state(dictionary, table, word, rest)
            return _NOTHING if table is None or data is None else (table.id, data)
        case "type":
            return _entry_state(dictionary, "types", name)
        case "tree":
            return _tree_state(dictionary, name)
        case "listing":
            listed, schemas = (members_of(dictionary, part, name).values() for part in MEMBER_PARTS)
            return 0, [any(one.columns for one in listed), bool(schemas)]
        case "code":
            parts = [(part, sorted(getattr(dictionary, part).items())) for part in REACHED_PARTS]
            return 0, [value_to_wire(part, value) for part, entries in parts for _, value in entries]
        case "routine indexes":
            indexes = (
                sorted(dictionary.references.keys(("indexed calls", ""), "indexes")) if dictionary.routines else ()
            )
            states = [_entry_state(dictionary, "indexes", one) for one in indexes if _calls_routine(dictionary, one)]
            tables = map(dictionary.table, sorted(dictionary.structure.keys(PARTITIONED, "tables")))
            return 0, [*states, *(one.partition_key for one in tables if _key_calls_routine(dictionary, one))]
        case "routine":
            overloads = dictionary.routines.get(name, ())
            return 0, [[one.kind, one.signature, one.result, one.volatility] for one in overloads] or None
        case "schema" | "database" | "extension":
            return 0, _exists(dictionary, ObjectKey(word, name)) or None
        case "role":
            return (access.roles[name].id, True) if name in access.roles else _NOTHING
        case "members":
            return 0, access.memberships(name) or None
    return _entry_state(dictionary, word, key_from_wire(word, term[1:]))


def _tree_state(dictionary: Dictionary, name: str) -> tuple[int, Any]:
    if (table := dictionary.tables.get(name)) is None:
        return _NOTHING
    entries = [("tables", name), ("triggers", name), *(("indexes", one.name) for one in dictionary.indexes_of(name))]
    bounds = sorted((one.name, one.partition_of.bound) for one in partitions_of(dictionary, table) if one.partition_of)
    return table.id, [[_entry_state(dictionary, *entry)[1] for entry in entries], bounds]


def _named(dictionary: Dictionary, name: str) -> tuple[int, Any]:
    d = dictionary
    numbered = d.tables.get(name) or d.sequences.get(name) or d.table_of_key(name)
    holders = {"indexes": d.indexes.get(name), "views": d.views.get(name), "types": d.types.get(name)}
    if numbered is None and not any(holders.values()):
        return _NOTHING
    packed = {part: value_to_wire(part, value) for part, value in holders.items() if value is not None}
    return 0 if numbered is None else numbered.id, [numbered is not None and numbered.name == name, packed]


def _table_state(dictionary: Dictionary, table: Table, word: str, names: list[str]) -> Any:
    match word:
        case "columns":
            primary = table.primary_key and list(table.primary_key.columns)
            return [table.kind.value, list(map(column_to_wire, table.columns)), primary]
        case "key":
            keys = sorted(name for name, columns in _unique_keys(dictionary, table) if sorted(columns) == names)
            return [keys, [str(table.column(name).type) for name in names]] if keys else None
        case "owner":
            return dictionary.access.acl(ObjectKey("table", table.name)).owner
    return names[0] in (table.column_names if word == "column" else dictionary.constraint_names(table)) or None


def _unique_keys(dictionary: Dictionary, table: Table) -> list[tuple[str, tuple[str, ...]]]:
    """The name and the columns of each constraint and index that a foreign key can reference."""
    indexes = [index for index in dictionary.indexes_of(table.name) if index.unique and index.is_plain]
    return [(key.name, key.columns) for key in table.certain_keys] + [(one.name, one.column_names) for one in indexes]
