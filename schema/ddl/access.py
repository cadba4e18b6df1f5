"""Parses statements on roles, owners and privileges.

DDL that was logged as text can begin with ``AS ROLE name``, and ``RESTORE PRIVILEGES`` replaces all roles.
Sessions accept neither from a client.
"""

import json
import re
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from itertools import count, pairwise, takewhile
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.passwords import make_verifier, parse_verifier
from exdbsql.schema.ddl.names import read_cascade, read_column_names, read_if_exists, read_relation_name
from exdbsql.schema.ddl.namespaces import read_setting
from exdbsql.schema.ddl.publications import read_database_member
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.ddl.routine_names import ROUTINE_KINDS, read_routine_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.access import ATTRIBUTES, LARGE_OBJECT, access_from_wire
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.schema_objects import OF_DATABASE, PARTS
from exdbsql.schema.model.statements import access_actions as actions
from exdbsql.schema.model.statements.ddl_statements import AccessChange
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.sql_types import OID, TIMESTAMPTZ
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader
from exdbsql.schema.values.session_zone import in_utc

LOOKAHEAD: Final = 10
"""The number of tokens that `is_access_statement` needs."""

_OWNED_KINDS: Final = ("table", "view", "sequence", "index", "type", "domain", "schema", "database", *PARTS)
_OTHER_KINDS: Final = (
    *("domain", "foreign", "function", "language", "large", "parameter", "procedure", "routine", "tablespace", "type"),
)
_PLURALS: Final = ("tables", "sequences", "functions", "procedures", "routines", "types", "schemas")
_PRIVILEGES: Final = (
    *("select", "insert", "update", "delete", "truncate", "references", "trigger", "maintain", "usage", "create"),
    *("connect", "temporary", "temp", "execute", "set"),
)


def is_access_statement(reader: UtilityReader) -> bool:
    """Whether the next statement is one for AccessParser. Nothing is consumed."""
    words = [
        t.value if (t := reader.token(i)) is not None and t.kind is TokenKind.WORD else "" for i in range(LOOKAHEAD)
    ]
    match words:
        case [_, "user", "mapping", "for" | "if", *_] | [_, "text", "search", "parser" | "template", *_]:
            return False
        case ["grant" | "revoke" | "reassign" | "restore", *_] | ["drop", "owned", *_] | ["alter", "default", *_]:
            return True
        case ["create" | "alter" | "drop", "role" | "user" | "group", *_] | ["alter", "large", "object", *_]:
            return True
        case ["alter", kind, *_] if kind in (*_OWNED_KINDS, "materialized", "event", "text"):
            at = 2 if kind in _OWNED_KINDS else 4 if kind == "text" else 3
            at += 2 if words[at : at + 2] == ["if", "exists"] else 0
            at += 2 if words[at] == "only" else 1
            for symbol, ahead, length in (("(", -1, 1), (".", 0, 2), (")", 0, 1), ("*", 0, 1)):
                at += length if (token := reader.token(at + ahead)) is not None and token.is_symbol(symbol) else 0
            return words[at : at + 2] == ["owner", "to"]
        case ["alter", kind, *_] if kind in ROUTINE_KINDS:
            tokens = list(takewhile(bool, map(reader.token, count())))
            return any(a and b and a.is_word("owner") and b.is_word("to") for a, b in pairwise(tokens))
    return False


def read_oid(reader: UtilityReader) -> int:
    """Consume the number of a large object."""
    oid: int = OID.parse(str(reader.integer("an OID")))
    return oid


class AccessParser:
    """Parses one statement."""

    def __init__(self, reader: UtilityReader, current_user: str, session_user: str, database: str = "") -> None:
        self._database = database
        self._schemas: tuple[str, ...] = ()
        self._routines: list[RoutineName] = []
        self._reader = reader
        self._user = current_user
        self._session_user = session_user
        self._is_from_session = isinstance(reader, ResolvingReader)

    def statement(self) -> AccessChange:
        """Consume a statement for which `is_access_statement` is true."""
        tag, action = self._action()
        return AccessChange(tag.upper(), action, self._database, role=self._user)

    def _action(self) -> tuple[str, actions.AccessAction]:
        reader = self._reader
        verb = reader.take().value
        if verb in ("grant", "revoke"):
            if self._has_objects():
                return verb, self._grant_privileges(self._objects, revoke=verb == "revoke")
            return f"{verb} role", self._grant_roles(revoke=verb == "revoke")
        if verb == "restore":
            reader.expect("privileges")
            return verb, access_from_wire(json.loads(reader.string()))
        if verb == "reassign":
            reader.expect("owned", "by")
            roles = self._roles()
            reader.expect("to")
            return "reassign owned", actions.ReassignOwned(roles, self._role())
        kind = reader.take().value
        if kind == "owned":
            reader.expect("by")
            return "drop owned", actions.DropOwned(self._roles(), read_cascade(reader))
        if kind == "default":
            return "alter default privileges", self._defaults()
        if kind == "large":
            reader.expect("object")
            oid = read_oid(reader)
            reader.expect("owner", "to")
            return "alter large object", actions.SetOwner(LARGE_OBJECT, str(oid), self._role())
        if kind == "materialized":
            reader.expect("view")
            return "alter materialized view", self._owner("table")
        if kind == "event":
            reader.expect("trigger")
            kind = "event trigger"
        if kind == "text":
            reader.expect("search")
            kind = f"text search {reader.expect_one_of('configuration', 'dictionary', expected='CONFIGURATION or DICTIONARY')}"
        if kind in ROUTINE_KINDS:
            routine = read_routine_name(reader, kind)
            reader.expect("owner", "to")
            return f"alter {kind}", actions.SetOwner(kind, routine.name, self._role(), routine=routine)
        if kind in _OWNED_KINDS:
            return f"alter {kind}", self._owner("type" if kind == "domain" else kind)
        if verb == "drop":
            if_exists = read_if_exists(reader)
            return "drop role", actions.DropRoles(self._list(reader.name), if_exists)
        if verb == "create":
            return "create role", self._define(reader.name("a role name"), {"login": kind == "user"}, create=True)
        return "alter role", self._alter_role()

    def _list(self, read: Callable[[], str]) -> tuple[str, ...]:
        return tuple(self._reader.list_of(lambda _: read()))

    def _role(self) -> str:
        self._reader.accept("group")
        token = self._reader.accept_token("current_user", "current_role", "session_user")
        if token is None:
            return self._reader.name("a role name")
        return self._session_user if token.value == "session_user" else self._user

    def _roles(self) -> tuple[str, ...]:
        return self._list(self._role)

    # roles

    def _alter_role(self) -> actions.AccessAction:
        reader = self._reader
        if reader.accept("all"):
            return self._configure("", for_all=True)
        name = self._role()
        if reader.accept("rename", "to"):
            return actions.RenameRole(name, reader.name("a role name"))
        if verb := reader.accept_one_of("add", "drop"):
            reader.expect("user")
            return actions.GrantRoles((name,), self._roles(), revoke=verb == "drop")
        return self._configure(name) if reader.key in ("in", "set", "reset") else self._define(name, {}, create=False)

    def _configure(self, name: str, *, for_all: bool = False) -> actions.ConfigureRole:
        reader = self._reader
        database = reader.database_name() if reader.accept("in", "database") else None
        verb = reader.expect_one_of("set", "reset", expected="SET or RESET")
        setting, value, from_current = read_setting(reader, resets=verb == "reset")
        return actions.ConfigureRole(name, setting, value, database, from_current, for_all)

    def _define(self, name: str, defaults: dict[str, Any], *, create: bool) -> actions.DefineRole:
        reader = self._reader
        reader.accept("with")
        options: dict[str, Any] = {}
        memberships = []
        while reader.key != END:
            if create and (reader.accept("in", "role") or reader.accept("in", "group")):
                memberships.append(actions.GrantRoles(self._roles(), (name,)))
            elif create and (word := reader.accept_one_of("role", "user", "admin")):
                memberships.append(actions.GrantRoles((name,), self._roles(), admin=word == "admin"))
            elif reader.accept("connection", "limit"):
                if reader.integer("a number") != -1:
                    raise reader.unsupported("a connection limit for a role")
            else:
                option, value = self._option()
                if option in options:
                    raise ProgrammingError(REPEATED_OPTION, sqlstate=sqlstate.SYNTAX_ERROR)
                options[option] = value
        return actions.DefineRole(name, create, defaults | options, tuple(memberships))

    def _option(self) -> tuple[str, Any]:
        reader = self._reader
        if reader.accept("password") or reader.accept("encrypted", "password"):
            return "verifier", None if reader.accept("null") else self._verifier()
        if reader.accept("valid", "until"):
            return "valid_until", self._expiry(reader.string())
        word = reader.expect_one_of(
            *ATTRIBUTES, *(f"no{attribute}" for attribute in ATTRIBUTES), expected="a role option"
        )
        return word.removeprefix("no"), word in ATTRIBUTES

    def _verifier(self) -> str | None:
        token, text = self._reader.token(), self._reader.string()
        if not text:
            return None
        if re.fullmatch("md5[0-9a-f]{32}", text):
            raise self._reader.unsupported("an MD5 password hash", at=token, hint="Give the password itself.")
        return text if parse_verifier(text) else make_verifier(text)

    def _expiry(self, text: str) -> datetime | None:
        if text.lower() == "infinity":
            return None
        if text == "-infinity":
            return datetime.min.replace(tzinfo=UTC)
        moment: datetime = in_utc(TIMESTAMPTZ.parse, text)
        return moment

    def _grant_roles(self, *, revoke: bool) -> actions.GrantRoles:
        reader = self._reader
        admin = revoke and reader.accept("admin", "option", "for")
        roles = self._roles()
        reader.expect("from" if revoke else "to")
        members = self._roles()
        if not revoke and reader.accept("with"):
            admin = "admin" in self._list(self._membership_option)
        grantors = (self._role(),) if reader.accept("granted", "by") else ()
        if revoke:
            read_cascade(reader)
        return actions.GrantRoles(roles, members, admin, revoke, grantors if self._is_from_session else ())

    def _membership_option(self) -> str:
        option = self._reader.expect_one_of("admin", "inherit", "set", expected="ADMIN OPTION")
        if self._reader.expect_one_of("option", "true", "false", expected="OPTION") != "false":
            return option
        if option != "admin":
            raise self._reader.unsupported(f"WITH {option.upper()} FALSE")
        return ""

    # privileges and owners

    def _has_objects(self) -> bool:
        return "on" in self._reader.keys[self._reader.at :]

    def _grant_privileges(
        self, read_objects: Callable[[], tuple[str, tuple[str, ...] | None]], *, revoke: bool
    ) -> actions.GrantPrivileges:
        reader = self._reader
        option = revoke and reader.accept("grant", "option", "for")
        listed = reader.list_of(lambda _: self._privilege())
        words = tuple("" if columns else word for word, columns in listed)
        # MAINTAIN, in dumps of PostgreSQL 17, covers only statements that have no effect.
        privileges = None if words == ("ALL",) else tuple(word for word in words if word not in ("", "MAINTAIN"))
        reader.expect("on")
        kind, names = read_objects()
        reader.expect("from" if revoke else "to")
        grantees = self._roles()
        option = option or (not revoke and reader.accept("with", "grant", "option"))
        if reader.accept("granted", "by") and self._role() != self._user:
            raise reader.unsupported("a grantor other than the current user")
        cascade = revoke and read_cascade(reader)
        return actions.GrantPrivileges(
            kind,
            names,
            privileges,
            grantees,
            option,
            revoke,
            cascade,
            tuple((column, word) for word, columns in listed for column in columns),
            self._schemas,
            tuple(self._routines),
        )

    def _privilege(self) -> tuple[str, tuple[str, ...]]:
        """A privilege in upper case, and its columns."""
        word = self._reader.expect_one_of("all", *_PRIVILEGES, expected="a privilege")
        if word == "all":
            self._reader.accept("privileges")
        columns = read_column_names(self._reader) if self._reader.next_is("(") else ()
        return "TEMPORARY" if word == "temp" else word.upper(), columns

    def _objects(self) -> tuple[str, tuple[str, ...] | None]:
        reader = self._reader
        if reader.accept("all"):
            found = self._all_objects()
            reader.expect("in", "schema")
            self._schemas = self._list(reader.schema_name)
            return found
        second = reader.token(1)
        is_name = second is None or second.is_word("to", "from") or second.is_symbol(",", ".")
        word = None if is_name else reader.accept_token("table", "sequence", "schema", "database", *_OTHER_KINDS)
        kind = "table" if word is None else word.value
        if kind not in _OTHER_KINDS:
            return kind, self._list(lambda: self._name(kind))
        if kind in ROUTINE_KINDS:
            self._routines = reader.list_of(partial(read_routine_name, kind=kind))
            return kind, ()
        if kind == "language" and self._is_from_session:  # In a logged text, the statement has no effect.
            return kind, self._list(reader.name)
        if kind == "large" and self._is_from_session:
            reader.expect("object")
            return LARGE_OBJECT, self._list(lambda: str(read_oid(reader)))
        while not (reader.key in ("to", "from")):
            reader.take()
        return kind, ()

    def _name(self, kind: str) -> str:
        if kind in OF_DATABASE:
            return read_database_member(self._reader)
        if kind in PARTS:
            return self._reader.entry_name(PARTS[kind])
        if kind == "database":
            return self._reader.name("a database name")
        return self._reader.schema_name() if kind == "schema" else read_relation_name(self._reader)

    def _all_objects(self) -> tuple[str, None]:
        return self._reader.expect_one_of(*_PLURALS, expected="TABLES or SEQUENCES").removesuffix("s"), None

    def _defaults(self) -> actions.AlterDefaults:
        reader = self._reader
        reader.expect("privileges")
        roles: tuple[str, ...] = (self._user,)
        schemas: tuple[str, ...] = ()
        while (word := reader.expect_one_of("for", "in", "grant", "revoke", expected="GRANT or REVOKE")) in (
            "for",
            "in",
        ):
            if word == "for":
                reader.expect_one_of("role", "user", expected="ROLE")
                roles = self._roles()
            else:
                reader.expect("schema")
                schemas = self._list(reader.schema_name)
        return actions.AlterDefaults(roles, schemas, self._grant_privileges(self._all_objects, revoke=word == "revoke"))

    def _owner(self, kind: str) -> actions.SetOwner:
        reader = self._reader
        if_exists = read_if_exists(reader)
        in_parentheses = reader.accept("only") and reader.accept("(")
        name = self._name(kind)
        if in_parentheses:
            reader.expect(")")
        elif kind == "table":
            reader.accept("*")
        reader.expect("owner", "to")
        owner = self._role()
        if reader.next_is(","):
            raise reader.unsupported("OWNER TO together with other actions", hint="Use a separate statement.")
        return actions.SetOwner(kind, name, owner, if_exists)
