"""Checks that views still bind after CREATE VIEW or a change to the objects that they use."""

from exdbsql.engine.query.binder import definitions
from exdbsql.engine.query.binder.changes.triggers import view_as_table
from exdbsql.engine.query.binder.queries.view_rules import NO_COLUMNS, simple_view
from exdbsql.schema.changes.uses import views_reading
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.object_errors import undefined_column
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.versioning.overrides import bind_stored


def check_views(before: Dictionary, made: Dictionary) -> None:
    """Bind each view that a change can affect.

    A temporary view was bound when it was made, and may read tables that are not its session's.

    Raises:
        ProgrammingError: unknown names, wrong types, or two columns of one name (42701), more names than columns (42P16).
        NotSupportedError: what exdbsql lacks.
    """
    for name in sorted(_affected_views(before, made)):
        view = made.views[name]
        if view.is_temporary:
            continue
        if before.views.get(name) == view:
            # A view that an upgrade has already broken blocks no change.
            if (error := _error_of(view, made)) and not _error_of(view, before):
                raise error
        elif before.tables != made.tables:
            bind_stored(check_view, view, made)
        else:
            check_view(view, made)


def _error_of(view: View, dictionary: Dictionary) -> Error | None:
    try:
        bind_stored(check_view, view, dictionary)
    except Error as error:
        return error
    return None


def check_view(view: View, dictionary: Dictionary) -> list[str]:
    """Check the query, the defaults and the check option of one view. Return its column names."""
    names = definitions.check_view(view, dictionary)
    for column, _ in view.defaults:
        if column not in names:
            raise undefined_column(column, view.name)
        definitions.bound_default(dictionary, view_as_table(dictionary, view), names.index(column))
    if view.check_option:
        simple = simple_view(dictionary, view)
        if isinstance(simple, str) or not simple.has_updatable_column:
            hint = simple if isinstance(simple, str) else NO_COLUMNS
            raise NotSupportedError("WITH CHECK OPTION is supported only on automatically updatable views", hint=hint)
    return names


def _affected_views(before: Dictionary, made: Dictionary) -> set[str]:
    """The views that are new, changed or newly commented, and those that depend on a changed relation or type."""
    changed = {name for name in before.views.changed_keys(made.views) if before.views.get(name) != made.views.get(name)}
    for name in before.types.changed_keys(made.types):
        changed.update(made.references.keys(("type", name), "views") if name in before.types else ())
    for name in before.tables.changed_keys(made.tables):
        if name in before.tables and not (name in made.tables and _extends(made.tables[name], before.tables[name])):
            changed.add(name)
    commented = {key.name for key in before.comments.changed_keys(made.comments) if key not in before.comments}
    return {name for name in changed | commented | views_reading(made, changed) if name in made.views}


def _extends(new: Table, old: Table) -> bool:
    def columns(table: Table) -> list[object]:
        return [(column.name, column.type, column.not_null) for column in table.columns]

    return new is old or (columns(new) == columns(old) and set(old.unique_keys) <= set(new.unique_keys))
