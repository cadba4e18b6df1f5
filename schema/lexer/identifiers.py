"""SQL identifiers: case folding, quoting, the length limit and suggestions for misspelt names.

An unquoted name folds to lower case, and a quoted name is unchanged (PostgreSQL's manual, section 4.1.1).
"""

import difflib
import re
from collections.abc import Container, Iterable
from contextvars import ContextVar
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import SEPARATOR, bare_name, schema_of, sibling_name, split_name
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.versioning.overrides import has_current_rules, overridable

MAX_NAME_BYTES: Final = 63

long_names: Final[ContextVar[dict[str, str] | None]] = ContextVar("long names", default=None)
"""If set, receives each name that the lexer truncates, with the result."""

# PostgreSQL's keywords that cannot name a table or a column without quotes (pg_get_keywords, categories R, T and C).
_RESERVED = """
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case cast
    char character check coalesce collate collation column concurrently constraint create cross current_catalog
    current_date current_role current_schema current_time current_timestamp current_user dec decimal default deferrable
    desc distinct do else end except exists extract false fetch float for foreign freeze from full grant greatest group
    grouping having ilike in initially inner inout int integer intersect interval into is isnull join lateral leading
    least left like limit localtime localtimestamp national natural nchar none normalize not notnull null nullif numeric
    offset on only or order out outer overlaps overlay placing position precision primary real references returning
    right row select session_user setof similar smallint some substring symmetric table tablesample then time timestamp
    to trailing treat trim true union unique user using values varchar variadic verbose when where window with
    xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable
"""
RESERVED_WORDS: Final = frozenset(_RESERVED.split())
# Of the above, those that may name a table or a column all the same; only a function or a type may not be called so.
_COLUMN_NAME = """
    between bigint bit boolean char character coalesce dec decimal exists extract float greatest grouping inout int
    integer interval least national nchar none normalize nullif numeric out overlay position precision real row setof
    smallint substring time timestamp treat trim values varchar xmlattributes xmlconcat xmlelement xmlexists xmlforest
    xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable
"""
COLUMN_NAME_WORDS: Final = frozenset(_COLUMN_NAME.split())
NOT_A_NAME: Final = RESERVED_WORDS - COLUMN_NAME_WORDS
"""Words that an unquoted name of a table or a column cannot be."""
_FUNCTION_NAME = """
    authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull join left like
    natural notnull outer overlaps right similar tablesample verbose
"""
FUNCTION_NAME_WORDS: Final = frozenset(_FUNCTION_NAME.split())
"""Reserved words that can name a function or a type."""
_NOT_BARE = """
    array as create except fetch for from grant group having intersect into isnull limit notnull offset on order
    overlaps returning to union where window with
"""
NOT_A_BARE_LABEL: Final = frozenset(_NOT_BARE.split())
"""Words that can label an output column only after AS."""

_PLAIN = re.compile(r"[a-z_][a-z0-9_$]*")
_FOLD = {upper: upper + 32 for upper in range(ord("A"), ord("Z") + 1)}


def fold(word: str) -> str:
    """An unquoted name as it is looked up: ASCII letters in lower case, others as they are."""
    return word.lower() if word.isascii() else word.translate(_FOLD)


def truncate_name(name: str) -> str:
    """The first 63 bytes of a name, without a partial character. A stored name with its schema is left whole."""
    if (len(name) <= MAX_NAME_BYTES and name.isascii()) or SEPARATOR in name:
        return name
    encoded = name.encode("utf-8", "surrogatepass")
    return name if len(encoded) <= MAX_NAME_BYTES else encoded[:MAX_NAME_BYTES].decode("utf-8", "ignore")


def array_type_name(element: str) -> str:
    """The ``pg_type.typname`` of the array of a type, given the type's unqualified name."""
    return truncate_name(f"_{element}")


def name_of_token(name: str) -> str:
    """Like `truncate_name`, for the lexer."""
    return name if len(name) <= MAX_NAME_BYTES and name.isascii() else truncate_token(name)


@overridable
def truncate_token(name: str) -> str:
    """Truncate a name, and record it in `long_names` if it was too long."""
    short = truncate_name(name)
    if short == name:
        return name
    if (found := long_names.get()) is not None:
        found[name] = short
    return short


def quote_name(name: str) -> str:
    """`name` as SQL text that reads back as `name`: quoted only where it must be."""
    if _PLAIN.fullmatch(name) and name not in RESERVED_WORDS:
        return name
    return '"' + name.replace('"', '""') + '"'


def quote_stored(stored: str) -> str:
    """A stored name as SQL text for a client, with its schema and database unless these are the defaults."""
    return ".".join(map(quote_name, filter(None, split_name(stored)))) if SEPARATOR in stored else quote_name(stored)


def quote_names(names: Iterable[str]) -> str:
    """Several names, separated by commas."""
    return ", ".join(map(quote_name, names))


def quote_text(text: str) -> str:
    """`text` as a SQL string literal."""
    return "'" + text.replace("'", "''") + "'"


def quote_setting(name: str, value: str) -> str:
    """A setting's stored value as SET takes it. A search path needs one literal for each schema."""
    return ", ".join(map(quote_text, split_identifiers(value, ",") if name == "search_path" else (value,)))


def check_name(name: str) -> None:
    """Raises ProgrammingError for an empty name (42601) or one of more than 63 bytes (42622), as in old logs."""
    if not name:
        raise ProgrammingError("a name must not be empty", sqlstate=sqlstate.SYNTAX_ERROR)
    if len(bare_name(name).encode("utf-8", "surrogatepass")) > MAX_NAME_BYTES:
        message = f'the name "{name[:40]}..." is longer than {MAX_NAME_BYTES} bytes'
        raise ProgrammingError(message, sqlstate=sqlstate.NAME_TOO_LONG, hint="Choose a shorter name.")


def did_you_mean(name: str, known: Iterable[str]) -> str | None:
    """A hint that names the known word nearest to `name`; None where none is near."""
    nearby = [bare_name(word) for word in known if schema_of(word) == schema_of(name)]
    near = difflib.get_close_matches(bare_name(name).lower(), sorted(nearby), n=1, cutoff=0.6)
    return f'did you mean "{near[0]}"?' if near else None


def combined_name(table: str, columns: Iterable[str], suffix: str, taken: Container[str] = ()) -> str:
    """A name for an unnamed constraint or index, as PostgreSQL chooses it: ``table_column_suffix``, with a number if taken.

    Names that would be too long lose characters at the end of their longer part (PostgreSQL's makeObjectName).
    """
    parts = [bare_name(table), "_".join(columns)]
    number, fitted = 0, _fitted if has_current_rules() else _fitted_formerly
    while True:
        ending = f"{suffix}{number or ''}"
        name = "_".join(part for part in (*fitted(parts, MAX_NAME_BYTES - len(ending) - 1), ending) if part)
        name = sibling_name(table, name)
        if name not in taken:
            return name
        number += 1


def _fitted(parts: list[str], room: int) -> list[str]:
    first, second = (part.encode("utf-8", "surrogatepass") for part in parts)
    room -= bool(second)
    kept = min(len(second), max(room // 2, room - len(first)))
    return [first[: room - kept].decode("utf-8", "ignore"), second[:kept].decode("utf-8", "ignore")]


def _fitted_formerly(parts: list[str], room: int) -> list[str]:
    """The names that logged DDL and `Dictionary.to_sql` leave unsaid."""
    fitted = list(parts)
    while sum(len(part.encode("utf-8", "surrogatepass")) for part in fitted) + len(fitted) - 1 > room:
        longer = max(range(len(fitted)), key=lambda i: len(fitted[i]))
        fitted[longer] = fitted[longer][:-1]
    return fitted


@text_cache(1024)
def split_identifiers(text: str, separator: str = ".") -> tuple[str, ...]:
    """The identifiers in a string such as ``'app."Order"'``. Unquoted ones are folded, and long ones truncated."""
    check_parsing(text)
    found = re.findall(rf'\s*(?:"((?:[^"]|"")*)"\s*|([^{separator}]*))[{separator}]', text + separator)
    return tuple(truncate_name(quoted.replace('""', '"') or fold(plain.strip())) for quoted, plain in found)
