"""Parses COMMENT ON for all kinds of objects."""

from exdbsql.schema.ddl.names import read_relation_name
from exdbsql.schema.ddl.routine_names import ROUTINE_KINDS, read_routine_name
from exdbsql.schema.ddl.triggers import read_trigger_name
from exdbsql.schema.ddl.unsupported import unsupported_object
from exdbsql.schema.model.objects.table import CommentKey
from exdbsql.schema.model.statements.ddl_statements import CommentOn, CommentOnRoutine, CommentOnTrigger, DdlStatement
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.utility_reader import UtilityReader

_WHOLE = ("table", "index", "sequence", "type", "view")


def read_comment(reader: UtilityReader) -> DdlStatement | None:
    """Consume COMMENT, if it comes next."""
    if not reader.accept("comment"):
        return None
    reader.expect("on")
    if kind := reader.accept_one_of(*ROUTINE_KINDS):
        return CommentOnRoutine(read_routine_name(reader, kind), read_comment_text(reader))
    if reader.accept("trigger"):
        return CommentOnTrigger(*read_trigger_name(reader), read_comment_text(reader))
    if whole := reader.accept_one_of(*_WHOLE):
        key = CommentKey(whole.upper(), read_relation_name(reader))
    elif reader.accept("domain"):
        key = CommentKey("TYPE", read_relation_name(reader))
    elif reader.accept("materialized", "view"):
        key = CommentKey("TABLE", read_relation_name(reader))
    elif reader.accept("column"):
        key = CommentKey("COLUMN", *reader.column_name("Specify the column as table.column."))
    elif reader.accept("schema"):
        key = CommentKey("SCHEMA", reader.schema_name())
    elif reader.accept("database"):
        key = CommentKey("DATABASE", reader.database_name())
    elif reader.accept("constraint"):
        name = reader.name("a constraint name")
        reader.expect("on")
        if reader.next_is("domain") and reader.peek() not in (END, "is", "."):
            raise reader.unsupported("COMMENT ON CONSTRAINT ... ON DOMAIN")
        key = CommentKey("CONSTRAINT", read_relation_name(reader), name)
    else:
        raise unsupported_object(reader, "COMMENT ON", None)
    return CommentOn(key, read_comment_text(reader))


def read_comment_text(reader: UtilityReader) -> str | None:
    """Consume IS and the text. An empty text removes the comment, as NULL does."""
    reader.expect("is")
    if reader.accept("null"):
        return None
    return reader.string("a string constant or NULL") or None
