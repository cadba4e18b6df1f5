"""Parses CREATE, ALTER and DROP TRIGGER. The rules are in :mod:`exdbsql.schema.changes.trigger_changes`."""

from typing import cast

from exdbsql.schema.ddl.foreign_keys import read_timing
from exdbsql.schema.ddl.names import read_constant, read_if_exists, read_relation_name
from exdbsql.schema.ddl.routine_names import read_function_parts, stored_routine
from exdbsql.schema.errors import NotSupportedError, invalid_object
from exdbsql.schema.model.objects.routines import RoutineName
from exdbsql.schema.model.objects.triggers import (
    BUILT_IN_TRIGGER_FUNCTIONS,
    EVENTS,
    FIRING_WORDS,
    Event,
    Timing,
    Trigger,
)
from exdbsql.schema.model.statements.ddl_actions import SetFiring
from exdbsql.schema.model.statements.ddl_statements import AlterTrigger, CreateTrigger, DdlStatement, DropTrigger
from exdbsql.schema.model.text.expressions import trigger_condition
from exdbsql.schema.types.utility_reader import UtilityReader


def read_trigger_statement(reader: UtilityReader) -> DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    for modifiers in ((), ("or", "replace"), ("constraint",)):
        if reader.accept("create", *modifiers, "trigger"):
            return CreateTrigger(_read_trigger(reader, is_constraint="constraint" in modifiers), "or" in modifiers)
    if reader.next_is("create", "or", "replace", "constraint", "trigger"):
        raise reader.unsupported("CREATE OR REPLACE CONSTRAINT TRIGGER")
    if reader.accept("drop", "trigger"):
        if_exists, (name, relation) = read_if_exists(reader), read_trigger_name(reader)
        reader.accept_one_of("cascade", "restrict")
        return DropTrigger(name, relation, if_exists)
    if reader.accept("alter", "trigger"):
        name, relation = read_trigger_name(reader)
        if reader.next_is("depends") or reader.next_is("no", "depends"):
            raise reader.unsupported("DEPENDS ON EXTENSION")
        reader.expect("rename", "to")
        return AlterTrigger(name, relation, reader.name("a new name"))
    return None


def read_trigger_name(reader: UtilityReader) -> tuple[str, str]:
    """Consume ``name ON relation``."""
    name = reader.name("a trigger name")
    reader.expect("on")
    return name, read_relation_name(reader)


def read_firing(reader: UtilityReader) -> SetFiring | None:
    """Consume ENABLE TRIGGER or DISABLE TRIGGER of ALTER TABLE, if it comes next."""
    for firing, words in FIRING_WORDS.items():
        if reader.accept(*words, "trigger"):
            group = reader.accept_token("all", "user") if len(words) == 1 else None
            name = None if group else reader.name("a trigger name")
            return SetFiring(firing, name, includes_keys=group is not None and group.is_word("all"))
    return None


def _read_trigger(reader: UtilityReader, *, is_constraint: bool) -> Trigger:
    name = reader.name("a trigger name")
    timings = ("AFTER",) if is_constraint else ("BEFORE", "AFTER", "INSTEAD OF")
    timing = reader.expect_phrase(timings, " OR ".join(timings))
    events, columns = _read_events(reader)
    reader.expect("on")
    relation = read_relation_name(reader)
    if is_constraint and reader.next_is("from"):
        raise reader.unsupported("FROM in a constraint trigger")
    timing_of_check = read_timing(reader) if is_constraint else (False, False)
    tables = _read_transition_tables(reader) if not is_constraint and reader.accept("referencing") else {}
    for_each_row = _read_level(reader, is_constraint=is_constraint)
    condition = None
    if reader.accept("when"):
        condition = reader.parsed(reader.inside_parentheses(), trigger_condition)
    reader.expect_phrase(("execute function", "execute procedure"), "EXECUTE FUNCTION")
    written = read_function_parts(reader)
    *schema, function = written[0]
    if function not in BUILT_IN_TRIGGER_FUNCTIONS or schema not in ([], ["pg_catalog"]):
        function = stored_routine(reader, written, RoutineName("function", "", ()))
    arguments = tuple(read_constant(reader, "a constant") for _ in reader.items(may_be_empty=True))
    return Trigger(
        *(name, relation, cast(Timing, timing), events, function, for_each_row, arguments),
        *(columns, condition, tables.get("old"), tables.get("new"), is_constraint, *timing_of_check),
    )


def _read_events(reader: UtilityReader) -> tuple[tuple[Event, ...], tuple[str, ...]]:
    events: list[str] = []
    columns: list[str] = []
    while not events or reader.accept("or"):
        event = reader.accept_token("insert", "update", "delete", "truncate")
        if event is None:
            raise reader.error(expected="INSERT, UPDATE, DELETE or TRUNCATE")
        if event.value.upper() in events:
            message = f'duplicate trigger events specified at or near "{reader.text[event.start : event.end]}"'
            raise reader.invalid(message, event)
        events.append(event.value.upper())
        if event.is_word("update") and reader.accept("of"):
            columns = reader.list_of(lambda _: reader.name("a column"))
    return tuple(one for one in EVENTS if one in events), tuple(columns)


def _read_transition_tables(reader: UtilityReader) -> dict[str, str]:
    tables: dict[str, str] = {}
    while side := reader.accept_one_of("old", "new"):
        if reader.next_is("row"):
            hint = "Use OLD TABLE or NEW TABLE for naming transition tables."
            raise NotSupportedError("ROW variable naming in the REFERENCING clause is not supported", hint=hint)
        reader.expect("table")
        reader.accept("as")
        if side in tables:
            raise invalid_object(f"{side.upper()} TABLE cannot be specified multiple times")
        tables[side] = reader.name("a table name")
    if not tables:
        raise reader.error(expected="OLD or NEW")
    return tables


def _read_level(reader: UtilityReader, *, is_constraint: bool) -> bool:
    if is_constraint:
        reader.expect("for", "each", "row")
        return True
    if not reader.accept("for"):
        return False
    reader.accept("each")
    return reader.expect_one_of("row", "statement", expected="ROW or STATEMENT") == "row"
