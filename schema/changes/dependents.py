"""Keeps the meaning of all definitions when DDL changes the objects under them.

1. A definition that uses a dropped object is dropped with CASCADE, and otherwise prevents the statement
   (:mod:`exdbsql.schema.changes.drops`).
2. One that uses a column prevents a change of its type.
3. Any other is bound in the old dictionary, and printed for the new one.
4. The printed text is bound again. If its meaning differs, the definition is made explicit and printed once more.
   If that does not help, the statement fails.

A definition that did not bind before follows only the stored names in its text. The expressions over a table's own row
follow its columns in ALTER TABLE, like its keys.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.bound.edges import Edge
from exdbsql.schema.bound.refs import holder_of
from exdbsql.schema.changes.composite_changes import refreshed
from exdbsql.schema.changes.declarations import with_declarations
from exdbsql.schema.changes.drops import Cascade, removed
from exdbsql.schema.changes.uses import Uses, described, entry_of, readers_of, terms_for
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, stored_name
from exdbsql.schema.model.binder import Definition
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import Entry, value_of, with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS, StoredText, texts_of, with_texts
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.versioning.overrides import overridable

_USED_BY: Final = {
    "rule": "by a view or rule",
    "routine": "by a function or procedure",
    "trigger": "in a trigger definition",
    "policy": "in a policy definition",
    "published_tables": "by a publication WHERE clause",
}


class Place(NamedTuple):
    """Where the new dictionary has a text. Equal texts in one place have one meaning."""

    entry: Entry
    within: tuple[str, ...]
    text: str


@overridable
def with_dependents(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`made`, whose definitions have followed a statement. Raises 0A000 if one prevents it."""
    return with_changes_followed(before, made, changes_of(before, made, statement))


@overridable
def with_changes_followed(before: Dictionary, made: Dictionary, changes: Changes) -> Dictionary:
    """Like `with_dependents`, for any changes."""
    after = with_declarations(before, made, changes)
    texts = kept_texts(before, after, changes, candidates(before, changes))
    bound = bound_texts(texts, before, changes)
    _require_same_types(before, after, changes)
    after = reprinted(before, after, changes, {one: texts[one][0] for one in bound}, bound)
    return made if after is made else replace(after, version=made.version)


def bound_texts(
    texts: Mapping[Place, list[StoredText]], before: Dictionary, changes: Changes
) -> dict[Place, Definition]:
    """The definitions that follow some changes."""
    return {place: before.binder.bind(found[0], before) for place, found in texts.items()}


def candidates(before: Dictionary, changes: Changes) -> set[Entry]:
    """The entries with a text that may need another spelling."""
    terms = [term for ref in changes.renamed for term in terms_for(ref)]
    # A regprocedure constant and the ID of an overload depend on the names of the routine's types.
    routines = changes.overloaded.union(*(before.structure.keys(one, "routines") for one in terms))
    # A routine whose stored name has no prefix could also capture the calls of a built-in function in other databases.
    shared = [name for name in changes.overloaded if before.binder.is_built_in_function(name)]
    routines |= {stored_name(database, PUBLIC_SCHEMA, name) for name in shared for database in before.databases}
    terms += [term for name in routines for term in terms_for(Ref("routine", name))]
    terms += [("columns", name) for name in changes.constrained]
    found = {one for one in before.dependents(*terms) if one[0] != "indexes"}
    found.update(("routines", ref.name) for ref in changes.renamed if ref.kind == "routine")  # It qualifies arguments.
    found.update(("indexes", name) for term in terms for name in before.references.keys(term, "indexes"))
    return found | readers_of(before, changes.reshaped)


def place_of(part: str, key: str, text: StoredText, changes: Changes) -> Place:
    """The place that a text of an entry has after the changes."""
    signature, key = "", changes.renamed.get(Ref("type" if part == "types" else "relation", key), key)
    if part == "routines":
        _, key, signature = routine_ref(changes.routine(text.owner))
    return Place((part, key), (text.place, bare_name(text.member), signature), text.text)


def _texts_at(dictionary: Dictionary, entries: Iterable[Entry], changes: Changes) -> dict[Place, list[StoredText]]:
    found: dict[Place, list[StoredText]] = {}
    for part, key in sorted(one for one in set(entries) if one[0] in TEXT_PARTS):
        for text in texts_of(part, value) if (value := value_of(dictionary, part, key)) else ():
            found.setdefault(place_of(part, key, text, changes), []).append(text)
    return found


def kept_texts(
    before: Dictionary, after: Dictionary, changes: Changes, entries: Iterable[Entry]
) -> dict[Place, list[StoredText]]:
    """The texts of some entries of `before` that the statement itself has neither dropped nor replaced."""
    texts = _texts_at(before, entries, changes)
    kept = _texts_at(after, (place.entry for place in texts), Changes())
    return {place: found for place, found in texts.items() if place in kept}


def _require_same_types(before: Dictionary, after: Dictionary, changes: Changes) -> None:
    uses = Uses(before)
    for ref in sorted(changes.retyped):
        for edge in uses.of(ref):
            if edge.user.kind in _USED_BY and (edge.text is None or _is_kept(after, edge)):
                detail = f'{described(before, edge.user)} depends on column "{ref.member}"'
                raise NotSupportedError(f"cannot alter type of a column used {_USED_BY[edge.user.kind]}", detail=detail)


def _is_kept(made: Dictionary, edge: Edge) -> bool:
    """Whether a statement has neither dropped nor replaced the text of an edge."""
    entry = entry_of(made, edge.user)
    return edge.text is not None and place_of(*entry, edge.text, Changes()) in _texts_at(made, [entry], Changes())


def without_lost(
    before: Dictionary, made: Dictionary, changes: Changes, follows: Callable[[Edge], bool] = lambda edge: True
) -> Dictionary:
    """`made` without the texts that use what ALTER has dropped, and their dependents. Raises 2BP01 without CASCADE."""

    def remains(edge: Edge) -> bool:
        return follows(edge) and (_is_kept(made, edge) if edge.text else edge.used not in changes.dropped)

    uses = Uses(before)
    for ref in sorted(changes.restricted if changes.cascades else changes.dropped):
        Cascade(uses, [ref], remains).require_no_dependents()
    gone = Cascade(uses, sorted(changes.dropped), remains).gone - changes.dropped
    return replace(removed(made, gone), version=made.version) if gone else made


def reprinted(
    before: Dictionary,
    after: Dictionary,
    changes: Changes,
    texts: Mapping[Place, StoredText],
    bound: dict[Place, Definition],
) -> Dictionary:
    """`after` with the texts printed for it. One that no longer binds does not prevent a CASCADE."""
    kept, printed = _texts_at(after, (place.entry for place in texts), Changes()), dict[Place, str]()
    todo, explicit, made = [place for place in texts if place in kept], set[Place](), after
    while todo:
        binder = after.binder
        for place in todo:
            bound[place], printed[place] = printed_for(bound[place], changes, after, place in explicit)
        made = with_new_texts(after, printed)
        current, failed = _texts_at(made, (place.entry for place in printed), Changes()), {}
        for place in (one for one in printed if bound[one].error is None):
            again = binder.bind(current[place._replace(text=printed[place])][0], made)
            if again.error or not bound[place].is_equivalent(again, changes):
                failed[place] = again.error
        todo = [place for place in failed if place not in explicit]
        for place, error in failed.items():
            if not (todo or (error and changes.cascades)):
                raise _refusal(before, texts[place], error)
        for place in todo:
            text = texts[place]._replace(text=binder.explicit(bound[place], changes, after))
            bound[place] = binder.bind(text, before)
            if bound[place].error:
                raise _refusal(before, text, failed[place])
        explicit.update(todo)
    return made


def printed_for(bound: Definition, changes: Changes, after: Dictionary, is_explicit: bool) -> tuple[Definition, str]:
    """The definition whose meaning the new text must have, and that text."""
    return bound, after.binder.printed(bound, changes, after, is_explicit)


def _refusal(before: Dictionary, text: StoredText, error: Error | None) -> NotSupportedError:
    message = f"cannot make this change while {described(before, holder_of(text))} depends on the object"
    detail = error.message if error else "A name in its definition would mean something else."
    return NotSupportedError(message, detail=detail, hint="Drop the dependent object first.")


def with_new_texts(dictionary: Dictionary, texts: Mapping[Place, str]) -> Dictionary:
    """The dictionary with other texts in some places. Columns and types get new copies of a changed domain."""

    def rewrite(entry: Entry, text: StoredText) -> str:
        return texts.get(place_of(*entry, text, Changes()), text.text)

    entries = sorted({place.entry for place, text in texts.items() if text != place.text})
    values = {one: with_texts(one[0], value_of(dictionary, *one), partial(rewrite, one)) for one in entries}
    made = replace(dictionary, **with_entries(dictionary, values)) if values else dictionary
    domains = [key for part, key in entries if part == "types"]
    return replace(refreshed(dictionary, made, domains), version=made.version) if domains else made
