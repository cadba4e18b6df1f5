"""Parses the REFERENCES clause of table constraints and column constraints."""

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.names import read_column_names, read_relation_name
from exdbsql.schema.model.objects.table import ForeignKey, ReferentialAction
from exdbsql.schema.types.utility_reader import UtilityReader


def read_references(reader: UtilityReader, name: str, columns: tuple[str, ...]) -> ForeignKey:
    """What follows REFERENCES. Raises ProgrammingError 42830 where the numbers of columns differ."""
    token = reader.token()
    parent = read_relation_name(reader)
    parent_columns = read_column_names(reader) if reader.next_is("(") else ()
    if parent_columns and len(parent_columns) != len(columns):
        message = "number of referencing and referenced columns for foreign key disagree"
        raise reader.invalid(message, token, sqlstate.INVALID_FOREIGN_KEY)
    match_full = _read_match(reader)
    on_delete, on_update, set_columns = _read_actions(reader)
    deferrable, deferred = read_timing(reader)
    return ForeignKey(
        name, columns, parent, parent_columns, on_delete, on_update, set_columns, match_full, deferrable, deferred
    )


def _read_match(reader: UtilityReader) -> bool:
    if not reader.accept("match"):
        return False
    if reader.next_is("partial"):
        raise reader.unsupported("MATCH PARTIAL")
    if reader.accept("full"):
        return True
    reader.expect("simple")
    return False


def _read_actions(reader: UtilityReader) -> tuple[ReferentialAction, ReferentialAction, tuple[str, ...]]:
    actions = {"delete": ReferentialAction.NO_ACTION, "update": ReferentialAction.NO_ACTION}
    set_columns: tuple[str, ...] = ()
    while reader.accept("on"):
        event = reader.expect_one_of("delete", "update", expected="DELETE or UPDATE")
        expected = "NO ACTION, RESTRICT, CASCADE, SET NULL or SET DEFAULT"
        actions[event] = ReferentialAction(reader.expect_phrase((one.value for one in ReferentialAction), expected))
        if reader.next_is("("):
            sets = actions[event] in (ReferentialAction.SET_NULL, ReferentialAction.SET_DEFAULT)
            if sets and event == "update":
                raise reader.unsupported("a column list after ON UPDATE SET")
            if not sets:
                raise reader.error(hint="Columns can follow ON DELETE SET NULL and ON DELETE SET DEFAULT only.")
            set_columns = read_column_names(reader)
    return actions["delete"], actions["update"], set_columns


def read_timing(reader: UtilityReader) -> tuple[bool, bool]:
    """Whether the constraint is deferrable, and whether it is deferred at first."""
    deferrable, deferred = None, None
    while True:
        if reader.accept("not", "deferrable"):
            deferrable = False
        elif reader.accept("deferrable"):
            deferrable = True
        elif reader.accept("initially", "immediate"):
            deferred = False
        elif deferrable is False and reader.next_is("initially", "deferred"):
            raise reader.error(hint="A constraint that is INITIALLY DEFERRED must be DEFERRABLE.")
        elif reader.accept("initially", "deferred"):
            deferred = True
        else:
            return bool(deferred if deferrable is None else deferrable), bool(deferred)
