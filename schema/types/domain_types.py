"""`Domain`, a named base type with a default and constraints (PostgreSQL's manual, section 8.18)."""

from functools import partial
from typing import Any, Final, NamedTuple, Self

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.sql_types import SqlType, array_of

SESSION_ZONE: Final = "session zone"
"""Ends the stored form of a check with `uses_session_zone`."""


class DomainCheck(NamedTuple):
    """A CHECK constraint. `expression` is SQL text over the column ``value``."""

    name: str
    expression: str
    is_valid: bool = True
    uses_session_zone: bool = False

    def to_wire(self) -> list[Any]:
        """The stored form."""
        return [*self[:3], *[SESSION_ZONE] * self.uses_session_zone]

    @classmethod
    def from_wire(cls, packed: Any) -> Self:
        """The inverse of `to_wire`. Malformed data raises ValueError."""
        match packed:
            case [str(name), str(text), is_valid, *zone] if zone in ([], [SESSION_ZONE]):
                return cls(name, text, bool(is_valid), bool(zone))
        raise ValueError("malformed check constraint")


@lazy_dataclass(frozen=True, kw_only=True)
class Domain(SqlType):
    """A domain among the types of a dictionary. Columns and expressions have its `base` as their type.

    An array of a domain is a `Domain` too. It has that domain as its `element`, and no constraints of its own.

    Attributes:
        base: the type of the values. It is never a domain.
        parent: the domain over which this one is declared.
    """

    base: SqlType
    not_null: bool = False
    default: str | None = None
    checks: tuple[DomainCheck, ...] = ()
    parent: Domain | None = None
    collation: str | None = None

    def __post_init__(self) -> None:
        for attribute in ("exact", "coerce", "parse", "format", "_guard"):
            object.__setattr__(self, attribute, getattr(self.base, attribute))

    def __reduce__(self) -> tuple[object, ...]:
        make = partial(Domain, base=self.base, not_null=self.not_null, default=self.default, checks=self.checks)
        return partial(make, parent=self.parent, element=self.element, collation=self.collation), (self.name,)

    @property
    def declared_base(self) -> SqlType:
        """The type after AS."""
        return self.parent or self.base

    @property
    def chain(self) -> tuple[Domain, ...]:
        """The domains whose constraints apply, in the order of their tests. This one is the last."""
        return (*self.parent.chain, self) if self.parent else (self,)

    @property
    def forbids_null(self) -> bool:
        """Whether a domain of the `chain` is NOT NULL."""
        return any(one.not_null for one in self.chain)

    @property
    def base_collation(self) -> str | None:
        """The collation of `declared_base`. As in PostgreSQL, it is that of VALUE in the checks."""
        return self.parent.collation if self.parent else None

    def without_code_point_collation(self) -> Self:
        """The domain without a clause such as ``COLLATE "C"``, unless that overrides the collation of its parent."""
        is_skipped = self.collation in CODE_POINT_COLLATIONS and self.base_collation is None
        return replace(self, collation=None) if is_skipped else self

    def array_type(self) -> SqlType:
        if self.base.is_array:
            raise NotSupportedError(f"an array of domain {self} is not supported, because its values are arrays")
        return Domain(f"{self.name}[]", element=self, base=array_of(self.base), collation=self.collation)

    @property
    def definition(self) -> None:
        """A domain may have the name of an extension's type."""

    def __str__(self) -> str:
        return quote_name(self.name) if self.element is None else f"{self.element}[]"


def base_and_domain(declared: SqlType) -> tuple[SqlType, Domain | None]:
    """The type of the values, and the domain if `declared` is one."""
    return (declared.base, declared) if isinstance(declared, Domain) else (declared, None)


def variable_collation(declared: SqlType, of_call: str | None) -> str | None:
    """The collation of a routine's argument or variable. That of the call overrides that of a domain."""
    base, domain = base_and_domain(declared)
    return (of_call or (domain.collation if domain else None)) if (base.element or base).is_text else None
