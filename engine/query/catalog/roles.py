"""Builds the catalog relations and columns that show roles and privileges. None of them shows a verifier."""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from exdbsql.engine.query.catalog import oids
from exdbsql.schema.model.access import ATTRIBUTES, PUBLIC, Access, Grant, ObjectKey, Role, initial_acl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.values.array import Array

_Rows = Iterator[tuple[Any, ...]]
_LETTERS: Final = {
    "INSERT": "a", "SELECT": "r", "UPDATE": "w", "DELETE": "d", "TRUNCATE": "D", "REFERENCES": "x", "TRIGGER": "t",
    "USAGE": "U", "CREATE": "C", "TEMPORARY": "T", "CONNECT": "c",
}  # fmt: skip
_HIDDEN: Final = "********"


def owner_id(access: Access, key: ObjectKey) -> int:
    """The OID of an object's owner."""
    return access.roles[access.acl(key).owner].id


def acl_items(access: Access, key: ObjectKey) -> Array | None:
    """An object's list in the text form of ``aclitem``, or None for the initial list."""
    acl = access.acl(key)
    return None if acl == initial_acl(key.kind, acl.owner) else _items(acl.grants)


def _items(grants: Iterable[Grant]) -> Array:
    letters: dict[tuple[str, str], str] = {}
    order = list(_LETTERS)
    for grant in sorted(grants, key=lambda g: (g.grantee != g.grantor, g.grantee, g.grantor, order.index(g.privilege))):
        pair = _quoted(grant.grantee), _quoted(grant.grantor)
        letters[pair] = letters.get(pair, "") + _LETTERS[grant.privilege] + "*" * grant.grantable
    return Array.of_elements(tuple(f"{grantee}={text}/{grantor}" for (grantee, grantor), text in letters.items()))


def _quoted(name: str) -> str:
    if name == PUBLIC:
        return ""
    return name if re.fullmatch(r"\w+", name, re.ASCII) else '"' + name.replace('"', '""') + '"'


def _config(role: Role) -> Array | None:
    return Array.of_elements(tuple(map("=".join, sorted(role.settings.items())))) if role.settings else None


def _roles(dictionary: Dictionary, views: object) -> _Rows:
    for name, role in sorted(dictionary.access.roles.items()):
        *flags, bypass = (attribute in role.attributes for attribute in ATTRIBUTES)
        yield role.id, name, *flags, -1, role.valid_until, bypass, _HIDDEN, _config(role)


def _users(dictionary: Dictionary, views: object) -> _Rows:
    for name, role in sorted(dictionary.access.roles.items()):
        if role.login:
            flags = (one in role.attributes for one in ("createdb", "superuser", "replication", "bypassrls"))
            yield name, role.id, *flags, _HIDDEN, role.valid_until, _config(role)


def _members(dictionary: Dictionary, views: object) -> _Rows:
    roles = dictionary.access.roles
    for _, role in sorted(roles.items()):
        for name, admin in sorted(role.member_of.items()):
            yield roles[name].id, role.id, oids.OWNER, admin


def _defaults(dictionary: Dictionary, views: object) -> _Rows:
    for key, grants in sorted(dictionary.access.defaults.items()):
        scope = dictionary.access.roles[key.role].id, oids.NAMESPACES.get(key.schema, 0)
        yield oids.oid_of("default_acl", ".".join(key)), *scope, "r" if key.kind == "table" else "S", _items(grants)


_ROLES: Final = (
    "oid:o rolname rolsuper:b rolinherit:b rolcreaterole:b rolcreatedb:b rolcanlogin:b rolreplication:b rolconnlimit:i "
    "rolvaliduntil:t rolbypassrls:b rolpassword rolconfig:T"
)
_USERS: Final = "usename usesysid:o usecreatedb:b usesuper:b userepl:b usebypassrls:b passwd valuntil:t useconfig:T"
RELATIONS: Final = (
    ("pg_roles", _ROLES, _roles),
    ("pg_user", _USERS, _users),
    ("pg_auth_members", "roleid:o member:o grantor:o admin_option:b", _members),
    ("pg_default_acl", "oid:o defaclrole:o defaclnamespace:o defaclobjtype defaclacl:T", _defaults),
)
