"""Parses the statements on publications, and REPLICA IDENTITY."""

from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.names import read_column_names, read_dropped, read_table_name
from exdbsql.schema.ddl.storage import read_parameter
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.objects.publications import (
    ACTIONS,
    IDENTITY_KINDS,
    Members,
    PublicationMember,
    publication_name,
)
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import AlterAction, SetReplicaIdentity
from exdbsql.schema.model.text.expressions import check_expression, policy_expression
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader


def read_publication_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("create", "publication"):
        name, all_tables = read_database_member(reader), reader.accept("for", "all", "tables")
        members = _read_members(reader, name) if not all_tables and reader.accept("for") else ((), ())
        options = _read_options(reader) if reader.accept("with") else {}
        return ddl.CreatePublication(name, "add", *members, options | {"all_tables": all_tables})
    if reader.accept("alter", "publication"):
        name = read_database_member(reader)
        if reader.accept("rename", "to"):
            return ddl.AlterObject("publication", name, {"name": read_database_member(reader)})
        verb = reader.expect_one_of("add", "set", "drop", expected="ADD, SET, DROP, OWNER TO or RENAME TO")
        if verb == "set" and reader.next_is("("):
            return ddl.AlterPublication(name, "add", (), (), _read_options(reader))
        return ddl.AlterPublication(name, verb, *_read_members(reader, name), {})
    if reader.accept("comment", "on", "publication"):
        return ddl.AlterObject("publication", read_database_member(reader), {"comment": read_comment_text(reader)})
    if reader.accept("drop", "publication"):
        return ddl.DropObject("publication", *read_dropped(reader, read_database_member))
    return None


def read_database_member(reader: UtilityReader) -> str:
    """Consume the name of a publication or an event trigger. Like a schema, it belongs to a database."""
    database, _, name = split_name(reader.schema_name("a name"))
    return publication_name(database, name)


def read_replica_identity(reader: UtilityReader) -> AlterAction:
    """Consume what follows REPLICA IDENTITY."""
    for kind, words in IDENTITY_KINDS.items():
        if reader.accept(*words.split()):
            return SetReplicaIdentity(kind, reader.name("an index name") if kind == "i" else None)
    raise reader.error(expected="DEFAULT, FULL, NOTHING or USING INDEX")


def _read_members(reader: UtilityReader, publication: str) -> tuple[Members, Members]:
    """The tables and the schemas. An item without keywords has the kind of the one before it."""
    tables, schemas, own, kind = [], [], bare_name(publication), ""
    while not kind or reader.accept(","):
        kind = "table" if reader.accept("table") else "schema" if reader.accept("tables", "in", "schema") else kind
        if not kind:
            raise reader.error(expected="TABLE or TABLES IN SCHEMA")
        if kind == "schema":
            name = reader.current_schema() if reader.next_is("current_schema") else reader.schema_name()
            schemas.append(PublicationMember(own, name))
        else:
            name, columns = read_table_name(reader), read_column_names(reader) if reader.next_is("(") else ()
            where = reader.parsed(reader.inside_parentheses(), _row_filter, name) if reader.accept("where") else None
            tables.append(PublicationMember(own, name, columns, where))
    return tuple(tables), tuple(schemas)


def _row_filter(text: str, table: str) -> str:
    return policy_expression(check_expression(text, table, None, "publication WHERE expressions"))


def _read_options(reader: UtilityReader) -> dict[str, Any]:
    """The fields of `Publication` that the options set."""
    options, fields = reader.in_parentheses(lambda _: read_parameter(reader, True, ())), dict[str, Any]()
    for name, value in options:
        if name == "publish":
            actions = [one.strip() for one in value.split(",")] if value.strip() else []
            for one in (one for one in actions if one not in ACTIONS):
                raise _malformed(f'unrecognized value for publication option "publish": "{one}"')
            fields["actions"] = tuple(one for one in ACTIONS if one in actions)
        elif name != "publish_via_partition_root":
            raise _malformed(f'unrecognized publication parameter: "{name}"')
        elif value not in ("true", "on", "1", "false", "off", "0"):
            raise _malformed(f"{name} requires a Boolean value")
        else:
            fields["via_root"] = value in ("true", "on", "1")
    if len(fields) < len(options):
        raise _malformed(REPEATED_OPTION)
    return fields


def _malformed(message: str) -> ProgrammingError:
    return ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
