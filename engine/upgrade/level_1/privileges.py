"""The lenient rules for roles and privileges, under which logged DDL ran."""

from exdbsql.engine.upgrade.replacements import LEVEL_1, AnyFunction
from exdbsql.schema.changes.namespace_changes import closed_to_public
from exdbsql.schema.changes.privilege_changes import PrivilegeChanges
from exdbsql.schema.changes.role_changes import RoleChanges
from exdbsql.schema.model.objects.access import PREDEFINED_ROLES, PUBLIC, Access, ObjectKey


@LEVEL_1.replaces(RoleChanges.existing)
def _skips_unknown_roles(current: AnyFunction, changes: RoleChanges, names: tuple[str, ...], **options: bool) -> object:
    names = tuple(name for name in names if name not in PREDEFINED_ROLES)
    if changes.access.is_superuser(changes.user):
        names = tuple(name for name in names if name in changes.access.roles or name == PUBLIC)
    return current(changes, names, **options)


@LEVEL_1.replaces(PrivilegeChanges.skip_unsupported)
def _skips_any_statement(*_: object) -> None:
    pass


@LEVEL_1.replaces(closed_to_public)
def _stays_open(_: AnyFunction, access: Access, schema: ObjectKey) -> Access:
    return access
