"""The `SqlType` class and the built-in SQL types.

A type is an immutable value that consists of PostgreSQL's name and the type parameters. Only these affect equality and
the hash. The conversions are attributes, so ``t.coerce(v)`` costs one lookup and one call.

===================== ============================== =====================================================
type                  Python class of stored values  remarks
===================== ============================== =====================================================
boolean               bool
smallint int. bigint  int                            16, 32, 64 bits; else DataError 22003
numeric[(p[,s])]      decimal.Decimal                keeps its scale
real                  float                          rounded to 4 bytes
double precision      float
text, varchar[(n)]    str                            n counts characters; else DataError 22001
char(n)               str                            padded with blanks
name                  str                            cut to 63 bytes
oid                   int                            32 bits, unsigned
regclass, regtype ... int                            an OID; see `object_names`
"char"                str                            the text of one byte
tid, xid              int                            of the system columns
bytea                 bytes
date, time[(p)]       datetime.date, datetime.time   p counts digits of a second
timestamp[(p)]        datetime.datetime, naive
timestamptz[(p)]      datetime.datetime, in UTC      ``tzinfo is datetime.UTC``
uuid                  uuid.UUID
inet, cidr            inet.Inet
interval[(p)]         interval.Interval              months, days, microseconds; takes a timedelta
json                  str                            the text as written; no equality, no order
jsonb                 jsonb.Jsonb                    immutable document
any[]                 array.Array                    immutable sequence, of any number of dimensions
record                record.Record                  a row value; never stored
composite types       record.Record                  see `composite_types`
enum types            enum_value.EnumValue           equals its label, orders by declaration
types of extensions   typed_value.TypedValue         see :mod:`exdbsql.extensions`
===================== ============================== =====================================================

NULL is None in every type. All values are immutable and hashable. Their ``==``, ``hash`` and ``<`` follow SQL, except
for NaN and the padding of char(n).
"""

import uuid
from collections.abc import Callable, Iterable
from dataclasses import field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from operator import attrgetter
from typing import Any, Final

from exdbsql.schema.errors import InternalError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types import (
    acl_items,
    array_types,
    enum_types,
    identifier_types,
    network_types,
    number_types,
    record_types,
    row_version_types,
    standard_types,
    text_types,
)
from exdbsql.schema.types.registry import TYPES, Size, TypeDefinition
from exdbsql.schema.types.value_size import (
    SHORT_NUMERIC_BYTES,
    SHORT_NUMERIC_DIGITS,
    memory_size,
)
from exdbsql.schema.values.adaptation import NATIVE_CLASSES, adapt
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.conversion import Conversions
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.inet import ADDRESS_CLASSES, Inet
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.typed_value import TypedValue

for _module in (standard_types, identifier_types, network_types, record_types, row_version_types, acl_items):
    TYPES.register(_module.TYPES)

GUARD_NAMES: Final[dict[str, object]] = {
    "Decimal": Decimal,
    "date": date,
    "time": time,
    "datetime": datetime,
    "UTC": UTC,
    "UUID": uuid.UUID,
    "Interval": Interval,
    "Jsonb": Jsonb,
    "Array": Array,
    "EnumValue": EnumValue,
    "NATIVE_CLASSES": NATIVE_CLASSES,
    "adapt": adapt,
}
"""What the source that :meth:`SqlType.guard` gives refers to: merge it into the globals of generated code."""

_TEMPORAL: Final = frozenset(
    {"date", "time without time zone", "timestamp without time zone", "timestamp with time zone"}
)


_PARAMETERS: Final = attrgetter("length", "precision", "scale", "element", "labels", "fields", "trimmed", "attributes")


@lazy_dataclass(frozen=True)
class SqlType:
    """A SQL type with its parameters. Use the constants and functions of this module to create one.

    Attributes:
        name: PostgreSQL's canonical name, e.g. ``integer``, ``character varying``, ``integer[]``; an enum's own name.
        length: characters, of varchar(n) and char(n); the number of a `LengthModifier`.
        precision: digits, of numeric(p, s); digits of a second, of time(p), timestamp(p) and interval(p).
        scale: digits after the decimal point, of numeric(p, s).
        element: the type of the elements of an array type; None for the others.
        labels: the labels of an enum type, in their order; None for the others.
        fields: what an interval is restricted to, e.g. ``day to second``; None where it is not, and for the others.
        trimmed: whether values are stored without trailing spaces; true for a bpchar column without a length.
        attributes: the names and types of the fields of a record type, if they are known.
        exact: Python class whose values need no conversion where the guard holds; None where all need it.
        coerce: assignment conversion of a Python value to the stored form; None passes. Raises DataError
            (22003 out of range, 22001 too long, 22P02, 22007, 22008 unreadable text) and ProgrammingError (42804).
        parse: stored value from text as in a literal; raises DataError.
        format: PostgreSQL's text output of a stored value (not None); booleans give ``t`` and ``f``.
    """

    name: str
    length: int | None = None
    precision: int | None = None
    scale: int | None = None
    element: SqlType | None = None
    labels: tuple[str, ...] | None = None
    fields: str | None = None
    trimmed: bool = False
    attributes: tuple[tuple[str, SqlType], ...] | None = None
    exact: type | None = field(init=False, compare=False, repr=False)
    coerce: Callable[[Any], Any] = field(init=False, compare=False, repr=False)
    parse: Callable[[str], Any] = field(init=False, compare=False, repr=False)
    format: Callable[[Any], str] = field(init=False, compare=False, repr=False)
    _guard: str | None = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        made = _conversions(self)
        for attribute in ("exact", "coerce", "parse", "format"):
            object.__setattr__(self, attribute, getattr(made, attribute))
        object.__setattr__(self, "_guard", made.guard)

    def __eq__(self, other: object) -> bool:
        """Identity or the name decides most of the binder's many comparisons."""
        if other.__class__ is not self.__class__:
            return NotImplemented
        assert isinstance(other, SqlType)
        return self is other or (self.name == other.name and _PARAMETERS(self) == _PARAMETERS(other))

    def __hash__(self) -> int:
        return hash((self.name, self.length, self.precision))

    def __reduce__(self) -> tuple[object, ...]:
        sizes = self.length, self.precision, self.scale
        return SqlType, (self.name, *sizes, self.element, self.labels, self.fields, self.trimmed, self.attributes)

    def guard(self, variable: str) -> str | None:
        """Python source of a test that holds only for values of `variable` that need no conversion.

        For generated code: ``v if <guard> else coerce(v)``. Its names are in `GUARD_NAMES`. None: convert every value.
        """
        return self._guard.format(v=variable) if self._guard is not None else None

    def array_type(self) -> SqlType:
        """See `array_of`."""
        return SqlType(f"{self.name}[]", element=self)

    @property
    def definition(self) -> TypeDefinition | None:
        """The entry in the registry; None for arrays and for the user's types."""
        is_derived = self.element is not None or self.is_enum or self.is_composite
        return None if is_derived else TYPES.by_name.get(self.name)

    @property
    def size(self) -> Size:
        """The memory of a value. Arrays and the user's types take that of their parts, and enum values are shared."""
        if self.name == "numeric" and self.precision is not None and self.precision <= SHORT_NUMERIC_DIGITS:
            return SHORT_NUMERIC_BYTES
        if self.is_enum:
            return 0
        return memory_size if (definition := self.definition) is None else definition.size

    @property
    def is_integer(self) -> bool:
        """Whether this is smallint, integer, bigint or oid."""
        return self.name in ("integer", "bigint", "smallint", "oid")

    @property
    def is_float(self) -> bool:
        """Whether this is real or double precision."""
        return self.name in ("real", "double precision")

    @property
    def is_numeric(self) -> bool:
        """Whether this is a number of any kind."""
        return self.is_integer or self.is_float or self.name == "numeric"

    @property
    def is_text(self) -> bool:
        """Whether this is text, character varying, character, name, "char" or aclitem."""
        return self.name in ("text", "character varying", "character", "name", '"char"', "aclitem")

    @property
    def is_oid_alias(self) -> bool:
        """Whether this is a type such as regclass."""
        return self.name in identifier_types.OID_ALIASES and self.definition is not None

    @property
    def names_objects(self) -> bool:
        """Whether this is a type such as regclass, or contains one. Its input and output then depend on the session."""
        if self.attributes is not None:
            return any(kind.names_objects for _, kind in self.attributes)
        return self.is_oid_alias if self.element is None else self.element.names_objects

    @property
    def is_temporal(self) -> bool:
        """Whether this is a date, a time or a timestamp."""
        return self.name in _TEMPORAL

    @property
    def is_array(self) -> bool:
        """Whether this is an array type."""
        return self.element is not None

    @property
    def is_enum(self) -> bool:
        """Whether this is an enum type."""
        return self.labels is not None

    @property
    def is_json(self) -> bool:
        """Whether this is json or jsonb."""
        return self.labels is None and self.name in ("json", "jsonb")

    @property
    def is_record(self) -> bool:
        """Whether the values are rows, of the type record or of a composite type."""
        return self.attributes is not None or (self.labels is None and self.name == "record")

    @property
    def is_composite(self) -> bool:
        """Whether this is a named type of rows."""
        return self.attributes is not None and self.name != "record"

    @property
    def scalar_types(self) -> list[SqlType]:
        """The types of the elements or fields at any depth, or else this type."""
        if self.attributes is not None:
            return [scalar for _, kind in self.attributes for scalar in kind.scalar_types]
        return [self] if self.element is None else self.element.scalar_types

    @property
    def subtype(self) -> SqlType | None:
        """The type of the bounds of a range or multirange; None for the others."""
        if (definition := self.definition) is None or definition.subtype is None:
            return None
        inner = SqlType(definition.subtype)
        return inner.subtype or inner

    @property
    def is_unsortable(self) -> bool:
        """Whether its values are or contain shapes, or XML. Unlike json, neither can be the key of a sort."""
        kinds = () if self.has_order else self.scalar_types
        return any(t.definition and (t.definition.layout[0] == "G" or t.name == "xml") for t in kinds)

    @property
    def has_order(self) -> bool:
        """Whether values can be compared, as keys, sorting and grouping require. json cannot."""
        if self.attributes is not None:
            return all(kind.has_order for _, kind in self.attributes)
        if self.element is not None:
            return self.element.has_order
        return (definition := self.definition) is None or definition.has_order

    @property
    def integer_range(self) -> tuple[int, int] | None:
        """Lowest and highest value of an integer type; None for the others."""
        if self.name == "oid":
            return identifier_types.OID_RANGE
        return number_types.integer_range(self.name) if self.is_integer else None

    @property
    def represented_as(self) -> SqlType:
        """The more general type with the same values, such as text for name. Most types are their own."""
        if self.element is not None:
            element = self.element.represented_as
            return self if element is self.element else array_of(element)
        definition = self.definition
        return self if definition is None or definition.base is None else SqlType(definition.base)

    @property
    def unconstrained(self) -> SqlType:
        """The type without its parameters, which is the type of an expression over such a column."""
        if self.element is not None:
            return self if self.element.unconstrained is self.element else array_of(self.element.unconstrained)
        is_plain = self.length is self.precision is None and self.fields is None and not self.trimmed
        return self if is_plain else SqlType(self.name)

    def __str__(self) -> str:
        """The type as DDL writes it, e.g. ``numeric(10,2)``, ``timestamp(3) without time zone``, ``text[]``, ``"Mood"``."""
        if self.element is not None:
            return f"{self.element}[]"
        if self.labels is not None:
            return quote_name(self.name)
        if self.length is not None:
            return f"{self.name}({self.length})"
        if self.fields is not None:
            return f"interval {self.fields}" + ("" if self.precision is None else f"({self.precision})")
        if self.precision is None:
            if (own := self.definition) and own.modifier and own.modifier.default:
                return f'"{self.name}"'
            return "bpchar" if self.name == "character" else self.name
        if self.name == "numeric":
            return f"numeric({self.precision},{self.scale or 0})"
        first, blank, rest = self.name.partition(" ")
        return f"{first}({self.precision}){blank}{rest}"


def _conversions(t: SqlType) -> Conversions:
    if t.element is not None:
        element = Conversions(t.element.exact, t.element._guard, t.element.coerce, t.element.parse, t.element.format)
        takes_lists = t.element.definition is not None and list in t.element.definition.accepts
        return array_types.array_conversions(
            t.name,
            element,
            lists_are_elements=t.element.is_json or t.element.is_record or takes_lists,
            delimiter=t.element.definition.delimiter if t.element.definition else ",",
        )
    if t.labels is not None:
        return enum_types.enum_conversions(t.name, t.labels)
    definition = TYPES.by_name.get(t.name)
    if definition is None:
        raise InternalError(f"there is no SQL type called {t.name!r}")
    return text_types.text_conversions() if definition.conversions is None else definition.conversions(t)


BOOLEAN: Final = SqlType("boolean")
SMALLINT: Final = SqlType("smallint")
INTEGER: Final = SqlType("integer")
BIGINT: Final = SqlType("bigint")
NUMERIC: Final = SqlType("numeric")
REAL: Final = SqlType("real")
DOUBLE: Final = SqlType("double precision")
TEXT: Final = SqlType("text")
VARCHAR: Final = SqlType("character varying")
BPCHAR: Final = SqlType("character")
BYTEA: Final = SqlType("bytea")
DATE: Final = SqlType("date")
TIME: Final = SqlType("time without time zone")
TIMESTAMP: Final = SqlType("timestamp without time zone")
TIMESTAMPTZ: Final = SqlType("timestamp with time zone")
INTERVAL: Final = SqlType("interval")
UUID: Final = SqlType("uuid")
INET: Final = SqlType("inet")
CIDR: Final = SqlType("cidr")
JSON: Final = SqlType("json")
JSONB: Final = SqlType("jsonb")
RECORD: Final = SqlType("record")
NAME: Final = SqlType("name")
OID: Final = SqlType("oid")
CHAR: Final = SqlType('"char"')
REGCLASS: Final = SqlType("regclass")
REGTYPE: Final = SqlType("regtype")
REGPROC: Final = SqlType("regproc")
TID: Final = SqlType("tid")
XID: Final = SqlType("xid")
XID8: Final = SqlType("xid8")


def varchar(length: int) -> SqlType:
    """``character varying(length)``."""
    return SqlType("character varying", length=length)


def char(length: int = 1) -> SqlType:
    """``character(length)``."""
    return SqlType("character", length=length)


def numeric(precision: int, scale: int = 0) -> SqlType:
    """``numeric(precision,scale)``."""
    return SqlType("numeric", precision=precision, scale=scale)


def array_of(element: SqlType) -> SqlType:
    """``element[]``; for an array type itself, as the number of dimensions is no part of a type."""
    return element if element.is_array else element.array_type()


def record_of(attributes: Iterable[tuple[str, SqlType]]) -> SqlType:
    """The type of rows with these field names and types."""
    return SqlType("record", attributes=tuple(attributes))


def enum_type(name: str, labels: Iterable[str]) -> SqlType:
    """The enum type `name`. Raises ProgrammingError for labels that are empty, too long or not different."""
    made = tuple(labels)
    enum_types.check_labels(made)
    return SqlType(name, labels=made)


def type_of_value(value: object) -> SqlType | None:
    """The type of a Python value as an expression; None for None and for classes that are no SQL values."""
    if isinstance(value, int) and not isinstance(value, bool):
        return next((t for t in (INTEGER, BIGINT) if _in_range(t, value)), NUMERIC)
    if isinstance(value, TypedValue):
        return SqlType(value.type_name)
    if isinstance(value, (Array, list, tuple)):
        return _array_type_of(value)
    if isinstance(value, datetime):
        return TIMESTAMP if value.tzinfo is None else TIMESTAMPTZ
    return next((t for python_class, t in _TYPE_BY_CLASS if isinstance(value, python_class)), None)


def _array_type_of(values: Iterable[Any]) -> SqlType | None:
    """The array type whose element type fits all elements that are not None; None where they have none in common."""
    found = {type_of_value(value) for value in yielding(values) if value is not None}
    elements = {kind.element or kind if kind is not None else None for kind in found}
    if len(elements) > 1 and elements <= {INTEGER, BIGINT, NUMERIC}:
        elements = {max(elements, key=(INTEGER, BIGINT, NUMERIC).index)}
    element = elements.pop() if len(elements) == 1 else None
    return None if element is None else array_of(element)


def _in_range(t: SqlType, value: int) -> bool:
    low, high = number_types.integer_range(t.name)
    return low <= value <= high


_TYPE_BY_CLASS: tuple[tuple[type | tuple[type, ...], SqlType], ...] = (
    (bool, BOOLEAN),
    (float, DOUBLE),
    (Decimal, NUMERIC),
    (str, TEXT),
    ((bytes, bytearray, memoryview), BYTEA),
    (date, DATE),
    (time, TIME),
    (uuid.UUID, UUID),
    ((Inet, *ADDRESS_CLASSES), INET),
    ((Interval, timedelta), INTERVAL),
    ((Jsonb, dict), JSONB),
)
