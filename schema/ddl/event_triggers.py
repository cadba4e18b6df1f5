"""Parses the statements on event triggers."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.comments import read_comment_text
from exdbsql.schema.ddl.names import read_dropped
from exdbsql.schema.ddl.publications import read_database_member
from exdbsql.schema.ddl.routine_names import read_function_parts, stored_routine
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.objects.event_triggers import EVENTS, EventTrigger
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.triggers import FIRING_WORDS
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.types.utility_reader import UtilityReader

_KIND: Final = "event trigger"
_VERBS: Final = ("CREATE", "ALTER", "DROP")
_OBJECTS: Final = """
    ACCESS_METHOD AGGREGATE CAST COLLATION CONVERSION DOMAIN EXTENSION FOREIGN_DATA_WRAPPER FOREIGN_TABLE FUNCTION INDEX
    LANGUAGE MATERIALIZED_VIEW OPERATOR OPERATOR_CLASS OPERATOR_FAMILY POLICY PROCEDURE PUBLICATION ROUTINE RULE SCHEMA
    SEQUENCE SERVER STATISTICS SUBSCRIPTION TABLE TEXT_SEARCH_CONFIGURATION TEXT_SEARCH_DICTIONARY TEXT_SEARCH_PARSER
    TEXT_SEARCH_TEMPLATE TRANSFORM TRIGGER TYPE USER_MAPPING VIEW"""
FIRING_TAGS: Final = frozenset(f"{verb} {kind.replace('_', ' ')}" for verb in _VERBS for kind in _OBJECTS.split()) | {
    *("ALTER DEFAULT PRIVILEGES", "ALTER LARGE OBJECT", "COMMENT", "CREATE TABLE AS", "DROP OWNED", "GRANT"),
    *("IMPORT FOREIGN SCHEMA", "REFRESH MATERIALIZED VIEW", "REVOKE", "SECURITY LABEL", "SELECT INTO"),
}
"""The command tags that a trigger can name, also of statements that only PostgreSQL has."""
_SILENT_TAGS: Final = {
    f"{v} {kind}" for v in _VERBS for kind in ("DATABASE", "EVENT TRIGGER", "ROLE", "TABLESPACE")
} | {
    *("ALTER SYSTEM", "ANALYZE", "CLUSTER", "COPY", "DELETE", "GRANT ROLE", "INSERT", "REASSIGN OWNED", "REINDEX"),
    *("REVOKE ROLE", "SELECT", "TRUNCATE TABLE", "UPDATE", "VACUUM"),
}


def read_event_trigger_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if reader.accept("create", "event", "trigger"):
        return ddl.CreateObject(_KIND, _read_definition(reader))
    if reader.accept("alter", "event", "trigger"):
        return ddl.AlterObject(_KIND, read_database_member(reader), _read_change(reader))
    if reader.accept("comment", "on", "event", "trigger"):
        return ddl.AlterObject(_KIND, read_database_member(reader), {"comment": read_comment_text(reader)})
    if reader.accept("drop", "event", "trigger"):
        return ddl.DropObject(_KIND, *read_dropped(reader, read_database_member))
    return None


def _read_change(reader: UtilityReader) -> dict[str, str]:
    for firing, words in reversed(FIRING_WORDS.items()):
        if reader.accept(*words):
            return {"firing": firing}
    reader.expect("rename", "to")
    return {"name": read_database_member(reader)}


def _read_definition(reader: UtilityReader) -> EventTrigger:
    name, tags = read_database_member(reader), tuple[str, ...]()
    reader.expect("on")
    if (event := reader.name("an event")) in ("table_rewrite", "login"):
        raise reader.unsupported(f"the event {event}")
    if event not in EVENTS:
        raise ProgrammingError(f'unrecognized event name "{event}"', sqlstate=sqlstate.SYNTAX_ERROR)
    if reader.accept("when"):
        reader.expect("tag", "in")
        tags = tuple(_checked_tag(reader.string().upper()) for _ in reader.items())
    reader.expect_phrase(("execute function", "execute procedure"), "EXECUTE FUNCTION")
    function = stored_routine(reader, read_function_parts(reader), RoutineName("function", "", ()))
    reader.expect("(", ")")
    return EventTrigger(name, event, function, tags)


def _checked_tag(tag: str) -> str:
    if tag in _SILENT_TAGS:
        raise NotSupportedError(f"{tag} fires no event triggers")
    if tag not in FIRING_TAGS:
        raise ProgrammingError(f'"{tag}" is not the tag of a DDL command', sqlstate=sqlstate.SYNTAX_ERROR)
    return tag
