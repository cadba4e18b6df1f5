"""The exception hierarchy.

Every layer raises these classes. Applications import them from ``exdbsql``.

::

    Exception
    ├── Warning
    └── Error                               has code, sqlstate, retryable, detail, hint, position
        ├── InterfaceError                  the driver was used wrongly (a closed cursor, a missing parameter)
        └── DatabaseError
            ├── DataError                   a value does not fit (overflow, bad text, division by zero)
            ├── IntegrityError              a constraint would be broken
            ├── InternalError               a bug in exdbsql
            ├── ProgrammingError            the statement is wrong (syntax, unknown names)
            ├── NotSupportedError           a feature that exdbsql does not have (0A000)
            └── OperationalError            caused by the state of the database
                ├── ConflictError           87   another transaction changed the same rows first
                ├── CommitOutcomeUnknownError    whether the commit took effect cannot be known yet
                └── ClusterError            900
                    ├── NotClusterError         901
                    ├── InvalidParameterError   902
                    ├── ClusterStoppedError     903
                    ├── ProtocolError           904
                    ├── NoQuorumError           905
                    ├── BusyError               906
                    ├── IncompatibleModeError   907
                    ├── SyncError               908
                    ├── DuplicateNodeIdError    910
                    └── DdlNotSupportedError    911

The first two levels follow PEP 249. The numbers are the values of `Error.code` (docs/reference/python-api.md).
"""

import builtins
import re
from collections.abc import Callable
from functools import cached_property
from typing import Any, ClassVar, Final, TypedDict, Unpack

from exdbsql.schema import sqlstate as states

STORED_PREFIX: Final = re.compile(r"\x01([^\x01]{0,63})\x01([^\x01]{0,63})\x01")
"""The database and schema in a stored name (:mod:`exdbsql.schema.lexer.stored_names`). Errors omit them."""

Hint = str | Callable[[], str | None] | None
"""A function stands for a hint that is costly to find. It runs only if someone reads the hint."""


class Warning(builtins.Warning):  # PEP 249 fixes the name
    """A condition that does not stop the statement, such as a requested truncation."""


class ErrorDetails(TypedDict, total=False):
    """The optional keyword arguments of :class:`Error`."""

    sqlstate: str | None
    detail: str | None
    context: str | None
    hint: Hint
    position: int | None
    statement: str | None
    file: str | None
    retryable: bool | None


class Error(Exception):
    """Base of all errors of exdbsql.

    Attributes:
        message: one sentence that names the problem and the object.
        sqlstate: five characters, PostgreSQL's codes (see :mod:`exdbsql.schema.sqlstate`).
        code: the numeric error code (docs/reference/python-api.md), or 0 if the error has none.
        retryable: whether running the same transaction again may succeed.
        detail: further facts, such as the key or the ranks, or None.
        context: where in the data it was found (a line of COPY), or None.
        hint: a suggested correction, or None.
        position: offset in characters, from 0, into the text of the statement, or None.
        statement: the text that `position` points into, or None.
        file: the file that the text came from, or None.
        schema, table, column, constraint, datatype: the objects that the error is about, or None.
        internal_query, internal_position: like `statement` and `position`, for a statement of a routine.
        is_raised: whether a routine has raised it with RAISE. Its SQLSTATE then says nothing about the session.
    """

    schema: str | None = None
    table: str | None = None
    column: str | None = None
    constraint: str | None = None
    datatype: str | None = None
    internal_query: str | None = None
    internal_position: int | None = None
    is_raised = False

    default_sqlstate: ClassVar[str] = states.INTERNAL_ERROR
    code: ClassVar[int] = 0
    default_retryable: ClassVar[bool] = False
    _table_ids: tuple[int, ...] = ()
    """For lock waits: the tables of a statement that could not be planned."""

    def __init__(self, message: str, **details: Unpack[ErrorDetails]) -> None:
        message, detail, hint = STORED_PREFIX.sub("", message), details.get("detail"), details.get("hint")
        super().__init__(message)
        retryable = details.get("retryable")
        self.message = message
        self.sqlstate = details.get("sqlstate") or self.default_sqlstate
        self.retryable = self.default_retryable if retryable is None else retryable
        self.detail = detail and STORED_PREFIX.sub("", detail)
        self.context = details.get("context")
        if callable(hint):
            self._find_hint = hint
        else:
            self.hint = hint and STORED_PREFIX.sub("", hint)
        self.position = details.get("position")
        self.statement = details.get("statement")
        self.file = details.get("file")

    @cached_property
    def hint(self) -> str | None:
        """A suggested correction, or None."""
        hint = self._find_hint()
        return hint and STORED_PREFIX.sub("", hint)

    def __reduce__(self) -> tuple[Any, ...]:
        state = {**vars(self), "hint": self.hint}
        state.pop("_find_hint", None)  # It may not be picklable.
        return type(self), self.args, state

    @property
    def line_and_column(self) -> tuple[int, int] | None:
        """The line and column of `position`, counted from 1. None if the text or the position is unknown."""
        if self.position is None or self.statement is None:
            return None
        before = self.statement[: self.position]
        return before.count("\n") + 1, len(before) - (before.rfind("\n") + 1) + 1

    def __str__(self) -> str:
        """The message, with file, line and column before it and detail, hint and context below it where they are known."""
        where = ""
        if self.file is not None:
            at = self.line_and_column
            where = f"{self.file}:{at[0]}:{at[1]}: " if at else f"{self.file}: "
        lines = [where + self.message]
        if self.detail:
            lines.append(f"DETAIL: {self.detail}")
        if self.hint:
            lines.append(f"HINT: {self.hint}")
        if self.context:
            lines.append(f"CONTEXT: {self.context}")
        return "\n".join(lines)


class InterfaceError(Error):
    """The driver's interface was used wrongly."""

    default_sqlstate = "08000"


class DatabaseError(Error):
    """Base of the errors that come from the database."""


class DataError(DatabaseError):
    """A value is invalid: out of range, malformed text or division by zero."""

    default_sqlstate = "22000"


class OperationalError(DatabaseError):
    """An operation failed because of resources, a connection, a conflict or the state of the cluster."""

    default_sqlstate = "58000"


class IntegrityError(DatabaseError):
    """A constraint was violated. The error names the constraint and the key."""

    default_sqlstate = "23000"

    def __init__(
        self,
        message: str,
        *,
        table: str | None = None,
        constraint: str | None = None,
        **details: Unpack[ErrorDetails],
    ) -> None:
        super().__init__(message, **details)
        self.table = table
        self.constraint = constraint


class InternalError(DatabaseError):
    """A bug of exdbsql: an invariant does not hold."""

    default_sqlstate = states.INTERNAL_ERROR


class ProgrammingError(DatabaseError):
    """The statement is invalid: a syntax error, an unknown name or the wrong number of parameters."""

    default_sqlstate = "42000"


class NotSupportedError(DatabaseError):
    """A feature that exdbsql does not have; the message names it."""

    default_sqlstate = states.FEATURE_NOT_SUPPORTED


class ConflictError(OperationalError):
    """Another transaction changed the same rows first; try the transaction again.

    Attributes:
        table: name of the table, or None.
        key: the key as text, or None.
        winner: id of the node whose transaction won, or None where there is no cluster.
    """

    code = 87
    default_sqlstate = states.SERIALIZATION_FAILURE
    default_retryable = True

    def __init__(
        self,
        message: str,
        *,
        table: str | None = None,
        key: str | None = None,
        winner: int | None = None,
        **details: Unpack[ErrorDetails],
    ) -> None:
        super().__init__(message, **details)
        self.table = table
        self.key = key
        self.winner = winner


class CommitOutcomeUnknownError(OperationalError):
    """The outcome of the commit is unknown. Call ``con.transaction_status(transaction_id)`` later.

    Attributes:
        transaction_id: names the transaction on every node.
    """

    default_sqlstate = states.TRANSACTION_RESOLUTION_UNKNOWN

    def __init__(
        self, message: str, *, transaction_id: str, detail: str | None = None, hint: str | None = None
    ) -> None:
        super().__init__(message, detail=detail, hint=hint)
        self.transaction_id = transaction_id


class ClusterError(OperationalError):
    """Base of the cluster's errors."""

    code = 900
    default_sqlstate = states.OBJECT_NOT_IN_PREREQUISITE_STATE


class NotClusterError(ClusterError):
    """A cluster operation was called on a database that is not attached to a cluster."""

    code = 901


class InvalidParameterError(ClusterError):
    """A cluster parameter is invalid. The message names the parameter and the reason."""

    code = 902
    default_sqlstate = states.INVALID_PARAMETER_VALUE


class ClusterStoppedError(ClusterError):
    """The cluster runtime has stopped."""

    code = 903
    default_sqlstate = states.ADMIN_SHUTDOWN


class ProtocolError(ClusterError):
    """A peer violated the protocol, or encoded data is malformed."""

    code = 904
    default_sqlstate = states.PROTOCOL_VIOLATION


class NoQuorumError(ClusterError):
    """The node has no quorum. The message gives the reachable rank, the total rank and the missing members."""

    code = 905
    default_sqlstate = states.CANNOT_CONNECT_NOW
    default_retryable = True


class BusyError(ClusterError):
    """The node cannot stop while write transactions are open."""

    code = 906
    default_sqlstate = states.OBJECT_IN_USE
    default_retryable = True


class IncompatibleModeError(ClusterError):
    """The nodes' modes differ."""

    code = 907


class SyncError(ClusterError):
    """Synchronisation of a joining node failed."""

    code = 908
    default_retryable = True


class DuplicateNodeIdError(ClusterError):
    """Another node already uses this node ID."""

    code = 910
    default_sqlstate = states.DUPLICATE_OBJECT


class DdlNotSupportedError(ClusterError):
    """The DDL statement is not supported in a cluster."""

    code = 911
    default_sqlstate = states.FEATURE_NOT_SUPPORTED


_RAISED_CLASSES: Final[dict[str, type[DatabaseError]]] = {
    "0A": NotSupportedError,
    "22": DataError,
    "23": IntegrityError,
    "XX": InternalError,
    **dict.fromkeys(("20", "21", "26", "34", "3D", "3F", "42", "44", "P0"), ProgrammingError),
    **dict.fromkeys(("08", "25", "28", "2D", "40", "53", "54", "55", "57", "58"), OperationalError),
}


def raised_error(message: str, sqlstate: str, detail: str | None = None, hint: str | None = None) -> Error:
    """The error of RAISE. It has a class of PEP 249, and none of those that make a node retry or a driver reconnect."""
    error = _RAISED_CLASSES.get(sqlstate[:2], DatabaseError)(message, sqlstate=sqlstate, detail=detail, hint=hint)
    error.is_raised = True
    error.retryable = sqlstate in (states.SERIALIZATION_FAILURE, states.DEADLOCK_DETECTED)
    return error


def invalid_argument(message: str, *, detail: str | None = None, hint: Hint = None) -> DataError:
    """The error 22023, for an argument that a function does not accept."""
    return DataError(message, sqlstate=states.INVALID_PARAMETER_VALUE, detail=detail, hint=hint)


def subscript_error(message: str, *, detail: str | None = None, hint: Hint = None) -> DataError:
    """The error 2202E, for wrong subscripts or dimensions of an array."""
    return DataError(message, sqlstate=states.ARRAY_SUBSCRIPT_ERROR, detail=detail, hint=hint)


def beyond_range(message: str, *, detail: str | None = None, hint: Hint = None) -> DataError:
    """The error 22003, for a number that is out of range."""
    return DataError(message, sqlstate=states.NUMERIC_VALUE_OUT_OF_RANGE, detail=detail, hint=hint)


def value_too_large(message: str, *, detail: str | None = None, hint: Hint = None) -> DataError:
    """The error 54000, for a value that exceeds a limit of the implementation."""
    return DataError(message, sqlstate=states.PROGRAM_LIMIT_EXCEEDED, detail=detail, hint=hint)


def invalid_option(message: str, *, detail: str | None = None, hint: Hint = None) -> ProgrammingError:
    """The error 22023, for a wrong option or setting in a statement."""
    return ProgrammingError(message, sqlstate=states.INVALID_PARAMETER_VALUE, detail=detail, hint=hint)


def invalid_table(message: str, *, detail: str | None = None, hint: Hint = None) -> ProgrammingError:
    """The error 42P16, for a wrong definition of a table."""
    return ProgrammingError(message, sqlstate=states.INVALID_TABLE_DEFINITION, detail=detail, hint=hint)


def invalid_object(message: str, *, detail: str | None = None, hint: Hint = None) -> ProgrammingError:
    """The error 42P17, for a wrong definition of another object."""
    return ProgrammingError(message, sqlstate=states.INVALID_OBJECT_DEFINITION, detail=detail, hint=hint)
