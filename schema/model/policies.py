"""Definitions of row-level security."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Literal

from exdbsql.schema.model.access import PUBLIC, SUPERUSER

Command = Literal["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"]


@dataclass(frozen=True, slots=True)
class Policy:
    """A policy of a table.

    Attributes:
        relation: the stored name of the table.
        using, check: the SQL text of USING and WITH CHECK, with stored names.
    """

    name: str
    relation: str
    command: Command = "ALL"
    is_permissive: bool = True
    roles: tuple[str, ...] = (PUBLIC,)
    using: str | None = None
    check: str | None = None
    comment: str | None = None


@dataclass(frozen=True, slots=True)
class RowSecurity:
    """The switches of a table, and its policies in the order of their names."""

    is_enabled: bool = False
    is_forced: bool = False
    policies: tuple[Policy, ...] = ()


def row_security_from_wire(packed: Any) -> RowSecurity:
    """The inverse of `definitions_to_wire`."""
    listed = ({**one, "roles": tuple(one.get("roles", (PUBLIC,)))} for one in packed.get("policies", ()))
    return RowSecurity(**{**packed, "policies": tuple(Policy(**one) for one in listed)})


def row_security_terms(table: str, security: RowSecurity) -> Iterator[tuple[str, str]]:
    """The table and the roles that its policies name."""
    yield "columns", table
    roles = {role for policy in security.policies for role in policy.roles}
    yield from (("role", role) for role in sorted(roles - {PUBLIC, SUPERUSER}))
