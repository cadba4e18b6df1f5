"""The caches of plans by the shape of their text, which is the text without its literals."""

from collections.abc import Callable, Sequence
from dataclasses import field
from operator import attrgetter
from typing import Any, Final, Protocol

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.semantics.plan_dependencies import PlanDependencies
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

CACHED_SHAPES: Final = 1024
_CACHED_VARIANTS: Final = 64

ShapeKey = tuple[object, ...]


class _Plan(Protocol):
    @property
    def dependencies(self) -> PlanDependencies: ...


@lazy_dataclass()
class Shape[P: _Plan]:
    """The plans of one shape, by the values of its pinned literals."""

    known: tuple[tuple[int, ...], dict[tuple[Any, ...], P]] = field(default_factory=lambda: ((), {}))
    """Which literals are pinned, and the plans. They form one value, so that a thread sees a matching pair."""

    def find(self, values: Sequence[Any]) -> P | None:
        """The plan for these lifted values, or None."""
        pinned, variants = self.known
        return variants.get(tuple([values[i] for i in pinned]) if pinned else ())

    def add(self, plan: P, its_pinned: set[int], values: Sequence[Any]) -> None:
        """Add a plan that depends on the literals at the positions `its_pinned`."""
        pinned, variants = self.known
        if not its_pinned <= set(pinned):
            pinned, variants = tuple(sorted(its_pinned.union(pinned))), {}
            self.known = pinned, variants
        make_room(variants, _CACHED_VARIANTS)
        variants[tuple([values[i] for i in pinned])] = plan

    def only(self, keeps: Callable[[PlanDependencies], bool]) -> Shape[P]:
        """A shape with the plans whose dependencies pass a test."""
        pinned, variants = self.known
        return Shape((pinned, {key: plan for key, plan in variants.copy().items() if keeps(plan.dependencies)}))


class LastingShapes[P: _Plan]:
    """The plans that may outlive DDL. They are validated when they are next needed, so DDL does not visit them."""

    def __init__(self) -> None:
        self._shapes: dict[ShapeKey, Shape[P]] = {}
        self._stores: set[StoredTable] = set()

    def add(self, key: ShapeKey, shape: Shape[P]) -> None:
        """Keep the plans of a shape, except those that any DDL outdates."""
        lasting = shape.only(lambda dependencies: not dependencies.is_general)
        if lasting.known[1]:
            make_room(self._shapes, CACHED_SHAPES)
            self._shapes[key] = lasting
            for plan in lasting.known[1].values():
                self._stores.update(plan.dependencies.definitions.tables.values())

    def get(self, key: ShapeKey, holds: Callable[[PlanDependencies], bool]) -> Shape[P] | None:
        """The plans of a shape that are still valid, or None if there are none."""
        shape = self._shapes.get(key)
        return valid if shape is not None and (valid := shape.only(holds)).known[1] else None

    def clear(self) -> None:
        """Discard all plans."""
        self._shapes.clear()
        self._stores.clear()

    def release_dropped(self) -> None:
        """Discard the plans that hold dropped or replaced tables or indexes, so that these are freed."""
        stores = self._stores.copy()
        dropped = set(filter(attrgetter("is_obsolete"), stores))
        if dropped or any(store.retired_indexes() for store in filter(attrgetter("retired"), stores)):
            self._stores -= dropped
            for key, shape in self._shapes.copy().items():
                if any(plan.dependencies.has_dropped() for plan in list(shape.known[1].values())):
                    self._shapes.pop(key, None)


def make_room(cache: dict[Any, Any], limit: int) -> None:
    """Drop the older half of a cache that is full; cheaper than keeping an order of use."""
    if len(cache) >= limit:
        for key in list(cache)[: limit // 2]:
            cache.pop(key, None)
