"""Builds the functions that convert rows for ALTER TABLE.

A statement is split into steps: single actions, or changes of type that read the same row. Each maps columns by position
from one definition to the next. Compiled defaults, USING expressions and generated columns supply new values.

The origin may call a function again at its commit, for rows that others have changed, so its values must depend only
on the row. Volatile defaults and USING expressions become ordinary writes (:mod:`exdbsql.engine.ddl.new_columns`). A
volatile CHECK such as ``expires > now()`` is evaluated only by a statement that adds it or converts its columns. So is
a CHECK that uses the session's time zone, which also tests the rows that others have changed meanwhile.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from exdbsql.engine.ddl.definition_changes import only_renames
from exdbsql.engine.mvcc.base.expression_errors import with_known_errors
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.catalog import Definitions
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.rebuilds import RowChange
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.schema.changes.action_order import in_steps
from exdbsql.schema.changes.alter_changes import ordered
from exdbsql.schema.changes.partition_statements import partition_steps
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import REACHED_PARTS
from exdbsql.schema.model.objects.domains import expanded, expanded_column
from exdbsql.schema.model.objects.table import Check, Column, Table
from exdbsql.schema.model.statements.ddl_actions import SetExpression, SetType
from exdbsql.schema.model.statements.ddl_statements import AlterDomain, AlterTable, AlterType, DdlStatement, RenameLabel
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values import date_style, input_clock
from exdbsql.schema.values.date_style import ISO_LITERALS, ISO_ONLY, DateStyle
from exdbsql.schema.versioning.overrides import overridable

_NO_TABLES: Final[dict[str, StoredTable]] = {}
"""No expression of a definition reads a table."""


def single_steps(before: Dictionary, statement: DdlStatement) -> Iterator[tuple[DdlStatement, Dictionary]]:
    """The statement, taken apart into steps, each with the dictionary that it makes; none where it does nothing."""
    if isinstance(statement, AlterTable) and (steps := partition_steps(before, statement)) is not None:
        yield from steps.taken
        return
    if not isinstance(statement, AlterTable) or len(statement.actions) < 2:
        made = before.with_ddl(statement)
        if made is not before:
            yield statement, made
        return
    made = before
    for actions in in_steps(ordered(before, statement).actions):
        step = replace(statement, actions=actions)
        after = made.with_ddl(step)
        if after is not made:
            made = replace(after, version=before.version + 1)
            yield step, made


def type_changes(step: DdlStatement) -> list[SetType]:
    """The actions of a step that changes the types of columns. Any other step has none."""
    return [action for action in step.actions if isinstance(action, SetType)] if isinstance(step, AlterTable) else []


def regenerated_columns(step: DdlStatement) -> set[str]:
    """The columns for which a step has SET EXPRESSION."""
    actions = step.actions if isinstance(step, AlterTable) else ()
    return {action.name for action in actions if isinstance(action, SetExpression)}


@overridable
def conversion_style() -> DateStyle:
    """The formats and the time zone under which ALTER TABLE computes values."""
    return date_style.current.get()


def row_change(
    statement: DdlStatement, before: Dictionary, old: Table, made: Dictionary, new: Table, transaction: object = None
) -> RowChange:
    """Return a function that converts rows of `old` to `new` and validates them.

    The function raises IntegrityError (23502, 23514), or DataError if a conversion or expression fails. Expressions can
    use `transaction`, if one computes the rows.
    """
    change = _row_change(statement, before, old, made, new, transaction)
    return _in_style(statement, new, change) if transaction is None else _reporting(new, change)


def validating(statement: DdlStatement, old: Table, made: Dictionary, new: Table, change: RowChange) -> RowChange:
    """Like `row_change`, for a conversion that needs no expression."""
    accepted = _accepted(statement, old, made, new)
    return _in_style(statement, new, lambda row: accepted(change(row)))


def _in_style(statement: DdlStatement, new: Table, change: RowChange) -> RowChange:
    """The function with the settings of the statement, whenever it is called."""
    style = conversion_style() if isinstance(statement, AlterTable) else ISO_ONLY
    if isinstance(statement, AlterDomain):
        style = replace(style, zone=conversion_style().zone)
    if type_changes(statement):
        change = partial(input_clock.at_time, input_clock.current.get()(), change)
    return _reporting(new, partial(style.run, change))


def _reporting(new: Table, change: RowChange) -> RowChange:
    return with_known_errors(f"an expression of table {new.name}", change)


def _accepted(step: DdlStatement, old: Table, made: Dictionary, new: Table) -> RowChange:
    """The function that refuses rows which `new` does not allow, whenever they are asked about."""
    old, new = expanded(old), expanded(new)
    lasting = tuple(
        check
        for check in new.checks
        if (_is_due(step, old, check) if check.uses_session_zone else check.is_valid)
        and not compiler().check_is_volatile(made, new, check)
    )
    return compiler().accepted_function(new, Definitions(made, _NO_TABLES), lasting)


def _is_due(step: DdlStatement, old: Table, check: Check) -> bool:
    """Whether a step adds or validates a check, or converts one of its columns."""
    if not check.is_valid or isinstance(step, AlterType) or only_renames(step):
        return False
    if isinstance(step, AlterDomain):
        before, after = (sum(one.is_valid for one in domain.checks) for domain in (step.old, step.new))
        return after > before and check not in old.checks
    retyped = {action.name for action in type_changes(step)} | regenerated_columns(step)
    return check not in old.checks or bool(retyped and retyped & set(referenced_columns(check.expression)))


def check_now(
    step: DdlStatement, old: Table, made: Dictionary, new: Table, rows: Callable[[], Iterable[Row]], transaction: object
) -> None:
    """Evaluate the volatile CHECK constraints that are new, or read a converted column, on a transaction's rows.

    Raises:
        IntegrityError: 23514.
        DataError: an expression fails.
    """
    if isinstance(step, AlterType) or only_renames(step):  # the constraints are only spelled otherwise
        return
    added = _unvalidated_domain_checks(old, new) if isinstance(step, AlterTable) else []
    old, new = expanded(old), expanded(new)
    added += [one for one in new.checks if _is_due(step, old, one) and compiler().check_is_volatile(made, new, one)]
    if added:
        asked = compiler().accepted_function(new, Definitions(made, _NO_TABLES), added)
        ask = with_known_errors(f"a constraint of table {new.name}", lambda row: asked(row, transaction))
        for row in rows():
            ask(row)


def _unvalidated_domain_checks(old: Table, new: Table) -> list[Check]:
    """The NOT VALID constraints of the domains that columns have just got. They apply, because the values are new."""
    known = {(one.name, one.domain.name) for one in old.columns if one.domain}
    columns = tuple(one for one in new.columns if one.domain and (one.name, one.domain.name) not in known)
    checks = expanded(Table(0, new.name, new.kind, columns)).checks if columns else ()
    return [replace(check, is_valid=True) for check in checks if not check.is_valid]


def _row_change(
    statement: DdlStatement, before: Dictionary, old: Table, made: Dictionary, new: Table, transaction: object
) -> RowChange:
    accepted = _accepted(statement, old, made, new)
    parts = _parts(statement, old, new)
    if parts is None:
        follow = RowMapping(kept_sources(statement, old, new)).row_change(old, new)
        return accepted if follow is None else lambda row: accepted(follow(row))
    change = compiler().change_function(old, Definitions(before, _NO_TABLES), parts, new.column_names)
    return lambda row: accepted(change(row, transaction))


def kept_sources(step: DdlStatement, old: Table, new: Table) -> tuple[Source, ...]:
    """The sources of the columns that a step keeps. Their values follow the new labels and fields of their types.

    A step does only one of adding, dropping and renaming columns. CASCADE can change their types at the same time.
    """
    action = step.action if isinstance(step, AlterType) else None
    renamed = {action.label: action.new_label} if isinstance(action, RenameLabel) else {}

    def source(at: int, column: Column) -> Source:
        at = old.column_index(column.name) if len(new.columns) < len(old.columns) else at
        may_follow = action is not None or (column.type.element or column.type).is_composite
        return Source(at, labels=renamed if may_follow and column.type != old.columns[at].type else None)

    return tuple(map(source, range(len(old.columns)), new.columns))


def _parts(statement: DdlStatement, old: Table, new: Table) -> list[tuple[str | int, SqlType]] | None:
    """Where the values of the new columns come from; None if they need no expression."""
    if using := {action.name: action.using for action in type_changes(statement)}:
        return [(using.get(c.name) or at, c.type) for at, c in enumerate(new.columns)]
    if len(new.columns) <= len(old.columns):
        return None
    return [(old.column_index(c.name) if old.has_column(c.name) else _first_value(c), c.type) for c in new.columns]


def _first_value(column: Column) -> str:
    return expanded_column(column).default or "NULL"


def first_values(
    before: Dictionary,
    old: Table,
    made: Dictionary,
    new: Table,
    transaction: object = None,
    checks: tuple[Check, ...] = (),
) -> Row:
    """Evaluate the defaults of the added columns, and check them against these columns' own constraints and `checks`.

    Raises:
        IntegrityError: 23502, 23514.
        DataError: an expression fails.
    """
    added = tuple(column for column in new.columns if not old.has_column(column.name))
    parts: list[tuple[str | int, SqlType]] = [(_first_value(column), column.type) for column in added]
    values = compiler().change_function(old, Definitions(before, _NO_TABLES), parts, [column.name for column in added])
    alone = replace(new, columns=added, primary_key=None, uniques=(), checks=checks, foreign_keys=())
    accepted = compiler().accepted_function(alone, Definitions(made, _NO_TABLES))

    def first_row(row: Row) -> Row:
        return accepted(values(row, transaction), transaction)

    return _reporting(new, partial(conversion_style().run, first_row))((None,) * len(old.columns))


def check_expressions(before: Dictionary, made: Dictionary) -> None:
    """Reject expressions and views that cannot be bound, and volatile generated columns or indexes.

    Raises:
        ProgrammingError: 42P17; what binding finds.
        NotSupportedError: what exdbsql lacks.
    """
    if made.views:
        ISO_LITERALS.run(compiler().check_views, before, made)
    parts = "tables", "indexes", *REACHED_PARTS
    if any(getattr(made, part) != getattr(before, part) for part in parts):
        ISO_LITERALS.run(compiler().check_definitions, before, made)
