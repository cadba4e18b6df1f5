"""The views of roles and privileges."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.engine.query.catalog.information_schema.descriptors import NamedRows, name_in, named, yes
from exdbsql.engine.query.catalog.information_schema.relations import standard_relations
from exdbsql.engine.query.catalog.information_schema.routines import routine_key, routine_names
from exdbsql.engine.query.catalog.information_schema.types import collations
from exdbsql.engine.query.catalog.information_schema.visibility import is_enabled, key_of
from exdbsql.engine.query.catalog.procedures import Procedures
from exdbsql.engine.query.catalog.roles import acl_items
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.model.objects.access import DATABASE_OWNER, ON_COLUMNS, PUBLIC, Acl, ObjectKey, initial_acl

_View = Callable[[CatalogSource], NamedRows]


def enabled_roles(source: CatalogSource) -> Rows:
    """The roles whose privileges the role has."""
    return [(name,) for name in sorted(source.access.roles) if is_enabled(source, name)]


def applicable_roles(source: CatalogSource) -> NamedRows:
    """The memberships of the enabled roles."""
    if is_enabled(source, owner := source.access.acl(ObjectKey("database", source.names.path.database)).owner):
        yield row(grantee=owner, role_name=DATABASE_OWNER, is_grantable="NO")
    for name, role in sorted(source.access.roles.items()):
        for granted, is_admin in sorted(role.member_of.items()) if is_enabled(source, name) else ():
            yield row(grantee=name, role_name=granted, is_grantable=yes(is_admin))


def administrable_role_authorizations(source: CatalogSource) -> Rows:
    """The memberships with the admin option."""
    return (one for one in applicable_roles(source) if one["is_grantable"] == "YES")


def _grants(source: CatalogSource, acl: Acl, target: dict[str, Any]) -> NamedRows:
    """The grants to PUBLIC, and those to or by an enabled role."""
    for grantee, privilege, grantor, grantable, _ in sorted(one for one in acl.grants if not one.column):
        if grantee == PUBLIC or is_enabled(source, grantee) or is_enabled(source, grantor):
            yield row(
                **target, grantor=grantor, grantee="PUBLIC" if grantee == PUBLIC else grantee, privilege_type=privilege,
                is_grantable=yes(grantable or source.access.is_member(grantee, acl.owner, inherited=True)),
            )  # fmt: skip


def _grants_on(source: CatalogSource, name: str, prefix: str) -> NamedRows:
    return _grants(source, source.access.acl(key_of(source, name)), named(prefix, source.full_name(name)))


def table_privileges(source: CatalogSource) -> NamedRows:
    """The privileges on tables and views."""
    for name in standard_relations(source):
        for one in _grants_on(source, name, "table"):
            yield one | row(with_hierarchy=yes(one["privilege_type"] == "SELECT"))


def column_privileges(source: CatalogSource) -> NamedRows:
    """The privileges on columns, including those that they have through their table."""
    for name in standard_relations(source):
        (owner, grants), table = source.access.acl(key_of(source, name)), named("table", source.full_name(name))
        for column in source.columns(name):
            own = (g._replace(column="") for g in grants if g.column in ("", column.name) and g.privilege in ON_COLUMNS)
            yield from _grants(source, Acl(owner, frozenset(own)), table | row(column_name=column.name))


def routine_privileges(source: CatalogSource) -> NamedRows:
    """The privileges on routines."""
    for one in Procedures(source).by_oid.values():
        yield from _grants(source, source.access.acl(routine_key(one)), routine_names(source, one))


def udt_privileges(source: CatalogSource) -> NamedRows:
    """The privileges on composite types and row types."""
    for name in (*source.composites, *source.tables, *source.views):
        acl = source.access.acl(key_of(source, name))
        acl = acl if name in source.composites else initial_acl("type", acl.owner)
        for one in _grants(source, acl, named("udt", source.full_name(name))):
            yield one | row(privilege_type="TYPE USAGE")


def usage_privileges(source: CatalogSource) -> NamedRows:
    """USAGE on collations, domains and sequences. Every role may use a collation."""
    roles = {role.id: name for name, role in source.access.roles.items()}
    for one in collations(source):
        yield row(
            **named("object", name_in(one, "collation")), object_type="COLLATION", grantor=roles[one["owner_oid"]],
            grantee="PUBLIC", privilege_type="USAGE", is_grantable="NO",
        )  # fmt: skip
    # PostgreSQL omits a sequence that still has its initial privileges.
    sequences = (name for name in source.sequences if acl_items(source.access, key_of(source, name)))
    for name in (*source.domains, *sequences):
        for one in _grants_on(source, name, "object"):
            if one["privilege_type"] == "USAGE":
                yield one | row(object_type="DOMAIN" if name in source.domains else "SEQUENCE")


def _of_enabled_roles(view: _View) -> _View:
    """A view without the grants that the role sees only because they are public."""

    def rows(source: CatalogSource) -> NamedRows:
        return (one for one in view(source) if is_enabled(source, one["grantor"]) or is_enabled(source, one["grantee"]))

    return rows


role_table_grants: Final = _of_enabled_roles(table_privileges)
role_column_grants: Final = _of_enabled_roles(column_privileges)
role_routine_grants: Final = _of_enabled_roles(routine_privileges)
role_udt_grants: Final = _of_enabled_roles(udt_privileges)
role_usage_grants: Final = _of_enabled_roles(usage_privileges)
