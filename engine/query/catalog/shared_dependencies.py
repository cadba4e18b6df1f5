"""Builds ``pg_shdepend`` and ``pg_init_privs`` from the owners and privileges of objects."""

from collections.abc import Iterable
from typing import Final

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, split_name
from exdbsql.schema.model.access import INITIAL_ACCESS, ROUTINE_KINDS, Acl, ObjectKey
from exdbsql.schema.model.oids import derived_oid

_RELATION_KINDS: Final = ("table", "view", "sequence")


def _address(source: CatalogSource, key: ObjectKey) -> tuple[str, int]:
    """The catalog and the OID of an object in any database."""
    kind, name, oid_of = *key, source.oid_of
    if kind in _RELATION_KINDS:
        return "pg_class", oid_of.relation(name)
    if kind in ROUTINE_KINDS:
        return "pg_proc", oid_of.named("routine", name)
    match kind:
        case "type":
            return "pg_type", oid_of.user_types(name)[0]
        case "schema":
            return "pg_namespace", oid_of.schema(split_name(name)[0], bare_name(name))
        case "database":
            return "pg_database", oid_of.database(name)
        case "language":
            return "pg_language", oids.LANGUAGES[bare_name(name)][0]
        case "extension":
            return "pg_extension", oids.extension_oid(bare_name(name))
    return f"pg_{kind}", oid_of.named(kind, name)


def _on_roles(source: CatalogSource, database: int, address: tuple[str, int], names: Iterable[str], kind: str) -> Rows:
    """Nothing depends on a built-in role, which cannot be dropped."""
    known, (catalog, oid) = source.access.roles, address
    for name in sorted(names):
        if name not in INITIAL_ACCESS.roles and name in known:
            yield database, oids.CATALOGS[catalog], oid, 0, oids.CATALOGS["pg_authid"], known[name].id, kind


def _of_list(source: CatalogSource, database: int, address: tuple[str, int], acl: Acl) -> Rows:
    mentioned = {name for grant in acl.grants for name in (grant.grantee, grant.grantor)}
    yield from _on_roles(source, database, address, [acl.owner], "o")
    yield from _on_roles(source, database, address, mentioned - {acl.owner}, "a")


def _database_of(source: CatalogSource, name: str) -> int:
    return source.oid_of.database(source.names.path.database if is_temporary_name(name) else split_name(name)[0])


def pg_shdepend(source: CatalogSource) -> Rows:
    """The objects of all databases that a role owns (o), or that name it in privileges (a) or as a policy (r)."""
    for key, acl in sorted(source.access.objects.items()):
        database = 0 if key.kind == "database" else _database_of(source, key.stored_name)
        yield from _of_list(source, database, _address(source, key), acl)
    for table, security in sorted(source.dictionary.policies.items()):
        for policy in security.policies:
            address = "pg_policy", source.oid_of.member("policy", table, policy.name)
            yield from _on_roles(source, _database_of(source, table), address, set(policy.roles), "r")
    for scope, grants in sorted(source.access.defaults.items()):
        address = "pg_default_acl", derived_oid("default_acl", ".".join(scope))
        yield from _of_list(source, _database_of(source, scope.schema), address, Acl(scope.role, grants))


def pg_init_privs(source: CatalogSource) -> Rows:
    """The privileges on system relations. pg_dump would write those that differ from ``relacl``."""
    for key in sorted(source.access.objects):
        if (items := roles.acl_items(source.access, key)) is not None:
            yield source.oid_of.relation(key.name), oids.CATALOGS["pg_class"], 0, "i", items
