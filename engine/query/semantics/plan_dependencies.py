"""What a plan depends on, so that it can outlive DDL on other objects.

A plan depends on every stored name that its binding looked up, whether or not an object had that name. That includes the
candidates earlier in the search path. It also depends on what these objects name, and a change depends on the tables that
its foreign keys reach. A partitioned table needs all its partitions, and a partition the bounds under its ancestors.
The system catalogs are data, and no dependency (:mod:`exdbsql.engine.query.ir.per_dictionary`).

A plan is valid while these names have the states that it has recorded. The states pass from one dictionary to the next,
except those that their difference concerns. Checking a plan after unrelated DDL therefore examines no definition.

Any DDL outdates the few plans that record `ALL_NAMES`: those with ``satisfies_hash_partition``, some literals of
regrole and regnamespace, a table's expression that reads the catalogs, a user's object with a built-in name, or a
routine's cast of a COLLATE clause to a domain.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.names.search_path import ALL_NAMES, Names, SearchPath, looked_up, note_names
from exdbsql.schema.model.objects.access import SUPERUSER, VIEW_OPTIONS, ObjectKey, database_key, schema_key
from exdbsql.schema.model.objects.table import ONLY_CHECKS
from exdbsql.schema.model.partitioning.partition_tree import (
    ancestors_of,
    keys_from_rows,
    keys_to_rows,
    partitions_of,
    subtree_of,
)

_KEPT_PATHS: Final = 1024
_KEPT_STATES: Final = 4096
_NEAR_VERSIONS: Final = 32
"""The difference of two dictionaries that are further apart costs more than new states."""
_NAMED_PARTS: Final = ("tables", "indexes", "sequences", "views", "types", "routines", "triggers", "policies")


@contextmanager
def recorded_names() -> Iterator[set[str]]:
    """Collect the stored names that are looked up meanwhile. An enclosing recording gets them too."""
    names: set[str] = set()
    token = looked_up.set(names)
    try:
        yield names
    finally:
        looked_up.reset(token)
        note_names(*names)


class NameStates(dict[str, tuple[object, ...]]):
    """What plans may have built in about each name, for one dictionary and search path. It is filled on demand."""

    def __init__(self, names: Names) -> None:
        self.names, self.visible = names, _visible(names)
        self._references: dict[str, set[str]] = {}

    def __missing__(self, name: str) -> tuple[object, ...]:
        dictionary, user = self.names.dictionary, self.names.path.user
        routines, access, oid_of = dictionary.routines.get(name), dictionary.access, dictionary.oid_of
        state = self[name] = (
            _state(self.names, name),
            routines,
            [(oid_of.routine(one), access.acl(one.key).owner) for one in routines or ()],
            oid_of.owner_seed(name),
            user == SUPERUSER or access.allows(user, schema_key(name), "USAGE"),
        )
        return state

    def with_references(self, name: str) -> set[str]:
        """The name, and those that its object's types, expressions and queries use."""
        if (found := self._references.get(name)) is None:
            found = self._references[name] = _with_references(self.names.dictionary, {name})
        return found


def name_states(dictionary: Dictionary, path: SearchPath) -> NameStates:
    """The states for a dictionary. They start with the unchanged ones of the dictionary that was asked for last."""
    latest: dict[SearchPath, NameStates] = dictionary.shared_cache.setdefault("name states", {})
    earlier = latest.get(path)
    if earlier is not None and earlier.names.dictionary is dictionary:
        return earlier
    states = NameStates(Names(dictionary, path))
    if earlier and len(earlier) < _KEPT_STATES:
        before, after, changed = dictionary.shared_cache.get("changed names", (None, None, None))
        if before is not earlier.names.dictionary or after is not dictionary:  # Other paths need the same pair.
            changed = _changed_names(earlier.names.dictionary, dictionary)
            dictionary.shared_cache["changed names"] = earlier.names.dictionary, dictionary, changed
        if changed is not None:
            states.update(earlier)
            for name in states.keys() & changed:
                del states[name]
    if len(latest) >= _KEPT_PATHS:
        latest.clear()
    latest[path] = states
    return states


def _changed_names(before: Dictionary, after: Dictionary) -> set[str] | None:
    """At least the names whose states differ between two dictionaries. None stands for all names."""
    if abs(after.version - before.version) > _NEAR_VERSIONS:
        return None
    names = set()
    for part, key, _, _ in changed_entries(parts_of(before), parts_of(after)):
        if part in _NAMED_PARTS:
            names.add(key)
        elif part != "comments" and (part != "objects" or key.kind in ("schema", "database")):
            return None
        for side in (before, after):  # An index also changes the state of its table, for example.
            names.update(*side.structure.terms.get((part, key), ()))
    return names


class PlanDependencies:
    """The state of the objects that a plan was made for.

    Args:
        states: those of the definitions and the search path that the plan was made for.
        tables: the stores of these definitions.
        recorded: the stored names that binding looked up.
        changed: the tables that the plan changes, each with whether it may update or delete rows.

    Attributes:
        is_general: whether any DDL outdates the plan.
        definitions: the dictionary and only the tables that the plan needs. A plan that outlives DDL must hold no
            others, or it would keep the rows of dropped tables in memory.
    """

    __slots__ = ("_indexes", "_names", "_states", "_stores", "_visible", "definitions", "is_general", "path")

    def __init__(
        self,
        states: NameStates,
        tables: Mapping[str, StoredTable],
        recorded: set[str],
        changed: Iterable[tuple[str, bool]],
    ) -> None:
        dictionary = states.names.dictionary
        self.is_general = ALL_NAMES in recorded
        linked = (name for table, removes in changed for name in _linked(dictionary, table, removes=removes))
        needed = set(linked).union(*map(states.with_references, recorded))
        needed.update(*map(states.with_references, _relatives(dictionary, needed)))
        self.path, self._visible = states.names.path, states.visible
        self._names, self._states = list(needed), [states[name] for name in needed]
        self.definitions = Definitions(dictionary, {name: tables[name] for name in needed if name in tables})
        self._indexes = [index for store in self.definitions.tables.values() for index in store.indexes.values()]
        self._stores = list(map(_store_state, self.definitions.tables.values()))

    def while_intact[T](self, compiled: Callable[[], T | None]) -> T | None:
        """Compile a further part of the plan. The result is None if DDL has changed one of its tables in place."""
        try:
            made = compiled() if self._is_intact() else None
        except Exception:
            if self._is_intact():
                raise
            return None
        return made if self._is_intact() else None

    @contextmanager
    def planning_again(self) -> Iterator[None]:
        """Plan the statement for these definitions. A fault after DDL on its tables is a conflict."""
        try:
            yield
        except Exception as problem:
            if isinstance(problem, Error) or self._is_intact():
                raise
            raise ConflictError(
                "another transaction changed a table of the statement during its planning", hint="Run it again."
            ) from problem

    def _is_intact(self) -> bool:
        return self._stores == list(map(_store_state, self.definitions.tables.values()))

    def has_dropped(self) -> bool:
        """Whether the plan holds a table or an index that has been dropped or replaced."""
        return any(store.is_obsolete for store in self.definitions.tables.values()) or any(
            index in index.store.retired_indexes() for index in self._indexes
        )

    def hold(self, states: NameStates, tables: Mapping[str, StoredTable]) -> bool:
        """Whether the plan is valid for other definitions, given their states under `path` and their stores."""
        if self.is_general and states.names.dictionary is not self.definitions.dictionary:
            return False
        if self._visible != states.visible or self._states != list(map(states.__getitem__, self._names)):
            return False
        return self._stores == list(map(_store_state, map(tables.__getitem__, self.definitions.tables)))


def _visible(names: Names) -> tuple[object, ...]:
    """What the meaning of any name depends on."""
    return (
        names.searched,
        bool(names.dictionary.routines),
        bool(names.dictionary.publications),
        names.has_operators,
        names.dictionary.collations,
        names.dictionary.ctype_of(names.path.database),
        names.dictionary.search_configurations,
        names.dictionary.search_dictionaries,
        names.extensions,
        names.dictionary.guarded_built_ins,
    )


def _with_references(dictionary: Dictionary, names: set[str]) -> set[str]:
    """The names, and those that their objects' types, expressions and queries use."""
    found, todo = set(names), list(names)
    for name in todo:
        entries = [(part, name) for part in ("tables", "views", "types")]
        entries += [("indexes", index.name) for index in dictionary.indexes_of(name)]
        terms = (term for entry in entries for term in dictionary.terms_of(*entry))
        more = {term[1] for term in terms if term[0] in ("name", "type", "columns")}
        more.update(sequence.name for sequence in dictionary.sequences_of(name))
        todo += more - found
        found |= more
    return found


def _relatives(dictionary: Dictionary, names: Iterable[str]) -> set[str]:
    """The partitions and the ancestors of the tables among some names."""
    tables = [one for one in map(dictionary.tables.get, names) if one and (one.partition_key or one.partition_of)]
    return {one.name for table in tables for one in (*subtree_of(dictionary, table), *ancestors_of(dictionary, table))}


def _linked(dictionary: Dictionary, table: str, *, removes: bool) -> Iterator[str]:
    """The tables that the foreign key checks and actions of a change can reach."""
    yield from (key.parent for key in keys_from_rows(dictionary, dictionary.tables[table]))
    seen, parents = {table}, [table] if removes else []
    for parent in parents:
        for child, key in keys_to_rows(dictionary, parent):
            yield child.name
            if child.name not in seen and not {key.on_update, key.on_delete} <= ONLY_CHECKS:
                seen.add(child.name)
                parents.append(child.name)


def _store_state(store: StoredTable) -> tuple[object, ...]:
    """What DDL changes in place."""
    return store, store.is_obsolete, store.definition, [(index, index.is_usable) for index in store.indexes.values()]


def _state(names: Names, name: str) -> tuple[object, ...]:
    """Everything about a name that a plan may have built in. `_changed_names` must find each change of it."""
    dictionary, access = names.dictionary, names.dictionary.access
    if (table := dictionary.tables.get(name)) is not None:
        return (
            table,
            dictionary.indexes_of(name),
            dictionary.structure.entries.get(("parent", name)),
            [(one.name, one.partition_of) for one in partitions_of(dictionary, table)],
            dictionary.sequences_of(name),
            dictionary.triggers.get(name),
            (security := dictionary.policies.get(name)),
            security
            and (access.roles, access.acl(ObjectKey("table", name)).owner, access.acl(database_key(name)).owner),
        )
    if (view := dictionary.views.get(name)) is not None:
        options = [(name, option) in access.view_options for option in VIEW_OPTIONS]
        return view, access.acl(ObjectKey("view", name)).owner, options, dictionary.triggers.get(name)
    if (sequence := dictionary.sequences.get(name)) is not None:
        user = names.path.user
        may_draw = user == SUPERUSER or access.allows(user, ObjectKey("sequence", name), "USAGE", "UPDATE")
        return sequence, id(sequence), may_draw
    kind = dictionary.types.get(name)
    return kind, dictionary.oid_of.spellings(kind), name in dictionary.relation_names()
