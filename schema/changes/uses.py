"""Finds and describes the objects that depend on another."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from exdbsql.schema.bound.refs import spelled_objects
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.dependencies import SCHEMA_CONSTANTS, routine_constant_term
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entry_wire import key_to_wire
from exdbsql.schema.model.lookups import Term
from exdbsql.schema.model.parts import value_of
from exdbsql.schema.model.policies import Policy
from exdbsql.schema.model.refs import Ref, routine_ref
from exdbsql.schema.model.routine_lookup import difference_function, support_functions
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.stored_calls import calls_in
from exdbsql.schema.model.stored_texts import StoredText, texts_of
from exdbsql.schema.model.triggers import Trigger


class Use(NamedTuple):
    """An object, or a part of one as in `StoredText`, that depends on something."""

    owner: Any
    place: str = ""
    member: str = ""


def use_of(text: StoredText) -> Use:
    """The object that has a text."""
    return Use(text.owner, text.place, text.member)


def terms_for(ref: Ref) -> list[Term]:
    """The terms of the entries that may use an object."""
    if ref.kind == "routine":
        return [("routine", ref.name), routine_constant_term(bare_name(ref.name))]
    if ref.kind == "collation":
        return [("collations", ref.name)]
    return [SCHEMA_CONSTANTS] if ref.kind == "schema" else [(word, ref.name) for word in ("name", "columns", "type")]


def described_object(dictionary: Dictionary, ref: Ref) -> str:
    """A relation, type or column as PostgreSQL's messages name it."""
    is_type = ref.kind != "relation" and ref.name in dictionary.types
    whole = f"{'type' if is_type else dictionary.kind_of_relation(ref.name).lower()} {ref.name}"
    return f"column {ref.member} of {'composite ' * is_type}{whole}" if ref.kind == "column" else whole


def described(dictionary: Dictionary, use: Use) -> str:
    """The dependent object as PostgreSQL's messages name it."""
    owner, place, member = use
    if isinstance(owner, Routine):
        return owner.description
    if isinstance(owner, Policy):
        return str(owner)
    if place == "filter":
        return f"publication of table {owner.name} in publication {owner.publication}"
    if isinstance(owner, Trigger):
        return f"trigger {owner.name} on {dictionary.kind_of_relation(owner.relation).lower()} {owner.relation}"
    return {
        "default": f"default value for column {member} of {dictionary.kind_of_relation(owner.name).lower()} {owner.name}",
        "generated": f"column {member} of table {owner.name}",
        "check": f"constraint {member} on table {owner.name}",
        "query": f"{'materialized ' * (owner.name in dictionary.tables)}view {owner.name}",
        "key": f"table {owner.name}",
        "index": f"index {owner.name}",
        "domain default": f"type {owner.name}",
        "domain check": f"constraint {member}",
    }[place]


def entries_with(dictionary: Dictionary, *terms: Term) -> list[tuple[str, Any, Any]]:
    """The part, key and value of the entries that have any of the terms, in an order that all nodes share."""
    found = sorted(dictionary.dependents(*terms), key=lambda entry: (entry[0], key_to_wire(*entry)))
    return [(part, key, value_of(dictionary, part, key)) for part, key in found]


def uses_of(dictionary: Dictionary, routine: Routine) -> Iterator[Use]:
    """The objects that depend on a routine directly."""
    for part, _, value in entries_with(dictionary, ("routine", routine.name)):
        if part == "triggers" and not routine.inputs:
            yield from (Use(one) for one in value if one.function == routine.name)
        if part == "types" and difference_function(dictionary, value) == routine:
            yield Use(value.range, "domain default")
        if part == "routines":
            yield from (Use(one) for one in value if routine in support_functions(dictionary, one).values())
    yield from text_uses(dictionary, routine_ref(routine))


def all_uses(dictionary: Dictionary, routines: Collection[Routine]) -> list[Use]:
    """The objects that depend on the routines, directly or through other routines."""
    seen, found = set(routines), [use for one in routines for use in uses_of(dictionary, one)]
    for use in found:
        if isinstance(use.owner, Routine) and use.owner not in seen:
            seen.add(use.owner)
            found += uses_of(dictionary, use.owner)
    return found


def views_reading(dictionary: Dictionary, relations: Iterable[str], *, or_naming: bool = False) -> set[str]:
    """The views that read one of the relations, directly or through other views.

    With `or_naming`, a relation in a constant or as a type counts too.
    """
    found, todo = set[str](), list(relations)
    for name in todo:
        terms = terms_for(Ref("relation", name)) if or_naming else [("columns", name)]
        users = {view for term in terms for view in dictionary.references.keys(term, "views")}
        todo += users - found
        found |= users
    return found


def dependency_lines(dictionary: Dictionary, uses: Mapping[str, Iterable[Use]]) -> list[str]:
    """The detail of error 2BP01, with the views that read a dependent view. The keys describe the dropped objects."""
    pairs, lines = [(use, what) for what, found in uses.items() for use in found], dict[str, str]()
    for use, what in pairs:
        if (user := described(dictionary, use)) not in lines:
            lines[user] = f"{user} depends on {what}"
            if use.place == "query":
                pairs += [(one, user) for one in text_uses(dictionary, Ref("relation", use.owner.name))]
    return list(lines.values())


def text_uses(dictionary: Dictionary, ref: Ref) -> Iterator[Use]:
    """The objects whose texts use a relation, type, collation or routine. Only a routine needs the binder."""
    for text in (
        text for part, _, value in entries_with(dictionary, *terms_for(ref)) for text in texts_of(part, value)
    ):
        is_bound = ref.kind == "routine" and (calls_in(text.text) or "regproc" in text.text.lower())
        if ref in (
            dictionary.binder.bind(text, dictionary).references
            if is_bound
            else spelled_objects(text, dictionary).values()
        ):
            yield use_of(text)
