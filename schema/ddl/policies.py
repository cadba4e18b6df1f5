"""Parses the statements of row-level security. The rules are in :mod:`exdbsql.schema.changes.policy_changes`."""

from typing import Final, cast

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.names import read_if_exists, read_relation_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.objects.policies import Command, PolicyClauses, RoleKeyword
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import SetRowSecurity
from exdbsql.schema.model.text.expressions import policy_expression
from exdbsql.schema.types.utility_reader import UtilityReader

_SWITCHES: Final = {
    ("enable",): SetRowSecurity(is_enabled=True),
    ("disable",): SetRowSecurity(is_enabled=False),
    ("force",): SetRowSecurity(is_forced=True),
    ("no", "force"): SetRowSecurity(is_forced=False),
}


def read_policy_statement(reader: UtilityReader) -> ddl.PolicyStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("create", "policy"):
        return ddl.CreatePolicy(
            *_read_name(reader), _read_is_permissive(reader), _read_command(reader), _read_clauses(reader)
        )
    if reader.accept("alter", "policy"):
        name, table = _read_name(reader)
        if reader.accept("rename", "to"):
            return ddl.AlterPolicy(name, table, PolicyClauses(), reader.name("a new name"))
        return ddl.AlterPolicy(name, table, _read_clauses(reader))
    if reader.accept("drop", "policy"):
        if_exists, (name, table) = read_if_exists(reader), _read_name(reader)
        reader.accept_one_of("cascade", "restrict")
        return ddl.DropPolicy(name, table, if_exists)
    if reader.accept("comment", "on", "policy"):
        return ddl.CommentOnPolicy(*_read_name(reader), read_comment_text(reader))
    return None


def read_row_security(reader: UtilityReader) -> SetRowSecurity | None:
    """Consume an action of ALTER TABLE that ends with ROW LEVEL SECURITY, if it comes next."""
    return next((one for words, one in _SWITCHES.items() if reader.accept(*words, "row", "level", "security")), None)


def _read_name(reader: UtilityReader) -> tuple[str, str]:
    name = reader.name("a policy name")
    reader.expect("on")
    return name, read_relation_name(reader)


def _read_is_permissive(reader: UtilityReader) -> bool:
    option = reader.name("PERMISSIVE or RESTRICTIVE") if reader.accept("as") else "permissive"
    if option not in ("permissive", "restrictive"):
        message, hint = f'unrecognized row security option "{option}"', "Specify PERMISSIVE or RESTRICTIVE."
        raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, hint=hint)
    return option == "permissive"


def _read_command(reader: UtilityReader) -> Command:
    if not reader.accept("for"):
        return "ALL"
    command = reader.expect_one_of(
        "all", "select", "insert", "update", "delete", expected="ALL, SELECT, INSERT, UPDATE or DELETE"
    )
    return cast(Command, command.upper())


def _read_clauses(reader: UtilityReader) -> PolicyClauses:
    roles: list[str | RoleKeyword] = []
    while reader.accept(",") if roles else reader.accept("to"):
        keyword = reader.accept_one_of("current_user", "current_role", "session_user")
        roles.append(reader.name("a role name") if keyword is None else RoleKeyword[keyword.upper()])
    return PolicyClauses(tuple(roles), _read_expression(reader, "using"), _read_expression(reader, "with", "check"))


def _read_expression(reader: UtilityReader, *words: str) -> str | None:
    if not reader.accept(*words):
        return None
    return reader.parsed(reader.inside_parentheses(), policy_expression)
