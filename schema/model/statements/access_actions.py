"""The parsed statements on roles, owners and privileges."""

from collections.abc import Mapping
from typing import Any

from exdbsql.schema.model.objects.access import Access
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class GrantRoles:
    """GRANT or REVOKE of membership. With `admin`, REVOKE removes only the admin option.

    `grantors` has the role of GRANTED BY, which is checked and not stored.
    """

    roles: tuple[str, ...]
    members: tuple[str, ...]
    admin: bool = False
    revoke: bool = False
    grantors: tuple[str, ...] = ()


@lazy_dataclass(frozen=True)
class DefineRole:
    """CREATE ROLE or ALTER ROLE. `options` holds attributes, "verifier" and "valid_until"."""

    name: str
    create: bool
    options: Mapping[str, Any]
    memberships: tuple[GrantRoles, ...] = ()


@lazy_dataclass(frozen=True)
class RenameRole:
    """ALTER ROLE ... RENAME TO."""

    name: str
    new_name: str


@lazy_dataclass(frozen=True)
class ConfigureRole:
    """ALTER ROLE ... SET or RESET. None stands for all settings, for the default value, or for all databases."""

    name: str
    setting: str | None
    value: str | None
    database: str | None = None
    from_current: bool = False
    for_all: bool = False


@lazy_dataclass(frozen=True)
class DropRoles:
    """DROP ROLE."""

    names: tuple[str, ...]
    if_exists: bool


@lazy_dataclass(frozen=True)
class GrantPrivileges:
    """GRANT or REVOKE on objects.

    Attributes:
        names: the objects, or None for all of this kind in `schemas`.
        routines: the objects in the place of `names`, if they are routines.
        privileges: those on the whole objects, or None for ALL.
        columns: pairs of a column and a privilege on it, which may be "ALL".
        option: WITH GRANT OPTION, or GRANT OPTION FOR.
    """

    kind: str
    names: tuple[str, ...] | None
    privileges: tuple[str, ...] | None
    grantees: tuple[str, ...]
    option: bool = False
    revoke: bool = False
    cascade: bool = False
    columns: tuple[tuple[str, str], ...] = ()
    schemas: tuple[str, ...] = ()
    routines: tuple[RoutineName, ...] = ()


@lazy_dataclass(frozen=True)
class AlterDefaults:
    """ALTER DEFAULT PRIVILEGES. An empty list stands for all schemas of the database."""

    roles: tuple[str, ...]
    schemas: tuple[str, ...]
    change: GrantPrivileges


@lazy_dataclass(frozen=True)
class SetOwner:
    """ALTER ... OWNER TO."""

    kind: str
    name: str
    owner: str
    if_exists: bool = False
    routine: RoutineName | None = None


@lazy_dataclass(frozen=True)
class ReassignOwned:
    """REASSIGN OWNED."""

    roles: tuple[str, ...]
    owner: str


@lazy_dataclass(frozen=True)
class DropOwned:
    """DROP OWNED."""

    roles: tuple[str, ...]
    cascade: bool


@lazy_dataclass(frozen=True)
class RemoveSite:
    """The part of ALTER CLUSTER REMOVE NODE that shuts out a confined site."""

    node_id: int


AccessAction = (
    GrantRoles
    | DefineRole
    | RenameRole
    | ConfigureRole
    | DropRoles
    | GrantPrivileges
    | AlterDefaults
    | SetOwner
    | ReassignOwned
    | DropOwned
    | Admission
    | RemoveSite
    | Access
)
"""An Access value replaces all roles and privileges. A new cluster receives those of its start-up schema that way."""
