"""Keeps the meaning of a session's temporary definitions while the permanent objects under them change.

1. The session's own DDL treats them like permanent ones: it adapts them, drops them with CASCADE, or fails.
2. Other sessions do not know them. They follow that DDL when their session next reads the definitions.
   A view that has lost something that it uses is dropped, as if by CASCADE. Any other such definition keeps its text.
"""

from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace

from exdbsql.schema.changes.declarations import with_declarations
from exdbsql.schema.changes.dependents import kept_texts
from exdbsql.schema.changes.renames_between import followed_entry, renames_between
from exdbsql.schema.changes.temporary_objects import merged_dictionary
from exdbsql.schema.changes.uses import terms_for, views_reading
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import BORROWED_PARTS
from exdbsql.schema.model.entries.parts import Entry, changed_entries, parts_of, value_of, with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS
from exdbsql.schema.model.statements.ddl_statements import DdlStatement, DropDatabase, DropView
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True, eq=False)
class PermanentDefinitions:
    """The permanent definitions that a session sees, and the same without its uncommitted DDL."""

    seen: Dictionary
    committed: Dictionary


def _changed_names(before: Dictionary, after: Dictionary) -> set[str]:
    parts = ("tables", "views", "sequences", "indexes", "types", "routines", "extensions", *BORROWED_PARTS)
    return {key for part, key, _, _ in changed_entries(parts_of(before), parts_of(after)) if part in parts}


def affected_entries(own: Dictionary, before: Dictionary, after: Dictionary) -> set[Entry]:
    """The temporary definitions that may depend on a permanent object that differs between two dictionaries."""
    names = _changed_names(before, after)
    names |= views_reading(before, names, or_naming=True)
    terms = [
        term
        for name in names
        for kind in ("relation", "routine", "collation", *SEARCH_PARTS)
        for term in terms_for(Ref(kind, name))
    ]
    users = own.dependents(*terms, *(("extension", bare_name(name)) for name in names))
    relations = [key for part, key in users if part in ("tables", "views")]
    users |= {("views", name) for name in views_reading(own, relations, or_naming=True)}
    return {one for one in users if one[0] in TEXT_PARTS}


def with_own_ddl(own: Dictionary, below: Dictionary, statement: DdlStatement) -> Dictionary:
    """The temporary objects after a statement of their session, which may be about any object that it sees."""
    if isinstance(statement, DropDatabase):  # Temporary objects have edges to the extensions of every database.
        return own
    merged = merged_dictionary(below, own).with_ddl(statement)
    parts = (*TEXT_PARTS, "sequences", "comments")
    entries: list[Entry] = [(part, key) for part in parts for key in getattr(own, part)]
    entries += [(part, key) for part in ("objects", "view_options") for key in getattr(own.access, part)]
    entries += [("objects", one.key) for name in own.routines for one in merged.routines.get(name, ())]
    return own.changed(**with_entries(own, {one: value_of(merged, *one) for one in entries}))


def with_followed_texts(own: Dictionary, then: PermanentDefinitions, now: PermanentDefinitions) -> Dictionary:
    """The temporary objects whose definitions mean `now` what they meant `then`."""
    may_refer = own.references.entries or own.routines or own.triggers
    if not (may_refer and (affected := affected_entries(own, then.seen, now.seen))):
        return own
    before = merged_dictionary(then.seen, own)
    # They have already followed the session's own DDL.
    changes = renames_between(then.committed, now.committed, _changed_names(then.committed, then.seen))
    own = with_declarations(own, own, changes)
    waiting = {place: texts[0] for place, texts in kept_texts(before, own, changes, affected).items()}
    count = None
    while count != len(waiting):  # A text may bind only after those that it uses have followed.
        count = len(waiting)
        for place, text in list(waiting.items()):
            with suppress(DataError, NotSupportedError, ProgrammingError):
                seen = _with_old_labels(changes, own, place.entry)
                value = followed_entry(place, text, before, merged_dictionary(now.seen, own), seen)
                own = own.changed(**with_entries(own, {place.entry: value}))
                del waiting[place]
    return without_views(own, (text.owner.name for text in waiting.values() if text.place == "query"))


def _with_old_labels(changes: Changes, own: Dictionary, entry: Entry) -> Changes:
    """The changes that an entry sees. The columns of a temporary table keep their old types."""
    part, key = entry
    held = own.structure.terms.get(("tables", own.indexes[key].table if part == "indexes" else key), ())
    renamed = {ref: new for ref, new in changes.renamed.items() if ("type", ref.name) not in held}
    return replace(changes, renamed=renamed, reshaped={one for one in changes.reshaped if ("type", one) not in held})


def without_views(own: Dictionary, names: Iterable[str]) -> Dictionary:
    """The temporary objects without some views and their dependents."""
    dropped = tuple(sorted(names))
    return own.with_ddl(DropView(dropped, cascade=True)) if dropped else own
