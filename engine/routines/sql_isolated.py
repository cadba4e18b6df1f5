"""Runs routines without a session, as every node does for the keys of an index.

The result must depend on the arguments alone. The routine therefore sees a dictionary that has only the routines and
types which its text names (`reachable`), under a fixed search path and fixed settings. Tables, clocks, random numbers
and session state are refused, and counts limit its loops and calls.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import cache
from types import SimpleNamespace
from typing import Any, Final, NoReturn, cast

from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder.system.system_relations import new_source
from exdbsql.engine.query.catalog.object_names import ObjectNames
from exdbsql.engine.query.definitions.index_routines import reachable
from exdbsql.engine.query.ir.volatility import not_isolated
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.query.prepared import record_shape
from exdbsql.engine.txn.routine_host import RoutineCall, RoutineFunction, RoutineHost, Variables
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError, ProgrammingError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import own_path
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.notices import Notice
from exdbsql.schema.syntax.parse import is_utility
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.values import object_names
from exdbsql.schema.values.date_style import ISO_ONLY

MAX_STEPS: Final = 1_000_000
"""The iterations of loops and the calls for one value."""
MAX_DEPTH: Final = 100

Compiler = Callable[[RoutineCall, RoutineHost], RoutineFunction]


def isolated_function(compile_routine: Compiler, dictionary: Dictionary, call: RoutineCall) -> RoutineFunction:
    """A routine as a function that ignores its transaction. Several threads may call it at once."""
    routines = _Routines(compile_routine, reachable(dictionary, [call.routine]))
    session = SimpleNamespace(host=routines, current_user=SUPERUSER, settings=None)

    @cache
    def own_names() -> ObjectNames:
        return ObjectNames(new_source(Names(routines.dictionary, own_path(call.routine))))

    def evaluate(txn: Any, *inputs: Any) -> Any:
        # Without names, a `regtype` prints as a number. A session keeps its own, because only they include tables.
        if object_names.current.get() is None:
            return object_names.with_names(own_names, evaluate, txn, *inputs)
        return ISO_ONLY.run(routines.function(call), _Evaluation(session, routines.dictionary), *inputs)

    return evaluate


class _Evaluation:
    """Stands for the transaction while one value is computed."""

    def __init__(self, session: SimpleNamespace, dictionary: Dictionary) -> None:
        self.given_values, self.dictionary = session, dictionary
        self.steps = self.depth = 0

    def count_step(self) -> None:
        """Raise 54000 after `MAX_STEPS` calls."""
        if preempted:
            give_way()
        self.steps += 1
        if self.steps > MAX_STEPS:
            message = f"a function in an index may take at most {MAX_STEPS} loop iterations and calls"
            raise OperationalError(message, sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED)


class _Routines:
    """The compiled routines of one dictionary."""

    def __init__(self, compile_routine: Compiler, dictionary: Dictionary) -> None:
        self._compile, self.dictionary = compile_routine, dictionary
        self._functions: dict[RoutineCall, RoutineFunction] = {}

    def function(self, call: RoutineCall) -> RoutineFunction:
        """As `RoutineHost.function`."""
        if call not in self._functions:
            for name, _ in call.routine.settings:
                if name != "search_path":
                    raise not_isolated(f"SET {name}")
            host = cast(RoutineHost, _Host(self, self.dictionary, call.routine))
            self._functions[call] = _limited(self._compile(call, host))
        return self._functions[call]


def _limited(function: RoutineFunction) -> RoutineFunction:
    def call(evaluation: _Evaluation, *inputs: Any) -> Any:
        evaluation.count_step()
        if evaluation.depth >= MAX_DEPTH:
            raise OperationalError("stack depth limit exceeded", sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)
        evaluation.depth += 1
        try:
            return function(evaluation, *inputs)
        finally:
            evaluation.depth -= 1

    return recursive(call, levels=4)


class _Host:
    """The `RoutineHost` of one routine. It has no state, because nothing can be written."""

    counts_steps = True

    def __init__(self, routines: _Routines, dictionary: Dictionary, routine: Routine) -> None:
        self.function = routines.function
        self.linked: dict[object, Any] = {}
        self._planner = Planner(Definitions(dictionary, {}), path=own_path(routine))

    def names(self) -> Names:
        return self._planner.current().visible

    def shared[T](self, key: Hashable, size_bytes: int, compiled: Callable[[Names], T]) -> T:
        return compiled(self.names())

    def prepare(self, sql: str, variables: Variables, **options: Any) -> _Statement:
        if is_utility(sql) or first_keywords(sql, 1) == ("CALL",):
            raise not_isolated(first_keywords(sql, 1)[0])
        try:
            return _Statement(self._planner, sql, variables)
        except ProgrammingError as error:
            if error.sqlstate == sqlstate.UNDEFINED_TABLE and error.message.startswith("relation"):
                raise not_isolated("a table") from None
            raise

    def loop_rows(self, txn: Any, statement: _Statement, values: tuple[Any, ...]) -> Any:
        return statement.run(txn, values)

    def end_loop(self) -> None:
        """The rows of a loop are complete."""

    def notice(self, notice: Notice) -> None:
        """No client receives it."""

    def begin_subtransaction(self, txn: Any) -> None:
        """There is nothing to undo."""

    def end_subtransaction(self, txn: Any, mark: Any, *, undo: bool) -> None:
        """There is nothing to undo."""

    def caught(self, problem: BaseException) -> Error | None:
        """Cancellations and a lack of memory differ between nodes, so no handler sees them."""
        return problem if isinstance(problem, Error) and not isinstance(problem, OperationalError) else None

    def _refuse_cursor(self, *arguments: Any, **options: Any) -> NoReturn:
        raise not_isolated("a cursor")

    open_cursor = fetch = move = current_key = close_cursor = _refuse_cursor


class _Statement:
    """A `NestedStatement` that reads no table."""

    tag, called = "SELECT", None

    def __init__(self, planner: Planner, sql: str, variables: Variables) -> None:
        bound, self.uses = planner.prepare_nested(sql, variables)
        self.record = record_shape(bound.statement.columns or ())
        self.columns = self.record.attributes
        self.run = bound.statement.call

    def revalidate(self) -> bool:
        return True
