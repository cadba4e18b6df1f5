"""Finds the triggers that a change can fire, and binds their conditions."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from exdbsql.engine.query.binder.definitions import generated_columns, selected
from exdbsql.engine.query.binder.queries.query import row_binder
from exdbsql.engine.query.binder.queries.view_rules import view_row_type
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.statements import NEW_REL, OLD_REL, BoundTriggers, Firing
from exdbsql.engine.query.semantics.collation_keys import collate_statement
from exdbsql.engine.query.semantics.context import StatementContext, owner_database
from exdbsql.engine.query.semantics.scope import table_source
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import STORED_PATH, Names, note_names
from exdbsql.schema.model.objects import table as model
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.model.objects.table import ONLY_CHECKS, ReferentialAction, Table, TableKind, View
from exdbsql.schema.model.objects.triggers import Event
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows, subtree_of
from exdbsql.schema.syntax.parse import parse_statement

_OF_MOVED_ROW: Final[tuple[Event, ...]] = ("UPDATE", "DELETE", "INSERT")


def view_as_table(dictionary: Dictionary, view: View) -> Table:
    """A table with the columns of a view."""
    members = view_row_type(dictionary, view).members
    defaults = {one.name: one.domain.default for one in members if one.domain} | dict(view.defaults)
    columns = tuple(
        model.Column(one.name, one.type, default=defaults.get(one.name), domain=one.domain, collation=one.collation)
        for one in members
    )
    return Table(0, view.name, TableKind.LOCAL, columns)


def bound_condition(dictionary: Dictionary, relation: Table | View, text: str) -> Expr:
    """The condition of WHEN, over the relations `OLD_REL` and `NEW_REL`."""
    table = view_as_table(dictionary, relation) if isinstance(relation, View) else relation
    parsed = parse_statement(f"SELECT {text}")
    context = StatementContext.of(parsed, dictionary, ())
    context.session_names = Names(dictionary, STORED_PATH._replace(database=owner_database(table.name)))
    binder = row_binder(context, "WHEN", table_source(table, "old", OLD_REL), table_source(table, "new", NEW_REL))
    binder.scope.make_nullable()
    context.next_rel = NEW_REL + 1
    return collate_statement(context, binder.condition(selected(parsed)), rows={OLD_REL: table, NEW_REL: table})


def bound_triggers(dictionary: Dictionary, table: Table) -> BoundTriggers:
    """The triggers of a table, or of `view_as_table`."""
    triggers = tuple(
        (one, None if one.condition is None else bound_condition(dictionary, table, one.condition))
        for one in dictionary.triggers.get(table.name, ())
    )
    note_names(*(one.function for one, _ in triggers))
    generated_from = tuple(
        (table.columns[at].name, frozenset(part.name for part in walk(value) if isinstance(part, Column)))
        for at, value in generated_columns(table, dictionary, NEW_REL)
    )
    view = None if table.id else dictionary.views[table.name]
    return BoundTriggers(table, view_row_type(dictionary, view) if view else row_type(table), triggers, generated_from)


def firing(dictionary: Dictionary, table: Table, events: Sequence[Event], columns: Collection[str]) -> Firing | None:
    """The triggers of a change whose SET names `columns`, or None if it can fire none."""
    if not dictionary.triggers:
        return None
    if table.partition_key is not None:
        return _firing_in_partitions(dictionary, table, events, columns)
    has_own = _has_triggers(dictionary, table, events)
    is_any = has_own or any(column.generated for column in table.columns)
    reached = _reached(dictionary, table, events, None if is_any else columns)
    if not (has_own or reached):
        return None
    others = tuple(bound_triggers(dictionary, child) for child in reached.values())
    return Firing(bound_triggers(dictionary, table), others, tuple(events), tuple(columns))


def _firing_in_partitions(
    dictionary: Dictionary, table: Table, events: Sequence[Event], columns: Collection[str]
) -> Firing | None:
    possible = _OF_MOVED_ROW if "UPDATE" in events else events
    partitions = [one for one in subtree_of(dictionary, table)[1:] if _has_triggers(dictionary, one, possible)]
    reached = {one.name: one for one in partitions} | _reached(dictionary, table, possible, None)
    if not (reached or _has_triggers(dictionary, table, events)):
        return None
    precedes = any(
        one.timing == "BEFORE" and one.for_each_row for part in partitions for one in dictionary.triggers[part.name]
    )
    others = tuple(bound_triggers(dictionary, one) for one in reached.values())
    return Firing(bound_triggers(dictionary, table), others, tuple(events), tuple(columns), precedes)


def _reached(
    dictionary: Dictionary, table: Table, events: Sequence[Event], columns: Collection[str] | None
) -> dict[str, Table]:
    """The tables whose triggers referential actions may fire."""
    return {
        child.name: child
        for event in events
        for child, done in _actions(dictionary, table, event, columns)
        if _has_triggers(dictionary, child, (done,))
    }


def _has_triggers(dictionary: Dictionary, table: Table, events: Sequence[Event]) -> bool:
    triggers = dictionary.triggers.get(table.name, ())
    return any(event in one.events for one in triggers for event in events if one.firing != "disabled" or not table.id)


def _actions(
    dictionary: Dictionary, table: Table, event: Event, columns: Collection[str] | None
) -> Iterator[tuple[Table, Event]]:
    """The changes that referential actions may make. `columns` are those that an update may change, if known."""
    todo: list[tuple[str, Event]] = [] if event == "INSERT" else [(table.name, event)]
    seen: set[tuple[str, Event]] = set()
    for parent, cause in todo:
        for child, key in keys_to_rows(dictionary, parent):
            action = key.on_delete if cause == "DELETE" else key.on_update
            is_kept = cause == "UPDATE" and columns is not None and set(columns).isdisjoint(key.parent_columns)
            effect: Event = cause if action is ReferentialAction.CASCADE else "UPDATE"
            for done in _OF_MOVED_ROW if effect == "UPDATE" and child.partition_of else (effect,):
                if action not in ONLY_CHECKS and not is_kept and (child.name, done) not in seen:
                    seen.add((child.name, done))
                    todo += [] if done == "INSERT" else [(child.name, done)]
                    yield child, done
        columns = None
