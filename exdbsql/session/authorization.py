"""The roles of a session, and the privilege checks of its planned statements.

The binder records the privileges that a statement needs. A session checks them when it looks the plan up, and then adds
the plan to a cache for its identity. An entry of that cache belongs to one dictionary, which GRANT and REVOKE replace.
A cached statement therefore needs no check. The built-in superuser uses the cache of all plans.
"""

from exdbsql.commands.configuration.settings import Settings, usable_settings
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.rebase import follow
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import (
    ConflictError,
    Error,
    IntegrityError,
    OperationalError,
    invalid_option,
)
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name, stored_name, temporary_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, SUPERUSER, Access, ObjectKey, Role, denied, schema_key
from exdbsql.schema.model.row_security import may_see_reported_rows
from exdbsql.session.transactions.transaction_block import TransactionBlock


class Authorization:
    """Decides what one session may do."""

    def __init__(self, engine: Engine, settings: Settings, block: TransactionBlock) -> None:
        self._engine = engine
        self._settings = settings
        self._block = block
        self._login = INITIAL_ACCESS.role(SUPERUSER)
        """The names of the settings that the login has taken from its role and database."""
        settings.check_identity = self._check_identity
        settings.has_role = lambda *roles: engine.dictionary.access.has_role(*roles)

    @property
    def identity(self) -> tuple[int, str, str, str] | None:
        """A value that sessions with equal rights share, or None for the built-in superuser."""
        settings = self._settings
        if self._login.name == settings.session_user == settings.current_user == SUPERUSER:
            return None
        return self._login.id, settings.session_user, settings.selected_role, settings.current_user

    def login_name(self) -> str:
        """The current name of the role that logged in, or "" if it was dropped."""
        roles = self._engine.dictionary.access.roles.values()
        return next((role.name for role in roles if role.id == self._login.id), "")

    def may_signal(self, target: str) -> bool:
        """Whether the current role may cancel or end a session that logged in as `target`."""
        access, user = self._engine.dictionary.access, self._block.given_values.current_user
        return access.is_superuser(user) or (
            access.has_role(user, target, "pg_signal_backend") and not access.is_superuser(target)
        )

    def log_in(self, name: str, database: str = "") -> None:
        """Adopt an authenticated role and its settings."""
        dictionary = self._engine.dictionary
        access = dictionary.access
        role = access.roles.get(name)
        if role is None or not role.login:
            raise OperationalError(f'role "{name}" is not permitted to log in', sqlstate=states.INVALID_AUTHORIZATION)
        if not dictionary.flags_of(database).allow_connections:
            message = f'database "{database}" is not currently accepting connections'
            raise OperationalError(message, sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE)
        if not access.allows(name, ObjectKey("database", database), "CONNECT"):
            raise OperationalError(
                f'permission denied for database "{database or self._engine.name}"',
                sqlstate=states.INSUFFICIENT_PRIVILEGE,
                detail="The role does not have the CONNECT privilege.",
            )
        own = {**role.settings, **role.database_settings.get(database, {})}
        stored = {**dictionary.common_settings, **dictionary.databases.get(database, {}), **own}
        defaults = usable_settings(stored)
        self._settings.missing_zone = None if "timezone" in defaults else stored.get("timezone")
        if "role" in defaults and not (defaults["role"] in access.roles and access.is_member(name, defaults["role"])):
            del defaults["role"]
        self._login = role
        self._settings.report(lc_ctype=dictionary.ctype_of(database))
        defaults.pop("session_authorization", None)
        self._settings.set_defaults({"session_authorization": name, **defaults})

    def access(self) -> Access:
        """The privileges in force, once it is verified that the session still has its roles.

        Raises:
            OperationalError: 28000, the role of the login was dropped or renamed.
            ProgrammingError: 42501, a membership that SET ROLE used was revoked.
            ConflictError: privileges have changed, and the transaction's DDL cannot follow the new definitions.
        """
        settings, transaction = self._settings, self._block.transaction
        if self.identity is None:
            return self._block.dictionary().access
        private = None if transaction is None or self._block.has_outer_statement() else transaction.catalog
        if transaction and private is not None and _has_other_rights(private.base, self._engine.dictionary):
            follow(self._engine, transaction, private)
            self._block.definitions_changed()
        access = self._block.dictionary().access
        login = access.roles.get(self._login.name)
        if login is None or login.id != self._login.id:
            raise OperationalError(f'role "{self._login.name}" no longer exists', sqlstate=states.INVALID_AUTHORIZATION)
        self._check_identity("session_authorization", settings.session_user)
        self._check_identity("role", settings.selected_role)
        return access

    def _check_identity(self, setting: str, name: str) -> None:
        access = self._block.dictionary().access
        if (setting, name) == ("role", "none"):
            return
        if name not in access.roles:
            raise invalid_option(f'role "{name}" does not exist')
        if setting == "role":
            if not access.is_member(self._settings.session_user, name, database=self._block.given_values.path.database):
                raise denied(f'permission denied to set role "{name}"')
        elif name != self._login.name and not access.is_superuser(self._login.name):
            raise denied(f'permission denied to set session authorization "{name}"')

    def authorize(self, planned: PlannedStatement) -> None:
        """Raise 42501 unless the session may run the statement under the dictionary that it was planned for."""
        self.access()
        access, user = planned.dictionary.access, self._settings.current_user
        for key, privilege, view_owner, columns in planned.statement.requirements:
            if view_owner is None:
                access.require_cached(user, schema_key(key.name), "USAGE")
            access.require(view_owner or user, key, privilege, columns=columns)


def revocation(access: Access, admitted: Role) -> OperationalError | None:
    """The error 28000 if `access` would refuse a login that was checked against `admitted`, an older state of a role."""
    role = access.roles.get(admitted.name)
    if role and role.login and role.verifier == admitted.verifier:
        has_expired = role.verifier is not None and access.verifier_for_login(role.name) is None
        if not has_expired or role.valid_until == admitted.valid_until:  # The login has checked an unchanged expiry.
            return None
    return OperationalError(
        f'the session logged in as "{admitted.name}" while the node was behind its cluster, and the password or the '
        "right to log in has changed",
        sqlstate=states.INVALID_AUTHORIZATION,
        hint="Connect again with the current password.",
    )


def _has_other_rights(old: Dictionary, new: Dictionary) -> bool:
    return old.access is not new.access or old.policies is not new.policies


def redact_values(error: Error, dictionary: Dictionary, database: str, user: str) -> None:
    """Remove keys and rows from an error about a table of which `user` may not read all rows."""
    if not isinstance(error, (IntegrityError, ConflictError)) or error.table is None or error.is_raised:
        return
    name = error.table
    if error.schema:  # An earlier redaction has split the stored name.
        name = temporary_name(name) if error.schema == TEMPORARY_SCHEMA else stored_name(database, error.schema, name)
    table = dictionary.tables.get(name)
    if isinstance(error, IntegrityError) and table is not None and error.message.startswith("update or delete"):
        constraint = bare_name(error.constraint or "")
        name = next((key.parent for key in table.foreign_keys if bare_name(key.name) == constraint), name)
    if may_see_reported_rows(dictionary, name, user):
        return
    error.detail = None
    if isinstance(error, ConflictError) and error.key is not None:
        error.message = f"a concurrent transaction changed a row of table {bare_name(name)}"
        error.args, error.key = (error.message,), None
