"""Finds the objects that use a routine. The binder decides which overload a stored call means."""

from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entry_wire import key_to_wire
from exdbsql.schema.model.lookups import Term
from exdbsql.schema.model.parts import value_of
from exdbsql.schema.model.policies import Policy
from exdbsql.schema.model.routine_lookup import difference_function, support_functions
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.stored_calls import Call, calls_in
from exdbsql.schema.model.stored_texts import StoredText, texts_of
from exdbsql.schema.model.triggers import Trigger


class Use(NamedTuple):
    """An object, or a part of one as in `StoredText`, that depends on something."""

    owner: Any
    place: str = ""
    member: str = ""


def described(dictionary: Dictionary, use: Use) -> str:
    """The dependent object as PostgreSQL's messages name it."""
    owner, place, member = use
    if isinstance(owner, Routine):
        return owner.description
    if isinstance(owner, Policy):
        return str(owner)
    if isinstance(owner, Trigger):
        return f"trigger {owner.name} on {dictionary.kind_of_relation(owner.relation).lower()} {owner.relation}"
    return {
        "default": f"default value for column {member} of table {owner.name}",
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


def database_of(text: StoredText) -> str:
    """The database whose names a text uses."""
    return split_name(text.owner.relation if isinstance(text.owner, Trigger | Policy) else text.owner.name)[0]


def call_name(stored: str) -> str:
    """The name in a stored call that can only mean a routine. A qualifier keeps built-in functions out of the choice."""
    return f"{PUBLIC_SCHEMA}." * resolver().is_built_in_function(bare_name(stored)) + quote_name(stored)


def called(dictionary: Dictionary, text: StoredText, names: Collection[str]) -> dict[Call, list[Routine]]:
    """For each call of one of the names, the routines that it may mean. The list is empty for a built-in function.

    If the text cannot be bound, every overload that takes that number of arguments counts.
    """
    database = database_of(text)
    calls = [call for call in calls_in(text.text) if call.stored(database) in names]
    bound = _bound_calls(dictionary, text) if calls else None
    found = {}
    for call in calls:
        overloads = dictionary.routines.get(call.stored(database), ())
        if bound is None:
            found[call] = [one for one in overloads if one.takes(call.arguments)]
        else:
            found[call] = [one for one in overloads if one == bound.get(call.start)]
    return found


def _bound_calls(dictionary: Dictionary, text: StoredText) -> dict[int, Routine] | None:
    try:
        return resolver().called_routines(text, dictionary)
    except Error:
        return None


def uses_of(dictionary: Dictionary, routine: Routine) -> Iterator[Use]:
    """The objects that depend on a routine directly."""
    for part, _, value in entries_with(dictionary, ("routine", routine.name)):
        if part == "triggers" and not routine.inputs:
            yield from (Use(one) for one in value if one.function == routine.name)
        if part == "types" and difference_function(dictionary, value) == routine:
            yield Use(value.range, "domain default")
        if part == "routines":
            yield from (Use(one) for one in value if routine in support_functions(dictionary, one).values())
        for text in texts_of(part, value):
            if any(routine in found for found in called(dictionary, text, (routine.name,)).values()):
                is_whole = isinstance(text.owner, Routine | Trigger)
                yield Use(text.owner) if is_whole else Use(text.owner, text.place, text.member)


def all_uses(dictionary: Dictionary, routines: Collection[Routine]) -> list[Use]:
    """The objects that depend on the routines, directly or through other routines."""
    seen, found = set(routines), [use for one in routines for use in uses_of(dictionary, one)]
    for use in found:
        if isinstance(use.owner, Routine) and use.owner not in seen:
            seen.add(use.owner)
            found += uses_of(dictionary, use.owner)
    return found
