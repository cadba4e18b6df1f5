"""RAISE, exception handlers, and the context of errors.

A compiled routine has a table with the context for each of its lines. The line number in a traceback selects the entry,
so statements pay nothing for it until an error occurs.
"""

import inspect
from collections.abc import Sequence
from types import TracebackType
from typing import Any, Final, NoReturn, Self

from exdbsql.engine.mvcc.base.generated_code import is_part, source_line
from exdbsql.engine.routines.casts import Typed
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, raised_error
from exdbsql.schema.notices import Notice
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.conditions import is_sqlstate, matches, states_of

CONTEXTS: Final = "contexts"
"""The global of a compiled routine that holds its table."""

_SUBJECTS: Final = ("column", "constraint", "datatype", "table", "schema")


def fail(state: str, message: str, hint: str | None = None) -> NoReturn:
    """Raise an error."""
    raise raised_error(message, state, None, hint)


def add_context(error: Error, line: str) -> None:
    """Append the line of a caller."""
    if line:
        error.context = f"{error.context}\n{line}" if error.context else line


def locate(error: Error, contexts: Sequence[str]) -> None:
    """Add the context of the line at which the calling routine has got an error."""
    assert error.__traceback__ is not None
    add_context(error, _context(error.__traceback__, contexts))


def _context(traceback: TracebackType, contexts: Sequence[str]) -> str:
    """The context of the first entry of a traceback. A long routine continues in its parts."""
    while traceback.tb_next is not None and is_part(traceback.tb_next.tb_frame):
        traceback = traceback.tb_next
    return contexts[source_line(traceback.tb_frame, traceback.tb_lineno) - 1]


def call_stack() -> list[str]:
    """The context lines of the running routines and of their statements, innermost first."""
    lines, frame, calls_part = [], inspect.currentframe(), False
    while frame is not None:
        if frame.f_code.co_name == "run_embedded":
            lines.append(frame.f_locals["shown"])
        elif CONTEXTS in frame.f_globals and (frame.f_code.co_name == "routine" or is_part(frame)) and not calls_part:
            lines.append(frame.f_globals[CONTEXTS][source_line(frame, frame.f_lineno) - 1])
        calls_part, frame = is_part(frame), frame.f_back
    return list(filter(None, lines))


def diagnostic(error: Error | None, attribute: str) -> str:
    """An item of GET STACKED DIAGNOSTICS, or PG_CONTEXT if `error` is None."""
    if error is None:
        return "\n".join(call_stack())
    text = getattr(error, attribute, None) or ""
    return "\n".join([text, *call_stack()[1:]]) if attribute == "context" else text


class Protected:
    """Runs the body of a block with handlers. `txn` is None if the body runs no statement, so nothing needs undoing.

    Attributes:
        handler: the position of the handler that has caught `error`, or -1.
    """

    __slots__ = ("_contexts", "_handlers", "_host", "_mark", "_txn", "error", "handler")
    error: Error

    def __init__(
        self, host: RoutineHost, handlers: Sequence[nodes.Handler], contexts: Sequence[str], txn: Transaction | None
    ) -> None:
        self._host, self._handlers, self._contexts, self._txn = host, handlers, contexts, txn
        self.handler = -1

    def __enter__(self) -> Self:
        if self._txn is not None:
            self._mark = self._host.begin_subtransaction(self._txn)
        return self

    def __exit__(self, kind: object, problem: BaseException | None, traceback: TracebackType | None) -> bool:
        try:
            error = None if problem is None else self._host.caught(problem)  # before SET ROLE is undone
        finally:
            if self._txn is not None:
                self._host.end_subtransaction(self._txn, self._mark, undo=problem is not None)
        if error is None or traceback is None:
            return False
        for position, handler in enumerate(self._handlers):
            if any(matches(condition, error.sqlstate) for condition in handler.conditions):
                add_context(error, _context(traceback, self._contexts))
                self.handler, self.error = position, error.with_traceback(None)
                return True
        if error is not problem:
            raise error from None
        return False


def report(host: RoutineHost, node: nodes.Raise, context: str, *values: Typed) -> None:
    """Run RAISE. `values` are its arguments and then the values of its options."""
    texts = [None if value is None else kind.format(value) for value, kind in values]
    fields: dict[str, Any] = {}
    if node.pieces:
        shown = ["", *("<NULL>" if text is None else text for text in texts)]
        fields["message"] = "".join(text + piece for text, piece in zip(shown, node.pieces, strict=False))
    if node.condition is not None:
        fields["errcode"] = node.condition
    for (option, _), text in zip(node.options, texts[len(node.arguments) :], strict=True):
        if text is None:
            fail(sqlstate.NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null")
        if option in fields:
            fail(sqlstate.SYNTAX_ERROR, f"RAISE option already specified: {option.upper()}")
        fields[option] = text
    condition = fields.pop("errcode", None)
    state = "" if condition is None else condition if is_sqlstate(condition) else states_of(condition)[0]
    if node.level == "exception" and state in ("", sqlstate.SUCCESS):
        state = sqlstate.RAISE_EXCEPTION
    message = fields.pop("message", condition or state or sqlstate.SUCCESS)
    if node.level != "exception":
        host.notice(Notice(f"{node.level.upper()}: {message}", state, context=context, **fields))
        return
    error = raised_error(message, state, fields.get("detail"), fields.get("hint"))
    for subject in _SUBJECTS:
        setattr(error, subject, fields.get(subject))
    raise error


def checks_assertions(txn: Transaction) -> bool:
    """The setting ``plpgsql.check_asserts``."""
    settings = txn.given_values.settings
    return settings is None or settings.get("plpgsql.check_asserts") == "on"


def fail_assertion(message: Typed | None) -> NoReturn:
    """Raise the error of ASSERT."""
    is_given = message is not None and message[0] is not None
    fail(sqlstate.ASSERT_FAILURE, message[1].format(message[0]) if message and is_given else "assertion failed")
