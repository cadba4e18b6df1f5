"""Keeps a session's temporary views valid while the permanent objects under them change.

1. The session's own DDL treats them like permanent views: it adapts them, drops them with CASCADE, or fails.
2. Other sessions do not know them. The views follow that DDL when their session next reads the definitions.
   A view that has lost something that it uses is dropped, as if by CASCADE.
"""

from collections.abc import Iterable

from exdbsql.schema.changes.renames_between import renames_between
from exdbsql.schema.changes.table_changes import dependent_views
from exdbsql.schema.changes.temporary_objects import merged_dictionary
from exdbsql.schema.changes.view_dependencies import in_reading_order, resolver
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.model.ddl_statements import DropView
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True, eq=False)
class PermanentDefinitions:
    """The permanent definitions that a session sees, and the same without its uncommitted DDL."""

    seen: Dictionary
    committed: Dictionary


def _changed_names(before: Dictionary, after: Dictionary) -> set[str]:
    parts = ("tables", "views", "sequences", "indexes", "types", "routines", "extensions")
    return {key for part, key, _, _ in changed_entries(parts_of(before), parts_of(after)) if part in parts}


def affected_views(own: Dictionary, before: Dictionary, after: Dictionary) -> set[str]:
    """The temporary views that may depend on a permanent object that differs between two dictionaries."""
    if not own.views:
        return set()
    names = _changed_names(before, after)
    names |= dependent_views(before, names)
    terms = ((word, name) for name in names for word in ("columns", "name", "type", "routine", "extension"))
    users = {key for part, key in own.dependents(*terms) if part in ("tables", "views")}
    return {name for name in users | dependent_views(own, users) if name in own.views}


def with_followed_views(own: Dictionary, then: PermanentDefinitions, now: PermanentDefinitions) -> Dictionary:
    """The temporary objects whose views mean `now` what they meant `then`."""
    affected = affected_views(own, then.seen, now.seen)
    if not affected:
        return own
    before, renames = merged_dictionary(then.seen, own), renames_between(then.committed, now.committed)
    for name in _changed_names(then.committed, then.seen):  # The views have already followed the session's own DDL.
        renames.forget(name)
    own = without_views(own, dependent_views(own, renames.dropped))
    for name in in_reading_order(own, affected):
        if (view := own.views.get(name)) is not None:
            try:
                query = resolver().followed_query(view.query, before, merged_dictionary(now.seen, own), renames)
            except OperationalError:  # A cancellation says nothing about the view.
                raise
            except Error:
                own = without_views(own, [name])
            else:
                own = own.changed(views=own.views.set(name, replace(view, query=query)))
    return own


def without_views(own: Dictionary, names: Iterable[str]) -> Dictionary:
    """The temporary objects without some views and their dependents."""
    dropped = tuple(sorted(names))
    return own.with_ddl(DropView(dropped, cascade=True)) if dropped else own
