"""Builds ``pg_shdepend`` and ``pg_init_privs`` from the owners and privileges of objects."""

from collections.abc import Iterable

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.dependencies import Address, address_of
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.schema.bound.refs import owned_ref
from exdbsql.schema.lexer.stored_names import is_temporary_name, split_name
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.access import BUILT_IN, INITIAL_ACCESS, Acl, ObjectKey
from exdbsql.schema.model.objects.built_ins import BuiltIn


def _on_roles(source: CatalogSource, database: int, address: Address | None, names: Iterable[str], kind: str) -> Rows:
    """Nothing depends on a built-in role, which cannot be dropped."""
    known = source.access.roles
    for name in sorted(names):
        if address and name not in INITIAL_ACCESS.roles and name in known:
            yield database, *address, oids.CATALOGS["pg_authid"], known[name].id, kind


def _of_list(source: CatalogSource, database: int, address: Address | None, acl: Acl) -> Rows:
    mentioned = {name for grant in acl.grants for name in (grant.grantee, grant.grantor)}
    yield from _on_roles(source, database, address, [acl.owner], "o")
    yield from _on_roles(source, database, address, mentioned - {acl.owner}, "a")


def _database_of(source: CatalogSource, name: str) -> int:
    return source.oid_of.database(source.names.path.database if is_temporary_name(name) else split_name(name)[0])


def _built_in_address(key: ObjectKey) -> Address | None:
    wanted = BuiltIn.of(key)
    found = (oid for folder, oid, one in REGISTRY.named(wanted.name) if one.of(folder) == wanted)
    return next(((oids.CATALOGS["pg_proc"], oid, 0) for oid in found), None)


def pg_shdepend(source: CatalogSource) -> Rows:
    """The objects of all databases that a role owns (o), or that name it in privileges (a) or as a policy (r)."""
    for key, acl in sorted(source.access.objects.items()):
        database = 0 if key.kind == "database" else _database_of(source, key.stored_name)
        address = _built_in_address(key) if key.kind == BUILT_IN else address_of(source, owned_ref(key))
        yield from _of_list(source, database, address, acl)
    for table, security in sorted(source.dictionary.policies.items()):
        for policy in security.policies:
            address = address_of(source, Ref("policy", table, policy.name))
            yield from _on_roles(source, _database_of(source, table), address, set(policy.roles), "r")
    for scope, grants in sorted(source.access.defaults.items()):
        address = oids.CATALOGS["pg_default_acl"], derived_oid("default_acl", ".".join(scope)), 0
        yield from _of_list(source, _database_of(source, scope.schema), address, Acl(scope.role, grants))


def pg_init_privs(source: CatalogSource) -> Rows:
    """The privileges on system relations. pg_dump would write those that differ from ``relacl``."""
    for key in sorted(source.access.objects):
        if (items := roles.acl_items(source.access, key)) is not None:
            yield source.oid_of.relation(key.name), oids.CATALOGS["pg_class"], 0, "i", items
