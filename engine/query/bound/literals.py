"""Fixes the values of the strings in a new definition that depend on the session of its author.

Dates and times get the form of ISO 8601. The names of objects become stored names with a cast such as ``::regclass``.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from contextvars import Context
from dataclasses import replace
from datetime import UTC
from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.functions.relative_dates import stays_relative
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.resolution import resolved_expression
from exdbsql.schema.errors import DataError, Error
from exdbsql.schema.lexer.identifiers import MAX_NAME_BYTES, quote_text, split_identifiers
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS, SEARCH_TYPES, from_folder
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.text.references import Edits
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.spans import Span
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import TEXT, TIME, TIMESTAMPTZ, SqlType, array_of
from exdbsql.schema.values import date_style
from exdbsql.schema.values.array_text import parse_array
from exdbsql.schema.values.input_clock import is_relative

_ELEMENT: Final = re.compile(r'[^\[\](){},"\\]+')
_DATE_PART: Final = re.compile(r"\d|epoch|allballs|infinity", re.IGNORECASE)
"""Every fixed date or time has one. Parsing another word would read the time zone database to look it up."""


def may_depend_on_session(new: StoredText, author: Names) -> bool:
    """Whether a text has a string that would need an edit under some type."""
    strings = (one.value for one in scan(new.text) if one.kind is TokenKind.STRING)
    return any(_may_be_date(one, _style_for(new)) or _names_object(one, author) for one in strings)


def name_edits(bound: BoundDefinition, author: Names) -> Edits:
    """The constant for each string that names an object."""
    marked = marked_names(bound)
    return {
        (start, end): resolved_expression(f"{bound.text[start:end]}::{kind.name} ", author)
        for node, kind, (start, end) in _typed_strings(bound)
        if ((kind.element or kind).is_oid_alias or kind.name in SEARCH_TYPES)
        and start not in marked
        and _names_object(node.value, author)
        if kind.name not in SEARCH_TYPES or from_folder("user_name")(SEARCH_TYPES[kind.name], node.value)
    }


def marked_names(bound: BoundDefinition) -> set[int]:
    """The offsets of the strings whose syntax tells their type. `resolved_ddl` has resolved those that are names."""
    marked = {one.operand.start for one in bound.all(syntax.Cast)}
    return marked.union(arg.start for one in bound.all(syntax.Call) if one.name == "nextval" for arg in one.args)


def date_edits(bound: BoundDefinition) -> Edits:
    """The ISO spelling of each string with dates that needs one. Raises DataError if the binder could not read one."""
    if bound.error and bound.error.sqlstate in (sqlstate.INVALID_DATETIME_FORMAT, sqlstate.DATETIME_FIELD_OVERFLOW):
        raise bound.error
    style = _style_for(bound.stored)
    return {
        span: quote_text(spelling)
        for node, kind, span in _typed_strings(bound)
        if _may_be_date(node.value, style) and not _follows_clock(bound.stored, node.value)
        if (spelling := _iso_spelling(node.value, kind, style))
    }


def _follows_clock(new: StoredText, text: str) -> bool:
    """Whether a constant such as ``'now'`` stays as written."""
    is_whole_default = isinstance(new.owner, Table | Domain) and new.text.strip("()") == quote_text(text)
    return stays_relative(text) is not None and not is_whole_default and new.place not in ("index", "generated")


def with_iso_dates(new: StoredText, dictionary: Dictionary) -> str:
    """A text with stored names after `date_edits`."""
    bound = BoundDefinition(new, dictionary, Author(Names(dictionary, STORED_PATH)))
    return bound.edited(date_edits(bound))


def _typed_strings(bound: BoundDefinition) -> Iterator[tuple[syntax.String, SqlType, Span]]:
    for node in bound.all(syntax.String):
        if node.start in bound.log.constants:
            yield node, bound.log.constants[node.start], (node.start, bound.token(node.start).end)


def _style_for(new: StoredText) -> date_style.DateStyle:
    """Code is bound in the zone of its caller, so its constants need an offset even in UTC."""
    style = date_style.current.get()
    return replace(style, zone=style.zone or UTC) if isinstance(new.owner, Routine | Trigger) else style


def _iso_spelling(text: str, kind: SqlType, style: date_style.DateStyle) -> str | None:
    """The new text of a value, if it has a date that needs one."""
    found: dict[str, str] = {}
    with suppress(Error):  # The names of objects need a session.
        value, texts = replace(style, spellings=found).run(kind.parse, text), array_of(TEXT)
        if found and ((kind.element or kind).is_composite or is_relative(text)):
            return date_style.DEFAULT.run(kind.format, value)
        if found and kind.is_array:
            return texts.format(map_array(texts.parse(text), lambda one: found.get(one, one)))
    return found.get(text)


def _may_be_date(value: str, style: date_style.DateStyle) -> bool:
    """Whether a string has a date or time in some order, but not in ISO 8601, or depends on the time zone."""
    if is_relative(value):
        return True
    if value.lstrip().startswith(("{", "[", "(")):
        return any(_may_be_date(one, style) for one in _ELEMENT.findall(value))
    if not _DATE_PART.search(value):
        return False
    spellings: dict[str, str] = {}
    for order in {"MDY", style.order}:
        for kind in (TIMESTAMPTZ, TIME):
            with suppress(DataError):
                date_style.DateStyle("ISO", order, spellings, style.zone).run(kind.parse, value)
                if kind is TIME and style.zone is not None:  # It may be a time with time zone.
                    return True
    return bool(spellings)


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
        if any(
            own and names.entry(part, parts) in own
            for part in SEARCH_PARTS.values()
            for own in [getattr(names.dictionary, part)]
        ):
            return True
        return bool(names.routines(parts)) or names.has_schema(".".join(parts))
    except Error:
        return False
