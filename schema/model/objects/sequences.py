"""Sequence options, their defaults and their validation.

The rules are those of PostgreSQL's CREATE SEQUENCE. The next value is not part of the definition.
"""

from dataclasses import replace

from exdbsql.schema.errors import invalid_option
from exdbsql.schema.model.objects.table import Sequence
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import BIGINT, SqlType
from exdbsql.schema.versioning.overrides import overridable


@lazy_dataclass(frozen=True)
class SequenceOptions:
    """The sequence options of a statement. An omitted option is None.

    Attributes:
        name: for the sequence of an identity column (SEQUENCE NAME), else None.
        type: AS smallint, integer or bigint.
        minimum, maximum: a number, or "NO" for the type's own.
        restart: for ALTER: RESTART [WITH n]; True without a number.
        owned_by: table and column; () for OWNED BY NONE.
        serial: made by the type serial, whose column gets a default instead of an identity.
    """

    name: str | None = None
    type: SqlType | None = None
    start: int | None = None
    increment: int | None = None
    minimum: int | str | None = None
    maximum: int | str | None = None
    cache: int | None = None
    cycle: bool | None = None
    restart: int | bool | None = None
    owned_by: tuple[str, ...] | None = None
    serial: bool = False


def made_sequence(name: str, options: SequenceOptions) -> Sequence:
    """The sequence that CREATE SEQUENCE makes, without id and owner. Raises ProgrammingError 22023."""
    return _checked(
        _with_options(Sequence(0, name, options.type or BIGINT, 0, options.increment or 1, 0, 0), options, new=True)
    )


def altered_sequence(sequence: Sequence, options: SequenceOptions) -> Sequence:
    """The sequence after ALTER SEQUENCE, its owner unchanged. Raises ProgrammingError 22023."""
    altered = _checked(_with_options(sequence, options, new=False))
    restart = options.restart
    if type(restart) is int and not altered.minimum <= restart <= altered.maximum:
        side, bound = ("less", "MINVALUE") if restart < altered.minimum else ("greater", "MAXVALUE")
        limit = altered.minimum if side == "less" else altered.maximum
        raise invalid_option(f"RESTART value ({restart}) cannot be {side} than {bound} ({limit})")
    return altered


def _with_options(old: Sequence, options: SequenceOptions, *, new: bool) -> Sequence:
    sql_type = options.type or old.type
    increment = old.increment if options.increment is None else options.increment
    low, high = natural_bounds(sql_type, increment)
    kept_low, kept_high = (low, high) if new else kept_bounds(old, sql_type, increment)
    minimum, maximum = _bound(options.minimum, kept_low, low), _bound(options.maximum, kept_high, high)
    start = options.start
    if start is None:
        start = (minimum if increment > 0 else maximum) if new else old.start
    return replace(
        old,
        type=sql_type,
        start=start,
        increment=increment,
        minimum=minimum,
        maximum=maximum,
        cache=old.cache if options.cache is None else options.cache,
        cycle=old.cycle if options.cycle is None else options.cycle,
    )


@overridable
def kept_bounds(old: Sequence, sql_type: SqlType, increment: int) -> tuple[int, int]:
    """The bounds that ALTER SEQUENCE leaves. A limit of the old type becomes that of the new type."""
    (low, high), (new_low, new_high) = old.type.integer_range or (0, 0), sql_type.integer_range or (0, 0)
    return new_low if old.minimum == low else old.minimum, new_high if old.maximum == high else old.maximum


def natural_bounds(sql_type: SqlType, increment: int) -> tuple[int, int]:
    low, high = sql_type.integer_range or (0, 0)
    return (1, high) if increment > 0 else (low, -1)


def _bound(given: int | str | None, unsaid: int, natural: int) -> int:
    if given is None:
        return unsaid
    return given if isinstance(given, int) else natural


def _checked(sequence: Sequence) -> Sequence:
    s = sequence
    low, high = s.type.integer_range or (0, 0)
    for wrong, message in (
        (not s.type.is_integer or s.type.name == "oid", "sequence type must be smallint, integer, or bigint"),
        (s.increment == 0, "INCREMENT must not be zero"),
        (not low <= s.minimum <= high, f"MINVALUE ({s.minimum}) is out of range for sequence data type {s.type}"),
        (not low <= s.maximum <= high, f"MAXVALUE ({s.maximum}) is out of range for sequence data type {s.type}"),
        (s.minimum >= s.maximum, f"MINVALUE ({s.minimum}) must be less than MAXVALUE ({s.maximum})"),
        (s.start < s.minimum, f"START value ({s.start}) cannot be less than MINVALUE ({s.minimum})"),
        (s.start > s.maximum, f"START value ({s.start}) cannot be greater than MAXVALUE ({s.maximum})"),
        (s.cache < 1, f"CACHE ({s.cache}) must be greater than zero"),
    ):
        if wrong:
            raise invalid_option(message)
    return sequence
