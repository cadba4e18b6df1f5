"""Keeps a session's temporary views valid while the permanent objects under them change.

1. The session's own DDL treats them like permanent views: it adapts them, drops them with CASCADE, or fails.
2. Other sessions do not know them. The views follow that DDL when their session next reads the definitions.
   A view that has lost something that it uses is dropped, as if by CASCADE.
"""

from collections.abc import Iterable

from exdbsql.schema.bound.refs import Ref
from exdbsql.schema.changes.renames_between import followed_view, in_reading_order, renames_between
from exdbsql.schema.changes.temporary_objects import merged_dictionary
from exdbsql.schema.changes.uses import terms_for
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.model.ddl_statements import DropView
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import Entry, changed_entries, parts_of
from exdbsql.schema.model.stored_texts import CODE_PARTS
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True, eq=False)
class PermanentDefinitions:
    """The permanent definitions that a session sees, and the same without its uncommitted DDL."""

    seen: Dictionary
    committed: Dictionary


def _changed_names(before: Dictionary, after: Dictionary) -> set[str]:
    parts = ("tables", "views", "sequences", "indexes", "types", "routines", "extensions")
    return {key for part, key, _, _ in changed_entries(parts_of(before), parts_of(after)) if part in parts}


def affected_entries(own: Dictionary, before: Dictionary, after: Dictionary) -> set[Entry]:
    """The temporary views and code that may depend on a permanent object that differs between two dictionaries."""
    if not (own.views or own.routines or own.triggers or own.policies):
        return set()
    names = _changed_names(before, after)
    names |= _dependent_views(before, names)
    users = own.dependents(
        *((word, name) for name in names for word in ("columns", "name", "type", "routine", "extension"))
    )
    users |= {
        ("views", name) for name in _dependent_views(own, (key for part, key in users if part in ("tables", "views")))
    }
    return {one for one in users if one[0] in ("views", *CODE_PARTS)}


def with_followed_views(own: Dictionary, then: PermanentDefinitions, now: PermanentDefinitions) -> Dictionary:
    """The temporary objects whose views mean `now` what they meant `then`."""
    affected = {key for part, key in affected_entries(own, then.seen, now.seen) if part == "views"}
    if not affected:
        return own
    before = merged_dictionary(then.seen, own)
    # The views have already followed the session's own DDL.
    changes = renames_between(then.committed, now.committed, _changed_names(then.committed, then.seen))
    for name in in_reading_order(own, affected):
        if (view := own.views.get(name)) is not None:
            try:
                view = followed_view(view, before, merged_dictionary(now.seen, own), changes)
            except OperationalError:  # A cancellation says nothing about the view.
                raise
            except Error:
                own = without_views(own, [name])
            else:
                own = own.changed(views=own.views.set(name, view))
    return own


def without_views(own: Dictionary, names: Iterable[str]) -> Dictionary:
    """The temporary objects without some views and their dependents."""
    dropped = tuple(sorted(names))
    return own.with_ddl(DropView(dropped, cascade=True)) if dropped else own


def _dependent_views(dictionary: Dictionary, relations: Iterable[str]) -> set[str]:
    """The views that may name one of the relations, directly or through other views."""
    found, todo = set[str](), list(relations)
    for name in todo:
        users = {key for part, key in dictionary.dependents(*terms_for(Ref("relation", name))) if part == "views"}
        todo += users - found
        found |= users
    return found
