"""Signatures of the string and binary string functions that `library` implements."""

from typing import Final

from exdbsql.engine.query.functions.signatures import Function, FunctionList, Poly
from exdbsql.engine.query.library import byte_values as b
from exdbsql.engine.query.library import datetime_reading
from exdbsql.engine.query.library import formatting as f
from exdbsql.engine.query.library import regex_values as r
from exdbsql.engine.query.library import similar_patterns as s
from exdbsql.engine.query.library import text_values as t
from exdbsql.engine.query.library.number_patterns import number_to_char, real_to_char
from exdbsql.engine.query.library.number_reading import to_number
from exdbsql.engine.query.runtime.text import substring
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BOOLEAN,
    BYTEA,
    DATE,
    DOUBLE,
    INTEGER,
    INTERVAL,
    NUMERIC,
    REAL,
    TEXT,
    TIMESTAMP,
    TIMESTAMPTZ,
    array_of,
)

_TEXTS: Final = array_of(TEXT)
FUNCTIONS: Final = FunctionList()
_add = FUNCTIONS.add


_add("format", (TEXT, Poly.ANY), TEXT, t.format_text, variadic=True, least=1, strict=False, nullable=True)
_add("quote_literal", (TEXT,), TEXT, t.quote_literal)
_add("quote_literal", (Poly.ELEMENT,), TEXT, t.quote_literal)
_add("quote_nullable", (TEXT,), TEXT, t.quote_nullable, strict=False)
_add("quote_nullable", (Poly.ELEMENT,), TEXT, t.quote_nullable, strict=False)
_add("quote_ident", (TEXT,), TEXT, t.quote_identifier)
_add("like_escape", (TEXT, TEXT), TEXT, s.like_escape)
_add("similar_to_escape", (TEXT,), TEXT, s.similar_to_escape)
_add("similar_to_escape", (TEXT, TEXT), TEXT, s.similar_to_escape)
for _flags in ((), (TEXT,)):
    _add("regexp_replace", (TEXT, TEXT, TEXT, *_flags), TEXT, r.regexp_replace)
    _add("regexp_match", (TEXT, TEXT, *_flags), _TEXTS, r.regexp_match, nullable=True)
    FUNCTIONS.add_set("regexp_matches", (TEXT, TEXT, *_flags), _TEXTS, r.regexp_matches)
    _add("regexp_split_to_array", (TEXT, TEXT, *_flags), _TEXTS, r.regexp_split_to_array)
    FUNCTIONS.add_set("regexp_split_to_table", (TEXT, TEXT, *_flags), TEXT, r.regexp_split_to_table)
    _add("regexp_like", (TEXT, TEXT, *_flags), BOOLEAN, r.regexp_like_flags)
for _more in ((), (INTEGER,), (INTEGER, TEXT)):
    _add("regexp_count", (TEXT, TEXT, *_more), INTEGER, r.regexp_count)
for _n in range(6):
    _add("regexp_instr", (TEXT, TEXT, *(INTEGER, INTEGER, INTEGER, TEXT, INTEGER)[:_n]), INTEGER, r.regexp_instr)
for _n in range(5):
    _add("regexp_substr", (TEXT, TEXT, *(INTEGER, INTEGER, TEXT, INTEGER)[:_n]), TEXT, r.regexp_substr, nullable=True)
for _n in (1, 2, 3):
    _add("regexp_replace", (TEXT, TEXT, TEXT, *(INTEGER, INTEGER, TEXT)[:_n]), TEXT, r.regexp_replace_from)
_add("unistr", (TEXT,), TEXT, t.unistr)
_add("substring", (TEXT, TEXT), TEXT, r.substring_pattern, nullable=True)
_add("substring", (TEXT, TEXT, TEXT), TEXT, s.similar_substring, nullable=True)
_add("substring", (BYTEA, INTEGER), BYTEA, substring)
_add("substring", (BYTEA, INTEGER, INTEGER), BYTEA, substring)
_add("encode", (BYTEA, TEXT), TEXT, b.encode)
_add("decode", (TEXT, TEXT), BYTEA, b.decode)
_add("md5", (BYTEA,), TEXT, b.md5_of_bytes)
for _name in ("sha224", "sha256", "sha384", "sha512"):
    FUNCTIONS.append(Function(_name, (BYTEA,), BYTEA, f"digest({_name!r}, {{0}})", names=(("digest", b.digest),)))
_add("convert_to", (TEXT, TEXT), BYTEA, b.convert_to)
_add("convert_from", (BYTEA, TEXT), TEXT, b.convert_from)
_add("convert", (BYTEA, TEXT, TEXT), BYTEA, b.convert)
_add("get_byte", (BYTEA, INTEGER), INTEGER, b.get_byte)
_add("set_byte", (BYTEA, INTEGER, INTEGER), BYTEA, b.set_byte)
_add("get_bit", (BYTEA, BIGINT), INTEGER, b.get_bit)
_add("set_bit", (BYTEA, BIGINT, INTEGER), BYTEA, b.set_bit)
_add("bit_count", (BYTEA,), BIGINT, b.bit_count)
for _name, _ends in (("btrim", "True, True"), ("ltrim", "True, False"), ("rtrim", "False, True")):
    FUNCTIONS.append(Function(_name, (BYTEA, BYTEA), BYTEA, f"trimmed({{0}}, {{1}}, {_ends})"))
_add("overlay", (BYTEA, BYTEA, INTEGER), BYTEA, b.overlay_bytes)
_add("overlay", (BYTEA, BYTEA, INTEGER, INTEGER), BYTEA, b.overlay_bytes)
FUNCTIONS.append(Function("strpos", (BYTEA, BYTEA), INTEGER, "({0}.find({1}) + 1)"))
_add("normalize", (TEXT,), TEXT, t.normalize)
_add("normalize", (TEXT, TEXT), TEXT, t.normalize)
_add("parse_ident", (TEXT,), _TEXTS, t.parse_ident)
_add("parse_ident", (TEXT, BOOLEAN), _TEXTS, t.parse_ident)
for _form in ((), (TEXT,)):
    _add("is_normalized", (TEXT, *_form), BOOLEAN, t.is_normalized)
FUNCTIONS.append(Function("bit_length", (TEXT,), INTEGER, "(8 * len({0}.encode()))"))
FUNCTIONS.append(Function("bit_length", (BYTEA,), INTEGER, "(8 * len({0}))"))
FUNCTIONS.append(Function("to_hex", (INTEGER,), TEXT, "format({0} & 0xffffffff, 'x')"))
FUNCTIONS.append(Function("to_hex", (BIGINT,), TEXT, "format({0} & 0xffffffffffffffff, 'x')"))

for _t in (TIMESTAMPTZ, TIMESTAMP):  # a date is taken for one with a time zone
    _add("to_char", (_t, TEXT), TEXT, f.moment_to_char, nullable=True)
_add("to_char", (INTERVAL, TEXT), TEXT, f.interval_to_char, nullable=True)
for _t in (INTEGER, NUMERIC, DOUBLE):
    _add("to_char", (_t, TEXT), TEXT, number_to_char)
_add("to_char", (REAL, TEXT), TEXT, real_to_char)
_add("to_date", (TEXT, TEXT), DATE, datetime_reading.to_date)
_add("to_timestamp", (TEXT, TEXT), TIMESTAMPTZ, datetime_reading.to_timestamp)
_add("to_number", (TEXT, TEXT), NUMERIC, to_number, nullable=True)
