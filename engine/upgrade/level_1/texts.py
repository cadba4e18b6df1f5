"""The results that the functions of text and bytea had at level 1."""

import re
from typing import Any

from exdbsql.engine.query.catalog.directory import Trait, directory_of
from exdbsql.engine.query.functions.c_locale import under_c_locale, under_icu
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library import byte_values, text_values
from exdbsql.engine.query.runtime.text import character
from exdbsql.engine.query.semantics.collation_derivation import with_collation
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.errors import DataError
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS, ICU_SUFFIX
from exdbsql.schema.types.sql_types import INTEGER
from exdbsql.schema.values.single_bytes import char_to_integer


@LEVEL_1.replaces(under_c_locale)
@LEVEL_1.replaces(under_icu)
def _under_any_locale(_: AnyFunction, call: Call, *rule: str) -> Call:
    return call


@LEVEL_1.replaces(with_collation)
def _with_collation(current: AnyFunction, context: StatementContext, arg: Expr, name: str) -> Any:
    """A code point collation counts only if it can override an ICU one. Otherwise DISTINCT and GROUP BY ignore it."""
    known = context.dictionary
    collated = list(directory_of(known).get(Trait.COLLATED, ()))
    texts = name, context.text, *(view.query for view in filter(None, map(known.views.get, collated)))
    columns = (column for table in filter(None, map(known.tables.get, collated)) for column in table.columns)
    counts = (
        known.collations
        or any(getattr(known.types.get(one), "collation", None) for one in collated)
        or any(ICU_SUFFIX in text for text in texts)
        or any(column.collation not in (None, *CODE_POINT_COLLATIONS) for column in columns)
    )
    return current(context, arg, name) if counts else arg


@LEVEL_1.replaces(byte_values.encode)
def _encode(current: AnyFunction, data: bytes, form: str) -> str:
    text: str = current(data, form)
    return text.removesuffix("\n") if form.lower() == "base64" else text


@LEVEL_1.replaces(byte_values.convert_to)
def _convert_to(_: AnyFunction, text: str, name: str) -> bytes:
    try:
        return text.encode(name)
    except LookupError, UnicodeError:
        raise DataError(f'cannot convert to encoding "{name}"', sqlstate="22P05") from None


@LEVEL_1.replaces(byte_values.convert_from)
def _convert_from(_: AnyFunction, data: bytes, name: str) -> str:
    try:
        return data.decode(name)
    except LookupError, UnicodeError:
        raise DataError(f'invalid byte sequence for encoding "{name}"', sqlstate="22021") from None


@LEVEL_1.replaces(character)
def _character(current: AnyFunction, code: int) -> Any:
    return chr(code) if 0xD800 <= code < 0xE000 else current(code)


@LEVEL_1.replaces(text_values.unistr)
def _unistr(current: AnyFunction, text: str) -> str:
    """U+0000 is accepted, and surrogates stay apart."""

    def decoded(found: re.Match[str]) -> Any:
        code = int(next(filter(None, found.groups()), "1"), 16)
        return chr(code) if code == 0 or 0xD800 <= code < 0xE000 else current(found[0])

    return text_values.UNICODE_ESCAPE.sub(decoded, text)


@LEVEL_1.replaces(text_values.format_width)
def _format_width(_: AnyFunction, value: Any) -> int:
    return int(value)


@LEVEL_1.replaces(char_to_integer)
def _char_to_integer(_: AnyFunction, text: str) -> Any:
    return INTEGER.parse(text)
