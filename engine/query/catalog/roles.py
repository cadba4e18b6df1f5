"""Builds the catalog relations and columns that show roles and privileges."""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import groupby, product
from typing import Any, Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array
from exdbsql.schema.changes.sealing import sealed_elsewhere
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.credentials.passwords import parse_verifier
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.model.objects.access import ATTRIBUTES, PUBLIC, Access, Grant, ObjectKey, Role, initial_acl
from exdbsql.schema.types.acl_items import AclItem, quoted_role
from exdbsql.schema.values.array import Array

SPELLINGS: Final = {name.lower(): name for name in ("TimeZone", "DateStyle", "IntervalStyle")}
_KINDS: Final = {
    "r": "table",
    "s": "sequence",
    "T": "type",
    "n": "schema",
    "d": "database",
    "f": "function",
    "l": "language",
}
_DEFAULT_KINDS: Final = {"table": "r", "sequence": "S", "function": "f", "type": "T", "schema": "n"}
_WITHOUT_GRANTS: Final = {
    "F": ("", "U"), "S": ("", "U"), "t": ("", "C"), "L": ("", "rw"), "p": ("", "sA"),
}  # fmt: skip
"""For the kinds of object that GRANT does not know: the letters of PUBLIC and of the owner."""
_HIDDEN: Final = "********"


def owner_id(access: Access, key: ObjectKey) -> int:
    """The OID of an object's owner. It is 0 for a temporary object whose owner was dropped."""
    owner = access.roles.get(access.acl(key).owner)
    return 0 if owner is None else owner.id


def acl_items(access: Access, key: ObjectKey) -> Array | None:
    """An object's list in the text form of ``aclitem``, or None for the initial list."""
    return _listed_items(key.kind, *access.acl(key))


@lru_cache(256)
def _listed_items(kind: str, owner: str, grants: frozenset[Grant]) -> Array | None:
    whole = {one for one in grants if not one.column}
    return None if whole == _built_in_grants(kind, owner) else _items(whole)


def column_acl_items(access: Access, key: ObjectKey) -> dict[str, Array]:
    """The list of each column of a relation that has one."""
    grants = sorted((one for one in access.acl(key).grants if one.column), key=lambda one: one.column)
    return {column: _items(own) for column, own in groupby(grants, lambda one: one.column)}


def _built_in_grants(kind: str, owner: str) -> set[Grant]:
    return {grant for grant in initial_acl(kind, owner).grants if kind != "schema" or grant.grantee != PUBLIC}


def default_acl(access: Access, letter: str, owner: int) -> Array:
    """``acldefault``: the list that a NULL in the catalog stands for."""
    if letter == "c":
        return array(())
    name = next((role.name for role in access.roles.values() if role.id == owner), str(owner))
    if letter in _WITHOUT_GRANTS:
        pairs = zip(("", quoted_role(name)), _WITHOUT_GRANTS[letter], strict=True)
        return array(f"{grantee}={letters}/{quoted_role(name)}" for grantee, letters in pairs if letters)
    if letter not in _KINDS:
        raise invalid_argument(f"unrecognized object type abbreviation: {letter}")
    return _items(_built_in_grants(_KINDS[letter], name))


def _items(grants: Iterable[Grant]) -> Array:
    privileges: dict[tuple[str, str], dict[str, bool]] = {}
    ordered = sorted(grants, key=lambda g: (g.grantee != g.grantor, g.grantee, g.grantor))
    for grant in sorted(ordered, key=lambda g: (g.grantee, g.privilege) != (PUBLIC, "EXECUTE")):
        pair = "" if grant.grantee == PUBLIC else grant.grantee, grant.grantor
        privileges.setdefault(pair, {})[grant.privilege] = grant.grantable
    return array(str(AclItem(*pair, privileges[pair])) for pair in _options_first(privileges))


def _options_first(privileges: Mapping[tuple[str, str], Mapping[str, bool]]) -> Iterator[tuple[str, str]]:
    """Each pair of a grantee and a grantor, after those with the options that it uses. pg_dump keeps this order."""
    options = {pair: {(pair[0], one) for one in granted if granted[one]} for pair, granted in privileges.items()}
    awaited, rest = set[tuple[str, str]]().union(*options.values()), list(privileges)
    while rest:
        ready = (pair for pair in rest if pair[0] == pair[1] or awaited.isdisjoint(product(pair[1:], privileges[pair])))
        rest.remove(pair := next(ready, rest[0]))
        awaited -= options[pair]
        yield pair


def _config(settings: Mapping[str, str]) -> Array | None:
    items = tuple(f"{SPELLINGS.get(name, name)}={value}" for name, value in sorted(settings.items()))
    return Array.of_elements(items) if items else None


def pg_roles(source: CatalogSource) -> Rows:
    """The rows of ``pg_roles``."""
    for name, role in sorted(source.access.roles.items()):
        *flags, bypass = (attribute in role.attributes for attribute in ATTRIBUTES)
        yield name, *flags, -1, _HIDDEN, role.valid_until, bypass, _config(role.settings), role.id


def pg_user(source: CatalogSource) -> Rows:
    """The rows of ``pg_user``."""
    for name, role in sorted(source.access.roles.items()):
        if role.login:
            flags = (one in role.attributes for one in ("createdb", "superuser", "replication", "bypassrls"))
            yield name, role.id, *flags, _HIDDEN, role.valid_until, _config(role.settings)


def _verifier(source: CatalogSource, role: Role, keyring: Keyring) -> str | None:
    """The verifier as PostgreSQL reads it, which is with the keys of PostgreSQL's form of the password only.

    Another role can reach these rows through a view. It gets NULL, because a placeholder would restore as a password.
    """
    if role.verifier is None or not source.access.has_role(source.role, "pg_read_all_data"):
        return None
    if source.access.site_of_login(role.name) != keyring.site:  # Restored without its admission, it would open the hub.
        return None
    found = parse_verifier(keyring.open(role.verifier) or "")
    if found is None and keyring.site is None:  # a dump must not lose a password silently
        raise sealed_elsewhere(role.name)
    return None if found is None else str(found._replace(keys=found.keys[-1:]))


def pg_authid(source: CatalogSource, transaction: Any) -> Rows:
    """The rows of ``pg_authid``."""
    for name, role in sorted(source.access.roles.items()):
        flags = (attribute in role.attributes for attribute in ATTRIBUTES)
        yield role.id, name, *flags, -1, _verifier(source, role, transaction.keyring), role.valid_until


def pg_shadow(source: CatalogSource, transaction: Any) -> Rows:
    """The rows of ``pg_shadow``."""
    for name, *values, _, valid_until, config in pg_user(source):
        yield name, *values, _verifier(source, source.access.roles[name], transaction.keyring), valid_until, config


def pg_group(source: CatalogSource) -> Rows:
    """The rows of ``pg_group``."""
    roles = source.access.roles
    for name, role in sorted(roles.items()):
        if not role.login:
            yield name, role.id, array(member.id for member in roles.values() if name in member.member_of)


def pg_auth_members(source: CatalogSource) -> Rows:
    """The rows of ``pg_auth_members``."""
    roles = source.access.roles
    for _, role in sorted(roles.items()):
        for name, admin in sorted(role.member_of.items()):
            yield roles[name].id, role.id, oids.OWNER, admin


def pg_default_acl(source: CatalogSource) -> Rows:
    """The rows of ``pg_default_acl``."""
    for key, grants in sorted(source.access.defaults.items()):
        if key.schema and not source.names.in_database(key.schema):
            continue
        schema = bare_name(key.schema)
        scope = source.access.roles[key.role].id, source.namespace_oid(schema) if schema else 0
        yield derived_oid("default_acl", ".".join(key)), *scope, _DEFAULT_KINDS[key.kind], _items(grants)


def pg_db_role_setting(source: CatalogSource) -> Rows:
    """The rows of ``pg_db_role_setting``."""
    rows = [(0, role.id, role.settings) for role in source.access.roles.values()]
    rows += [(0, 0, source.dictionary.common_settings)]
    rows += [
        (source.oid_of.database(name), role.id, settings)
        for role in source.access.roles.values()
        for name, settings in role.database_settings.items()
    ]
    rows += [(source.oid_of.database(name), 0, settings) for name, settings in source.dictionary.databases.items()]
    return [(database, role, _config(settings)) for database, role, settings in rows if settings]
