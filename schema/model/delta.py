"""Deltas: the difference between two dictionaries, in a form that can be applied to a later dictionary.

The origin of a transaction runs its DDL and logs the delta. Every node applies that delta without parsing or binding
SQL. It conflicts only with concurrent changes of related objects (:mod:`exdbsql.schema.model.preconditions`). New tables,
sequences and roles get the next free IDs of the later dictionary, as if the statements had run on it.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field
from functools import cache
from typing import Any, NamedTuple

from exdbsql.schema.errors import ConflictError, ProgrammingError, ProtocolError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import user_type
from exdbsql.schema.model.entries.entry_wire import key_from_wire, key_to_wire, value_from_wire, value_to_wire
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.oids import relations_of
from exdbsql.schema.model.entries.parts import Entry, changed_entries, parts_of, with_entries
from exdbsql.schema.model.entries.wire import type_from_wire, type_to_wire
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.preconditions import NUMBERED_PARTS, Preconditions, preconditions_of
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


class Write(NamedTuple):
    """The new value of an entry, or None if it is dropped, and the terms that its SQL text names."""

    part: str
    key: Any
    value: Any
    references: tuple[Term, ...]


@lazy_dataclass(frozen=True)
class Delta:
    """A change of a dictionary.

    Attributes:
        preconditions: computes them on its first call. Only a log and a later dictionary need them.
        ids: the IDs that the origin gave to tables and sequences, including those that it dropped again.
        role_ids: the same for roles.
        versions: by how much the version grows, at least 1.
        origin: the dictionaries before and after it, in the process that made it.
    """

    writes: tuple[Write, ...]
    preconditions: Callable[[], Preconditions]
    ids: range
    role_ids: range
    versions: int
    origin: tuple[Dictionary, Dictionary] | None = field(default=None, compare=False, repr=False)


class Applied(NamedTuple):
    """A dictionary after a delta, and the final ID for each ID of a table or sequence that the origin gave out."""

    dictionary: Dictionary
    ids: dict[int, int]


def delta_between(
    before: Dictionary, after: Dictionary, *, roles: Collection[str] = (), relations: Collection[str] = ()
) -> Delta:
    """The delta that turns `before` into `after`.

    Args:
        before: the dictionary on which the statements ran.
        after: their result.
        roles: the roles that ran them. A concurrent loss of their rights is a conflict.
        relations: the names in `before` of further tables and sequences that must be unchanged.
    """
    changes = [
        (part, key, old, new)
        for part, key, old, new in changed_entries(parts_of(before), parts_of(after))
        if old != new or value_to_wire(part, old) != value_to_wire(part, new)  # Equality ignores operator classes.
    ]
    references = after.references.terms
    return Delta(
        tuple(Write(part, key, new, references.get((part, key), ())) for part, key, _, new in changes),
        cache(lambda: preconditions_of(before, after, changes, roles, relations)),
        range(before.next_table_id, after.next_table_id),
        range(before.access.next_role_id, after.access.next_role_id),
        max(after.version - before.version, 1),
        (before, after),
    )


def apply_delta(dictionary: Dictionary, delta: Delta) -> Applied:
    """Apply a delta to its origin's dictionary or a later one. Raises ConflictError if a precondition fails."""
    return apply_deltas(dictionary, [delta])[0]


def apply_deltas(dictionary: Dictionary, deltas: Iterable[Delta]) -> list[Applied]:
    """Like `apply_delta`, for consecutive deltas of one origin. Each result includes the IDs of the earlier ones."""
    results = []
    ids: dict[int, int] = {}
    role_ids: dict[int, int] = {}
    for delta in deltas:
        result = delta.origin[1] if delta.origin is not None and delta.origin[0] is dictionary else None
        if result is None:
            delta.preconditions().check(dictionary, ids, role_ids)
        ids = ids | {number: dictionary.next_table_id + i for i, number in enumerate(delta.ids)}
        role_ids |= {number: dictionary.access.next_role_id + i for i, number in enumerate(delta.role_ids)}
        before = dictionary
        if result is None:
            dictionary = _written(dictionary, delta, ids, role_ids)
        else:  # A copy, because plans that were made for the origin's private tables identify them by their dictionary.
            dictionary = replace(result, version=dictionary.version + delta.versions)
        if dictionary.oids:
            _check_oids(before, dictionary, delta)
        results.append(Applied(dictionary, ids))
    return results


def _check_oids(before: Dictionary, after: Dictionary, delta: Delta) -> None:
    """Two transactions can create relations of one name, and so with one OID, if one of them also renames its own."""
    for part, key, value, _ in delta.writes:
        for name in () if value is None else relations_of(part, key, value):
            if (other := sharing_oid(after, name)) is not None and sharing_oid(before, other) is None:
                raise ConflictError(
                    "another transaction took the OID of a new relation", hint="Run the transaction again."
                )


def force_delta(dictionary: Dictionary, delta: Delta) -> Dictionary:
    """Write a delta despite its preconditions. The result can be inconsistent, and must not be installed."""
    return _written(dictionary, delta, {number: dictionary.next_table_id + i for i, number in enumerate(delta.ids)}, {})


def _written(dictionary: Dictionary, delta: Delta, ids: Mapping[int, int], role_ids: Mapping[int, int]) -> Dictionary:
    values: dict[Entry, Any] = {}
    for part, key, value, _ in delta.writes:
        numbers = role_ids if part == "roles" else ids
        if part in NUMBERED_PARTS and value is not None and numbers.get(value.id, value.id) != value.id:
            value = replace(value, id=numbers[value.id])
        values[part, key] = value
    fields = with_entries(dictionary, values)
    if delta.role_ids:
        fields["access"] = replace(fields["access"], next_role_id=dictionary.access.next_role_id + len(delta.role_ids))
    made = replace(
        dictionary.indexed(),
        version=dictionary.version + delta.versions,
        next_table_id=dictionary.next_table_id + len(delta.ids),
        **fields,
    )
    return made.indexed({(write.part, write.key): write.references for write in delta.writes})


def delta_to_wire(delta: Delta) -> list[Any]:
    """The delta as lists of plain values. It can contain password verifiers, so it must not reach a client."""
    tables = [write.value for write in delta.writes if write.part == "tables" and write.value is not None]
    types = {made.name: made for table in tables for made in map(user_type, table.columns) if made is not None}
    conditions = delta.preconditions()
    return [
        list(map(type_to_wire, types.values())),
        [
            [part, key_to_wire(part, key), value_to_wire(part, value), list(map(list, references))]
            for part, key, value, references in delta.writes
        ],
        [[list(term), *fact] for term, fact in conditions.facts.items()],
        [[list(term), sorted(digests)] for term, digests in conditions.dependents.items()],
        [[role, *key, sorted(rights)] for (role, key), rights in conditions.rights.items()],
        [delta.ids.start, delta.ids.stop],
        [delta.role_ids.start, delta.role_ids.stop],
        delta.versions,
    ]


def delta_from_wire(packed: Any) -> Delta:
    """The inverse of `delta_to_wire`. Raises ProtocolError for malformed data."""
    try:
        listed_types, writes, facts, dependents, rights, ids, role_ids, versions = packed
        types = {made.name: made for made in map(type_from_wire, listed_types)}
        conditions = Preconditions(
            {tuple(term): (int(number), bytes(digest)) for term, number, digest in facts},
            {tuple(term): frozenset(digests) for term, digests in dependents},
            {(role, ObjectKey(kind, name)): frozenset(held) for role, kind, name, held in rights},
        )
        return Delta(
            tuple(
                Write(part, key_from_wire(part, key), value_from_wire(part, value, types), tuple(map(tuple, terms)))
                for part, key, value, terms in writes
            ),
            lambda: conditions,
            range(*ids),
            range(*role_ids),
            int(versions),
        )
    except (KeyError, IndexError, TypeError, ValueError, ProgrammingError) as problem:
        raise ProtocolError(f"malformed change of definitions: {problem}") from problem


def sharing_oid(dictionary: Dictionary, name: str) -> str | None:
    """Another relation that has the OID of this one."""
    oid_of = dictionary.oid_of
    oid = oid_of.relation(name)
    for part, key in dictionary.structure.entries.get(("oid", oid), ()):
        for other in [key.name] if part == "oids" else relations_of(part, key, getattr(dictionary, part)[key]):
            if other != name and oid_of.relation(other) == oid:
                return other
    return None
