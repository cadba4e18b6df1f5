"""Bound INSERT, UPDATE, DELETE and MERGE statements.

The new row is a separate relation (`row_rel`). Constraints and RETURNING are expressions over it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field, fields, replace
from typing import Any, Final, Literal

from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.plan import CHILD_FIELDS, OutputColumn, Plan
from exdbsql.schema.model.objects.table import Table, UniqueKey
from exdbsql.schema.model.objects.triggers import Event, Trigger
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType

OLD_REL: Final = 1
NEW_REL: Final = 2
"""The relations of a trigger's condition."""

GIVEN_COLUMNS: Final = "*VALUES*"
"""The alias of the VALUES of an INSERT, if a projection adds the defaults."""


@immutable
class BoundTriggers:
    """The triggers of a relation with their conditions, and the columns that each generated column reads."""

    table: Table
    row_type: SqlType
    triggers: tuple[tuple[Trigger, Expr | None], ...]
    generated_from: tuple[tuple[str, frozenset[str]], ...]


@immutable
class Firing:
    """The triggers that a change may fire.

    Attributes:
        reached: those of the tables that referential actions change, and those of its partitions.
        events: what the change may do to its table.
        columns: those that SET names.
        precedes_in_leaves: whether one of its partitions has a BEFORE ROW trigger.
    """

    own: BoundTriggers
    reached: tuple[BoundTriggers, ...]
    events: tuple[Event, ...]
    columns: tuple[str, ...]
    precedes_in_leaves: bool = False


@immutable
class WriteCheck:
    """A condition that must be true for a row of one of `events`, like PostgreSQL's WithCheckOption.

    Attributes:
        condition: an expression over `CheckedRow.row_rel`. It may have subqueries.
        kind: ``policy`` tests the new row before its constraints, so any column may still be NULL. ``conflict`` and
            ``merge`` test the existing row that ON CONFLICT or MERGE is about to change. ``view`` tests the written row.
        name: the view or the policy, for the error message. It is empty for the permissive policies together.
    """

    events: tuple[Event, ...]
    condition: Expr
    kind: Literal["policy", "conflict", "merge", "view"]
    name: str = ""


@immutable
class CheckedRow:
    """The constraints that each new row of a table is tested against, over relation `row_rel`.

    `checks`: those of `table`, and then those of its partitions. The latter are analysed, but each leaf compiles its own.
    `generated`: the positions of generated columns, and what they are computed by.
    `firing`: None unless the change may fire triggers.
    `required`: the positions and the domains of the columns whose domains forbid NULL.
    """

    table: Table
    row_rel: int
    checks: tuple[tuple[str, Expr], ...]
    generated: tuple[tuple[int, Expr], ...] = ()
    required: tuple[tuple[int, str], ...] = ()
    firing: Firing | None = None
    write_checks: tuple[WriteCheck, ...] = ()

    @property
    def is_view(self) -> bool:
        """Whether `table` stands for a view with INSTEAD OF triggers."""
        return self.table.id == 0


@immutable
class Returning:
    """The expressions of RETURNING.

    If it `is_marked`, the written row has further columns: 1 for an update and otherwise 0, the name of the event,
    and the number of its leaf in a partitioned table.
    """

    exprs: tuple[Expr, ...]
    columns: tuple[OutputColumn, ...]
    is_marked: bool = False


@immutable
class OnConflict:
    """ON CONFLICT: the arbiter keys (all if empty), and the new row and condition of DO UPDATE.

    `old_rel` is the existing row, and `excluded_rel` is the proposed row.
    """

    arbiters: tuple[UniqueKey, ...]
    old_rel: int = 0
    excluded_rel: int = 0
    new_row: tuple[Expr, ...] | None = None
    condition: Expr | None = None


@immutable
class Insert:
    """INSERT: `source` gives whole rows of the table."""

    row: CheckedRow
    source: Plan
    conflict: OnConflict | None
    returning: Returning | None


@immutable
class Update:
    """UPDATE: for each row of the stream `source`, `key` names the row of the table and `new_row` is its new content."""

    row: CheckedRow
    source: Plan
    target_rel: int
    key: tuple[Expr, ...]
    new_row: tuple[Expr, ...]
    may_repeat: bool
    returning: Returning | None


@immutable
class Delete:
    """DELETE: the rows of the table under `target_rel` in the stream `source`."""

    row: CheckedRow
    source: Plan
    target_rel: int
    key: tuple[Expr, ...]
    may_repeat: bool
    returning: Returning | None


@immutable
class MergeWhen:
    """One WHEN of MERGE: what to do (``update``, ``delete``, ``insert``, ``nothing``) if `condition` holds; `row` is the new row."""

    has_source: bool
    has_target: bool
    action: str
    condition: Expr | None
    row: tuple[Expr, ...]


@immutable
class Merge:
    """MERGE: for each row of `source`, whose target row is NULL where none matches, the first WHEN that applies.

    With WHEN NOT MATCHED BY SOURCE, `source_marker` is NULL for a target row that no source row matches.
    """

    row: CheckedRow
    source: Plan
    target_rel: int
    key: tuple[Expr, ...]
    whens: tuple[MergeWhen, ...]
    returning: Returning | None = None
    source_marker: Expr | None = None


Change = Insert | Update | Delete | Merge

SettingChanges = Literal["none", "possible", "expected"]
"""Whether settings change between the rows of a statement. Any volatile routine makes that possible. It is expected if
the statement or one of its routines has a command that does it."""

STATEMENT_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    cls: tuple(one.name for one in fields(cls))
    for cls in (Insert, Update, Delete, Merge, MergeWhen, OnConflict, Returning)
} | {CheckedRow: ("write_checks",), WriteCheck: ("condition",)}


def events_of(change: Change) -> tuple[Event, ...]:
    """What a change may do to rows."""
    if isinstance(change, Merge):
        events: tuple[Event, ...] = ("INSERT", "UPDATE", "DELETE")
        return tuple(event for event in events if any(when.action == event.lower() for when in change.whens))
    if isinstance(change, Insert):
        return ("INSERT",) if change.conflict is None or change.conflict.new_row is None else ("INSERT", "UPDATE")
    return ("UPDATE",) if isinstance(change, Update) else ("DELETE",)


def map_children(node: Any, change: Callable[[Any], Any]) -> Any:
    """A tuple, an expression, a plan node or a clause of a change, with `change` applied to its direct parts."""
    if type(node) is tuple:
        return tuple([change(item) for item in node])
    names = CHILD_FIELDS.get(type(node)) or STATEMENT_FIELDS.get(type(node))
    return replace(node, **{name: change(getattr(node, name)) for name in names}) if names else node


def as_tuple(value: Any) -> Any:
    """Convert the parts of a change to tuples, which `walk` can enter."""
    if type(value) in STATEMENT_FIELDS:
        value = tuple([getattr(value, name) for name in STATEMENT_FIELDS[type(value)]])
    return tuple(map(as_tuple, value)) if isinstance(value, tuple) and value else value


@lazy_dataclass()
class BoundStatement:
    """A bound query or DML statement.

    `tables` holds the CTEs by number if any part modifies data. A read-only query has them in its plan.
    `reads_statement_start` is that of a routine's `Variables`.
    `is_batch` means that it stands for many runs of one statement (:mod:`exdbsql.engine.query.batches`).
    """

    kind: str
    query: Plan | None = None
    change: Change | None = None
    columns: tuple[OutputColumn, ...] = field(default=())
    tables: tuple[tuple[int, Plan | Change], ...] = ()
    reads_statement_start: bool = False
    is_batch: bool = False
    uses_system_tables: bool = False
    setting_changes: SettingChanges = "none"

    @property
    def changes(self) -> list[Change]:
        """All statements in it that change a table."""
        found = [part for _, part in self.tables if isinstance(part, (Insert, Update, Delete, Merge))]
        return [*found, self.change] if self.change is not None else found

    @property
    def has_triggers(self) -> bool:
        """Whether it may fire triggers."""
        return any(change.row.firing for change in self.changes)
