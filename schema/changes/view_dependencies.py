"""Keeps views valid, and their results the same, when a relation that they read is altered.

Only the binder knows what the names in a query refer to, so the query layer registers a `ViewResolver`.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.table_changes import views_naming, views_reading
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import Entry, value_of, with_entries
from exdbsql.schema.model.queries import mentioned_names
from exdbsql.schema.model.references import with_renamed_string, with_renamed_type
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_texts import Rewrite, StoredText, with_texts
from exdbsql.schema.model.table import Table, View
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import overridable


@lazy_dataclass(frozen=True)
class RelationChange:
    """A change of a table or view. Columns that were added or dropped show in the dictionaries before and after it."""

    name: str
    new_name: str
    renamed_columns: Mapping[str, str] = field(default_factory=dict)


@lazy_dataclass(frozen=True)
class ColumnChange:
    """What a statement does to the columns of one table or view."""

    relation: str
    new_names: set[str]
    is_rename: bool = False
    drops: bool = False


@lazy_dataclass(frozen=True)
class Renames:
    """Simultaneous changes, by former name. The new name of a dropped column is empty."""

    relations: dict[str, RelationChange] = field(default_factory=dict)
    types: dict[str, str] = field(default_factory=dict)
    dropped: set[str] = field(default_factory=set)

    def forget(self, name: str) -> None:
        """Treat the object of this name as unchanged."""
        self.relations.pop(name, None)
        self.types.pop(name, None)
        self.dropped.discard(name)


@lazy_dataclass(frozen=True)
class ViewResolver:
    """The functions of `exdbsql.engine.query.definitions` that bind stored text."""

    column_names: Callable[[str, Dictionary], Sequence[str]]
    resolved_query: Callable[[str, Dictionary], str]
    used_columns: Callable[[str, Dictionary, str], set[str]]
    adapted_query: Callable[[str, Dictionary, Dictionary, RelationChange], str]
    followed_query: Callable[[str, Dictionary, Dictionary, Renames], str]
    bind_expression: Callable[[str, Dictionary, Table, str | None], None]
    called_routines: Callable[[StoredText, Dictionary], dict[int, Routine]]
    result_type: Callable[[str, Dictionary], str]
    is_built_in_function: Callable[[str], bool]
    is_member: Callable[[Manifest, str, Sequence[str] | None], bool]
    qualified_statement: Callable[[str, Routine | None, Names], str]
    named_routine: Callable[[str, Names], Routine]
    named_columns: Callable[[StoredText, Dictionary, str], set[str]] = field(kw_only=True)
    resolved_body: Callable[[StoredText, Dictionary, ColumnChange], str] = field(kw_only=True)
    partition_key_types: Callable[[Dictionary, Table], list[SqlType]] = field(kw_only=True)
    check_partition_key: Callable[[Dictionary, Table], None] = field(kw_only=True)


_resolver: ViewResolver | None = None


def register_resolver(implementation: ViewResolver) -> None:
    """Set the resolver for all dictionaries of this process."""
    global _resolver
    _resolver = implementation


def resolver() -> ViewResolver:
    """Return the registered resolver."""
    assert _resolver is not None, "no view resolver is registered"
    return _resolver


def in_reading_order(dictionary: Dictionary, views: set[str]) -> list[str]:
    """The views, each after those that it reads."""
    return sorted(views, key=lambda name: (-len(views_reading(dictionary, {name})), name))


def may_use_column(view: View, column: str) -> bool:
    """Whether the text of a view mentions a column or has a ``*``."""
    return column in mentioned_names(view.query) or "*" in view.query


@overridable
def views_using(dictionary: Dictionary, table: str, column: str) -> list[str]:
    """The views that depend on a column."""
    found = []
    for view in dictionary.views_reading(table):
        try:
            is_used = column in resolver().used_columns(view.query, dictionary, table)
        except Error:  # A temporary view can read relations that are not in its dictionary.
            is_used = may_use_column(view, column)
        if is_used:
            found.append(view.name)
    return found


def without_views_using(dictionary: Dictionary, table: str, column: str, *, cascade: bool) -> Dictionary:
    """The dictionary without the views that depend on a column. Without `cascade`, such a view raises 2BP01."""
    views = set(views_using(dictionary, table, column))
    return _without(dictionary, views, f"column {column} of table {table}", cascade) if views else dictionary


def _without(dictionary: Dictionary, views: set[str], dropped: str, cascade: bool) -> Dictionary:
    if not cascade:
        raise ProgrammingError(
            f"cannot drop {dropped} because other objects depend on it",
            sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST,
            detail="\n".join(f"view {view} depends on {dropped}" for view in sorted(views)),
            hint="Use DROP ... CASCADE to drop the dependent objects too.",
        )
    views |= views_reading(dictionary, views)
    return dictionary.changed(views=dictionary.views.without(views))


def require_no_view_uses(dictionary: Dictionary, table: str, column: str) -> None:
    """Raise 0A000 if a view depends on a column whose type is to change."""
    for view in views_using(dictionary, table, column):
        detail = f'view {view} depends on column "{column}"'
        raise NotSupportedError("cannot alter type of a column used by a view or rule", detail=detail)


@overridable
def with_adapted_views(before: Dictionary, after: Dictionary, change: RelationChange) -> Dictionary:
    """`after`, in which the views that read the changed relation return what they did in `before`."""
    for name in in_reading_order(before, {view.name for view in before.views_reading(change.name)}):
        if name in after.views:
            view = before.views[name]
            after = _with_views(after, {name: replace(view, query=_adapted_query(view, before, after, change))})
    return after if change.name == change.new_name else with_renamed_constants(after, change.name, change.new_name)


@overridable
def with_renamed_constants(dictionary: Dictionary, name: str, new_name: str, *, is_type: bool = False) -> Dictionary:
    """The dictionary whose casts, and constants such as that of ``nextval('s')``, follow a renamed relation or type."""
    rename = with_renamed_type if is_type else with_renamed_string
    return with_rewritten_users(dictionary, name, lambda stored: rename(stored.text, name, new_name))


def with_rewritten_users(dictionary: Dictionary, name: str, rewrite: Rewrite) -> Dictionary:
    """The dictionary with new texts in the entries that may have a name in a cast or a constant."""
    entries: dict[Entry, Any] = {}
    for part in ("tables", "indexes", "views", "types"):  # Routines and triggers follow later.
        for key in sorted({key for word in ("name", "type") for key in dictionary.references.keys((word, name), part)}):
            old = value_of(dictionary, part, key)
            if (new := with_texts(part, old, rewrite)) != old:
                entries[part, key] = new
    return replace(dictionary.changed(**with_entries(dictionary, entries)), version=dictionary.version)


def _with_views(dictionary: Dictionary, views: Mapping[str, View]) -> Dictionary:
    if not views:
        return dictionary
    return replace(dictionary.changed(views=dictionary.views.updated(views)), version=dictionary.version)


def without_views_naming(dictionary: Dictionary, sequence: str, *, cascade: bool) -> Dictionary:
    """The dictionary without the views that take values from a sequence. Without `cascade`, such a view raises 2BP01."""
    views = views_naming(dictionary, sequence)
    return _without(dictionary, views, f"sequence {sequence}", cascade) if views else dictionary


def with_replaced_view(before: Dictionary, after: Dictionary, name: str) -> Dictionary:
    """Like `with_adapted_views`, after CREATE OR REPLACE VIEW."""
    if before.views_reading(name):
        resolver().resolved_query(after.views[name].query, after)  # An error in the new query comes first.
    return with_adapted_views(before, after, RelationChange(name, name))


def _adapted_query(view: View, before: Dictionary, after: Dictionary, change: RelationChange) -> str:
    try:
        return resolver().adapted_query(view.query, before, after, change)
    except Error as error:
        if view.is_temporary and change == RelationChange(change.name, change.name):
            return view.query  # It was resolved when it was created.
        message = f"cannot alter {change.name} while view {view.name} reads it"
        raise NotSupportedError(message, detail=error.message, hint="Drop the view first.") from error
