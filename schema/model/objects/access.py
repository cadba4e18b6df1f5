"""Roles, owners and privileges, as one immutable part of the dictionary.

This part is replicated and stored with the definitions. It is absent from their canonical DDL and digest, so it never
makes a schema file differ from a database.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import field
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import (
    PUBLIC_SCHEMA,
    SYSTEM_SCHEMAS,
    TEMPORARY_SCHEMA,
    bare_name,
    schema_of,
    split_name,
    stored_name,
)
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.plain_data import decoder, to_wire
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import PersistentMap, persistent

SUPERUSER: Final = "exdb"
PUBLIC: Final = "public"
"""The grantee that stands for every role. No role can have this name."""

DATABASE_OWNER: Final = "pg_database_owner"
"""The role whose only member is the owner of the database in which it is used."""

LARGE_OBJECT: Final = "large object"
BUILT_IN: Final = "built-in function"
ROUTINE_KINDS: Final = ("function", "procedure", "aggregate", "operator")
SIGNATURE_SEPARATOR: Final = "\x00"
"""In the key of a routine, stands between its stored name and its signature. No name contains it."""

_TABLE: Final = ("INSERT", "SELECT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER")
ON_COLUMNS: Final = ("INSERT", "SELECT", "UPDATE", "REFERENCES")
SYSTEM_COLUMNS: Final = ("tableoid", "cmax", "xmax", "cmin", "xmin", "ctid")
"""They have the numbers -6 to -1, and only the privileges of their table."""
PRIVILEGES: Final[Mapping[str, tuple[str, ...]]] = {
    "table": _TABLE,
    "view": _TABLE,
    "sequence": ("SELECT", "UPDATE", "USAGE"),
    "type": ("USAGE",),
    "language": ("USAGE",),
    LARGE_OBJECT: ("SELECT", "UPDATE"),
    **dict.fromkeys(("extension", "collation", "statistics", "publication", "event trigger"), ()),
    **dict.fromkeys(("text search configuration", "text search dictionary"), ()),
    "schema": ("USAGE", "CREATE"),
    "database": ("CREATE", "TEMPORARY", "CONNECT"),
    **dict.fromkeys((*ROUTINE_KINDS, BUILT_IN), ("EXECUTE",)),
}
_PUBLIC_PRIVILEGES: Final = {
    **dict.fromkeys(("type", "schema", "language"), ("USAGE",)),
    "database": ("TEMPORARY", "CONNECT"),
    **dict.fromkeys((*ROUTINE_KINDS, BUILT_IN), ("EXECUTE",)),
}
VIEW_OPTIONS: Final = ("security_barrier", "security_invoker")
ATTRIBUTES: Final = ("superuser", "inherit", "createrole", "createdb", "login", "replication", "bypassrls")


class ObjectKey(NamedTuple):
    """An object that has an owner. `kind` is a key of PRIVILEGES."""

    kind: str
    name: str

    def __str__(self) -> str:
        if self.kind == BUILT_IN:
            return f"function {bare_name(self.stored_name)}"
        return f"{self.kind} {self.stored_name}".rstrip()

    @property
    def stored_name(self) -> str:
        """The name, without the signature of a routine."""
        return self.name.partition(SIGNATURE_SEPARATOR)[0]

    @property
    def database(self) -> str | None:
        """The database that it is or belongs to. The key of a large object does not tell."""
        if self.kind == LARGE_OBJECT:
            return None
        return self.name if self.kind == "database" else split_name(self.stored_name)[0]


DATABASE: Final = ObjectKey("database", "")
"""The default database, whatever its name."""


def schema_key(stored: str) -> ObjectKey:
    """The schema of an object."""
    return ObjectKey("schema", schema_of(stored))


def database_key(stored: str) -> ObjectKey:
    """The database of an object or a schema."""
    return ObjectKey("database", split_name(stored)[0])


def language_key(database: str, language: str) -> ObjectKey:
    """A language of a database."""
    return ObjectKey("language", stored_name(database, "pg_catalog", language))


class Grant(NamedTuple):
    """One entry of an access control list. Without `column`, it is for the whole object."""

    grantee: str
    privilege: str
    grantor: str
    grantable: bool = False
    column: str = ""


class Acl(NamedTuple):
    """The owner and the access control list of an object."""

    owner: str
    grants: frozenset[Grant]


class Requirement(NamedTuple):
    """A privilege that a statement needs.

    `role` is None for a relation that the statement names. For one that a view reads, it is the view's owner, or "" if
    the view uses the privileges of the current user. `columns` is as in `Access.allows`. It grows during binding.
    """

    key: ObjectKey
    privilege: str
    role: str | None = None
    columns: Collection[str] | None = None


class DefaultsKey(NamedTuple):
    """The scope of default privileges: the creating role, the kind of object, and a schema (named "" for all)."""

    role: str
    kind: str
    schema: str


@lazy_dataclass(frozen=True)
class Role:
    """A role.

    Attributes:
        id: never reused.
        attributes: a subset of ATTRIBUTES.
        valid_until: the expiry of the password.
        member_of: the roles granted to this one, each with its admin option.
        settings: the values that a session starts with.
        database_settings: those that take precedence in one database, by its name. A database without any has no entry.
    """

    name: str
    id: int
    attributes: frozenset[str] = frozenset({"inherit"})
    verifier: str | None = field(default=None, repr=False)
    valid_until: datetime | None = None
    member_of: Mapping[str, bool] = field(default_factory=dict)
    settings: Mapping[str, str] = field(default_factory=dict)
    database_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    @property
    def superuser(self) -> bool:
        """Whether the role passes every privilege check."""
        return "superuser" in self.attributes

    @property
    def login(self) -> bool:
        """Whether a client can connect as this role."""
        return "login" in self.attributes

    def with_settings(self, settings: Mapping[str, str], database: str | None) -> Role:
        """The role with other settings for one database, or for all."""
        if database is None:
            return replace(self, settings=settings)
        others = {name: values for name, values in self.database_settings.items() if name != database}
        return replace(self, database_settings={**others, database: settings} if settings else others)


_PREDEFINED_IDS: Final = {
    DATABASE_OWNER: 6171, "pg_read_all_data": 6181, "pg_write_all_data": 6182, "pg_monitor": 3373,
    "pg_read_all_settings": 3374, "pg_read_all_stats": 3375, "pg_stat_scan_tables": 3377, "pg_signal_backend": 4200,
    "pg_checkpoint": 4544, "pg_read_server_files": 4569, "pg_write_server_files": 4570, "pg_execute_server_program": 4571,
}  # fmt: skip
_OF_MONITOR: Final = dict.fromkeys(("pg_read_all_settings", "pg_read_all_stats", "pg_stat_scan_tables"), False)
PREDEFINED_ROLES: Final = PersistentMap(
    (name, Role(name, oid, member_of=_OF_MONITOR if name == "pg_monitor" else {}))
    for name, oid in _PREDEFINED_IDS.items()
)
"""The roles of PostgreSQL 15. Every database has them, and stores one only if its memberships have changed."""

_ON_ALL_DATA: Final = {"pg_read_all_data": {"SELECT"}, "pg_write_all_data": {"INSERT", "UPDATE", "DELETE"}}
STATISTICS_VIEWS: Final = [
    stored_name("", "pg_catalog", one) for one in ("pg_backend_memory_contexts", "pg_shmem_allocations")
]
"""The restricted system views that pg_read_all_stats can read."""


def _is_implied(role: str, key: ObjectKey, privilege: str) -> bool:
    """Whether a predefined role has a privilege without a grant. None can write to a system relation."""
    if key.kind not in ("table", "view", "sequence"):
        return role in _ON_ALL_DATA and (key.kind, privilege) == ("schema", "USAGE")
    _, schema, name = split_name(key.name)
    if role == "pg_read_all_stats":
        return privilege == "SELECT" and stored_name("", schema, name) in STATISTICS_VIEWS
    return privilege in _ON_ALL_DATA.get(role, ()) and (privilege == "SELECT" or schema not in SYSTEM_SCHEMAS)


def initial_acl(kind: str, owner: str, name: str = PUBLIC_SCHEMA) -> Acl:
    """The list of a new object if no default privileges apply."""
    grants = [Grant(owner, privilege, owner) for privilege in PRIVILEGES[kind]]
    if kind != "schema" or bare_name(name) in (PUBLIC_SCHEMA, TEMPORARY_SCHEMA, *SYSTEM_SCHEMAS):
        grants += [Grant(PUBLIC, privilege, owner) for privilege in _PUBLIC_PRIVILEGES.get(kind, ())]
    if (kind, name) == ("schema", TEMPORARY_SCHEMA):  # The session requires TEMPORARY on its database instead.
        grants.append(Grant(PUBLIC, "CREATE", owner))
    return Acl(owner, frozenset(grants))


_INITIAL: Final = {kind: initial_acl(kind, SUPERUSER) for kind in PRIVILEGES}


def denied(message: str) -> ProgrammingError:
    """The error 42501."""
    return ProgrammingError(message, sqlstate=sqlstate.INSUFFICIENT_PRIVILEGE)


@lazy_dataclass(frozen=True)
class Access:
    """The roles and privileges of a database.

    Attributes:
        objects: the lists by object. An absent object belongs to SUPERUSER and has the initial list.
        defaults: the results of ALTER DEFAULT PRIVILEGES.
        view_options: pairs of a view and one of VIEW_OPTIONS that is on.
        admissions: the confined sites by node ID. Every other node is trusted.
    """

    roles: PersistentMap[str, Role] = field(
        default_factory=lambda: PREDEFINED_ROLES.set(SUPERUSER, Role(SUPERUSER, 10, frozenset(ATTRIBUTES)))
    )
    objects: PersistentMap[ObjectKey, Acl] = field(default_factory=PersistentMap)
    defaults: PersistentMap[DefaultsKey, frozenset[Grant]] = field(default_factory=PersistentMap)
    next_role_id: int = 16384
    view_options: frozenset[tuple[str, str]] = frozenset()
    admissions: PersistentMap[int, Admission] = field(default_factory=PersistentMap)
    _allowed_uses: set[object] = field(default_factory=set, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        for part in ("roles", "objects", "defaults", "admissions"):
            object.__setattr__(self, part, persistent(getattr(self, part)))

    @property
    def has_created_roles(self) -> bool:
        """Whether a role exists besides the built-in superuser and the predefined roles."""
        return len(self.roles) > len(PREDEFINED_ROLES) + 1

    def role(self, name: str) -> Role:
        """The role called `name`. Raises ProgrammingError 42704 if it does not exist."""
        if name not in self.roles:
            raise ProgrammingError(f'role "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
        return self.roles[name]

    def verifier_for_login(self, name: str) -> str | None:
        """The verifier of a role that can log in with a password now; otherwise None."""
        role = self.roles.get(name)
        if role is None or not role.login or (role.valid_until is not None and role.valid_until < datetime.now(UTC)):
            return None
        return role.verifier

    def site_of_login(self, name: str) -> int | None:
        """The confined site that lists a role as its login. The role's password is valid only there."""
        return next((one.node_id for one in self.admissions.values() if name in one.logins), None)

    def is_superuser(self, name: str) -> bool:
        """Whether the role exists and is a superuser. Membership does not confer this attribute."""
        return name in self.roles and self.roles[name].superuser

    def memberships(self, name: str, *, inherited: bool = False, database: str | None = None) -> list[str]:
        """The role and those that it belongs to, nearest first. With `inherited`, NOINHERIT ends a chain.

        DATABASE_OWNER has a member only within a `database`.
        """
        found = [name] if name in self.roles else []
        owner = None if database is None else self.acl(ObjectKey("database", database)).owner
        for member in found:
            role = self.roles[member]
            if not inherited or "inherit" in role.attributes:
                found += sorted(role.member_of.keys() - found) + [DATABASE_OWNER] * (member == owner != DATABASE_OWNER)
        return found

    def is_member(self, name: str, of: str, *, inherited: bool = False, database: str | None = None) -> bool:
        """Whether a role can become another or, with `inherited`, has its privileges already."""
        return self.is_superuser(name) or of in self.memberships(name, inherited=inherited, database=database)

    def has_role(self, name: str, *others: str) -> bool:
        """Whether a role is a superuser or has the privileges of one of the others, such as pg_monitor."""
        return self.is_superuser(name) or any(one in others for one in self.memberships(name, inherited=True))

    def is_admin(self, name: str, of: str) -> bool:
        """Whether a role has the admin option on another."""
        return self.is_superuser(name) or any(self.roles[one].member_of.get(of) for one in self.memberships(name))

    def acl(self, key: ObjectKey) -> Acl:
        """The owner and list of an object."""
        if key in self.objects:
            return self.objects[key]
        return initial_acl(key.kind, SUPERUSER, key.name) if key.kind == "schema" else _INITIAL[key.kind]

    def with_acl(self, key: ObjectKey, acl: Acl) -> Access:
        """A copy in which an object has another owner and list."""
        is_initial = acl == INITIAL_ACCESS.acl(key)
        return replace(self, objects=self.objects.without((key,)) if is_initial else self.objects.set(key, acl))

    def with_column_moved(self, key: ObjectKey, old: str, new: str | None) -> Access:
        """The privileges after a column was renamed or, if `new` is None, dropped."""
        owner, grants = self.acl(key)
        moved = {one for one in grants if one.column == old}
        kept = (grants - moved) | {one._replace(column=new) for one in moved if new}
        return self.with_acl(key, Acl(owner, kept)) if moved else self

    def default_grants(self, key: DefaultsKey) -> frozenset[Grant]:
        """The default privileges of one scope. Those of a schema add to the global ones."""
        return self.defaults.get(key, frozenset() if bare_name(key.schema) else initial_acl(key.kind, key.role).grants)

    def owns(self, name: str, key: ObjectKey) -> bool:
        """Whether a role has the rights of the object's owner."""
        return self.is_member(name, self.acl(key).owner, inherited=True, database=key.database)

    def allows(
        self,
        name: str,
        key: ObjectKey,
        *privileges: str,
        grantable: bool = False,
        columns: Collection[str] | None = None,
    ) -> bool:
        """Whether a role has at least one of the privileges on an object.

        Privileges on columns count only with `columns`. Each of these needs one. If it is empty, any column suffices.
        The name "" stands for something that needs the privilege on the whole relation.
        """
        if self.is_superuser(name) or (grantable and self.owns(name, key)):
            return True
        grantees = [PUBLIC, *self.memberships(name, inherited=True, database=key.database)]
        predefined = () if grantable else (one for one in grantees if one in _PREDEFINED_IDS)
        if any(_is_implied(role, key, privilege) for role in predefined for privilege in privileges):
            return True
        held = {
            g.column
            for g in self.acl(key).grants
            if g.privilege in privileges and g.grantee in grantees and g.grantable >= grantable
        }
        return "" in held or (columns is not None and bool(held) and held.issuperset(columns))

    def require(self, name: str, key: ObjectKey, *privileges: str, columns: Collection[str] | None = None) -> None:
        """Raise 42501 unless `allows` is true."""
        if not self.allows(name, key, *privileges, columns=columns):
            raise denied(f"permission denied for {key}")

    def require_use(self, name: str, key: ObjectKey, *privileges: str) -> None:
        """Like `require`, for a relation that the role names. That also needs USAGE on its schema."""
        if name != SUPERUSER:
            self.require_cached(name, schema_key(key.name), "USAGE")
            self.require_cached(name, key, *privileges)

    def require_cached(self, name: str, key: ObjectKey, *privileges: str) -> None:
        """Like `require`, for a check that is repeated for every row."""
        use = name, key, privileges
        if name != SUPERUSER and use not in self._allowed_uses:
            self.require(name, key, *privileges)
            self._allowed_uses.add(use)

    def require_owner(self, name: str, key: ObjectKey) -> None:
        """Raise 42501 unless a role has the rights of the object's owner."""
        if not self.owns(name, key):
            raise denied(f"must be owner of {key}")


INITIAL_ACCESS: Final = Access()


def access_to_wire(access: Access) -> list[Any]:
    """Convert to plain lists. The result contains the verifiers and must not reach a client."""
    roles = [role_to_wire(role) for name, role in sorted(access.roles.items()) if role != PREDEFINED_ROLES.get(name)]
    objects = sorted([*key, acl.owner, grants_to_wire(acl.grants)] for key, acl in access.objects.items())
    defaults = sorted([*key, grants_to_wire(grants)] for key, grants in access.defaults.items())
    admissions = map(to_wire, sorted(access.admissions.values()))
    return [roles, objects, defaults, access.next_role_id, _lists(access.view_options), *admissions]


def _lists(entries: Iterable[tuple[Any, ...]]) -> list[list[Any]]:
    return sorted(map(list, entries))


def access_from_wire(packed: Any) -> Access:
    """The inverse of `access_to_wire`. Malformed data raises TypeError or ValueError."""
    roles, objects, defaults, next_role_id, view_options, *admissions = packed
    return Access(
        PREDEFINED_ROLES.updated((role.name, role) for role in map(role_from_wire, roles)),
        PersistentMap((ObjectKey(*key), Acl(owner, grants_from_wire(of))) for *key, owner, of in objects),
        PersistentMap((DefaultsKey(*key), grants_from_wire(grants)) for *key, grants in defaults),
        int(next_role_id),
        frozenset(map(tuple, view_options)),
        PersistentMap((one.node_id, one) for one in map(decoder(Admission), admissions)),
    )


def grants_to_wire(grants: Iterable[Grant]) -> list[list[Any]]:
    """Convert to plain lists. Only a grant on a column has the last field."""
    return _lists(one if one.column else one[:-1] for one in grants)


def grants_from_wire(packed: Any) -> frozenset[Grant]:
    """The inverse of `grants_to_wire`."""
    return frozenset(Grant(*one) for one in packed)


def role_to_wire(role: Role) -> list[Any]:
    """Convert a role to plain lists, including its verifier. Only a role with settings in a database has the last field."""
    in_databases = [[name, _lists(values.items())] for name, values in sorted(role.database_settings.items())]
    return [
        *(role.name, role.id, sorted(role.attributes), role.verifier),
        None if role.valid_until is None else role.valid_until.isoformat(),
        *(_lists(role.member_of.items()), _lists(role.settings.items())),
        *([in_databases] if in_databases else []),
    ]


def role_from_wire(packed: Any) -> Role:
    """The inverse of `role_to_wire`."""
    name, role_id, attributes, verifier, until, member_of, settings, *rest = packed
    in_databases = {database: dict(values) for field in rest for database, values in field}
    valid_until = None if until is None else datetime.fromisoformat(until)
    return Role(
        name, role_id, frozenset(attributes), verifier, valid_until, dict(member_of), dict(settings), in_databases
    )
