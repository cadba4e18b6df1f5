"""Applies GRANT, REVOKE, default privileges and changes of owner, with the rules of PostgreSQL 15."""

from collections.abc import Sequence
from itertools import product
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes import built_in_privileges
from exdbsql.schema.changes.drops import without_owned
from exdbsql.schema.changes.entries import routines_in, with_policy_roles
from exdbsql.schema.changes.ownership import members_of, relation_key, require_schema
from exdbsql.schema.changes.publication_changes import require_fitting_owner
from exdbsql.schema.changes.role_changes import RoleChanges, with_roles_renamed
from exdbsql.schema.changes.schema_objects import object_key
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import (
    PUBLIC_SCHEMA,
    SYSTEM_SCHEMAS,
    bare_name,
    split_name,
    stored_schema,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import find_routine, matching, not_unique
from exdbsql.schema.model.objects.access import (
    DATABASE,
    INITIAL_ACCESS,
    LARGE_OBJECT,
    ON_COLUMNS,
    PRIVILEGES,
    PUBLIC,
    SYSTEM_COLUMNS,
    Access,
    Acl,
    DefaultsKey,
    Grant,
    ObjectKey,
    database_key,
    denied,
    language_key,
    schema_key,
)
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.large_objects import missing_object
from exdbsql.schema.model.objects.object_errors import undefined_column, undefined_relation, undefined_type
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.statements import access_actions as actions
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
)
from exdbsql.schema.notices import Notice
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.versioning.overrides import overridable

_ROUTINE_WORDS: Final = {
    "function": ("function", "aggregate"),
    "procedure": ("procedure",),
    "routine": ("function", "aggregate", "procedure"),
}
"""The kinds of routines that a word of GRANT covers."""


def change_access(dictionary: Dictionary, statement: AccessChange) -> tuple[Dictionary, list[str]]:
    """The dictionary after the statement, or the same one if nothing changes, and the notices for the client."""
    changes = PrivilegeChanges(dictionary, statement)
    changes.apply(statement.action)
    made = changes.dictionary
    return made if changes.access == made.access else made.changed(access=changes.access), changes.notices


def _invalid(message: str) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=sqlstate.INVALID_GRANT_OPERATION)


def _trusted_language(name: str) -> str:
    if name in ("c", "internal"):
        raise ProgrammingError(f'language "{name}" is not trusted', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    if name not in ("sql", "plpgsql"):
        raise ProgrammingError(f'language "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    return name


class PrivilegeChanges(RoleChanges):
    """The state of one statement on roles, owners or privileges."""

    def __init__(self, dictionary: Dictionary, statement: AccessChange) -> None:
        super().__init__(dictionary, statement.role)
        self._database = statement.database

    def apply(self, action: actions.AccessAction) -> None:
        """Execute the statement."""
        self.access.role(self.user)
        match action:
            case actions.DefineRole():
                self.define(action)
            case actions.ConfigureRole():
                self.configure(action)
            case actions.RenameRole():
                self.rename(action)
            case actions.DropRoles():
                self.drop(action)
            case actions.GrantRoles():
                self.grant_roles(action)
            case actions.GrantPrivileges():
                self._grant(action)
            case actions.AlterDefaults():
                self._alter_defaults(action)
            case actions.SetOwner():
                self._set_owner(action)
            case actions.ReassignOwned():
                self._reassign(action)
            case actions.DropOwned():
                self._drop_owned(action)
            case Admission():
                self.admit(action)
            case actions.RemoveSite():
                self.remove_site(action.node_id)
            case Access():
                self.access = action

    def _set_acl(self, key: ObjectKey, acl: Acl) -> None:
        self.access = self.access.with_acl(key, acl)

    def _set_defaults(self, key: DefaultsKey, grants: frozenset[Grant]) -> None:
        defaults = self.access.defaults
        defaults = (
            defaults.without((key,)) if grants == INITIAL_ACCESS.default_grants(key) else defaults.set(key, grants)
        )
        self.access = replace(self.access, defaults=defaults)

    def _require_member(self, role: str, *, inherited: bool = False) -> None:
        if not self.access.is_member(
            self.user, self.access.role(role).name, inherited=inherited, database=self._database
        ):
            raise denied(f'must be member of role "{role}"')

    def _find(self, kind: str, name: str) -> ObjectKey:
        if kind == LARGE_OBJECT:  # See `LargeObject.listed_in`.
            if (kind, name) not in self.access.objects:
                raise missing_object(name)
            return ObjectKey(kind, name)
        if kind in PARTS:
            return object_key(self.dictionary, kind, name)
        if kind == "type" and name not in self.dictionary.types:
            raise undefined_type(name)
        if kind == "language":
            return language_key(self._database, _trusted_language(name))
        if kind == "schema":
            return require_schema(self.dictionary, name)
        if kind in ("type", "database"):
            return ObjectKey(kind, name) if kind == "type" or self.dictionary.has_database(name) else DATABASE
        key = relation_key(self.dictionary, name)
        if key is None:
            refuse_system_relation(name, "changing the privileges of")
            raise undefined_relation(name, self.dictionary.relation_names())
        if key.name != name or kind not in ("table", key.kind):
            raise ProgrammingError(f'"{name}" is not of the kind {kind.upper()}', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        return key

    # privileges

    def _is_supported(self, action: actions.GrantPrivileges, *kinds: str) -> bool:
        if action.columns and action.kind != "table":
            raise _invalid("column privileges are only valid for relations")
        if action.kind not in kinds:
            self.skip_unsupported(action)
        return action.kind in kinds

    @overridable
    def skip_unsupported(self, action: actions.GrantPrivileges) -> None:
        """Handle a kind of object without privileges. Only a REVOKE that would have taken a right away is refused."""
        grantees = self.existing(action.grantees, public=True)
        if action.revoke and action.kind in ("type", "domain") and PUBLIC in grantees and not action.option:
            raise NotSupportedError(
                "revoking USAGE on types from PUBLIC is not supported", hint="Revoke USAGE on their schema instead."
            )
        self.notices.append(f"WARNING: privileges on {action.kind.upper()} objects are not supported, skipping")

    def _grant(self, action: actions.GrantPrivileges) -> None:
        if not self._is_supported(
            action, "table", "sequence", "schema", "database", "language", LARGE_OBJECT, *_ROUTINE_WORDS
        ):
            return
        if action.kind in _ROUTINE_WORDS:
            keys = self._routine_keys(action)
        elif action.names is None:
            kinds = ("table", "view") if action.kind == "table" else (action.kind,)
            schemas = [require_schema(self.dictionary, name).name for name in action.schemas]
            keys = [key for key in members_of(self.dictionary, schemas) if key.kind in kinds]
        else:
            keys = [self._find(action.kind, name) for name in action.names]
        grantees = self.existing(action.grantees, public=True)
        for key in keys:
            owner, grants = self.access.acl(key)
            for column, wanted in self._wanted(action, key).items():
                grantor, privileges = self._grantor(key, column, wanted)
                if not column or column in dict(action.columns):
                    self._warn_of_fewer(action, key, column, len(privileges), len(wanted))
                grants = _changed_grants(grants, action, grantor, grantees, privileges, column)
            kept = _derived_from(owner, _with_column_options(self.access.acl(key), grants))
            if kept != grants and not action.cascade:
                raise ProgrammingError(
                    "dependent privileges exist",
                    sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST,
                    hint="Use CASCADE to revoke them too.",
                )
            self._set_acl(key, Acl(owner, kept))

    def _wanted(self, action: actions.GrantPrivileges, key: ObjectKey) -> dict[str, Sequence[str]]:
        """The privileges by column, with "" for the whole object. A REVOKE on a relation includes its columns."""
        whole, named = _privileges(action, key.kind), action.columns
        wanted = {"": set(whole)} if whole or not named else {}
        for one in self.access.acl(key).grants if action.revoke else ():
            if one.column and one.privilege in whole:
                wanted.setdefault(one.column, set(whole).intersection(ON_COLUMNS))
        known = self._column_names(key) if named else ()
        for column, privilege in named:
            if privilege not in ("ALL", *ON_COLUMNS):
                raise _invalid(f"invalid privilege type {privilege} for column")
            if column not in known:
                if key.kind == "table" and column in SYSTEM_COLUMNS:
                    raise NotSupportedError("privileges on system columns are not supported")
                raise undefined_column(column, key.name)
            wanted.setdefault(column, set()).update(ON_COLUMNS if privilege == "ALL" else (privilege,))
        return {column: sorted(wanted[column]) for column in sorted(wanted)}

    def _column_names(self, key: ObjectKey) -> Sequence[str]:
        if key.kind == "sequence":
            raise NotSupportedError("privileges on the columns of a sequence are not supported")
        if key.kind == "view":
            return self.dictionary.binder.column_names(key.name, self.dictionary)
        return self.dictionary.tables[key.name].column_names

    def _warn_of_fewer(self, action: actions.GrantPrivileges, key: ObjectKey, column: str, count: int, of: int) -> None:
        if count < (1 if action.privileges is None or (column, "ALL") in action.columns else of):
            amount, done = "not all" if count else "no", "revoked" if action.revoke else "granted"
            code = sqlstate.PRIVILEGE_NOT_REVOKED if action.revoke else sqlstate.PRIVILEGE_NOT_GRANTED
            target = f'column "{column}" of {key}' if column else key
            self.notices.append(Notice(f"WARNING: {amount} privileges were {done} for {target}", code))

    def _routine_keys(self, action: actions.GrantPrivileges) -> list[ObjectKey]:
        known, kinds = self.dictionary, _ROUTINE_WORDS[action.kind]
        system = [one for one in action.schemas if bare_name(one) in SYSTEM_SCHEMAS]
        schemas = [require_schema(known, one).name for one in action.schemas if one not in system]
        keys = [one.key for one in routines_in(known, schemas) if one.kind in kinds]
        if "function" in kinds:
            keys += built_in_privileges.in_schemas(known, self._database, [*system, *schemas])
        for name in action.routines:
            is_own = "function" not in kinds or matching(known, name)
            built_in = () if is_own else built_in_privileges.overloads(known, self._database, name.name)
            if built_in or split_name(name.name)[1] in SYSTEM_SCHEMAS:
                keys += self._built_in_keys(action, name)
            else:
                keys.append(find_routine(known, name).key)
        return keys

    def _built_in_keys(self, action: actions.GrantPrivileges, name: RoutineName) -> list[ObjectKey]:
        """The key of a built-in function. A script may name one that only PostgreSQL has, which nobody can call."""
        found = built_in_privileges.meant_by(self.dictionary, self._database, name)
        is_absent = not built_in_privileges.overloads(self.dictionary, self._database, name.name)
        if not found and (is_absent or not action.revoke):
            self.notices.append(f"WARNING: function {bare_name(name.name)} does not exist, skipping")
            return []
        if len(found) > 1 and name.arguments is None:
            raise not_unique(name._replace(name=bare_name(name.name)))
        return [one.key(self._database) for one in found] or [find_routine(self.dictionary, name).key]

    def _grantor(self, key: ObjectKey, column: str, wanted: Sequence[str]) -> tuple[str, Sequence[str]]:
        """The user's role with the most of the wanted grant options, and those options."""
        owner, grants = self.access.acl(key)
        if self.access.owns(self.user, key):
            return owner, wanted
        self.access.require(self.user, key, *(ON_COLUMNS if column else PRIVILEGES[key.kind]), columns=(column,))
        options = {(one.grantee, one.privilege) for one in grants if one.grantable and one.column in ("", column)}
        roles = self.access.memberships(self.user, inherited=True, database=key.database)
        return max(((role, [p for p in wanted if (role, p) in options]) for role in roles), key=lambda c: len(c[1]))

    def _alter_defaults(self, action: actions.AlterDefaults) -> None:
        change = replace(action.change, kind="function") if action.change.kind == "routine" else action.change
        if change.columns:
            raise _invalid("default privileges cannot be set for columns")
        roles = self.existing(action.roles)
        if not self._is_supported(change, "table", "sequence", "function"):
            return
        grantees, privileges = self.existing(change.grantees, public=True), _privileges(change, change.kind)
        schemas = [require_schema(self.dictionary, name).name for name in action.schemas]
        for role, schema in product(roles, schemas or [stored_schema(self._database, "")]):
            self._require_member(role)
            key = DefaultsKey(role, change.kind, schema)
            self._set_defaults(
                key, _changed_grants(self.access.default_grants(key), change, role, grantees, privileges)
            )

    # owners

    def _set_owner(self, action: actions.SetOwner) -> None:
        relation = relation_key(self.dictionary, action.name)
        if action.if_exists and relation is None:
            self.notices.append(f'NOTICE: relation "{action.name}" does not exist, skipping')
            return
        if action.kind in ("table", "index") and relation is not None and relation.name != action.name:
            self.existing((action.owner,))
            message = f'WARNING: index "{action.name}" always has the owner of its table'
            self.notices.append(Notice(message, sqlstate.WRONG_OBJECT_TYPE))
            return
        key = (
            find_routine(self.dictionary, action.routine).key
            if action.routine
            else self._find(action.kind, action.name)
        )
        self.access.require_owner(self.user, key)
        if not self.existing((action.owner,)) or action.owner == self.access.acl(key).owner:
            return
        if key.kind == "sequence" and self.dictionary.sequences[key.name].owned_by is not None:
            raise NotSupportedError(
                f'cannot change owner of sequence "{key.name}"', hint="Change the owner of its table."
            )
        self._require_member(action.owner)
        self._transfer(key, action.owner)

    def _transfer(self, key: ObjectKey, owner: str) -> None:
        if key.kind == "event trigger":
            if not self.access.is_superuser(owner):
                raise denied(f'the owner of event trigger "{bare_name(key.name)}" must be a superuser')
        elif not self.access.is_superuser(self.user) and key.kind != LARGE_OBJECT:
            container = database_key(key.name) if key.kind in ("schema", "publication") else schema_key(key.name)
            self.access.require(owner, key if key.kind == "database" else container, "CREATE")
            if key.kind == "publication":
                require_fitting_owner(self.dictionary, key.name, owner)
        keys = [key]
        if key.kind == "table":
            keys += [ObjectKey("sequence", sequence.name) for sequence in self.dictionary.sequences_of(key.name)]
        elif key.kind == "database":
            public = ObjectKey("schema", stored_schema(key.name, PUBLIC_SCHEMA))
            if public.name in self.dictionary.schemas and self.access.acl(public).owner == self.access.acl(key).owner:
                keys.append(public)
        for one in keys:
            self._set_acl(one, with_owner(self.access.acl(one), owner))

    def _owned_by(self, roles: tuple[str, ...]) -> list[ObjectKey]:
        for role in roles:
            self._require_member(role, inherited=True)
        if any(role in INITIAL_ACCESS.roles for role in roles):
            raise ProgrammingError(
                "cannot reassign or drop all objects of a built-in role",
                sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST,
            )
        return [key for key, acl in self.lists_naming(*roles) if acl.owner in roles and self._is_here(key)]

    def _is_here(self, key: ObjectKey) -> bool:
        return key.kind == "database" or split_name(key.name)[0] == self._database

    def _reassign(self, action: actions.ReassignOwned) -> None:
        self._require_member(action.owner, inherited=True)
        for key in self._owned_by(action.roles):
            self._transfer(key, action.owner)

    def _drop_owned(self, action: actions.DropOwned) -> None:
        roles = action.roles
        owned = self._owned_by(roles)
        self.dictionary = with_policy_roles(self.dictionary, dict.fromkeys(roles), self._database)
        owned = [key for key in owned if key.kind != "schema" or bare_name(key.name) != PUBLIC_SCHEMA]
        self.dictionary = without_owned(self.dictionary, owned, cascade=action.cascade)
        self.access = self.dictionary.access
        for key, (owner, grants) in self.lists_naming(*roles):
            if owner not in roles and self._is_here(key) and self.access.owns(self.user, key):
                self._set_acl(key, without_grantees(Acl(owner, grants), roles))
        for scope, grants in self.access.defaults.items():
            if split_name(scope.schema)[0] != self._database:
                continue
            kept = frozenset(grant for grant in grants if grant.grantee not in roles)
            self._set_defaults(scope, INITIAL_ACCESS.default_grants(scope) if scope.role in roles else kept)


def with_owner(acl: Acl, owner: str) -> Acl:
    """A list in which a new owner has taken the place of the old one."""
    return Acl(owner, _merged(with_roles_renamed(acl, {acl.owner: owner}).grants))


def without_grantees(acl: Acl, roles: Sequence[str]) -> Acl:
    """A list without the privileges of some roles, and without those that they have passed on."""
    return Acl(acl.owner, _derived_from(acl.owner, frozenset(one for one in acl.grants if one.grantee not in roles)))


def _privileges(action: actions.GrantPrivileges, kind: str) -> tuple[str, ...]:
    for privilege in action.privileges or ():
        if privilege not in PRIVILEGES[kind]:
            raise _invalid(f"invalid privilege type {privilege} for {kind}")
    return PRIVILEGES[kind] if action.privileges is None else action.privileges


def _changed_grants(
    grants: frozenset[Grant],
    action: actions.GrantPrivileges,
    grantor: str,
    grantees: Sequence[str],
    privileges: Sequence[str],
    column: str = "",
) -> frozenset[Grant]:
    if action.revoke:
        own = (g for g in grants if (g.grantor, g.column) == (grantor, column))
        revoked = {g for g in own if g.grantee in grantees and g.privilege in privileges}
        return (grants - revoked) | {grant._replace(grantable=False) for grant in revoked if action.option}
    if action.option and PUBLIC in grantees:
        raise _invalid("grant options can only be granted to roles")
    return _merged(
        grants | {Grant(to, privilege, grantor, action.option, column) for to in grantees for privilege in privileges}
    )


def _merged(grants: frozenset[Grant]) -> frozenset[Grant]:
    return grants - {grant._replace(grantable=False) for grant in grants if grant.grantable}


def _with_column_options(before: Acl, grants: frozenset[Grant]) -> frozenset[Grant]:
    """The grants without those whose grantor has just lost its option on their column, even if it has one on the table."""

    def options(among: frozenset[Grant]) -> set[tuple[str, str, str]]:
        return {(g.grantee, g.privilege, g.column) for g in among if g.grantable and g.column}

    while True:
        lost = options(before.grants) - options(grants)
        kept = frozenset(
            g for g in grants if g.grantor == before.owner or (g.grantor, g.privilege, g.column) not in lost
        )
        if kept == grants:
            return kept
        grants = kept


def _derived_from(owner: str, grants: frozenset[Grant]) -> frozenset[Grant]:
    """The grants that a chain of grant options connects to the owner."""
    kept: frozenset[Grant] = frozenset()
    while True:
        options = {(grant.grantee, grant.privilege, grant.column) for grant in kept if grant.grantable}
        reached = frozenset(
            g
            for g in grants
            if g.grantor == owner or any((g.grantor, g.privilege, on) in options for on in ("", g.column))
        )
        if reached == kept:
            return kept
        kept = reached
