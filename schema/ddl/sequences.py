"""Parses CREATE, ALTER and DROP SEQUENCE, and the sequence options of identity columns."""

from typing import Any, Final

from exdbsql.schema.ddl.names import (
    read_dropped,
    read_if_exists,
    read_if_not_exists,
    read_relation_name,
    read_temporary,
)
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import Identity
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.types.type_names import read_type
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader

_NUMBER_OPTIONS: Final = {
    **dict.fromkeys(("increment by", "increment"), "increment"),
    **dict.fromkeys(("start with", "start"), "start"),
    "minvalue": "minimum",
    "maxvalue": "maximum",
    "cache": "cache",
}


def read_sequence_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    start = reader.at
    if reader.accept("create"):
        is_temporary = not reader.accept("unlogged") and read_temporary(reader)
        if reader.accept("sequence"):
            if_not_exists, name = read_if_not_exists(reader), read_relation_name(reader)
            return ddl.CreateSequence(name, read_sequence_options(reader), if_not_exists, is_temporary)
    reader.move_to(start)
    if reader.accept("drop", "sequence"):
        return ddl.DropSequence(*read_dropped(reader, read_relation_name))
    if not reader.accept("alter", "sequence"):
        return None
    if_exists, name = read_if_exists(reader), read_relation_name(reader)
    if reader.accept("rename", "to"):
        return ddl.AlterSequence(name, SequenceOptions(), if_exists, reader.name("a sequence name"))
    if reader.accept("set", "logged") or reader.accept("set", "unlogged"):
        return ddl.AlterSequence(name, SequenceOptions(), if_exists)
    return ddl.AlterSequence(name, read_sequence_options(reader, altering=True), if_exists)


def read_sequence_options(
    reader: UtilityReader, *, in_parentheses: bool = False, altering: bool = False
) -> SequenceOptions:
    """The options up to the first token that is none; with `in_parentheses` (identity columns) they may be missing."""
    if in_parentheses and not reader.accept("("):
        return SequenceOptions()
    given: dict[str, Any] = {}
    while (at := reader.token()) and (found := _read_option(reader, in_parentheses=in_parentheses, altering=altering)):
        if found[0] in given:
            raise reader.invalid(REPEATED_OPTION, at)
        given[found[0]] = found[1]
    if in_parentheses:
        reader.expect(")")
    return SequenceOptions(**given)


def read_identity_kind(reader: UtilityReader) -> Identity:
    """Consume ALWAYS or BY DEFAULT."""
    if reader.accept("always"):
        return Identity.ALWAYS
    reader.expect("by", "default")
    return Identity.BY_DEFAULT


def read_identity_changes(reader: UtilityReader) -> tuple[Identity | None, SequenceOptions]:
    """Consume a series of ``SET GENERATED ...``, ``SET sequence_option`` and ``RESTART``."""
    given: dict[str, Any] = {}
    while reader.next_is("restart") or reader.accept("set"):
        token = reader.token()
        found = (
            ("identity", read_identity_kind(reader))
            if reader.accept("generated")
            else _read_option(reader, in_parentheses=False, altering=True)
        )
        if found is None or found[0] in ("type", "owned_by"):
            raise reader.error(expected="DEFAULT, NOT NULL, DATA TYPE, GENERATED or a sequence option")
        if found[0] in given:
            raise reader.invalid(REPEATED_OPTION, token)
        given[found[0]] = found[1]
    return given.pop("identity", None), SequenceOptions(**given)


def _read_option(reader: UtilityReader, *, in_parentheses: bool, altering: bool) -> tuple[str, Any] | None:
    if in_parentheses and reader.accept("sequence", "name"):
        return "name", reader.identity_sequence_name()
    if not in_parentheses and reader.accept("as"):
        return "type", read_type(reader)
    if reader.accept("no"):
        refused = reader.expect_one_of("minvalue", "maxvalue", "cycle", expected="MINVALUE, MAXVALUE or CYCLE")
        return {"minvalue": ("minimum", "NO"), "maxvalue": ("maximum", "NO"), "cycle": ("cycle", False)}[refused]
    if reader.accept("cycle"):
        return "cycle", True
    if reader.accept("owned", "by"):
        return "owned_by", _read_owner(reader)
    if altering and reader.accept("restart"):
        with_number = reader.accept("with") or reader.next_is_number()
        return "restart", reader.integer("a number") if with_number else True
    if phrase := reader.accept_phrase(_NUMBER_OPTIONS):
        return _NUMBER_OPTIONS[phrase], reader.integer("a number")
    return None


def _read_owner(reader: UtilityReader) -> tuple[str, ...]:
    if reader.accept("none"):
        return ()
    return reader.column_name("Specify OWNED BY table.column or OWNED BY NONE.")
