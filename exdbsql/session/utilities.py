"""Runs a session's utility statements, and remembers its transaction control statements by text."""

import re
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from time import perf_counter
from typing import Final

from exdbsql.commands.copy.copy_in import CopyingSession
from exdbsql.commands.planning.statement_cache import DdlText, DefinitionsChanged
from exdbsql.commands.statement import Control, TransactionControl
from exdbsql.commands.syntax.control import (
    Begin,
    Commit,
    CreateTableAs,
    Listen,
    Modes,
    Release,
    Rollback,
    RollbackTo,
    SetSavepoint,
)
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.cursor_syntax import Declare
from exdbsql.commands.syntax.exchange_syntax import Evict, Exchange, Quarantine
from exdbsql.commands.syntax.prepared_syntax import Execute, Prepare
from exdbsql.commands.utility import run_utility
from exdbsql.common.result import Answer, Parameters, Shape
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.session.commits import Committer
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard, as_error
from exdbsql.session.transactions.transaction_block import TransactionBlock

_BEGUN: Final[Answer] = (Shape("BEGIN"), None, 0, None)
_COMMITTED: Final[Answer] = (Shape("COMMIT"), None, 0, None)
_SAVED: Final[Answer] = (Shape("SAVEPOINT"), None, 0, None)
_RELEASED: Final[Answer] = (Shape("RELEASE"), None, 0, None)
_PLAIN_BEGIN: Final = Begin(Modes())
_PLAIN_COMMIT: Final = Commit()
_RUN_QUERIES: Final = (Execute, Declare, CreateTableAs, Copy)
_MOST_CONTROLS: Final = 64
_LONGEST_CONTROL: Final = 4096

match_savepoint: Final = re.compile(
    r'(?:(SAVEPOINT)|RELEASE(?: SAVEPOINT)?) (?:"(\w{1,63})"|([a-z_]{1,40}\d\w{0,22}));?', re.ASCII | re.IGNORECASE
).fullmatch
"""Reads SAVEPOINT and RELEASE with a name that is no keyword and needs no truncation. Clients generate a new name each
time, so remembering the text would not save the parser."""


class Utilities:
    """The utility statements of one session.

    Attributes:
        controls: the functions that run the transaction control statements which the session has parsed.
    """

    def __init__(
        self,
        session: CopyingSession,
        block: TransactionBlock,
        guard: ConcurrencyGuard,
        timer: StatementTimer,
        committer: Committer,
        check_held: Callable[[int], None],
    ) -> None:
        self.controls: dict[str, Callable[[str], Answer]] = {}
        self._session, self._block, self._guard, self._timer = session, block, guard, timer
        self._commit, self._check_held, self._engine = committer.commit, check_held, session.engine

    def run(self, sql: str, statement: Control | DdlText, parameters: Parameters) -> Answer:
        """Run a parsed statement."""
        if isinstance(statement, TransactionControl) and len(sql) <= _LONGEST_CONTROL:
            self._remember_control(sql, statement)
        try:
            answer = self._run(sql, statement, parameters)
        except (ImportError, OSError) as problem:
            if isinstance(problem, OSError) and classify(problem) is not Fault.NO_DESCRIPTOR:
                raise
            raise as_error(problem) from problem
        self._block.locks.effects.clear()
        if self._block.locks.active and not self._block.is_open:
            self._block.locks.end()
        return answer

    def run_savepoint(self, found: re.Match[str]) -> Answer:
        """Run the statement that `match_savepoint` has read."""
        is_new, quoted, word = found.groups()
        name = quoted or word.lower()
        return self._run_savepoint(SetSavepoint(name) if is_new else Release(name), found.string)

    def _remember_control(self, sql: str, statement: Control) -> None:
        if len(self.controls) >= _MOST_CONTROLS:
            self.controls.clear()
        if statement == _PLAIN_BEGIN:
            self.controls[sql] = self._run_begin
        elif statement == _PLAIN_COMMIT:
            self.controls[sql] = self._run_commit
        elif isinstance(statement, (SetSavepoint, Release)):
            self.controls[sql] = partial(self._run_savepoint, statement)
        else:
            self.controls[sql] = partial(self._run_control, statement)

    def _run_control(self, statement: Control, sql: str) -> Answer:
        timer = self._timer
        if not timer.untimed_above:
            timer.started = None
            return self._run(sql, statement, None)
        timer.started = started = perf_counter()
        return timer.finish_utility(sql, started, self._run(sql, statement, None))

    def _run_savepoint(self, statement: SetSavepoint | Release, sql: str) -> Answer:
        block, timer = self._block, self._timer
        if block.failed or timer.logs_all or self._engine.memory.allowed_growth is not None:
            return self._run_control(statement, sql)
        if timer.untimed_above:
            timer.started = timer.ended = perf_counter()
            block.started = block.started or timer.started
        try:
            if isinstance(statement, Release):
                block.release(statement.name)
                return _RELEASED
            block.set_savepoint(statement.name)
        except BaseException:
            block.fail()
            raise
        return _SAVED

    def _run_begin(self, sql: str) -> Answer:
        block = self._block
        if not block.autocommitting and block.is_open:
            return self._run_control(_PLAIN_BEGIN, sql)
        block.is_explicit, block.autocommitting, block.started = True, False, perf_counter()
        if self._timer.untimed_above:
            self._timer.started = self._timer.ended = block.started
        return _BEGUN

    def _run_commit(self, sql: str) -> Answer:
        if self._block.failed or self._block.autocommitting:
            return self._run_control(_PLAIN_COMMIT, sql)
        self._commit()
        return _COMMITTED

    def _run(self, sql: str, statement: Control | DdlText, parameters: Parameters) -> Answer:
        if parameters:
            if not isinstance(statement, (Declare, CreateTableAs, Exchange, Evict, Quarantine)):
                raise ProgrammingError("this statement takes no parameters", sqlstate=states.UNDEFINED_PARAMETER)
            statement = replace(statement, parameters=parameters)
        try:
            if not isinstance(statement, (Commit, Rollback, RollbackTo)):
                self._block.check_not_failed()
            if isinstance(statement, (SetSavepoint, Prepare, Declare)) or (
                isinstance(statement, Listen) and statement.listens
            ):
                self._check_held(len(sql))
            style = self._guard.date_style
            with self._timer.uncounted() if isinstance(statement, _RUN_QUERIES) else nullcontext():
                if style is not DEFAULT:
                    return style.run(run_utility, self._session, statement)
                return run_utility(self._session, statement)
        except DefinitionsChanged:
            raise
        except BaseException as problem:
            if isinstance(problem, Error):
                self._guard.redact(problem)
            if not isinstance(statement, Commit):
                self._timer.end(sql)
            self._block.fail()
            raise
