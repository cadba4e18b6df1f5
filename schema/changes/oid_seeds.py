"""Maintains `Dictionary.oids` after a DDL statement (:mod:`exdbsql.schema.model.entries.oids`).

1. A statement that removes names of one kind and adds others has renamed or moved their objects. These keep their seeds.
2. A new object gets another seed if its name would give it the OID of an existing one.
3. The seed of a dropped object is removed.
4. An enum type keeps the list of its label renames. That tells its former versions from other types of its name.
5. The seed of a new unique key ends with a higher number than those of the keys on the same columns.
6. The seed of a new foreign key has `TO_PRIMARY_KEY` if it lists no columns and the primary key has such a number.

Rules 4 to 6 apply only with `DdlStatement.keeps_history`.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

from exdbsql.schema.bound.edges import creation_rank, matching_keys
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.delta import sharing_oid
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import LABEL_RENAMES, TO_PRIMARY_KEY, Oids, SeedKey, relations_of, seed_term
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.partitioning.partition_members import table_of_index
from exdbsql.schema.model.statements.ddl_statements import (
    AlterTable,
    CreatePartition,
    CreateTable,
    DdlStatement,
    added_foreign_keys,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain

_Place = tuple[str, str, int]
"""The schema and own name of an object, and its position among the overloads of that name."""
_Objects = Iterator[tuple[SeedKey, _Place]]
_Lister = Callable[[Oids, str, Any, Any], _Objects]
_NO_PLACE: Final = "", "", 0
_NAMED_KINDS: Final = {"types": "type", "databases": "database"} | {part: kind for kind, part in PARTS.items()}


def with_seeds(before: Dictionary, made: Dictionary, statement: DdlStatement) -> Dictionary:
    """`made`, which the statement has derived from `before`, with current seeds."""
    if made.oids is not before.oids:  # The statement has run others.
        made = replace(made, oids=before.oids)
    if not statement.keeps_oids:
        return made
    changes = list(changed_entries(parts_of(before), parts_of(made)))
    may_rename = not isinstance(statement, AlterTable) or len(statement.actions) == 1
    for listed in (_objects, _members):  # The key of a member contains the seed of its owner.
        old = _listed(listed, before, [(part, key, value) for part, key, value, _ in changes])
        new = _listed(listed, made, [(part, key, value) for part, key, _, value in changes])
        if old.keys() == new.keys():
            continue
        removed = {key: place for key, place in old.items() if key not in new}
        added = {key: place for key, place in new.items() if key not in old}
        former = _former_keys(removed, added) if may_rename and removed else {}
        kept = {key: before.oid_of.seed(*was) for key, was in former.items()}
        made = _edited(made, {key: key.name for key in removed} | kept)
        for key, was in former.items():
            if key.kind == "label" and statement.keeps_history:
                history = SeedKey(LABEL_RENAMES, key.owner, "")
                made = _edited(made, {history: f"{key.name}\0{was.name}\0{made.oid_of.seed(*history)}"})
        for key in sorted(added.keys() - former.keys()):
            if rank := _rank_among_keys(before, made, key) if statement.keeps_history else 0:
                made = _edited(made, {key: f"{key.name}\0{rank}"})
            made = _with_unused_seed(made, key, rank or made.version)
    if statement.keeps_history and isinstance(statement, AlterTable | CreateTable):
        return _with_marked_references(made, statement)
    return made


def _with_marked_references(made: Dictionary, statement: AlterTable | CreateTable) -> Dictionary:
    """Apply rule 6. A key that one statement drops and adds again still has its former seed."""
    name = statement.table.name if isinstance(statement, CreateTable) else statement.name
    declared = added_foreign_keys(
        AlterTable(name, statement.actions) if isinstance(statement, CreatePartition) else statement
    )
    stored = list(made.tables[name].foreign_keys) if declared else []
    for written in reversed(declared):  # The new keys are the last ones of the table.
        if found := [one for one in stored if (one.columns, one.parent) == (written.columns, written.parent)]:
            stored.remove(found[-1])
            key, primary = made.oid_of.constraint_key(name, found[-1].name), made.tables[written.parent].primary_key
            mark = (
                TO_PRIMARY_KEY if not written.parent_columns and primary and creation_rank(made, primary.name) else ""
            )
            made = _edited(made, {key: made.oid_of.seed(*key).replace(TO_PRIMARY_KEY, "") + mark})
            made = _with_unused_seed(made, key, made.version)
    return made


def _with_unused_seed(made: Dictionary, key: SeedKey, suffix: int) -> Dictionary:
    while _is_taken(made, key):
        made = _edited(made, {key: f"{made.oid_of.seed(*key)}\0{suffix}"})
    return made


def _rank_among_keys(before: Dictionary, made: Dictionary, key: SeedKey) -> int:
    """The number of rule 5, or 0."""
    if key.kind != "class" or (table := table_of_index(made, key.name)) is None:
        return 0
    index = made.indexes.get(key.name)
    columns = index.column_names if index else next(one.columns for one in table.unique_keys if one.name == key.name)
    equal = matching_keys(made, table, columns)
    older = (one for one in equal if key.name in equal and one in before.relation_names())
    return max((creation_rank(made, one) + 1 for one in older), default=0)


def _listed(listed: _Lister, dictionary: Dictionary, entries: list[tuple[str, Any, Any]]) -> dict[SeedKey, _Place]:
    oid_of = dictionary.oid_of
    return dict(one for part, key, value in entries if value is not None for one in listed(oid_of, part, key, value))


def _objects(_: Oids, part: str, key: Any, value: Any) -> _Objects:
    for name in relations_of(part, key, value):
        yield SeedKey("class", "", name), (*split_name(name)[1:], 0)
    if part in _NAMED_KINDS:
        yield SeedKey(_NAMED_KINDS[part], "", key), (*split_name(key)[1:], 0)
    if part == "routines":
        yield from ((SeedKey("routine", "", one.key.name), (*split_name(key)[1:], at)) for at, one in enumerate(value))


def _members(oid_of: Oids, part: str, key: Any, value: Any) -> _Objects:
    if part == "schemas":
        database, _, name = split_name(key)
        yield SeedKey("namespace", oid_of.seed("database", "", database), name), _NO_PLACE
    for kind, name in _member_names(part, value):
        yield SeedKey(kind, oid_of.owner_seed(value.table if part == "indexes" else key), name), _NO_PLACE


def _member_names(part: str, value: Any) -> Iterator[tuple[str, str]]:
    match part:
        case "tables":
            yield from (("constraint", bare_name(name)) for name in value.constraint_names)
            yield from (("default", one.name) for one in value.columns if one.default or one.generated)
        case "indexes" if value.exclusion is not None:
            yield "constraint", bare_name(value.name)
        case "types" if isinstance(value, Domain):
            yield from (("constraint", bare_name(check.name)) for check in value.checks)
        case "types":
            yield from (("label", label) for label in value.labels or ())
            yield from [(LABEL_RENAMES, "")] * value.is_enum
        case "triggers":
            yield from (("trigger", one.name) for one in value)
        case "policies":
            yield from (("policy", one.name) for one in value.policies)


def _former_keys(removed: dict[SeedKey, _Place], added: dict[SeedKey, _Place]) -> dict[SeedKey, SeedKey]:
    """Pairs the keys that differ only in their database, then also in their schema, and then in anything."""
    found: dict[SeedKey, SeedKey] = {}
    for ignored in (0, 1, len(_NO_PLACE)):
        groups: dict[object, tuple[list[SeedKey], list[SeedKey]]] = {}
        paired = {*found, *found.values()}
        for key, place in (removed | added).items():
            if key not in paired:
                groups.setdefault((key.kind, key.owner, place[ignored:]), ([], []))[key in added].append(key)
        found |= {new[0]: old[0] for old, new in groups.values() if len(old) == len(new) == 1}
    return found


def _edited(dictionary: Dictionary, seeds: dict[SeedKey, str]) -> Dictionary:
    """A seed that equals the name needs no entry."""
    written = [(key, seed) for key, seed in seeds.items() if seed != key.name]
    dropped = [key for key, seed in seeds.items() if seed == key.name and key in dictionary.oids]
    return replace(dictionary, oids=dictionary.oids.edited(written, dropped)) if written or dropped else dictionary


def _is_taken(dictionary: Dictionary, key: SeedKey) -> bool:
    """Only relations are numerous enough to test for different seeds that have one hash."""
    if key.kind == "class":
        return sharing_oid(dictionary, key.name) is not None
    holders = dictionary.structure.keys(seed_term(key, dictionary.oid_of.seed(*key)), "oids") if dictionary.oids else ()
    return any(other != key and other.owner == key.owner for other in holders)
