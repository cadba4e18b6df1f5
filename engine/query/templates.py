"""Turns the lifted values of a text into the parameters of the plan that its shape shares."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from exdbsql.engine.query.lazy import Lazy
from exdbsql.engine.query.parser.lexical import find_literals
from exdbsql.engine.query.parser.literal_lists import Layout
from exdbsql.engine.query.prepared import FreshPlan, PreparedStatement
from exdbsql.engine.query.questions import Execution
from exdbsql.engine.query.variants import Run
from exdbsql.schema.errors import Error
from exdbsql.schema.syntax.parse import Placeholders

Reader = Callable[[str], Any] | None


class Template:
    """A plan, and what it needs of the literals of one shape.

    Attributes:
        readers: for each literal, what converts its lifted value.
        pinned: the positions of the literals that the plan depends on.
    """

    __slots__ = ("_arrange", "_conversions", "dependencies", "pinned", "readers", "statement")

    def __init__(
        self,
        statement: PreparedStatement,
        readers: Sequence[Reader],
        pinned: set[int],
        arrange: Callable[[list[Any]], tuple[Any, ...]] = tuple,
    ) -> None:
        self.statement, self.dependencies, self.readers, self.pinned = (
            statement,
            statement.dependencies,
            readers,
            pinned,
        )
        self._conversions = [(at, read) for at, read in enumerate(readers) if read is not None]
        self._arrange = arrange

    def literals(self, values: list[Any], sql: str) -> tuple[Any, ...]:
        """The first parameters of a run, from the lifted values of a text. It converts these in place."""
        try:
            for at, read in self._conversions:
                values[at] = read(values[at])
        except Error as error:
            if error.position is None:
                error.position, error.statement = find_literals(sql)[at].start, sql
            raise
        return self._arrange(values)

    def for_lists(self, layout: Layout, literal_count: int) -> Template:
        """From the template of a sample, that of a shape which it stands for."""
        readers = [self.readers[slot] for slot in layout.origins[:literal_count]]
        pinned = {layout.literals[slot] for slot in self.pinned}
        if not layout.has_parameters:
            return Template(self.statement, readers, pinned, layout.arranged)
        numbers = [slot - len(self.readers) for slot in layout.origins[literal_count:]]
        return Template(_with_parameters(self.statement, numbers, layout.arranged), readers, pinned)


def _arranged_locks(locks: Callable[[Any], Any], arrange: Callable[[Any], Any], values: Any) -> Any:
    return locks(values and arrange(values))


def _with_parameters(
    sample: PreparedStatement, numbers: list[int], arrange: Callable[[Any], tuple[Any, ...]]
) -> PreparedStatement:
    """A statement whose parameters have the types of these of the sample. It lacks the forms that bind their own."""

    def arranging(run: Run | None) -> Any:
        return run and (lambda txn, values: run(txn, arrange(values)))

    def plan_for(execution: Execution | None) -> FreshPlan:
        assert sample.plan_for is not None
        plan = sample.plan_for(execution and execution._replace(values=arrange(execution.values)))
        return plan._replace(call=arranging(plan.call))

    return replace(
        sample,
        sample=sample,
        plan_for=plan_for,
        parameters=Placeholders("numeric", count=len(numbers)),
        slots=tuple(sample.slots[number] for number in numbers),
        converters=tuple(sample.converters[number] for number in numbers),
        generic_converters=tuple(sample.generic_converters[number] for number in numbers),
        call=arranging(sample.call),
        stream=Lazy(lambda: arranging(sample.stream.get())),
        on_demand=Lazy(lambda: arranging(sample.on_demand.get())),
        spooling=Lazy(lambda: arranging(sample.spooling.get())),
        partition_locks=[partial(_arranged_locks, one, arrange) for one in sample.partition_locks],
        read=Lazy(),
        batch=Lazy(),
    )
