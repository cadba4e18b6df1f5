"""What earlier releases made of a start-up schema that SQL now refuses.

Such a schema creates no new database, but the application of an existing one still passes it at every start. The
functions take the caller's way to run the script, because that needs a session.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.statements import StatementText, first_keywords
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.versioning.overrides import fallbacks, former_rules, overriding

_OBJECTS: Final = "TABLE LOCAL REPLICATED DISTRIBUTED INDEX UNIQUE SEQUENCE TYPE DOMAIN VIEW EXTENSION"
_ADDITIONS: Final = frozenset(("CREATE", word) for word in _OBJECTS.split())
"""The statements that all earlier releases read with `parse_ddl`, and that name no role."""


def was_always_refused(
    text: str, statements: Iterable[StatementText], refusal: Error, run: Callable[[], object]
) -> bool:
    """Whether it is certain that no earlier release accepted a script. A doubt only delays the error.

    Those releases only parsed plain DDL, and skipped INCLUDE. They ran other scripts in a session, where only a syntax
    error is independent of results that have been corrected since.
    """
    is_syntax = refusal.sqlstate == sqlstate.SYNTAX_ERROR
    if not is_syntax and (refusal.sqlstate == sqlstate.FEATURE_NOT_SUPPORTED or not _only_adds(text, statements)):
        return False
    for rules in fallbacks():  # Any overrides switch off the refusals that stored text is spared.
        with overriding(rules):
            parsing = _state_after(lambda: _parsed(text))
            if parsing is None or (_state_after(run) if is_syntax else parsing) != refusal.sqlstate:
                return False
    return True


def former_reading(text: str, run_past_errors: Callable[[], Dictionary]) -> Dictionary:
    """Approximate the former definitions of a refused script, for the application. No database gets the result."""
    with former_rules():
        with suppress(Error):
            return _parsed(text)
        with suppress(Error):
            return run_past_errors()
    return new_dictionary()


def _parsed(text: str) -> Dictionary:
    return new_dictionary().with_all(parse_ddl(text))


def _only_adds(text: str, statements: Iterable[StatementText]) -> bool:
    with suppress(Error):
        return "include" not in text.lower() and all(first_keywords(one.text) in _ADDITIONS for one in statements)
    return False


def _state_after(read: Callable[[], object]) -> str | None:
    try:
        read()
    except Error as error:
        return error.sqlstate
    return None
