"""Definitions of row-level security."""

from collections.abc import Iterator
from enum import Enum
from typing import Final, Literal, NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.objects.access import PUBLIC, SUPERUSER
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Command = Literal["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"]


@lazy_dataclass(frozen=True)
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

    def __str__(self) -> str:
        return f"policy {self.name} on table {self.relation}"


@lazy_dataclass(frozen=True)
class RowSecurity:
    """The switches of a table, and its policies in the order of their names."""

    is_enabled: bool = False
    is_forced: bool = False
    policies: tuple[Policy, ...] = ()


NO_ROW_SECURITY: Final = RowSecurity()


class RoleKeyword(Enum):
    """A role that the session of a statement decides."""

    CURRENT_USER = CURRENT_ROLE = 1
    SESSION_USER = 2


class PolicyClauses(NamedTuple):
    """TO, USING and WITH CHECK, as far as a statement has them."""

    roles: tuple[str | RoleKeyword, ...] = ()
    using: str | None = None
    check: str | None = None


def policy_query(table: str, expression: str) -> str:
    """A query in which the names of a policy's expression have their meaning. It ends with that expression."""
    return f"SELECT 1 FROM {quote_name(table)} WHERE {expression}"


def row_security_terms(table: str, security: RowSecurity) -> Iterator[tuple[str, str]]:
    """The table and the roles that its policies name."""
    yield "columns", table
    roles = {role for policy in security.policies for role in policy.roles}
    yield from (("role", role) for role in sorted(roles - {PUBLIC, SUPERUSER}))
