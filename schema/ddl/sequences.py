"""Parses CREATE, ALTER and DROP SEQUENCE, and the sequence options of identity columns."""

from dataclasses import replace
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.sequences import SequenceOptions
from exdbsql.schema.model.table import Identity
from exdbsql.schema.types.type_names import read_type
from exdbsql.schema.types.utility_reader import UtilityReader


def read_sequence_options(
    reader: UtilityReader, *, in_parentheses: bool = False, altering: bool = False
) -> SequenceOptions:
    """The options up to the first token that is none; with `in_parentheses` (identity columns) they may be missing."""
    options = SequenceOptions()
    if in_parentheses and not reader.accept("("):
        return options
    given: set[str] = set()
    while True:
        token = reader.token()
        found = _read_option(reader, in_parentheses=in_parentheses, altering=altering)
        if found is None:
            break
        with reader.locating(token):
            if found[0] in given:
                raise ProgrammingError("conflicting or redundant options", sqlstate=sqlstate.SYNTAX_ERROR)
        given.add(found[0])
        options = replace(options, **{found[0]: found[1]})
    if in_parentheses:
        reader.expect(")")
    return options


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
            with reader.locating(token):
                raise ProgrammingError("conflicting or redundant options", sqlstate=sqlstate.SYNTAX_ERROR)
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
    for word, option, filler in (
        ("increment", "increment", "by"),
        ("start", "start", "with"),
        ("minvalue", "minimum", None),
        ("maxvalue", "maximum", None),
        ("cache", "cache", None),
    ):
        if reader.accept(word):
            if filler is not None:
                reader.accept(filler)
            return option, reader.integer("a number")
    return None


def _read_owner(reader: UtilityReader) -> tuple[str, ...]:
    if reader.accept("none"):
        return ()
    return reader.column_name("Specify OWNED BY table.column or OWNED BY NONE.")
