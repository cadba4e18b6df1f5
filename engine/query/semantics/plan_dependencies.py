"""What a plan depends on, so that it can outlive DDL on other objects.

A plan depends on every stored name that its binding looked up, whether or not an object had that name. That includes the
candidates earlier in the search path. It also depends on what these objects name, and a change depends on the tables that
its foreign keys reach. A partitioned table needs all its partitions, and a partition the bounds under its ancestors.
The system catalogs are data, and no dependency (:mod:`exdbsql.engine.query.ir.per_dictionary`).

Any DDL outdates the few plans that record `ALL_NAMES`: those with ``satisfies_hash_partition``, some literals of
regrole and regnamespace, a table's expression that reads the catalogs, or a user's object with a built-in name.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from exdbsql.engine.mvcc.tables.catalog import Catalog, Definitions
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.model.access import SUPERUSER, VIEW_OPTIONS, ObjectKey, database_key, schema_key
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.partition_references import keys_from_rows, keys_to_rows
from exdbsql.schema.model.partition_tree import ancestors_of, partitions_of, subtree_of
from exdbsql.schema.model.search_path import ALL_NAMES, Names, looked_up, note_names
from exdbsql.schema.model.table import ONLY_CHECKS

T = TypeVar("T")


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


class NameStates:
    """What plans may have built in about the names of one set of definitions. Each name is examined once."""

    def __init__(self, definitions: Catalog, names: Names) -> None:
        self.definitions, self.names, self.visible = definitions, names, _visible(names)
        self._states: dict[str, tuple[object, ...]] = {}
        self._oid_of = definitions.dictionary.oid_of
        self._references: dict[str, set[str]] = {}

    def of(self, name: str) -> tuple[object, ...]:
        """The state of a name."""
        if (state := self._states.get(name)) is None:
            dictionary, user = self.definitions.dictionary, self.names.path.user
            routines, access = dictionary.routines.get(name), dictionary.access
            state = self._states[name] = (
                _state(self.definitions, self.names, name),
                routines,
                [(self._oid_of.routine(one), access.acl(one.key).owner) for one in routines or ()],
                self._oid_of.owner_seed(name),
                user == SUPERUSER or access.allows(user, schema_key(name), "USAGE"),
            )
        return state

    def with_references(self, name: str) -> set[str]:
        """The name, and those that its object's types, expressions and queries use."""
        if (found := self._references.get(name)) is None:
            found = self._references[name] = _with_references(self.definitions.dictionary, {name})
        return found


class PlanDependencies:
    """The state of the objects that a plan was made for.

    Args:
        states: those of the definitions and the search path that the plan was made for.
        recorded: the stored names that binding looked up.
        changed: the tables that the plan changes, each with whether it may update or delete rows.

    Attributes:
        is_general: whether any DDL outdates the plan.
        definitions: the dictionary and only the tables that the plan needs. A plan that outlives DDL must hold no
            others, or it would keep the rows of dropped tables in memory.
    """

    __slots__ = ("_indexes", "_path", "_states", "_stores", "_visible", "definitions", "is_general")

    def __init__(self, states: NameStates, recorded: set[str], changed: Iterable[tuple[str, bool]]) -> None:
        dictionary, tables = states.definitions.dictionary, states.definitions.tables
        self.is_general = ALL_NAMES in recorded
        linked = (name for table, removes in changed for name in _linked(dictionary, table, removes=removes))
        needed = set(linked).union(*map(states.with_references, recorded))
        needed.update(*map(states.with_references, _relatives(dictionary, needed)))
        self._path = states.names.path
        self._visible = states.visible
        self._states = {name: states.of(name) for name in needed}
        self.definitions = Definitions(dictionary, {name: tables[name] for name in needed if name in tables})
        self._indexes = [index for store in self.definitions.tables.values() for index in store.indexes.values()]
        self._stores = list(map(_store_state, self.definitions.tables.values()))

    def while_intact(self, compiled: Callable[[], T | None]) -> T | None:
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
        return any(store.dropped for store in self.definitions.tables.values()) or any(
            index in index.store.retired_indexes() for index in self._indexes
        )

    def hold(self, definitions: Catalog, states: NameStates | None = None) -> bool:
        """Whether the plan is valid for other definitions. `states` are theirs under the plan's search path."""
        if self.is_general and definitions.dictionary is not self.definitions.dictionary:
            return False
        states = states or NameStates(definitions, Names(definitions.dictionary, self._path))
        return self._visible == states.visible and all(states.of(name) == state for name, state in self._states.items())


def _visible(names: Names) -> tuple[object, ...]:
    """What the meaning of any name depends on."""
    return (
        names.searched,
        bool(names.dictionary.routines),
        bool(names.dictionary.publications),
        names.has_operators,
        names.dictionary.collations,
        names.extensions,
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
    return store, store.dropped, store.definition, [(index, index.is_usable) for index in store.indexes.values()]


def _state(definitions: Catalog, names: Names, name: str) -> tuple[object, ...]:
    """Everything about a name that a plan may have built in."""
    dictionary, access = definitions.dictionary, definitions.dictionary.access
    if (table := dictionary.tables.get(name)) is not None:
        store = definitions.tables.get(name)
        return (
            table,
            None if store is None else _store_state(store),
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
    return dictionary.types.get(name), name in dictionary.relation_names()
