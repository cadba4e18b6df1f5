"""Finds the objects to which an OID or an unqualified name may belong.

An object is a table, view, sequence, type or routine name. The indexes, constraints, defaults and triggers of a
relation belong to that relation.

All versions of a dictionary share one directory, which follows them at the cost of their difference. It only grows, so
threads need no lock, and a result may name objects that a version lacks. It is rebuilt after many changes.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from typing import Any, Final

from exdbsql.engine.query.catalog import oids
from exdbsql.schema.lexer.identifiers import array_type_name
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import Oids, SeedKey, derived_oid
from exdbsql.schema.model.entries.parts import NO_PARTS, Entry, changed_entries, parts_of, value_of
from exdbsql.schema.model.objects.table import CommentKey, Table
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.domain_types import Domain

_SPARE_CHANGES: Final = 1000
_PARTS_BY_OWNER: Final = "tables", "views", "sequences", "types", "routines", "policies", "triggers"
"""The parts in which the stored name of an object finds its entries."""


class Trait(Enum):
    """A key that finds the objects with a rare property."""

    TEMPORARY = "is temporary"
    COLLATED = "names a collation"
    CLASSED = "names an operator class"


def directory_of(dictionary: Dictionary) -> Mapping[object, Sequence[str]]:
    """The stored names of at least the objects that each OID, name or trait belongs to."""
    parts, oid_of = parts_of(dictionary), dictionary.oid_of
    seen, directory, room = dictionary.shared_cache.get("directory", (NO_PARTS, {}, 0))
    if room <= 0:
        seen, directory, room = NO_PARTS, {}, _SPARE_CHANGES + 10 * len(dictionary.tables)
    reseeded: set[Entry] = set()
    for part, name, former, value in yielding(changed_entries(seen, parts)):
        room -= former is not None
        if part == "oids":
            reseeded.update(_reseeded_entries(dictionary, directory, name, former))
        else:
            _add(directory, oid_of, part, name, value)
    for entry in yielding(reseeded):
        _add(directory, oid_of, *entry, value_of(dictionary, *entry))
    dictionary.shared_cache["directory"] = parts, directory, room
    found: Mapping[object, Sequence[str]] = directory
    return found


def _add(directory: dict[object, list[str]], oid_of: Oids, part: str, name: Any, value: Any) -> None:
    for key in () if value is None else _keys(oid_of, part, name, value):
        owner = value.table if part == "indexes" else name.name if part == "comments" else name
        if owner not in (owners := directory.setdefault(key, [])):
            owners.append(owner)


def _reseeded_entries(
    dictionary: Dictionary, directory: Mapping[object, Sequence[str]], key: SeedKey, former_seed: str | None
) -> Iterator[Entry]:
    """The entries whose OIDs can depend on a changed seed. Some may not exist.

    A DDL statement binds definitions before it assigns the seeds, so the directory can have an entry under wrong OIDs.
    """
    if key.kind == "database":  # The seeds of its schemas are found through its own.
        yield from (("comments", CommentKey("SCHEMA", schema)) for schema in dictionary.schemas)
    former_oid = derived_oid(key.kind, former_seed or key.name)
    oids_of_owner = derived_oid("class", key.owner), derived_oid("type", key.owner)
    for name in {name for oid in (former_oid, *oids_of_owner) for name in directory.get(oid, ())}:
        yield from ((part, name) for part in _PARTS_BY_OWNER)
        yield from (("indexes", index.name) for index in dictionary.indexes_of(name))
        yield from (("comments", CommentKey(kind, name)) for kind in ("SCHEMA", "DATABASE"))


def _keys(oid_of: Oids, part: str, name: Any, value: Any) -> Iterator[object]:
    if part in ("tables", "views", "sequences", "indexes", "types", "routines"):
        yield from (bare_name(name), oid_of.relation(name))
        if is_temporary_name(name):
            yield Trait.TEMPORARY
    if part in ("tables", "views"):
        yield from (array_type_name(bare_name(name)), *oid_of.row_types(name))
        if value.query is not None:
            yield oid_of.rule(name)
            if "collate" in value.query.lower():
                yield Trait.COLLATED
    match part:
        case "tables":
            yield from _table_keys(oid_of, value)
        case "indexes":
            if value.exclusion is not None:
                yield oid_of.constraint(value.table, name)
            if any(column.operator_class for column in value.columns):
                yield Trait.CLASSED
            if any(column.inert_collation or column.collation for column in value.columns):
                yield Trait.COLLATED
        case "types":
            yield from (array_type_name(bare_name(name)), *oid_of.user_types(name))
            if isinstance(value, Domain) and value.collation:
                yield Trait.COLLATED
            for check in value.checks if isinstance(value, Domain) else ():
                yield from (bare_name(check.name), oid_of.constraint(name, check.name))
        case "routines":
            yield from map(oid_of.routine, value)
        case "policies":
            yield from (oid_of.member("policy", name, one.name) for one in value.policies)
        case "triggers":
            for one in value:
                yield from (one.name, oid_of.trigger(name, one.name), oid_of.constraint(name, one.name))
        case "comments" if name.kind == "SCHEMA":
            yield oid_of.schema(split_name(name.name)[0], bare_name(name.name))
        case "comments" if name.kind == "DATABASE":
            yield oid_of.database(name.name)


def _table_keys(oid_of: Oids, table: Table) -> Iterator[object]:
    for name in table.constraint_names:
        yield from (bare_name(name), oid_of.constraint(table.name, name))
    yield from (oid_of.relation(key.name) for key in table.unique_keys)
    for foreign in table.foreign_keys:
        yield from oids.key_trigger_oids(oid_of.constraint(table.name, foreign.name))
    for column in table.columns:
        if column.default is not None or column.generated is not None:
            yield oid_of.member("default", table.name, column.name)
        if column.collation:
            yield Trait.COLLATED
