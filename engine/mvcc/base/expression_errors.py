"""Converts Python exceptions from stored expressions into SQL errors.

Indexes, CHECK constraints, generated columns and ALTER TABLE evaluate expressions while a log entry is applied. An SQL
error aborts the transaction on every node. Any other exception would stop every node.
"""

from collections.abc import Callable
from typing import Final

from exdbsql.schema.errors import DataError, Error, ProgrammingError
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.sqlstate import DATA_EXCEPTION

ROW_ERRORS: Final = (DataError, ProgrammingError, ArithmeticError, ValueError)
"""The errors of expressions, which must not be reported for a row that may be invisible."""


def is_local_failure(problem: Exception) -> bool:
    """Whether this node lacks memory, a module or a file descriptor. That says nothing about the row."""
    lacks_descriptor = isinstance(problem, OSError) and classify(problem) is Fault.NO_DESCRIPTOR
    return lacks_descriptor or isinstance(problem, MemoryError | ImportError)


def with_known_errors[Argument, Value](what: str, function: Callable[[Argument], Value]) -> Callable[[Argument], Value]:
    """`function`, with DataError 22000 in place of an exception of Python's.

    Args:
        what: what the expression belongs to, for the message.
        function: of one row.
    """

    def value_or_error(row: Argument) -> Value:
        try:
            return function(row)
        except Exception as problem:
            if isinstance(problem, Error) or is_local_failure(problem):
                raise
            message = f"{what} fails for a row: {problem}"
            raise DataError(message, sqlstate=DATA_EXCEPTION) from problem

    return value_or_error
