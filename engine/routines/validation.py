"""The checks of a PL/pgSQL routine at CREATE and at its compilation."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from exdbsql.engine.query.bind_statement import bound_parts
from exdbsql.engine.query.binder.versions.version_check import mentions_versions
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.txn.routine_host import RoutineHost
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import is_ddl, parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Routine
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.parser import compilation_context
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.types.pseudo_types import TRIGGER, VOID, is_polymorphic, is_pseudo
from exdbsql.schema.types.sql_types import RECORD, SqlType

_OTHER_COMMANDS: Final = ("CLUSTER", "IMPORT", "LOAD", "MOVE", "REASSIGN", "SECURITY", "UNLISTEN", "ANALYSE")


def check_signature(routine: Routine, result: SqlType, arguments: Sequence[SqlType]) -> None:
    """Refuse the pseudo-types that PL/pgSQL has no values of."""
    for verb, allowed, types in (("return", (RECORD, VOID, TRIGGER), [result]), ("accept", (RECORD,), arguments)):
        for kind in types:
            if is_pseudo(kind) and kind not in allowed and not is_polymorphic(kind):
                raise NotSupportedError(f"PL/pgSQL functions cannot {verb} type {kind}")
    if result == TRIGGER and routine.arguments:
        hint = "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead."
        message, context = "trigger functions cannot have declared arguments", compilation_context(routine.name, 1)
        raise ProgrammingError(message, sqlstate=INVALID_DEFINITION, hint=hint, context=context)


def check_syntax(text: str) -> None:
    """Raise the syntax errors of an embedded statement. Any other error waits until it runs."""
    words = first_keywords(text, 4)
    try:
        if is_ddl(words):
            if "TABLE" not in words and "MATERIALIZED" not in words:  # with AS, the session parses these itself
                parse_ddl(text)
        elif not any(word in _OTHER_COMMANDS for word in words[:1]):
            deeply(lambda: parse_statement(text, in_routine=True))
    except Error as error:
        if error.sqlstate == sqlstate.SYNTAX_ERROR:
            raise


def check_row_versions(
    host: RoutineHost, routine: Routine, body: str, block: nodes.Block
) -> Callable[[nodes.Dynamic, str], None]:
    """Raise 0A000 if a body misuses ``xmin`` in a variable. The result checks again with the text of an EXECUTE."""
    checked: dict[int, str] = {}

    def check(texts: dict[int, str]) -> None:
        from exdbsql.engine.query.binder.versions.version_calls import check_block  # Few programs need it.

        check_block(host.names(), routine, block, texts, bound_parts)
        checked.update(texts)

    def check_command(node: nodes.Dynamic, text: str) -> None:
        # A check binds the whole body, which is too slow for each text of a loop.
        if id(node) not in checked and (is_reader or checked or mentions_versions(host.names().dictionary, text)):
            check({**checked, id(node): text})

    if is_reader := mentions_versions(host.names().dictionary, body):
        check({})
    return check_command


@contextmanager
def positions_in(statement: str, body: str) -> Iterator[None]:
    """Make the position of an error in a body refer to the statement that contains it, or else to an internal query."""
    try:
        yield
    except Error as error:
        if error.position is not None:
            quoted = body.replace("'", "''")
            if body in statement:
                error.position += statement.index(body)
            elif quoted in statement:
                error.position += statement.index(quoted) + body.count("'", 0, error.position)
            else:
                error.internal_query, error.internal_position, error.position = body, error.position, None
            error.statement = None if error.position is None else statement
        raise
