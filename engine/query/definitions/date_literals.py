"""Rewrites the date and time literals of a DDL statement to ISO 8601.

Expressions are stored and replicated as text, and each node and session binds that text again. A literal such as
``'3/4/2025'`` must keep the meaning that it had under the DateStyle of its author. Only binding tells which strings are
dates, so the statement is bound once on trial under a style that records what it reads.
"""

import re
from contextlib import suppress
from dataclasses import replace

from exdbsql.engine.ddl.alterations import single_steps, type_changes
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.query.binder.definitions import check_view
from exdbsql.engine.query.definitions.expression_checks import check_definitions
from exdbsql.engine.query.definitions.row_functions import change_function
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.schema.model.ddl_statements import AlterTable
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.sql_types import TEXT, TIME, TIMESTAMPTZ, array_of
from exdbsql.schema.values import date_style
from exdbsql.schema.values.array import Array

_TEXTS = array_of(TEXT)
_RANGES = re.compile(r"[\s{]*+[\[(][^,]*+,.*[\])][\s}]*+", re.DOTALL)
_BOUND = re.compile(r'[^\[\](){},"]+')


def with_iso_dates(text: str, dictionary: Dictionary) -> str:
    """`text`, a DDL statement over `dictionary`, with its dates read under the DateStyle in force.

    Raises:
        DataError: a literal is not valid under that style. Other errors are left to the execution of the statement.
    """
    trial: dict[Token, str] = {}
    taken: set[str] = set()
    arrays: dict[Token, Array] = {}

    def distinct(value: str) -> str:
        while value in taken:  # trailing spaces tell equal strings apart: one may be a date and another a text
            value += " "
        taken.add(value)
        return value

    for token in scan(text):
        if token.kind is TokenKind.STRING and _may_be_local_times(token.value):
            arrays[token] = map_array(_TEXTS.parse(token.value), distinct)
            trial[token] = _TEXTS.format(arrays[token])
        elif token.kind is TokenKind.STRING and _may_be_date(token.value):
            trial[token] = distinct(token.value)
    if not trial:
        return text
    spellings: dict[str, str] = {}
    style = replace(date_style.current.get(), spellings=spellings)
    try:
        deeply(lambda: style.run(bind_definitions, _with_strings(text, trial), dictionary))
    except Error as error:
        if error.sqlstate in (sqlstate.INVALID_DATETIME_FORMAT, sqlstate.DATETIME_FIELD_OVERFLOW):
            raise
    for token, array in arrays.items():
        if (spelled := map_array(array, lambda value: spellings.get(value, value))) != array:
            spellings[trial[token]] = _TEXTS.format(spelled)
    return _with_strings(text, {token: spellings[value] for token, value in trial.items() if value in spellings})


def may_have_styled_dates(text: str) -> bool:
    """Whether `with_iso_dates` might change a statement of this script."""
    return any(token.kind is TokenKind.STRING and _may_be_date(token.value) for token in scan(text))


def _may_be_local_times(value: str) -> bool:
    """Whether a string is an array of timestamps outside UTC, or an array of ranges with such dates."""
    try:
        if '"' in value and not _RANGES.fullmatch(value):
            ranges = [text for text in _TEXTS.parse(value).flat() if text and _RANGES.fullmatch(text)]
            if ranges:
                return any(map(_may_be_date, ranges))
        return date_style.current.get().zone is not None and bool(array_of(TIMESTAMPTZ).parse(value))
    except Error:
        return False


def _may_be_date(value: str) -> bool:
    """Whether a string is a date or time in some order, but not in ISO 8601, or depends on the time zone."""
    if _RANGES.fullmatch(value):
        return any(map(_may_be_date, _BOUND.findall(value)))
    spellings: dict[str, str] = {}
    for order in {"MDY", date_style.current.get().order}:
        for kind in (TIMESTAMPTZ, TIME):
            with suppress(DataError):
                date_style.DateStyle("ISO", order, spellings, date_style.current.get().zone).run(kind.parse, value)
                if kind is TIME and date_style.current.get().zone is not None:  # It may be a time with time zone.
                    return True
    return bool(spellings)


def _with_strings(text: str, values: dict[Token, str]) -> str:
    for token, value in reversed(values.items()):
        quoted = value.replace("'", "''")
        text = f"{text[: token.start]}'{quoted}'{text[token.end :]}"
    return text


def bind_definitions(text: str, before: Dictionary) -> None:
    """Bind the expressions and queries that a DDL text defines."""
    for statement in parse_ddl(text, before.all_types):
        for step, made in list(single_steps(before, statement)):
            check_definitions(before, made)
            for name in before.views.changed_keys(made.views):
                if (view := made.views.get(name)) is not None and before.views.get(name) != view:
                    check_view(view, made)
            for action in type_changes(step):
                if isinstance(step, AlterTable) and action.using:
                    parts = [(action.using, action.type)]
                    change_function(before.tables[step.name], Definitions(before, {}), parts, [action.name])
            before = made
