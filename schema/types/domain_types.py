"""`Domain`, a named base type with a default and constraints (PostgreSQL's manual, section 8.18)."""

from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from exdbsql.schema.base.identifiers import quote_name
from exdbsql.schema.types.sql_types import SqlType


class DomainCheck(NamedTuple):
    """A CHECK constraint. `expression` is SQL text over the column ``value``."""

    name: str
    expression: str
    is_valid: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Domain(SqlType):
    """A domain among the types of a dictionary. Columns and expressions have its `base` as their type."""

    base: SqlType
    not_null: bool = False
    default: str | None = None
    checks: tuple[DomainCheck, ...] = ()

    def __post_init__(self) -> None:
        for attribute in ("exact", "coerce", "parse", "format", "_guard"):
            object.__setattr__(self, attribute, getattr(self.base, attribute))

    def __reduce__(self) -> tuple[object, ...]:
        make = partial(Domain, base=self.base, not_null=self.not_null, default=self.default, checks=self.checks)
        return make, (self.name,)

    @property
    def definition(self) -> None:
        """A domain may have the name of an extension's type."""

    def __str__(self) -> str:
        return quote_name(self.name)


def base_and_domain(declared: SqlType) -> tuple[SqlType, Domain | None]:
    """The type of the values, and the domain if `declared` is one."""
    return (declared.base, declared) if isinstance(declared, Domain) else (declared, None)
