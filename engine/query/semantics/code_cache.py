"""Keeps compiled code that reads no table, such as that of routines, while the dependencies of a plan would hold."""

from collections.abc import Callable, Hashable
from typing import Any, TypeVar

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.semantics.plan_dependencies import NameStates, PlanDependencies, recorded_names
from exdbsql.engine.query.semantics.plan_shapes import make_room
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.values import date_style

T = TypeVar("T")


class CodeCache:
    """Sessions may share it. Each role, search path and DateStyle has its own entries."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[Hashable, tuple[PlanDependencies, Any]] = {}

    def get(self, key: Hashable, names: Names, compiled: Callable[[], T]) -> T:
        """The result of `compiled`, which must depend only on the key and on what it looks up in `names`."""
        key = key, names.path, date_style.current.get()
        states: NameStates | None = names.dictionary.cache.get(NameStates)
        if states is None or states.names.path != names.path:
            states = names.dictionary.cache[NameStates] = NameStates(Definitions(names.dictionary, {}), names)
        entry: tuple[PlanDependencies, T] | None = self._entries.get(key)
        if entry is None or not entry[0].hold(states.definitions, states):
            with recorded_names() as needed:
                code = compiled()
            make_room(self._entries, self._limit)
            entry = self._entries[key] = PlanDependencies(states, needed, ()), code
        return entry[1]
