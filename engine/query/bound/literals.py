"""Rewrites the strings of a DDL statement whose values depend on the session of its author.

Dates and times get the form of ISO 8601, and the names of objects get a cast such as ``::regclass``. Only the binder
knows the type of a string, so the definitions of a statement that has a candidate are bound on trial.
"""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from contextvars import Context
from dataclasses import replace
from datetime import UTC
from functools import partial
from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.schema import sqlstate
from exdbsql.schema.changes.uses import new_texts
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.ddl.resolution import resolved_ddl
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, quote_text, split_identifiers
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.triggers import Trigger
from exdbsql.schema.types.sql_types import TEXT, TIME, TIMESTAMPTZ, SqlType, array_of
from exdbsql.schema.values import date_style
from exdbsql.schema.values.array_text import parse_array
from exdbsql.schema.versioning.startup import in_startup_schema

_ELEMENT: Final = re.compile(r'[^\[\](){},"\\]+')


def with_iso_dates(text: str, dictionary: Dictionary) -> str:
    """`text`, a DDL statement with stored names, with its dates read under the DateStyle and the time zone in force.

    Raises:
        DataError: a date is not valid under that style. Other errors are left to the execution of the statement.
    """
    tokens, style = list(scan(text)), date_style.current.get()
    if not in_startup_schema() and any(one.is_word("function", "procedure", "trigger") for one in tokens[:5]):
        style = replace(style, zone=style.zone or UTC)  # Code is bound in the zone of its caller.
    trial = _marked(one for one in tokens if one.kind is TokenKind.STRING and _may_be_date(one.value, style))
    if not trial:
        return text
    spellings: dict[str, str] = {}
    try:
        kinds = replace(style, spellings=spellings).run(
            _string_types, _with_strings(text, trial), dictionary, not in_startup_schema()
        )
    except Error as error:
        if error.sqlstate in (sqlstate.INVALID_DATETIME_FORMAT, sqlstate.DATETIME_FIELD_OVERFLOW):
            raise
        kinds = {}
    for value in trial.values():
        if value in kinds and (value in spellings or kinds[value].is_array or not in_startup_schema()):
            spellings.pop(value, None)  # An element of another string may be equal to it.
            spellings |= _spelling(value, kinds[value], style)
    return _with_strings(text, {token: spellings[value] for token, value in trial.items() if value in spellings})


def _spelling(text: str, kind: SqlType, style: date_style.DateStyle) -> dict[str, str]:
    """The new text of a value, if it has a date that needs one."""
    found: dict[str, str] = {}
    with suppress(Error):  # The names of objects need a session.
        value, texts = replace(style, spellings=found).run(kind.parse, text), array_of(TEXT)
        if found and (kind.element or kind).is_composite:
            found[text] = date_style.DEFAULT.run(kind.format, value)
        elif found and kind.is_array:
            found[text] = texts.format(map_array(texts.parse(text), lambda one: found.get(one, one)))
    return {text: found[text]} if text in found else {}


def may_have_styled_dates(text: str) -> bool:
    """Whether `with_iso_dates` might change a statement of this script."""
    return any(one.kind is TokenKind.STRING and _may_be_date(one.value, date_style.current.get()) for one in scan(text))


def _may_be_date(value: str, style: date_style.DateStyle) -> bool:
    """Whether a string has a date or time in some order, but not in ISO 8601, or depends on the time zone."""
    if value.lstrip().startswith(("{", "[", "(")):
        return any(_may_be_date(one, style) for one in _ELEMENT.findall(value))
    spellings: dict[str, str] = {}
    for order in {"MDY", style.order}:
        for kind in (TIMESTAMPTZ, TIME):
            with suppress(DataError):
                date_style.DateStyle("ISO", order, spellings, style.zone).run(kind.parse, value)
                if kind is TIME and style.zone is not None:  # It may be a time with time zone.
                    return True
    return bool(spellings)


def with_name_casts(text: str, names: Names) -> str:
    """`text`, a DDL statement, with casts for the strings that name objects. Errors are left to its execution."""
    quoted = text.replace("''", "\0").split("'")[1:-1]  # This is cheaper than the tokens.
    tokens = list(scan(text)) if any(_names_object(one.replace("\0", "'"), names) for one in quoted) else []
    candidates = (
        token
        for before, token, after in zip(tokens, tokens[2:], [*tokens[3:], *tokens[:1]], strict=False)
        if token.kind is TokenKind.STRING
        and not (after.is_symbol("::") or after.is_word("as") or before.is_word("nextval"))
        and _names_object(token.value, names)
    )
    trial = {token: token.value + " " * number for number, token in enumerate(candidates, 1)}
    with suppress(Error):
        kinds = _string_types(resolved_ddl(_with_strings(text, trial), names)[0], names.dictionary) if trial else {}
        found = ((token.end, kinds.get(value, TEXT)) for token, value in trial.items())
        return replaced(
            text, {(at, at): f"::{kind.name} " for at, kind in found if (kind.element or kind).is_oid_alias}
        )
    return text


def _names_object(value: str, names: Names) -> bool:
    if value.startswith("{"):
        with suppress(Error):
            return any(_names_object(one, names) for one in parse_array(value, str).flat() if one)
    if len(value) > 3 * MAX_NAME_BYTES:
        return False
    if "(" in value and value.endswith(")"):
        return _names_object(value.partition("(")[0], names)
    parts = Context().run(split_identifiers, value)  # The truncation of an arbitrary string deserves no notice.
    try:
        if names.is_relation(names.relation(parts)) or names.type(parts) in names.dictionary.types:
            return True
        return bool(names.routines(parts)) or names.has_schema(".".join(parts))
    except Error:
        return False


def _marked(tokens: Iterable[Token]) -> dict[Token, str]:
    """A distinct value for each string. Trailing spaces tell equal ones apart, because their types may differ."""
    found: dict[str, Token] = {}
    for token in tokens:
        value = token.value
        while value in found:
            value += " "
        found[value] = token
    return {token: value for value, token in found.items()}


def _with_strings(text: str, values: Mapping[Token, str]) -> str:
    return replaced(text, {(token.start, token.end): quote_text(value) for token, value in values.items()})


def _string_types(text: str, dictionary: Dictionary, with_code: bool = True) -> dict[str, SqlType]:
    """The type of each string in the new definitions of a statement."""
    kinds: dict[str, SqlType] = {}
    for statement in parse_ddl(text, dictionary.all_types):
        for stored, seen in new_texts(statement, dictionary):
            if with_code or not isinstance(stored.owner, Routine | Trigger):
                bound = deeply(partial(BoundDefinition, stored, seen))
                if bound.error is not None:
                    raise bound.error
                kinds |= {bound.token(start).value: kind for start, kind in bound.log.constants.items()}
    return kinds
