"""Builds ``pg_policy`` and ``pg_policies``."""

from typing import Final

from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.model.objects.access import PUBLIC
from exdbsql.schema.model.objects.policies import Policy

_COMMANDS: Final = {"ALL": "*", "SELECT": "r", "INSERT": "a", "UPDATE": "w", "DELETE": "d"}


def policies_in(source: CatalogSource) -> dict[int, Policy]:
    """The policies that a source lists, by OID."""
    found = (one for security in source.listed(source.dictionary.policies).values() for one in security.policies)
    return {source.oid_of.member("policy", one.relation, one.name): one for one in found}


def _role_oid(source: CatalogSource, name: str) -> int:
    """Canonical DDL has no roles, so a policy can name one that does not exist."""
    role = source.access.roles.get(name)
    return 0 if name == PUBLIC else derived_oid("role", name) if role is None else role.id


def pg_policy(source: CatalogSource) -> Rows:
    """The rows of ``pg_policy``."""
    for oid, one in policies_in(source).items():
        table, roles = source.oid_of.relation(one.relation), array(_role_oid(source, name) for name in one.roles)
        yield oid, one.name, table, _COMMANDS[one.command], one.is_permissive, roles, one.using, one.check


def pg_policies(source: CatalogSource) -> Rows:
    """The rows of ``pg_policies``."""
    for one in policies_in(source).values():
        table, kind = source.dictionary.tables[one.relation], "PERMISSIVE" if one.is_permissive else "RESTRICTIVE"
        names = source.schema(table.name), bare_name(table.name), one.name
        texts = (text and source.expression_sql(text, table) for text in (one.using, one.check))
        yield *names, kind, array(sorted(set(one.roles))), one.command, *texts
