"""Finds the compiled form of a routine for generated code, and runs the aggregates of CREATE AGGREGATE."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

from exdbsql.engine.query.runtime.window_ranges import SKIPPED
from exdbsql.engine.txn.routine_host import RoutineCall, RoutineFunction
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey

IsolatedCompiler = Callable[[Dictionary, RoutineCall], RoutineFunction]
_isolated_compilers: list[IsolatedCompiler] = []


def register_isolated_compiler(compile_isolated: IsolatedCompiler) -> None:
    """Set the function that compiles a routine for use without a session. It belongs to a higher layer."""
    _isolated_compilers[:] = [compile_isolated]


class Callee:
    """A routine that one generated function calls."""

    def __init__(self, call: RoutineCall, dictionary: Dictionary) -> None:
        (self._compile_isolated,) = _isolated_compilers  # An index would hide a later failure.
        self._call = call
        self._dictionary = dictionary
        self._latest = dictionary, call, call.routine.key  # One value, because sessions share it.
        self._without_session: RoutineFunction | None = None

    def find(self, txn: Any, found: list[RoutineFunction | None], role: str = "") -> RoutineFunction:
        """The compiled routine. `found` keeps it for the rest of the statement. `role` replaces the current one."""
        host = None if txn is None else txn.given_values.host
        if host is None:
            function = self._without_session or self._compile_isolated(self._dictionary, self._call)
            self._without_session = function
        else:
            user, (known, call, key) = role or txn.given_values.current_user, self._current(txn.dictionary)
            if user != SUPERUSER and not call.is_support:  # Plans do not list the calls of definitions.
                known.access.require(user, key, "EXECUTE")
            function = host.function(call)
        found[0] = function
        return function

    def _current(self, dictionary: Dictionary) -> tuple[Dictionary, RoutineCall, ObjectKey]:
        """The last dictionary that had the routine, the call with its definition there, and the key of its privileges.

        Running statements, cursors and the code of a table's constraints outlive DDL on the routine.
        """
        known, call, _ = latest = self._latest
        if dictionary.routines is known.routines and dictionary.access is known.access:
            return latest
        if (new := self._call.routine_in(dictionary)) is None:
            return latest
        old, owner = call.routine, dictionary.access.acl(new.key).owner
        has_same_form = len(new.arguments) == len(old.arguments) and new.returns_set == old.returns_set
        if has_same_form and (new is not old or owner != call.owner):
            call = call._replace(routine=new, owner=owner)
        self._latest = latest = dictionary, call, new.key
        return latest


_NO_STATE: Any = object()


class RoutineAggregate(NamedTuple):
    """An aggregate as a function of a group's values. `step` and `final` take a tuple that begins with the state."""

    width: int
    initial: Any
    step: Callable[[tuple[Any, ...]], Any]
    is_strict: bool
    final: Callable[[tuple[Any, ...]], Any]

    def __call__(self, values: Iterable[Any]) -> Any:
        return self._result(self._advanced(self._start(), values))

    def _start(self) -> Any:
        """A strict function without an initial state begins with the first value."""
        return _NO_STATE if self.is_strict and self.initial is None and self.width else self.initial

    def _result(self, state: Any) -> Any:
        return self.final((None if state is _NO_STATE else state,))

    def _advanced(self, state: Any, values: Iterable[Any]) -> Any:
        step, is_strict, is_row = self.step, self.is_strict, self.width > 1
        for value in values:
            row = (state, *value) if is_row and value is not SKIPPED else (state, value)
            if value is not SKIPPED and not (is_strict and any(one is None for one in row)):
                state = row[1] if state is _NO_STATE else step(row)
        return state

    def over(self, values: Sequence[Any], frames: Sequence[tuple[int, int]], *_: Any) -> list[Any]:
        """The result of each frame of a window. The state goes on while the frames only grow at their end."""
        results: list[Any] = []
        state, low, high = self._start(), 0, 0
        for start, end in frames:
            if start != low or end < high:
                state, low, high = self._start(), start, start
            state, high = self._advanced(state, values[high:end]), max(high, end)
            results.append(self._result(state))
        return results
