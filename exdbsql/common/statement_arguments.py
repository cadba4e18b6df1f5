"""Checks the SQL text and parameters that an application passes to a local or remote session."""

from typing import Any

from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.values.adaptation import adapt, no_sequence


def check_text(sql: object) -> None:
    """Raise InterfaceError unless the statement is a string."""
    if not isinstance(sql, str):
        raise InterfaceError(f"a statement must be a str, not {type(sql).__name__}")


def sendable(parameters: Any) -> Any:
    """Return the parameters as a list, a tuple, a dict or None."""
    if parameters is None or isinstance(parameters, (list, tuple, dict)):
        return parameters
    if isinstance(parameters, (str, bytes, set, frozenset)) or not hasattr(parameters, "__len__"):
        raise no_sequence(parameters)
    parameters = adapt(parameters)  # a Series has keys, but is a sequence
    return dict(parameters) if hasattr(parameters, "keys") else list(parameters)
