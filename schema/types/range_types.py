"""`RangeType`, a range type from CREATE TYPE ... AS RANGE or its multirange type (PostgreSQL's manual, section 8.17.8).

A value does not know the name of its type. All such types over one subtype share a `TypeDefinition` with a name like
``time:range``, which :mod:`exdbsql.extensions.ranges.user_types` makes on first use.
"""

from functools import partial
from typing import Any, Final

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType

SUBTYPES: Final = (
    *("int2", "int4", "int8", "numeric", "float4", "float8", "date", "time", "timetz", "timestamp", "timestamptz"),
    *("interval", "text", "varchar", "bytea", "bool", "uuid", "inet", "cidr"),
)
"""The short names of the types that the bounds may have."""


@lazy_dataclass(frozen=True, kw_only=True)
class RangeType(SqlType):
    """A dictionary has an entry for the range type and one for the multirange type.

    Attributes:
        bound: one of `SUBTYPES`.
        partner_name: the stored name of the other type.
        difference: the stored name of the function SUBTYPE_DIFF. Indexes do not need it.
        collation: one with code point order.
    """

    bound: str
    partner_name: str
    is_multirange: bool = False
    difference: str | None = None
    collation: str | None = None

    def __post_init__(self) -> None:
        shared = SqlType(self.definition.name)
        for attribute in ("exact", "coerce", "parse", "format", "_guard"):
            object.__setattr__(self, attribute, getattr(shared, attribute))

    def __reduce__(self) -> tuple[object, ...]:
        return partial(RangeType, **self.options), (self.name,)

    def __str__(self) -> str:
        return quote_name(self.name)

    @property
    def options(self) -> dict[str, Any]:
        """The fields beside the name."""
        return {
            one: getattr(self, one) for one in ("bound", "partner_name", "is_multirange", "difference", "collation")
        }

    @property
    def definition(self) -> TypeDefinition:
        """The shared definition, which has no OID."""
        return TYPES.by_name[f"{self.bound}:{'multi' * self.is_multirange}range"]

    @property
    def subtype(self) -> SqlType:
        return SqlType(TYPES.by_short_name[self.bound].name)

    @property
    def partner(self) -> RangeType:
        """The multirange type of a range type, and the reverse."""
        return replace(self, name=self.partner_name, partner_name=self.name, is_multirange=not self.is_multirange)

    @property
    def range(self) -> RangeType:
        """The range type of the two."""
        return self.partner if self.is_multirange else self


def create_range_sql(made: RangeType) -> str:
    """The CREATE TYPE statement for both types."""
    made = made.range
    names = {"multirange_type_name": made.partner_name, "subtype_diff": made.difference, "collation": made.collation}
    options = "".join(f", {option} = {quote_name(name)}" for option, name in names.items() if name)
    return f"CREATE TYPE {made} AS RANGE (subtype = {made.subtype}{options})"
