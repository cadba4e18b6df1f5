"""`Composite`, a named type of rows (PostgreSQL's manual, section 8.16)."""

from collections.abc import Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import Any, Final, Literal, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.collations import collate_sql
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values.conversion import mismatch
from exdbsql.schema.values.record import Record, Shape, split_record

MAX_NESTING: Final = 16
"""The depth to which composite types may contain each other. Each level doubles the quotes in the text of a value."""

Source = Literal["type", "table", "view"]


class Attribute(NamedTuple):
    """A field of a composite type. As in a column, `type` is the base type of `domain`."""

    name: str
    type: SqlType
    domain: Domain | None = None
    collation: str | None = None

    @property
    def declared(self) -> SqlType:
        """The type as it was written."""
        return self.domain or self.type


@lazy_dataclass(frozen=True, kw_only=True)
class Composite(SqlType):
    """A type from CREATE TYPE ... AS (...), or the row type of a relation. Create one with `composite_type`.

    Attributes:
        members: the fields as they were declared. `attributes` has their names and types.
        source: what defines the type.
        depth: 1, plus the greatest depth of a field's type.
        shape: makes a value from stored values of the fields.
    """

    members: tuple[Attribute, ...]
    source: Source = "type"
    depth: int = field(init=False, compare=False, repr=False)
    shape: Shape = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        attributes = tuple((member.name, member.type) for member in self.members)
        made: dict[str, Any] = {
            "attributes": attributes,
            "shape": Shape(attributes, (), self, tuple(member.collation for member in self.members)),
            "exact": None,
            "_guard": None,
        }
        made["depth"] = 1 + max((getattr(kind.element or kind, "depth", 0) for _, kind in attributes), default=0)
        for name, value in (made | {"coerce": self._coerce, "parse": self._parse, "format": value_to_text}).items():
            object.__setattr__(self, name, value)

    def __reduce__(self) -> tuple[object, ...]:
        return partial(Composite, members=self.members, source=self.source), (self.name,)

    def __hash__(self) -> int:
        return hash(self.name)

    def __str__(self) -> str:
        return quote_name(self.name)

    def _parse(self, text: str) -> Record:
        fields = zip(self.shape.types, split_record(text, len(self.members)), strict=True)
        return Record(tuple(None if one is None else kind.coerce(kind.parse(one)) for kind, one in fields), self.shape)

    def _coerce(self, value: Any) -> Record | None:
        shape = self.shape
        if value is None or (type(value) is Record and value.shape is shape):
            return value
        if isinstance(value, str):
            return self._parse(value)
        if isinstance(value, Mapping) and value.keys() <= set(shape.names):
            value = tuple(map(value.get, shape.names))
        if not isinstance(value, (Record, tuple, list)):
            raise mismatch(self.name, value)
        if len(value) != len(shape.types):
            raise wrong_field_count(self, len(value))
        return Record(tuple(kind.coerce(one) for kind, one in zip(shape.types, value, strict=True)), shape)


def composite_type(name: str, members: Iterable[Attribute], source: Source = "type") -> Composite:
    """The composite type `name`."""
    return Composite(name, members=tuple(members), source=source)


def wrong_field_count(target: SqlType, count: int) -> ProgrammingError:
    """The error for a row with another number of fields than `target` (42846)."""
    detail = f"Input has too {'few' if count < len(target.attributes or ()) else 'many'} columns."
    return ProgrammingError(f"cannot cast type record to {target}", sqlstate=sqlstate.CANNOT_COERCE, detail=detail)


def create_composite_sql(made: Composite) -> str:
    """The CREATE TYPE statement."""
    fields = (
        f"{quote_name(one.name)} {stored_type_sql(one.declared)}{collate_sql(one.collation)}" for one in made.members
    )
    return f"CREATE TYPE {made} AS ({', '.join(fields)})"
