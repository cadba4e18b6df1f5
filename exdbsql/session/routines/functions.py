"""The compiled routines of a session, with their SET clauses and roles."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from exdbsql.commands.configuration.settings import Values
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, IntegrityError, NotSupportedError
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.session.routines.call_stack import NO_TABLES, STATEMENT_FRAMES, Activation, CallStack, Tables
from exdbsql.session.routines.context import RoutineSession

_KEPT_PATHS: Final = 8


class SessionFunction:
    """A routine of one session. It is linked again when the definitions, the search path or the role have changed.

    Args:
        owner: returns the role of a routine with SECURITY DEFINER.
    """

    def __init__(
        self,
        session: RoutineSession,
        stack: CallStack,
        routine: Routine,
        compiled: Callable[[], Callable[..., Any]],
        owner: Callable[[], str],
    ) -> None:
        self.routine = routine
        self.is_plain = not (routine.settings or routine.is_security_definer)
        self._settings, self._stack, self._run, self._plans = session.settings, stack, stack.run, session.plans
        self._compile, self._owner = compiled, owner
        self._is_volatile = routine.volatility == "volatile"
        self._function: Callable[..., Any] = self._call_compiled
        self._by_cache: dict[object, Callable[..., Any]] = {}
        self._cache: object = None
        self._dictionary: object = None

    def call(self, txn: Transaction, *inputs: Any) -> Any:
        """Call a function, or a trigger's function without transition tables."""
        activation, plans = Activation(), self._plans
        activation.is_volatile = self._is_volatile
        if self.is_plain and self._cache is plans.statements and self._dictionary is plans.catalog.dictionary:
            return self._run(activation, self._function, txn, inputs)
        activation.frames = STATEMENT_FRAMES
        return self._run(activation, self._call_as_defined, txn, inputs)

    def call_with(
        self, txn: Transaction, inputs: Sequence[Any], tables: Tables = NO_TABLES, may_commit: bool = False
    ) -> Any:
        """Call a procedure, or a trigger's function."""
        activation = Activation()
        activation.is_volatile, activation.tables = self._is_volatile, tables
        activation.may_commit = may_commit and self.is_plain
        activation.frames = STATEMENT_FRAMES
        return self._run(activation, self._call_as_defined, txn, inputs)

    def _call_as_defined(self, txn: Transaction, *inputs: Any) -> Any:
        work = partial(self._call_compiled, txn, *inputs)
        if self.routine.settings:
            work = partial(self._with_settings, work)
        return txn.given_values.run_as(self._owner(), work) if self.routine.is_security_definer else work()

    def _call_compiled(self, txn: Transaction, *inputs: Any) -> Any:
        cache, dictionary = self._plans.statements, self._plans.catalog.dictionary
        if self._cache is not cache or self._dictionary is not dictionary:
            if self._dictionary is not dictionary or len(self._by_cache) >= _KEPT_PATHS:
                self._by_cache.clear()
            self._function = self._by_cache[cache] = self._by_cache.get(cache) or self._compile()
            self._cache, self._dictionary = cache, dictionary
        try:
            return self._function(txn, *inputs)
        except (IntegrityError, ConflictError) as error:
            self._plans.redact(error)
            raise

    def _with_settings(self, work: Callable[[], Any]) -> Any:
        """Apply the SET clauses during a call. A SET without LOCAL in the routine outlasts it."""
        settings = self._settings
        before, names = settings.values, {name for name, _ in self.routine.settings}
        if "session_authorization" in names:
            names.add("role")
        try:
            for name, value in self.routine.settings:
                try:
                    settings.set(name, value, local=True, in_transaction=True)
                except NotSupportedError:  # An earlier release has stored a value that it ignored.
                    continue
            return work()
        finally:
            now = settings.values
            local = {name: value for name, value in now.local.items() if name not in names}
            local |= {name: before.local[name] for name in names if name in before.local and name in now.local}
            settings.go_back(Values(now.session, local))
