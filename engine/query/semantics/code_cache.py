"""Keeps compiled code that reads no table, such as that of routines, while the dependencies of a plan would hold."""

from collections.abc import Callable, Hashable
from typing import Any

from exdbsql.engine.query.semantics.plan_dependencies import PlanDependencies, name_states, recorded_names
from exdbsql.engine.query.semantics.plan_shapes import make_room
from exdbsql.engine.query.semantics.single_flight import single_flight
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.values import date_style


class CodeCache:
    """Sessions may share it. Each role, search path and DateStyle has its own entries."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._entries: dict[Hashable, tuple[PlanDependencies, Any]] = {}

    def get[T](self, key: Hashable, names: Names, compiled: Callable[[Names], T]) -> tuple[PlanDependencies, T]:
        """The dependencies and the result of `compiled`, which must use only the key and the names that it looks up."""
        key, states = (key, names.path, date_style.current.get()), name_states(names.dictionary, names.path)

        def find() -> tuple[PlanDependencies, T] | None:
            entry = self._entries.get(key)
            return entry if entry is not None and entry[0].hold(states, {}) else None

        def make() -> tuple[PlanDependencies, T]:
            with recorded_names() as needed:
                code = compiled(states.names)
            make_room(self._entries, self._limit)
            entry = self._entries[key] = PlanDependencies(states, {}, needed, ()), code
            return entry

        return find() or single_flight((id(self), key), find, make)
