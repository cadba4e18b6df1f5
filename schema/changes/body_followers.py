"""Keeps the meaning of RETURN and BEGIN ATOMIC bodies when the columns of a table or view change."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

from exdbsql.schema.changes.routine_renames import with_values
from exdbsql.schema.changes.routine_uses import entries_with
from exdbsql.schema.changes.view_dependencies import ColumnChange, resolver
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.model import ddl_actions as actions
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.stored_texts import StoredText, with_texts


def with_resolved_bodies(before: Dictionary, after: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`after`, whose bodies no new column can capture. They still have the names of `before`."""
    made = after
    for change in _column_changes(before, after, statement) if after.routines else ():
        for part, key, value in entries_with(made, ("columns", change.relation)):
            if part == "routines":
                made = with_values(made, part, key, with_texts(part, value, partial(_resolved, before, after, change)))
    return after if made is after else replace(made, version=after.version)


def _resolved(before: Dictionary, after: Dictionary, change: ColumnChange, text: StoredText) -> str:
    """Raises 0A000 if a new column takes over a name that has no other spelling, such as that of a whole row."""
    captured: set[str] = set()
    if text.place == "body":
        with suppress(Error):  # `with_followers` deals with a body that does not bind.
            text = text._replace(text=resolver().resolved_body(text, before, change))
            captured = change.new_names & resolver().named_columns(text, after, change.relation)
    if captured:
        message = f'column "{min(captured)}" would change the meaning of {text.owner.description}'
        raise NotSupportedError(message, hint="Use another alias in its body.")
    return text.text


def _column_changes(before: Dictionary, after: Dictionary, statement: ddl.DdlStatement) -> Iterator[ColumnChange]:
    match statement:
        case ddl.AlterView(name, column=(str(), str(new_name))):
            yield ColumnChange(name, {new_name}, is_rename=True)
        case ddl.CreateView(view) if view.name in before.views and after.dependents(("columns", view.name)):
            with suppress(Error):  # The check of the view reports it.
                former, names = (set(resolver().column_names(view.name, one)) for one in (before, after))
                if names != former:
                    yield ColumnChange(view.name, names - former)
    steps = statement.actions if isinstance(statement, ddl.AlterTable) else ()
    is_rename = any(isinstance(step, actions.RenameColumn) for step in steps)
    for old, new in changed_tables(before, after):
        if old is not None and new is not None and old.column_names != new.column_names:
            drops = not is_rename and new.column_names[: len(old.columns)] != old.column_names
            yield ColumnChange(old.name, set(new.column_names) - set(old.column_names), is_rename, drops)
