"""Checks that views still bind after CREATE VIEW or a change to the objects that they use."""

from exdbsql.engine.query.binder.definitions import check_view
from exdbsql.schema.base.coercion_rules import bind_stored
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.table import Table


def check_views(before: Dictionary, made: Dictionary) -> None:
    """Bind each view that a change can affect.

    A temporary view was bound when it was made, and may read tables that are not its session's.

    Raises:
        ProgrammingError: unknown names, wrong types, or two columns of one name (42701), more names than columns (42P16).
        NotSupportedError: what exdbsql lacks.
    """
    unaffected = set(before.views) if _keeps_views_valid(before, made) else set()
    if made.comments is not before.comments:
        unaffected -= {key.name for key in made.comments.keys() - before.comments.keys()}
    for view in made.views.values():
        if view.is_temporary or view.name in unaffected:
            continue
        if before.views.get(view.name) == view or before.tables != made.tables:
            bind_stored(check_view, view, made)
        else:
            check_view(view, made)


def _keeps_views_valid(before: Dictionary, made: Dictionary) -> bool:
    """Whether all types, views, columns and keys are still there, as after nearly every statement of a dump."""
    return (
        before.types.items() <= made.types.items()
        and before.views.items() <= made.views.items()
        and all(name in made.tables and _extends(made.tables[name], old) for name, old in before.tables.items())
    )


def _extends(new: Table, old: Table) -> bool:
    def columns(table: Table) -> list[object]:
        return [(column.name, column.type, column.not_null) for column in table.columns]

    return new is old or (columns(new) == columns(old) and set(old.unique_keys) <= set(new.unique_keys))
