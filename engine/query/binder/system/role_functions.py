"""Binds ``current_user`` and ``session_user``, and implements the privilege inquiry functions."""

from typing import Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.lookups import Lookups
from exdbsql.engine.query.ir.expressions import Call
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.declarations import (
    stored_system_relation,
)
from exdbsql.schema.changes.ownership import relation_key
from exdbsql.schema.errors import ProgrammingError, invalid_argument
from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.memory.long_texts import split_lazily
from exdbsql.schema.model.entries.oids import NAMESPACES
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import (
    ON_COLUMNS,
    PRIVILEGES,
    PUBLIC,
    SYSTEM_COLUMNS,
    Access,
    ObjectKey,
    language_key,
)
from exdbsql.schema.model.objects.object_errors import undefined_relation
from exdbsql.schema.types.sql_types import NAME

CURRENT_USER: Final = Call(NAME, False, "current_user", "txn.given_values.current_user", ())
SESSION_USER: Final = Call(NAME, False, "session_user", "txn.given_values.session_user", ())

INQUIRIES: Final = {
    f"has_{kind}_privilege": kind
    for kind in ("table", "sequence", "schema", "database", "function", "language", "type")
} | {
    "pg_has_role": "role",
    "has_column_privilege": "column",
    "has_any_column_privilege": "column",
}


def role_name(access: Access, oid: int) -> str:
    """``pg_get_userbyid``."""
    return next((role.name for role in access.roles.values() if role.id == oid), f"unknown (OID={oid})")


class PrivilegeInquiry:
    """One of the functions in INQUIRIES. Roles and objects are given by name or OID."""

    def __init__(self, kind: str, names: Names, lookups: Lookups) -> None:
        self._lookups = lookups
        self._kind = kind
        self._names = names
        self._dictionary = dictionary = names.dictionary
        self._access = dictionary.access

    def __call__(self, role: str | int, target: str | int, privileges: str, *columns: str) -> bool | None:
        """Whether the role has any of the comma-separated privileges, or None for an unknown object OID."""
        access, name = self._access, self._role(role)
        wanted = [self._privilege(text) for text in split_lazily(privileges, ",")]
        if self._kind == "role":
            of, database = self._role(target), self._names.path.database
            return any(
                access.is_admin(name, of)
                if option
                else access.is_member(name, of, inherited=privilege == "USAGE", database=database)
                for privilege, option in wanted
            )
        if self._kind in ("table", "column") and (system := stored_system_relation(self._lookups.relation(target))):
            reads = not system.is_restricted or access.allows(
                name, ObjectKey(system.kind, self._names.stored(system)), "SELECT"
            )
            return access.is_superuser(name) or (("SELECT", False) in wanted and reads)
        key = self._lookups.routine_key(target) if self._kind == "function" else self._object(target)
        on = columns if self._kind == "column" else None
        return (
            None
            if key is None
            else any(access.allows(name, key, one, grantable=option, columns=on) for one, option in wanted)
        )

    def of_column(self, role: str | int, target: str | int, column: str | int, privileges: str) -> bool | None:
        """``has_column_privilege``. It is None for an unknown column number."""
        if (on_table := self(role, target, privileges, "")) is None:
            return None
        names = self._lookups.column_names(relation := self._lookups.relation(target))
        if isinstance(column, int):
            column = dict(enumerate((*SYSTEM_COLUMNS, "", *names), -len(SYSTEM_COLUMNS))).get(column, "")
        elif column not in (*names, *SYSTEM_COLUMNS):
            message = f'column "{column}" of relation "{relation}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_COLUMN)
        return on_table or self(role, target, privileges, column) if column else None

    def _role(self, role: str | int) -> str:
        if isinstance(role, int):
            return role_name(self._access, role)
        return role if role == PUBLIC else self._access.role(role).name

    def _privilege(self, text: str) -> tuple[str, bool]:
        word, _, option = text.strip().upper().partition(" ")
        word = "TEMPORARY" if word == "TEMP" else word
        known = ON_COLUMNS if self._kind == "column" else PRIVILEGES.get(self._kind, ("MEMBER", "USAGE"))
        if word not in known or option not in ("", "WITH GRANT OPTION", "WITH ADMIN OPTION"):
            raise invalid_argument(f'unrecognized privilege type: "{text.strip()}"')
        return word, bool(option)

    def _object(self, target: str | int) -> ObjectKey | None:
        if self._kind == "database":
            known = self._dictionary.database_names()
            return ObjectKey(
                "database", next((one for one in known if target in (one, self._dictionary.oid_of.database(one))), "")
            )
        if self._kind == "type":  # GRANT skips types, so each has the initial privileges of its owner.
            oid = self._lookups.oid("regtype", target) if isinstance(target, str) else target
            own = (name for name in self._dictionary.types if oid in self._dictionary.oid_of.user_types(name))
            return None if self._lookups.pg_type_is_visible(oid) is None else ObjectKey("type", next(own, ""))
        if self._kind == "language":
            name = next((one for one, (oid, _) in oids.LANGUAGES.items() if target in (one, oid)), None)
            if name is None and isinstance(target, str):
                raise ProgrammingError(f'language "{target}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
            return None if name is None else language_key(self._names.path.database, name)
        if self._kind == "schema":
            name = next(
                (
                    one
                    for one in (*NAMESPACES, *self._names.schemas)
                    if target in (one, self._dictionary.oid_of.schema(self._names.path.database, one))
                ),
                None,
            )
            if name is None and isinstance(target, str):
                raise ProgrammingError(f'schema "{target}" does not exist', sqlstate=sqlstate.INVALID_SCHEMA_NAME)
            return None if name is None else ObjectKey("schema", self._names.schemas.get(name, name))
        if isinstance(target, int):
            return relation_key(self._dictionary, self._lookups.relation(target))
        key = relation_key(self._dictionary, self._names.relation(split_identifiers(target)))
        if key is None:
            raise undefined_relation(target)
        return key
