"""Parses PostgreSQL's type names and gives hints for unsupported types.

The registry and `_MISSING` list the names. The parser handles names that have several words or parameters.
"""

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from functools import cache
from types import MappingProxyType
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import Manifest, install_hint, listing
from exdbsql.schema.lexer.identifiers import did_you_mean, quote_name
from exdbsql.schema.lexer.stored_names import SEPARATOR
from exdbsql.schema.lexer.tokens import Token, TokenKind, tokenize
from exdbsql.schema.types import sql_types as t
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.number_types import NUMERIC_MAX_PRECISION, NUMERIC_MAX_SCALE
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType, array_of
from exdbsql.schema.types.standard_domains import standard_domain
from exdbsql.schema.types.text_types import MAX_LENGTH
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.schema.values.interval_fields import FIELDS
from exdbsql.schema.versioning.overrides import overridable

_NUMERIC: Final = ("numeric", "decimal", "dec")
_TEXT_WITH_LENGTH: Final = ("varchar", "character", "char", "bpchar")
_TEMPORAL: Final = ("time", "timestamp", "timestamptz")
_INTERVAL_UNITS: Final = ("year", "month", "day", "hour", "minute", "second")
_NO_TYPES: Final[Mapping[str, SqlType]] = MappingProxyType({})
_WITH_PARAMETERS: Final = (*_NUMERIC, *_TEXT_WITH_LENGTH, *_TEMPORAL, "interval", "double precision", "float")
_RESERVED: Final = ("timetz", "bit", "varbit", "tsvector", "tsquery")
"""The only types of folders whose names no user-defined type can have. Stored data may use all the other names."""
LATEST_TYPE_NAMES: Final = frozenset(
    (
        *("circle", "cube", "earth", "line", "lseg", "macaddr", "macaddr8", "money", "path", "polygon", "xml"),
        *("cid", "fdw_handler", "gtsvector", "index_am_handler", "language_handler", "pg_brin_bloom_summary"),
        *("pg_brin_minmax_multi_summary", "pg_ddl_command", "table_am_handler", "tsm_handler"),
    )
)
"""The types that are newer than stored calls such as ``path('a')``, which mean the user's function."""
SHARED_TYPE_NAMES: Final = LATEST_TYPE_NAMES - {"macaddr", "money", "xml"} | {"box"}
"""The types that are newer than stored row types and signatures. These have the user's type without a prefix."""
_LATER_CORE: Final = Manifest(__name__, "core", None, "core types with unreserved names", types=("aclitem", "xid8"))
"""These names resolve like those of a folder's types, because stored data may use them too."""

# Types of PostgreSQL, and habits from other databases, with what to use instead.
_MISSING: Final[dict[str, str]] = {
    "serial": "Serial types are allowed only in column definitions. Use integer.",
    "bigserial": "Serial types are allowed only in column definitions. Use bigint.",
    "smallserial": "Serial types are allowed only in column definitions. Use smallint.",
}
_ELSEWHERE: Final[dict[str, str]] = {
    "string": "text",
    "str": "text",
    "clob": "text",
    "nvarchar": "character varying",
    "varchar2": "character varying",
    "blob": "bytea",
    "binary": "bytea",
    "bytes": "bytea",
    "varbinary": "bytea",
    "datetime": "timestamp",
    "double": "double precision",
    "tinyint": "smallint",
    "mediumint": "integer",
    "int64": "bigint",
    "number": "numeric",
    "guid": "uuid",
    "uniqueidentifier": "uuid",
}


def is_built_in(name: str) -> bool:
    """Whether a folded name means a type that every database has, and is thus no name for a user-defined one."""
    if listing("types", name) or name in _LATER_CORE.types:
        return name in _RESERVED
    return name in TYPES.by_spelling or name in _WITH_PARAMETERS or name in _MISSING or name in _RESERVED


class TypeScope(Mapping[str, SqlType]):
    """User-defined types, in a place where not all extensions are visible. Any other mapping hides none."""

    @abstractmethod
    def reaches(self, folder: Manifest, schema: str | None) -> bool:
        """Whether a name with this qualifier can mean a member of a folder."""

    @abstractmethod
    def hides(self, parts: Sequence[str]) -> bool:
        """Whether a name means a type such as regclass, although a user-defined type has it too."""

    @abstractmethod
    def require_database(self, name: str) -> None:
        """Raise 0A000 unless this is the current database."""


def unreserved_folder(name: str) -> Manifest | None:
    """The folder with a type of this name or its array, if a user-defined type may have the name too."""
    own = name.removeprefix("_")
    if own in _LATER_CORE.types:
        return _LATER_CORE
    return None if own in _RESERVED else next(iter(listing("types", own)), None)


def names_folder_type(parts: Sequence[str], types: Mapping[str, SqlType]) -> bool:
    """Whether ``[schema.]name`` means the type of an `unreserved_folder`.

    A user-defined type takes precedence. So does the row type of a relation, but only over the type of an extension
    and over `SHARED_TYPE_NAMES`.
    """
    schema, folder = parts[-2] if len(parts) > 1 else None, unreserved_folder(parts[-1])
    if folder is None or (isinstance(types, TypeScope) and not types.reaches(folder, schema)):
        return False
    own = types.get(SEPARATOR.join(parts[-2:])) or (types.get(parts[-1]) if schema == "public" else None)
    yields = getattr(own, "source", "type") != "type" and parts[-1] not in SHARED_TYPE_NAMES
    return own is None or (yields and schema is None and folder.version is None)


def invisible_type(parts: Sequence[str], folder: Manifest) -> ProgrammingError:
    """The error for the type of a folder that a name does not reach."""
    hint = folder.version and install_hint(folder)
    return ProgrammingError(f'type "{".".join(parts)}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)


def stored_type_sql(declared: SqlType) -> str:
    """A type as stored text names it. A qualifier keeps the type of a folder apart from a user's type of its name."""
    definition = None if isinstance(declared, Domain) else (declared.element or declared).definition
    is_unreserved = definition is not None and unreserved_folder(definition.short_name) is not None
    return "pg_catalog." * is_unreserved + str(declared)


def parse_type(text: str, types: Mapping[str, SqlType] = _NO_TYPES) -> SqlType:
    """The type that `text` names, e.g. ``varchar(20)``, ``timestamp(3) with time zone``, ``integer[]``.

    `types`: those that CREATE TYPE made, by name (:attr:`exdbsql.schema.model.dictionary.Dictionary.types`).

    Raises ProgrammingError 42704 (no such type, with a hint) or 42601, 22023 (bad parameters), and
    NotSupportedError for types of PostgreSQL that we lack.
    """
    return base_and_domain(parse_declared_type(text, types))[0]


def parse_declared_type(text: str, types: Mapping[str, SqlType], further: Mapping[str, SqlType] = _NO_TYPES) -> SqlType:
    """Like `parse_type`, but a domain is not replaced by its base type. `further` has more built-in types."""
    reader = UtilityReader(text, tokenize(text), types=types)
    found = read_declared_type(reader, further)
    reader.expect_end()
    return found


def read_type(reader: UtilityReader) -> SqlType:
    """The type whose name comes next, consumed; raises what `parse_type` raises, with the position."""
    return base_and_domain(read_declared_type(reader))[0]


def read_declared_type(reader: UtilityReader, further: Mapping[str, SqlType] = _NO_TYPES) -> SqlType:
    """Like `read_type`, but a domain is not replaced by its base type. `further` has more built-in types."""
    _read_database(reader)
    token = reader.token()
    if token is None or not reader.is_label():
        raise reader.error(expected="a type")
    found = (
        read_folder_type(reader)
        or read_standard_domain(reader)
        or reader.user_type(is_built_in)
        or read_user_array(reader)
    )
    if found is None:
        if (folder := unreserved_folder((parts := reader.next_name())[-1])) is not None:
            with reader.locating(token):
                raise invisible_type(parts, folder)
        if isinstance(reader.types, TypeScope) and reader.types.hides(parts):
            reader.replacements[token.start, token.end] = f" pg_catalog.{token.value}"
        if reader.peek() == "." and token.value in ("pg_catalog", "public"):
            reader.move_to(reader.at + 2)
        with reader.locating(reader.token() or token):
            name = reader.take()
            found = further.get(name.value) or read_plain_type(reader, name)
    return _array_type(reader, token, found) if read_array_suffix(reader) else found


def _array_type(reader: UtilityReader, token: Token, found: SqlType) -> SqlType:
    with reader.locating(token):
        return array_of(found)


def user_array_element(parts: Sequence[str], types: Mapping[str, SqlType]) -> SqlType | None:
    """The user-defined type whose array has the name ``[schema.]_name``, unless another type has that name."""
    *schema, name = parts[-2:]
    if not name.startswith("_") or is_built_in(name[1:]) or names_folder_type(parts, types):
        return None
    return None if SEPARATOR.join((*schema, name)) in types else types.get(SEPARATOR.join((*schema, name[1:])))


def read_user_array(reader: UtilityReader) -> SqlType | None:
    """Consume the name that ``pg_type`` has for the array of a user-defined type, if one comes next."""
    parts, start = reader.next_name(), reader.start
    if (element := user_array_element(parts, reader.types)) is None:
        return None
    name = reader.take_name()
    reader.replacements[start, name.end] = f" {quote_name(element.name)}[] "
    return _array_type(reader, name, element)


def read_standard_domain(reader: UtilityReader) -> SqlType | None:
    """Consume the name of a domain of ``information_schema``, if one comes next."""
    if (found := standard_domain(reader.next_name())) is not None:
        reader.take_name()
    return found


def read_folder_type(reader: UtilityReader) -> SqlType | None:
    """Consume the type of an `unreserved_folder` with its modifiers, if one comes next."""
    parts, start = reader.next_name(), reader.start
    if not names_folder_type(parts, reader.types):
        return None
    name = reader.take_name()
    if parts[0] != "pg_catalog":
        reader.replacements[start, name.end] = f" pg_catalog.{quote_name(name.value)}"
    with reader.locating(name):
        return read_plain_type(reader, name)


def _read_database(reader: UtilityReader) -> None:
    """Consume the first part of ``database.schema.type``."""
    if reader.peek() == reader.peek(3) == "." and isinstance(reader.types, TypeScope):
        name, dot = reader.take(), reader.take()
        reader.types.require_database(name.value)
        reader.replacements[name.start, dot.end] = " "


def read_array_suffix(reader: UtilityReader) -> bool:
    """Consumes ``[]``, ``[3]``, ``[][]``, ``ARRAY``, ``ARRAY[3]``; PostgreSQL ignores the numbers too."""
    found = reader.accept("array")
    while reader.accept("["):
        found = True
        if not reader.accept("]"):
            reader.integer("a size or a closing bracket")
            reader.expect("]")
    return found


@cache
def _plain(name: str) -> SqlType:
    return SqlType(name)


@overridable
def read_plain_type(reader: UtilityReader, token: Token) -> SqlType:
    name = token.value
    if name in TYPES.by_spelling:
        return _registered(reader, token)
    if name == "_char" or (name == "char" and token.kind is TokenKind.QUOTED_NAME):
        return t.CHAR if name == "char" else array_of(t.CHAR)
    if name.startswith("_") and name[1:] in OID_ALIASES:
        return array_of(_plain(name[1:]))
    if name.startswith("_") and name[1:] in TYPES.by_short_name and (is_built_in(name[1:]) or unreserved_folder(name)):
        element = read_plain_type(reader, token._replace(value=name[1:]))
        return array_of(element)
    if name in _NUMERIC:
        return _numeric(reader)
    if name in _TEXT_WITH_LENGTH:
        return _text_with_length(reader, name)
    if name in _TEMPORAL:
        return _temporal(reader, name)
    if name == "interval":
        return _interval(reader)
    if name == "double" and reader.accept("precision"):
        return t.DOUBLE
    if name == "refcursor" or name in OID_ALIASES:  # Stored types may have these names, so they are not reserved.
        return _plain(name)
    if name == "float":
        return _float(reader)
    raise _unknown(reader, token)


def _registered(reader: UtilityReader, token: Token) -> SqlType:
    definition = TYPES.by_spelling[token.value]
    if definition.layout[0] == "D" and definition.binary is not None and reader.key == "(":
        return SqlType(definition.name, precision=_seconds_precision(reader, token.value))
    if definition.modifier is None:
        return _plain(definition.name)
    if (varying := TYPES.by_name.get(f"{token.value} varying")) is not None and reader.accept("varying"):
        definition = varying
    assert definition.modifier is not None
    default = definition.modifier.default if token.kind is TokenKind.WORD else None
    length = _modifier(reader, f"length for type {definition.short_name}", 1, definition.modifier.maximum)
    return SqlType(definition.name, length=length or default)


def _numeric(reader: UtilityReader) -> SqlType:
    if not reader.accept("("):
        return t.NUMERIC
    precision = _bounded(reader, "numeric precision", 1, NUMERIC_MAX_PRECISION)
    scale = _bounded(reader, "numeric scale", -NUMERIC_MAX_SCALE, NUMERIC_MAX_SCALE) if reader.accept(",") else 0
    reader.expect(")")
    return t.numeric(precision, scale)


def _text_with_length(reader: UtilityReader, name: str) -> SqlType:
    varying = name == "varchar" or (name in ("character", "char") and reader.accept("varying"))
    if length := _modifier(reader, "length for type " + ("varchar" if varying else "char"), 1, MAX_LENGTH):
        return t.varchar(length) if varying else t.char(length)
    if name == "bpchar":
        return SqlType("character", trimmed=True)
    return t.VARCHAR if varying else t.char(1)


def _temporal(reader: UtilityReader, name: str) -> SqlType:
    precision = _seconds_precision(reader, name)
    zone = "with time zone" if name == "timestamptz" else reader.accept_phrase(("with time zone", "without time zone"))
    return SqlType(f"{name.removesuffix('tz')} {zone or 'without time zone'}", precision=precision)


def _seconds_precision(reader: UtilityReader, name: str) -> int | None:
    """As in PostgreSQL, a precision above 6 means 6."""
    precision = _modifier(reader, f"{name} precision", 0, 2**31 - 1)
    return precision and min(precision, 6)


def _interval(reader: UtilityReader) -> SqlType:
    start, fields = reader.token(), reader.accept_one_of(*_INTERVAL_UNITS)
    if fields and reader.accept("to"):
        fields += " to " + reader.expect_one_of(*_INTERVAL_UNITS, expected="an interval field")
        if fields not in FIELDS:
            hint = f"Valid qualifiers are {', '.join(sorted(FIELDS))}."
            raise reader.invalid(f"invalid interval qualifier {fields.upper()}", start, hint=hint)
    precision = _seconds_precision(reader, "interval") if fields is None or fields.endswith("second") else None
    return SqlType("interval", precision=precision, fields=fields)


def _float(reader: UtilityReader) -> SqlType:
    """``float(p)``: p counts bits; up to 24 real, up to 53 double precision."""
    bits = _modifier(reader, "precision for type float", 1, 53)
    return t.REAL if bits and bits <= 24 else t.DOUBLE


def _modifier(reader: UtilityReader, what: str, low: int, high: int) -> int | None:
    """Consume a number in parentheses, if one comes next."""
    if not reader.accept("("):
        return None
    value = _bounded(reader, what, low, high)
    reader.expect(")")
    return value


def _bounded(reader: UtilityReader, what: str, low: int, high: int) -> int:
    token = reader.token()
    value = reader.integer("a whole number")
    if not low <= value <= high:
        message = f"{what} {value} must be between {low} and {high}"
        raise reader.invalid(message, token, sqlstate.INVALID_PARAMETER_VALUE)
    return value


def _unknown(reader: UtilityReader, token: Token) -> Exception:
    name = token.value
    if name in _MISSING:
        return reader.unsupported(f"the type {name}", at=token, hint=_MISSING[name])
    if reader.key == ".":
        name += reader.take().value + reader.take().value
    if unreserved_folder(name):  # It has no values.
        return reader.unsupported(f"the type {name}", at=token)

    def hint() -> str | None:
        if name in _ELSEWHERE:
            return f'did you mean "{_ELSEWHERE[name]}"?'
        built_in = filter(is_built_in, tuple(TYPES.by_spelling))
        return did_you_mean(name, (*built_in, *_WITH_PARAMETERS, *filter(str.isprintable, reader.types)))

    return ProgrammingError(f'type "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint)
