"""The errors for an object that is missing, of another kind or in use.

`known` has the names for a "did you mean" hint, which is computed only if someone reads it.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean

_USE_CASCADE: Final = "Use DROP ... CASCADE to drop the dependent objects too."


def undefined_relation(name: str, known: Iterable[str] = ()) -> ProgrammingError:
    """The error 42P01."""
    message = f'relation "{name}" does not exist'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_TABLE, hint=partial(did_you_mean, name, known))


def undefined_column(name: str, relation: str, known: Iterable[str] = ()) -> ProgrammingError:
    """The error 42703."""
    message = f'column "{name}" of relation "{relation}" does not exist'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN, hint=partial(did_you_mean, name, known))


def undefined_type(name: str, known: Iterable[str] = ()) -> ProgrammingError:
    """The error 42704."""
    message = f'type "{name}" does not exist'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint=partial(did_you_mean, name, known))


def duplicate_column(name: str, relation: str) -> ProgrammingError:
    """The error 42701."""
    message = f'column "{name}" of relation "{relation}" already exists'
    return ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_COLUMN)


def wrong_kind(name: str, expected: str, hint: str | None = None) -> ProgrammingError:
    """The error 42809. `expected` has its article."""
    return ProgrammingError(f'"{name}" is not {expected}', sqlstate=sqlstate.WRONG_OBJECT_TYPE, hint=hint)


def in_use(dropped: str | None, lines: Iterable[str], hint: str | None = _USE_CASCADE) -> ProgrammingError:
    """The error 2BP01 for an object that others depend on. None stands for several objects."""
    what, pronoun = ("desired object(s)", "them") if dropped is None else (dropped, "it")
    message, detail = f"cannot drop {what} because other objects depend on {pronoun}", "\n".join(lines)
    return ProgrammingError(message, sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST, detail=detail, hint=hint)


def required_by(dropped: str, owner: str, hint: str | None = None) -> ProgrammingError:
    """The error 2BP01 for a part of another object."""
    message = f"cannot drop {dropped} because {owner} requires it"
    return ProgrammingError(message, sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST, hint=hint)
