"""Applies statements on roles and membership, with the rules of PostgreSQL 15."""

from collections.abc import Mapping
from itertools import product

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.entries import policies_naming, with_policy_roles
from exdbsql.schema.errors import NotSupportedError, OperationalError, ProgrammingError, invalid_object
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import (
    ATTRIBUTES,
    DATABASE_OWNER,
    PREDEFINED_ROLES,
    PUBLIC,
    SUPERUSER,
    Acl,
    ObjectKey,
    Role,
    denied,
)
from exdbsql.schema.model.objects.admissions import SAME_LOGINS, Admission
from exdbsql.schema.model.statements.access_actions import ConfigureRole, DefineRole, DropRoles, GrantRoles, RenameRole
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import PersistentMap, persistent
from exdbsql.schema.versioning.overrides import overridable


def with_roles_renamed(acl: Acl, names: Mapping[str, str]) -> Acl:
    """A list with other roles as owner, grantees and grantors."""
    grants = (
        g._replace(grantee=names.get(g.grantee, g.grantee), grantor=names.get(g.grantor, g.grantor)) for g in acl.grants
    )
    return Acl(names.get(acl.owner, acl.owner), frozenset(grants))


def role_in_use(name: str, dependents: list[str]) -> ProgrammingError:
    """The error of DROP ROLE."""
    return ProgrammingError(
        f'role "{name}" cannot be dropped because some objects depend on it',
        sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST,
        detail="\n".join(dependents[:100]),
        hint="Use REASSIGN OWNED and DROP OWNED first.",
    )


def changed_settings(former: Mapping[str, str], change: ConfigureRole | AlterDatabase) -> dict[str, str]:
    """The stored settings after SET or RESET."""
    if change.from_current and change.value is None:
        raise NotSupportedError("SET ... FROM CURRENT in a list of definitions is not supported")
    settings = {name: value for name, value in former.items() if change.setting not in (None, name)}
    if change.setting is not None and change.value is not None:
        settings[change.setting] = change.value
    return settings


class RoleChanges:
    """The state of one statement that `user` executes.

    Attributes:
        dictionary: the definitions.
        access: the result so far.
        notices: messages for the client.
    """

    def __init__(self, dictionary: Dictionary, user: str) -> None:
        self.dictionary = dictionary
        self.access = dictionary.access
        self.user = user
        self.notices: list[str] = []

    @overridable
    def existing(self, names: tuple[str, ...], *, public: bool = False) -> list[str]:
        """The roles that a statement names. An unknown one raises 42704. With `public`, PUBLIC counts as a role."""
        found = []
        for name in names:
            if name in self.access.roles or (public and name == PUBLIC):
                found.append(name)
            else:
                raise ProgrammingError(
                    f'role "{name}" does not exist',
                    sqlstate=sqlstate.UNDEFINED_OBJECT,
                    hint="Create the role first. A dump of a database does not contain its roles.",
                )
        return found

    def lists_naming(self, *roles: str) -> list[tuple[ObjectKey, Acl]]:
        """The objects that named one of the roles as owner, grantee or grantor in `dictionary`, sorted."""
        keys = {key for role in roles for key in self.dictionary.structure.keys(("role", role), "objects")}
        return [(key, self.access.acl(key)) for key in sorted(keys)]

    def _members(self, name: str) -> list[Role]:
        members = sorted(self.dictionary.structure.keys(("role", name), "roles"))
        return [self.access.roles[member] for member in members if member in self.access.roles]

    def _put(self, role: Role) -> None:
        self.access = replace(self.access, roles=self.access.roles.set(role.name, role))

    def _require_manager(self, what: str, *, superuser: bool) -> None:
        own = self.access.role(self.user)
        if not own.superuser and (superuser or "createrole" not in own.attributes):
            raise denied(f"permission denied to {what}")

    def _require_new(self, name: str) -> None:
        if name in (PUBLIC, "none") or name.startswith("pg_"):
            raise _reserved(name)
        if name in self.access.roles:
            raise ProgrammingError(f'role "{name}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)

    def _alterable(self, name: str) -> Role:
        if name in PREDEFINED_ROLES:
            raise _reserved(name)
        return self.access.role(name)

    def _require_removable(self, name: str, verb: str) -> None:
        self._require_manager(f"{verb} role", superuser=self.access.role(name).superuser)
        if name in (self.user, SUPERUSER):
            what = "the current user" if name == self.user else "the built-in superuser"
            raise OperationalError(f"cannot {verb} {what}", sqlstate=sqlstate.OBJECT_IN_USE)

    def define(self, action: DefineRole) -> None:
        """CREATE ROLE and ALTER ROLE."""
        access, options = self.access, action.options
        role = Role(action.name, access.next_role_id) if action.create else self._alterable(action.name)
        attributes = frozenset(one for one in ATTRIBUTES if options.get(one, one in role.attributes))
        restricted = not (attributes | role.attributes).isdisjoint({"superuser", "replication", "bypassrls"})
        if action.create:
            self._require_manager("create role", superuser=restricted)
            self._require_new(role.name)
            self.access = replace(access, next_role_id=role.id + 1)
        elif role.name != self.user or options.keys() != {"verifier"}:
            self._require_manager("alter role", superuser=restricted)
        if role.name == SUPERUSER and not attributes >= {"superuser", "login"}:
            raise denied("the built-in superuser must keep the attributes SUPERUSER and LOGIN")
        if "superuser" in attributes and (sites := self._admissions_naming(role.name)):
            raise denied(f'role "{role.name}" belongs to confined site {sites[0].node_id}, and cannot be a superuser')
        self._put(replace(role, attributes=attributes, **{k: v for k, v in options.items() if k not in ATTRIBUTES}))
        for membership in action.memberships:
            for name in (*membership.roles, *membership.members):
                self.access.role(name)
            self.grant_roles(membership)

    def configure(self, action: ConfigureRole) -> None:
        """ALTER ROLE ... SET and RESET."""
        role = None if action.for_all else self._alterable(action.name)
        if role and role.name != self.user:
            self._require_manager("alter role", superuser=role.superuser)
        known, database = self.dictionary, action.database
        if database is not None and not known.has_database(database):
            raise ProgrammingError(f'database "{database}" does not exist', sqlstate=sqlstate.INVALID_CATALOG_NAME)
        if role:
            former = role.settings if database is None else role.database_settings.get(database, {})
            self._put(role.with_settings(changed_settings(former, action), database))
        elif database is not None:
            self.access.require_owner(self.user, ObjectKey("database", database))
            settings = changed_settings(known.databases[database], action)
            self.dictionary = known.changed(databases=known.databases.set(database, settings))
        elif not self.access.is_superuser(self.user):
            raise denied("must be superuser to alter settings globally")
        elif (settings := changed_settings(known.common_settings, action)) != dict(known.common_settings):
            self.dictionary = known.changed(common_settings=persistent(settings))

    def rename(self, action: RenameRole) -> None:
        """ALTER ROLE ... RENAME TO."""
        access, old, new = self.access, self._alterable(action.name).name, action.new_name
        self._require_removable(old, "rename")
        self._require_new(new)
        self.dictionary = with_policy_roles(self.dictionary, {old: new})

        def named(name: str) -> str:
            return new if name == old else name

        roles = [
            replace(role, name=named(role.name), member_of={named(of): admin for of, admin in role.member_of.items()})
            for role in (access.roles[old], *self._members(old))
        ]
        self.access = replace(
            access,
            roles=access.roles.edited([(role.name, role) for role in roles], (old,)),
            objects=access.objects.updated(
                (key, with_roles_renamed(a, {old: new})) for key, a in self.lists_naming(old)
            ),
            admissions=access.admissions.updated(
                (one.node_id, one._replace(role=named(one.role), logins=tuple(map(named, one.logins))))
                for one in self._admissions_naming(old)
            ),
            defaults=PersistentMap(
                (key._replace(role=named(key.role)), with_roles_renamed(Acl(key.role, g), {old: new}).grants)
                for key, g in access.defaults.items()
            ),
        )

    def drop(self, action: DropRoles) -> None:
        """DROP ROLE."""
        self._require_manager("drop role", superuser=False)
        for name in action.names:
            if action.if_exists and name not in self.access.roles:
                self.notices.append(f'NOTICE: role "{name}" does not exist, skipping')
                continue
            self._require_removable(name, "drop")
            if name in PREDEFINED_ROLES:
                message = f"cannot drop role {name} because it is required by the database system"
                raise ProgrammingError(message, sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST)
            if dependents := self._dependents(name):
                raise role_in_use(name, dependents)
            roles = {
                role.name: replace(role, member_of={of: admin for of, admin in role.member_of.items() if of != name})
                for role in self._members(name)
            }
            self.access = replace(self.access, roles=self.access.roles.edited(roles.items(), (name,)))

    def _dependents(self, name: str) -> list[str]:
        found = [
            f"owner of {key}" if acl.owner == name else f"privileges for {key}" for key, acl in self.lists_naming(name)
        ]
        found += [
            f"default privileges on new {key.kind}s of role {key.role}"
            for key, grants in self.access.defaults.items()
            if key.role == name or any(grant.grantee == name for grant in grants)
        ]
        found += [f"target of {policy}" for policy in policies_naming(self.dictionary, (name,))]
        found += [f"admission of site {one.node_id}" for one in self._admissions_naming(name)]
        return sorted(found)

    def grant_roles(self, action: GrantRoles) -> None:
        """GRANT and REVOKE of membership."""
        self.existing(action.grantors)
        for name, member in product(self.existing(action.roles), self.existing(action.members)):
            access = self.access
            reaches_superuser = any(map(access.is_superuser, access.memberships(name)))
            if reaches_superuser or not access.is_admin(self.user, name):
                is_restricted = reaches_superuser or name in PREDEFINED_ROLES
                self._require_manager(f'change the members of role "{name}"', superuser=is_restricted)
            member_of = dict(access.roles[member].member_of)
            if not action.revoke:
                if DATABASE_OWNER in (name, member):
                    what = "have explicit members" if name == DATABASE_OWNER else "be a member of any role"
                    raise ProgrammingError(
                        f'role "{DATABASE_OWNER}" cannot {what}', sqlstate=sqlstate.INVALID_GRANT_OPERATION
                    )
                if member in access.memberships(name):
                    raise ProgrammingError(
                        f'role "{name}" is a member of role "{member}"', sqlstate=sqlstate.INVALID_GRANT_OPERATION
                    )
                member_of[name] = action.admin or member_of.get(name, False)
            elif name not in member_of:
                self.notices.append(f'WARNING: role "{member}" is not a member of role "{name}"')
            elif action.admin:
                member_of[name] = False
            else:
                del member_of[name]
            self._put(replace(access.roles[member], member_of=member_of))

    def _admissions_naming(self, name: str) -> list[Admission]:
        return [one for one in self.access.admissions.values() if name in one.roles]

    def admit(self, wanted: Admission) -> None:
        """ALTER CLUSTER ADMIT SITE. An empty key stands for the present one."""
        access, site = self.access, wanted.node_id
        former = access.admissions.get(site, Admission(site, "", ""))
        if wanted.logins == SAME_LOGINS:
            wanted = wanted._replace(logins=former.logins)
        for name in wanted.roles:
            if access.role(name).superuser:
                raise _not_admitted(site, f'role "{name}" is a superuser')
        if not (key := wanted.key or former.key):
            raise _not_admitted(site, "its first admission needs KEY")
        for other in access.admissions.values():
            if key in other.removed_keys:
                raise _not_admitted(site, f"the key was removed with node {other.node_id}, so it needs a new one")
            if key == other.key and other.node_id != site:
                raise _not_admitted(site, f"the key belongs to site {other.node_id}")
            if other.node_id != site and (shared := set(other.logins).intersection(wanted.logins)):
                raise _not_admitted(site, f'role "{min(shared)}" is a login of site {other.node_id}')
        self._put_admission(wanted._replace(key=key, removed_keys=former.removed_keys))

    def remove_site(self, node_id: int) -> None:
        """Shut out the key of a confined site, and release its roles."""
        if not (former := self.access.admissions[node_id]).removed:
            self._put_admission(Admission(node_id, former.key, "", removed_keys=(*former.removed_keys, former.key)))

    def _put_admission(self, admission: Admission) -> None:
        self.access = replace(self.access, admissions=self.access.admissions.set(admission.node_id, admission))


def _reserved(name: str) -> ProgrammingError:
    return ProgrammingError(f'role name "{name}" is reserved', sqlstate=sqlstate.RESERVED_NAME)


def _not_admitted(node_id: int, why: str) -> ProgrammingError:
    return invalid_object(f"cannot admit site {node_id}: {why}")
