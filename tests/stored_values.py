"""Strategies for the values of every type. Small alphabets make equal values and common prefixes likely."""

from datetime import UTC
from decimal import Decimal

from hypothesis import strategies as st

from exdbsql.schema.errors import DataError
from exdbsql.schema.types.composite_types import Attribute, composite_type
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType, array_of, enum_type
from exdbsql.schema.types.type_names import parse_type
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.jsonb import Jsonb


def _words(text):
    return st.sampled_from(text.split())


def _format(pattern, *parts):
    return st.builds(pattern.format, *parts)


def _joined(parts, separator, least=0):
    return st.lists(parts, min_size=least, max_size=3).map(separator.join)


def _integers(bits):
    return st.integers(-2, 2) | st.integers(-(2 ** (bits - 1)), 2 ** (bits - 1) - 1)


_TEXT = st.text("aAb \1\2ßé\uffff\U0010ffff", max_size=3)
_FINITE = _words("0 0.00 1 1.0 1.5 1.50 -1 -1.5") | _format("{}e{}", st.integers(-999, 999), st.integers(-45, 45))
_INFINITE = _words("infinity -infinity")
_FLOATS = _words("0 -0 1 -1 0.1 1e-7 65504")
_DOCUMENTS = st.recursive(
    st.none() | st.booleans() | st.integers() | _FINITE.map(Decimal) | _TEXT,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(_words("a b aa"), inner, max_size=2),
    max_leaves=3,
).map(Jsonb)
_LEXEMES = _words("a ab b a:* b:A")
_INPUTS = {
    "bool": st.booleans(),
    "int2": _integers(16),
    "int4": _integers(32),
    "int8": _integers(64),
    "numeric": _FINITE | _INFINITE | st.just("NaN"),
    "float4": st.floats(width=32) | _FLOATS,
    "float8": st.floats() | _FLOATS,
    **dict.fromkeys(("text", "varchar", "bpchar", "name", "citext"), _TEXT),
    "bytea": st.lists(st.sampled_from(b"\0\1\2\xff"), max_size=3).map(bytes),
    "uuid": st.uuids(),
    "date": st.dates() | _INFINITE | _words("0001-01-01 9999-12-31"),
    "time": st.times(),
    "timestamp": st.datetimes() | _INFINITE,
    "timestamptz": st.datetimes(timezones=st.just(UTC)) | _INFINITE,
    "interval": st.builds(Interval, _integers(32), _integers(32), _integers(64)) | _words("P1M P30D PT720H"),
    "json": _format(" {} ", _DOCUMENTS),
    "jsonb": _DOCUMENTS,
    **dict.fromkeys(("oid", "xid"), st.integers(0, 2**32 - 1)),
    **dict.fromkeys(("regproc", "regprocedure", "regoper", "regoperator", "regclass"), st.integers(0, 2**32 - 1)),
    **dict.fromkeys(("regtype", "regnamespace", "regrole", "regcollation"), st.integers(0, 2**32 - 1)),
    "char": _words("a b A é") | st.just(""),
    "tid": st.integers(0, 10**39),
    "inet": _format("{}/{}", st.ip_addresses() | _words("10.0.0.1 10.1.0.0"), _words("0 8 16 32")),
    "aclitem": _words("=r/exdb exdb=a*r/exdb"),
    "point": _words("(0,0) (-1.5,1e300)"),
    "box": _words("(0,0),(0,0) (3,4),(-1.5,2)"),
    **dict.fromkeys(("lseg", "line", "path", "polygon"), _words("(0,0),(1,1) (3,4),(-1.5,2)")),
    "circle": _words("0,0,0 1,-2,1.5"),
    "macaddr": st.binary(min_size=6, max_size=6).map(bytes.hex),
    "macaddr8": st.binary(min_size=8, max_size=8).map(bytes.hex),
    "money": _integers(56),
    "xml": _words("a <a/> <a>é</a>"),
    "cube": _joined(_format("({})", _joined(_FLOATS | _words("NaN -inf"), ",")), ",", 1),
    "earth": _words("6378168 6378168,0 0,-6378168 0,0,6378168"),
    "pg_lsn": _words("0/0 0/A 1/0 FFFFFFFF/FFFFFFFF"),
    "cidr": _words("10.0.0.0/8 10.0.0.0/16 10.0.0.1/32 ::/0 ::1/128"),
    **dict.fromkeys(("bit", "varbit"), st.text("01", max_size=9)),
    "hstore": st.dictionaries(_TEXT, st.none() | _TEXT, max_size=2),
    "ltree": _joined(_words("a ab a-b B é"), "."),
    "jsonpath": _words("$ $.a[*] $?(@>1)"),
    "lquery": _joined(_words("* a*|b !a{1,2}"), ".", 1),
    "ltxtquery": _joined(_words("a !b@ (a|b)"), "&", 1),
    "xid8": st.integers(0, 2**64 - 1),
    **dict.fromkeys(("pg_snapshot", "txid_snapshot"), _words("3:3: 3:9:4,7")),
    "tsvector": _joined(_words("a ab b a:1 a:1A a:1,2 b:2"), " "),
    "tsquery": st.recursive(_LEXEMES, lambda q: _format("({} {} {})", q, _words("& | &! <-> <2>"), q), max_leaves=3),
    "regconfig": _words("english simple german"),
    "regdictionary": _words("simple english_stem"),
    "timetz": _format("{}{}", _words("00:00 01:00 02:00 24:00"), _words("+00 +01 -01")),
    **dict.fromkeys(("vector", "halfvec"), _format("[{}]", _joined(_FLOATS, ",", 1))),
    "sparsevec": st.lists(st.integers(-1, 2), min_size=1, max_size=3).map(
        lambda numbers: f"{{{','.join(f'{at}:{one}' for at, one in enumerate(numbers, 1))}}}/{len(numbers)}"
    ),
}

MOOD = enum_type("mood", ["sad", "ok", "happy"])
PERSON = composite_type(
    "person", [Attribute("a", parse_type("bpchar")), Attribute("b", MOOD), Attribute("c", parse_type("float8[]"))]
)
KINDS = [
    *(SqlType(one.name) for one in TYPES if one.conversions is not None and not one.is_pseudo),
    *map(parse_type, ("int[]", "text[]", "numeric[]", "jsonb[]", "citext[]", "timestamptz[]", "char(3)")),
    *(MOOD, array_of(MOOD), PERSON, array_of(PERSON)),
]


def _inputs(kind):
    if kind.element is not None:
        element = values_of(kind.element)
        line = st.lists(element, max_size=3)
        return line if kind.element.is_record else line | line.filter(bool).map(lambda some: [[one] for one in some])
    if kind.is_enum:
        return st.sampled_from(kind.labels)
    if kind.is_record:
        return st.tuples(*map(values_of, kind.shape.types))
    if kind.definition.subtype is None:
        return _INPUTS[kind.definition.short_name]  # A new type needs an entry.
    inner = SqlType(kind.definition.subtype)
    if inner.subtype is not None:
        return _format("{{{}}}", _joined(values_of(inner).map(lambda one: "empty" if one is None else str(one)), ","))
    bound = values_of(inner).map(lambda one: "" if one is None else f'"{inner.format(one)}"')
    return st.just("empty") | _format("{}{},{}{}", _words("[ ("), bound, bound, _words("] )"))


def values_of(kind):
    """Stored values and NULL, which also replaces an input such as a range with swapped bounds."""

    def stored(given):
        try:
            return kind.parse(given) if isinstance(given, str) else kind.coerce(given)
        except DataError:
            return None

    return st.builds(lambda given, n: None if n == 7 else stored(given), _inputs(kind), st.integers(0, 7))
