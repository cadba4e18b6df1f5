"""Refuses DDL that would silently give other results than its author expects.

Only the origin of a statement runs these checks, so stored definitions and logged DDL are not subject to them.
"""

from collections import Counter
from dataclasses import replace
from typing import Final

from exdbsql.commands.context import CommandSession
from exdbsql.engine.ddl.definition_changes import only_renames
from exdbsql.engine.query.binder.definitions import bound_default
from exdbsql.engine.query.binder.queries.view_rules import view_row_type
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.refused_expressions import CHECKS_EXPRESSIONS, relative_word, unknown_sequence
from exdbsql.engine.query.bound.retyping import require_old_literals
from exdbsql.engine.query.definitions.lost_collations import lost_collation
from exdbsql.engine.query.definitions.ordered_classes import class_error
from exdbsql.engine.query.definitions.time_zones import refuse_zone_callers, refuse_zone_readers
from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.volatility import called_routines
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema import sqlstate
from exdbsql.schema.bound.new_texts import with_new_texts
from exdbsql.schema.errors import (
    DdlNotSupportedError,
    Error,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
    invalid_table,
)
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.named_routines import named_objects
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.table import REPLICATED, ForeignKey, View
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import AddColumn, AddConstraint, SetType
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored, has_current_rules

_REPLACE_HINT: Final = "Drop the view and create it again."
_CALLING_PARTS: Final = ("tables", "indexes", "types")


def check_new_definition(session: CommandSession, before: Dictionary, statement: ddl.DdlStatement) -> None:
    """Raise 42601, 42P01, 42P16, 42P17, 42704, 42804, 42883, 55000 or 0A000. The execution reports all other errors."""
    if not has_current_rules():
        return
    checks_expressions = session.settings.get(CHECKS_EXPRESSIONS) == "on"
    with_new_texts(statement, before, _checked_text if checks_expressions else _current_text)
    if checks_expressions:
        _check_callers(before, statement)
    if (owner := _owner(statement)) is None:
        return
    try:
        made = before.preview(statement)
    except Error, RecursionError:
        return
    if made is before:
        return
    if isinstance(statement, ddl.CreateView):
        _require_same_columns(before, before.views.get(owner), made)
        return
    if isinstance(statement, ddl.AlterTable):
        _refuse_second_type(statement)
        require_old_literals(statement, before, made)
        _refuse_read_defaults(statement, made)
        if _adds_counters(before, made, owner) and owner in session.engine.dictionary.tables:
            _require_all_members(session, owner)
    _refuse_disabled_keys(before, statement, owner)
    if checks_expressions:
        refuse_zone_readers(before, made, owner)
        _require_sequences(before, made, owner)
        if isinstance(statement, ddl.CreateIndex):
            _require_classes(statement, made)


def _refuse_read_defaults(statement: ddl.AlterTable, made: Dictionary) -> None:
    """Every node gets the value that a new node-local column has in older rows. It must not stem from withheld rows."""
    table = made.tables.get(statement.name)
    if not (made.access.admissions and table and table.kind is not REPLICATED):
        return
    for column in (action.column for action in statement.actions if isinstance(action, AddColumn)):
        if column.generated is not None or column.identity is not None:
            continue
        # A later action may replace the default that gives the value.
        default = bound_default(made, replace(table, columns=(*table.columns, column)), len(table.columns))
        if any(called_routines(default)) or any(
            type(one) is Call and one.name == "table_digest" for one in walk(default)
        ):
            raise DdlNotSupportedError(
                f'the default of the new column "{column.name}" may read rows that are withheld from confined sites',
                detail=f"All nodes would get its value for their rows of a {table.kind.value} table.",
                hint="Add the column with a constant or without a default, and then SET DEFAULT.",
            )


def _adds_counters(before: Dictionary, made: Dictionary, table: str) -> bool:
    old, new = before.tables.get(table), made.tables.get(table)
    return bool(old and new and new.counters and not old.counters)


def _require_all_members(session: CommandSession, table: str) -> None:
    """An absent node would go on overwriting the column, and its changes would conflict instead of adding up."""
    members = session.database.replication.node.members() if session.database.replication else ()
    if absent := [str(one.node_id) for one in members if one.state != "active"]:
        raise OperationalError(
            f'cannot add counters to table "{bare_name(table)}" while these nodes are not connected: '
            + ", ".join(absent),
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Run it on a voter when SHOW NODES lists all members as active.",
        )


def _require_classes(statement: ddl.CreateIndex, made: Dictionary) -> None:
    try:
        error = class_error(made, statement.index, statement.classes)
    except Error:  # The execution reports an invalid expression.
        return
    if error is not None:
        raise error


def _require_sequences(before: Dictionary, made: Dictionary, owner: str) -> None:
    old, new = (texts_of("tables", one.tables[owner]) if owner in one.tables else [] for one in (before, made))
    for one in new:
        if (name := unknown_sequence(one, made)) and all(one.text != other.text for other in old):
            message = f'relation "{name}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_TABLE, hint="Create the sequence first.")


def _check_callers(before: Dictionary, statement: ddl.DdlStatement) -> None:
    """A changed routine must not make a definition that calls it read the zone or lose a collation."""
    replaces = isinstance(statement, ddl.CreateRoutine) and statement.routine.name in before.routines
    if not (replaces or (isinstance(statement, ddl.AlterRoutine) and (statement.options or statement.settings))):
        return
    try:
        made = before.preview(statement)
    except Error, RecursionError:
        return
    changed = {key for part, key, _, _ in changed_entries(parts_of(before), parts_of(made)) if part == "routines"}
    for name in before.routines:
        callers = [(part, key) for part in _CALLING_PARTS for key in before.references.keys(("routine", name), part)]
        if not callers or changed.isdisjoint([name, *named_objects(before, before.routines[name])[0]]):
            continue
        for part, key in callers:
            for text in texts_of(part, getattr(before, part)[key]):
                if not lost_collation(text, before):
                    _refuse_lost_collation(text, made)
            if part == "tables":
                refuse_zone_callers(before, made, before.tables[key])


def _owner(statement: ddl.DdlStatement) -> str | None:
    match statement:
        case ddl.CreateTable(table) | ddl.CreatePartition(table):
            return table.name
        case ddl.AlterTable(name) if not only_renames(statement):
            return name
        case ddl.CreateIndex(index):
            return index.table
        case ddl.CreateDomain(domain) | ddl.AlterDomain(_, domain):
            return domain.name
        case ddl.CreateView(view) if statement.or_replace:
            return view.name
    return None


def _require_same_columns(before: Dictionary, old: View | None, made: Dictionary) -> None:
    """A replaced view may only add columns at its end. A view that no longer binds can be replaced by any."""
    if old is None:
        return
    try:
        former = in_utc(bind_stored, view_row_type, before, old).members
        new = in_utc(view_row_type, made, made.views[old.name]).members
    except Error:
        return
    if len(new) < len(former):
        raise invalid_table("cannot drop columns from view", hint=_REPLACE_HINT)
    for was, now in zip(former, new, strict=False):
        if was.name != now.name:
            message = f'cannot change name of view column "{was.name}" to "{now.name}"'
            raise invalid_table(message, hint="Use ALTER VIEW ... RENAME COLUMN, or drop the view and create it again.")
        for what, first, second in (
            ("data type", was.domain or was.type, now.domain or now.type),
            ("collation", was.collation or "default", now.collation or "default"),
        ):
            if first != second:
                message = f'cannot change {what} of view column "{was.name}" from {first} to {second}'
                raise invalid_table(message, hint=_REPLACE_HINT)


def _refuse_second_type(statement: ddl.AlterTable) -> None:
    for name, count in Counter(one.name for one in statement.actions if isinstance(one, SetType)).items():
        if count > 1:
            raise NotSupportedError(f'cannot alter type of column "{name}" twice', hint="Use one USING clause.")


def _refuse_disabled_keys(before: Dictionary, statement: ddl.DdlStatement, owner: str) -> None:
    """PostgreSQL would enforce a new key. Here all keys of a table are disabled together."""
    steps = statement.actions if isinstance(statement, ddl.AlterTable | ddl.CreatePartition) else ()
    added = [one for step in steps for one in (step.constraints if isinstance(step, AddColumn) else [step])]
    keys = [
        one.constraint for one in added if isinstance(one, AddConstraint) and isinstance(one.constraint, ForeignKey)
    ]
    keys += statement.table.foreign_keys if isinstance(statement, ddl.CreateTable) else ()
    for side in filter(None, (before.tables.get(name) for key in keys for name in (owner, key.parent))):
        for table in subtree_of(before, side):
            if not table.enforces_references:
                raise NotSupportedError(
                    f'cannot add a foreign key while those of table "{bare_name(table.name)}" are disabled',
                    hint="Run ENABLE TRIGGER ALL on that table first.",
                )


def _refuse_lost_collation(text: StoredText, known: Dictionary) -> None:
    if collation := lost_collation(text, known):
        raise NotSupportedError(
            f'passing collation "{collation}" to a routine in the definition of "{bare_name(text.owner.name)}" is not supported',
            hint='Add COLLATE "default" to the argument.',
        )


def _current_text(new: StoredText, known: Dictionary) -> str:
    """The unchanged text. Raises if only a fallback binds it. The execution does that for tables, queries and routines."""
    if new.place in ("policy", "domain default", "domain check") or (
        new.place == "default" and isinstance(new.owner, View)
    ):
        bound = BoundDefinition(new, known, Author(Names(known, STORED_PATH)))
        if (error := bound.current_error) and not bound.error:
            error.position = error.statement = None  # They refer to the stored text.
            raise error
    return new.text


def _checked_text(new: StoredText, known: Dictionary) -> str:
    """Like `_current_text`, and also raises if the text has a `lost_collation` or a `relative_word`."""
    _refuse_lost_collation(new, known)
    if word := relative_word(new, known):
        raise ProgrammingError(
            f"cannot use '{word}' in the expression of a definition",
            sqlstate=sqlstate.INVALID_OBJECT_DEFINITION,
            hint="Write now() or current_date for the time of each use, and a date for a fixed value.",
        )
    return _current_text(new, known)
