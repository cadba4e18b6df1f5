"""Builds the catalog relations and columns that show roles and privileges. None of them shows a verifier."""

import re
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView, array
from exdbsql.schema import sqlstate
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.model.access import ATTRIBUTES, PUBLIC, Access, Grant, ObjectKey, Role, initial_acl
from exdbsql.schema.model.oids import derived_oid
from exdbsql.schema.values.array import Array

_LETTERS: Final = {
    "INSERT": "a", "SELECT": "r", "UPDATE": "w", "DELETE": "d", "TRUNCATE": "D", "REFERENCES": "x", "TRIGGER": "t",
    "EXECUTE": "X", "USAGE": "U", "CREATE": "C", "TEMPORARY": "T", "CONNECT": "c",
}  # fmt: skip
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
    acl = access.acl(key)
    return None if acl.grants == _built_in_grants(key.kind, acl.owner) else _items(acl.grants)


def _built_in_grants(kind: str, owner: str) -> set[Grant]:
    return {grant for grant in initial_acl(kind, owner).grants if kind != "schema" or grant.grantee != PUBLIC}


def default_acl(access: Access, letter: str, owner: int) -> Array:
    """``acldefault``: the list that a NULL in the catalog stands for."""
    if letter == "c":
        return array(())
    name = next((role.name for role in access.roles.values() if role.id == owner), str(owner))
    if letter in _WITHOUT_GRANTS:
        pairs = zip(("", _quoted(name)), _WITHOUT_GRANTS[letter], strict=True)
        return array(f"{grantee}={letters}/{_quoted(name)}" for grantee, letters in pairs if letters)
    if letter not in _KINDS:
        raise DataError(f"unrecognized object type abbreviation: {letter}", sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
    return _items(_built_in_grants(_KINDS[letter], name))


def _items(grants: Iterable[Grant]) -> Array:
    letters: dict[tuple[str, str], str] = {}
    order = list(_LETTERS)
    ordered = sorted(grants, key=lambda g: (g.grantee != g.grantor, g.grantee, g.grantor, order.index(g.privilege)))
    for grant in sorted(ordered, key=lambda g: (g.grantee, g.privilege) != (PUBLIC, "EXECUTE")):
        pair = _quoted(grant.grantee), _quoted(grant.grantor)
        letters[pair] = letters.get(pair, "") + _LETTERS[grant.privilege] + "*" * grant.grantable
    return Array.of_elements(tuple(f"{grantee}={text}/{grantor}" for (grantee, grantor), text in letters.items()))


def _quoted(name: str) -> str:
    if name == PUBLIC:
        return ""
    return name if re.fullmatch(r"\w+", name, re.ASCII) else '"' + name.replace('"', '""') + '"'


def _config(role: Role) -> Array | None:
    return Array.of_elements(tuple(map("=".join, sorted(role.settings.items())))) if role.settings else None


def _roles(source: CatalogSource) -> Rows:
    for name, role in sorted(source.access.roles.items()):
        *flags, bypass = (attribute in role.attributes for attribute in ATTRIBUTES)
        yield role.id, name, *flags, -1, role.valid_until, bypass, _HIDDEN, _config(role)


def _users(source: CatalogSource) -> Rows:
    for name, role in sorted(source.access.roles.items()):
        if role.login:
            flags = (one in role.attributes for one in ("createdb", "superuser", "replication", "bypassrls"))
            yield name, role.id, *flags, _HIDDEN, role.valid_until, _config(role)


def _for_superusers(source: CatalogSource, relation: str, value: object, transaction: Any) -> object:
    if not source.access.is_superuser(transaction.given_values.current_user):
        raise ProgrammingError(f"permission denied for {relation}", sqlstate=sqlstate.INSUFFICIENT_PRIVILEGE)
    return value


def _identities(source: CatalogSource) -> Rows:
    """The password is NULL and not a placeholder, which pg_dumpall would restore as the password."""
    for name, role in sorted(source.access.roles.items()):
        oid = partial(_for_superusers, source, "table pg_authid", role.id)
        yield oid, name, *(attribute in role.attributes for attribute in ATTRIBUTES), -1, None, role.valid_until


def _shadow(source: CatalogSource) -> Rows:
    for name, *values, _, valid_until, config in _users(source):
        yield partial(_for_superusers, source, "view pg_shadow", name), *values, None, valid_until, config


def _groups(source: CatalogSource) -> Rows:
    roles = source.access.roles
    for name, role in sorted(roles.items()):
        if not role.login:
            yield name, role.id, array(member.id for member in roles.values() if name in member.member_of)


def _members(source: CatalogSource) -> Rows:
    roles = source.access.roles
    for _, role in sorted(roles.items()):
        for name, admin in sorted(role.member_of.items()):
            yield roles[name].id, role.id, oids.OWNER, admin


def _defaults(source: CatalogSource) -> Rows:
    for key, grants in sorted(source.access.defaults.items()):
        if key.schema and not source.names.in_database(key.schema):
            continue
        schema = bare_name(key.schema)
        scope = source.access.roles[key.role].id, source.namespace_oid(schema) if schema else 0
        yield derived_oid("default_acl", ".".join(key)), *scope, _DEFAULT_KINDS[key.kind], _items(grants)


def _settings(source: CatalogSource) -> Rows:
    return [(0, role.id, _config(role)) for role in source.access.roles.values() if role.settings]


_ROLES: Final = (
    "oid:o rolname:n rolsuper:b rolinherit:b rolcreaterole:b rolcreatedb:b rolcanlogin:b rolreplication:b rolconnlimit:i "
    "rolvaliduntil:t rolbypassrls:b rolpassword rolconfig:T"
)
_USERS: Final = "usename:n usesysid:o usecreatedb:b usesuper:b userepl:b usebypassrls:b passwd valuntil:t useconfig:T"
RELATIONS: Final = {
    "pg_roles": SystemView(_ROLES, _roles),
    "pg_user": SystemView(_USERS, _users),
    "pg_authid": SystemView(
        "oid:o rolname:n rolsuper:b rolinherit:b rolcreaterole:b rolcreatedb:b rolcanlogin:b rolreplication:b "
        "rolbypassrls:b rolconnlimit:i rolpassword rolvaliduntil:t",
        _identities,
    ),
    "pg_shadow": SystemView(_USERS, _shadow),
    "pg_group": SystemView("groname:n grosysid:o grolist:O", _groups),
    "pg_auth_members": SystemView("roleid:o member:o grantor:o admin_option:b", _members),
    "pg_default_acl": SystemView("oid:o defaclrole:o defaclnamespace:o defaclobjtype:c defaclacl:T", _defaults),
    "pg_db_role_setting": SystemView("setdatabase:o setrole:o setconfig:T", _settings),
}
