"""Adds a cast to the untyped literals of a DDL statement that are read as regclass or regtype.

A constant with such a cast is stored with the stored name of its object, and follows renames. Only binding tells the
type of a literal, so the statement is bound once on trial, as in :mod:`.date_literals`.
"""

from collections.abc import Iterator
from contextlib import suppress
from contextvars import Context
from functools import partial

from exdbsql.engine.query.definitions.date_literals import bind_definitions
from exdbsql.engine.query.definitions.routine_resolution import check_defaults
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics.name_input import read_constants
from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.ddl.resolution import resolved_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, quote_text, split_identifiers
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_texts import texts_of
from exdbsql.schema.values.array_text import parse_array


def with_name_casts(text: str, names: Names) -> str:
    """`text`, a DDL statement, with these casts. Errors are left to its execution."""
    # Trailing spaces tell equal strings apart.
    trial = {token: token.value + " " * number for number, token in enumerate(_candidates(text, names), 1)}
    if not trial:
        return text
    marked = replaced(text, {(token.start, token.end): quote_text(value) for token, value in trial.items()})
    kinds: dict[str, str] = {}
    former = read_constants.set(kinds)
    try:
        with suppress(Error):
            deeply(partial(_bind, resolved_ddl(marked, names)[0], names.dictionary))
    finally:
        read_constants.reset(former)
    return replaced(text, {(one.end, one.end): f"::{kinds[value]} " for one, value in trial.items() if value in kinds})


def _bind(text: str, before: Dictionary) -> None:
    bind_definitions(text, before)
    made = before.with_all(parse_ddl(text, before.all_types))
    for part, _, _, new in changed_entries(parts_of(before), parts_of(made)):
        if new is not None and part in ("routines", "triggers"):
            for stored in texts_of(part, new):
                resolver().called_routines(stored, made)
            for routine in new if part == "routines" else ():
                check_defaults(routine, made)


def _candidates(text: str, names: Names) -> Iterator[Token]:
    """The strings without a cast that name a relation or a user-defined type."""
    quoted = text.replace("''", "\0").split("'")[1:-1]  # This is cheaper than the tokens.
    tokens = list(scan(text)) if any(_names_object(one.replace("\0", "'"), names) for one in quoted) else []
    for at, token in enumerate(tokens):
        if token.kind is not TokenKind.STRING or at < 2:
            continue
        has_cast = any(one.is_symbol("::") or one.is_word("as") for one in tokens[at + 1 : at + 2])
        if not (has_cast or tokens[at - 2].is_word("nextval")) and _names_object(token.value, names):
            yield token


def _names_object(value: str, names: Names) -> bool:
    if value.startswith("{"):
        with suppress(Error):
            return any(_names_object(one, names) for one in parse_array(value, str).flat() if one)
    if len(value) > 3 * MAX_NAME_BYTES:
        return False
    parts = Context().run(split_identifiers, value)  # The truncation of an arbitrary string deserves no notice.
    try:
        return names.is_relation(names.relation(parts)) or names.type(parts) in names.dictionary.types
    except Error:
        return False
