"""Keeps stored text, signatures and triggers pointing at the same objects when names change or overloads appear."""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from exdbsql.schema.changes.composite_changes import refreshed
from exdbsql.schema.changes.routine_entries import with_routines
from exdbsql.schema.changes.routine_uses import Use, call_name, called, database_of, described, entries_with
from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.ddl_statements import AlterDomain
from exdbsql.schema.model.dependencies import routine_constant_term
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import value_of, with_entries
from exdbsql.schema.model.queries import table_nodes
from exdbsql.schema.model.references import code_references, references_in, replaced
from exdbsql.schema.model.routine_lookup import difference_function, support_functions
from exdbsql.schema.model.routine_types import user_type_name, user_type_text
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.search_path import STORED_PATH, Names, SearchPath
from exdbsql.schema.model.stored_calls import implied_label, trees
from exdbsql.schema.model.stored_texts import Rewrite, StoredText, with_texts
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all, walk


def with_values(dictionary: Dictionary, part: str, key: Any, value: Any) -> Dictionary:
    """The dictionary in which an entry has a new value. Routines keep their order, and columns follow their domain."""
    old = value_of(dictionary, part, key)
    if value == old:
        return dictionary
    if part == "types":
        return dictionary.with_ddl(AlterDomain(old, value))
    if part == "routines":
        return with_routines(dictionary, dict(zip(old, value, strict=True)))
    return dictionary.changed(**with_entries(dictionary, {(part, key): value}))


def _with_callers(dictionary: Dictionary, names: Collection[str], rewrite: Rewrite) -> Dictionary:
    for part, key, _ in entries_with(dictionary, *(("routine", name) for name in names)):
        dictionary = with_values(dictionary, part, key, with_texts(part, value_of(dictionary, part, key), rewrite))
    return dictionary


def with_renamed_routines(dictionary: Dictionary, renamed: Mapping[Routine, str]) -> Dictionary:
    """The dictionary in which routines have other stored names, in everything that uses them too."""
    names = {one.name for one in renamed}

    def rewrite(text: StoredText) -> str:
        edits = {}
        for call, found in called(dictionary, text, names).items():
            new_names = {renamed.get(one) for one in found}
            if len(new_names) > 1:
                raise _unclear(dictionary, text, f"cannot rename function {found[0]}")
            if new_name := next(iter(new_names), None):
                edits[call.start, call.end] = (
                    f"operator({quote_name(new_name)})" if call.is_operator else call_name(new_name)
                )
                old_name = bare_name(found[0].name)
                if old_name != bare_name(new_name) and (at := implied_label(text.text, call)) is not None:
                    edits[at, at] = f" AS {quote_name(old_name)}"
        return replaced(text.text, edits)

    made = _with_callers(dictionary, names, rewrite)
    for part, key, view in entries_with(made, *(routine_constant_term(bare_name(name)) for name in names)):
        made = with_values(made, part, key, with_texts(part, view, partial(_with_constants, dictionary, renamed)))
    trigger_functions = {one.name: name for one, name in renamed.items() if not one.inputs}
    for part, key, value in entries_with(made, *(("routine", name) for name in names)):
        if part == "types" and (function := difference_function(dictionary, value)) and function in renamed:
            changed = made.changed(types=made.types.set(key, replace(value, difference=renamed[function])))
            made = refreshed(made, changed, [key], {}, drops=False)
        if part == "triggers":
            value = tuple(replace(one, function=trigger_functions.get(one.function, one.function)) for one in value)
        elif part == "routines":
            value = tuple(_with_support(dictionary, one, renamed) for one in value)
        made = with_values(made, part, key, value) if part in ("triggers", "routines") else made
    new_names = {old.key: name for old, name in renamed.items()}
    found = (one for name in sorted(names) for one in made.routines[name] if one.key in new_names)
    return with_routines(made, {one: replace(one, name=new_names[one.key]) for one in found})


def _with_constants(dictionary: Dictionary, renamed: Mapping[Routine, str], text: StoredText) -> str:
    """A text whose regproc and regprocedure constants follow their routines."""
    names, edits = Names(dictionary, SearchPath(database_of(text), (PUBLIC_SCHEMA,))), {}
    for constant in (one for one in references_in(text.text) if one.kind == "routine"):
        written = ".".join(map(quote_name, constant.parts)) + (constant.suffix or "")
        with suppress(Error):  # It names a built-in or a dropped routine.
            if new_name := renamed.get(resolver().named_routine(written, names)):
                edits[constant.start, constant.end] = constant.spelled(names.qualified(new_name))
    return replaced(text.text, edits)


def _with_support(dictionary: Dictionary, routine: Routine, renamed: Mapping[Routine, str]) -> Routine:
    fields: dict[str, Any] = {
        field: renamed[one] for field, one in support_functions(dictionary, routine).items() if one in renamed
    }
    if routine.operation is not None:
        return replace(routine, operation=replace(routine.operation, **fields))
    return replace(routine, aggregation=replace(routine.aggregation, **fields)) if routine.aggregation else routine


def _unclear(dictionary: Dictionary, text: StoredText, what: str) -> NotSupportedError:
    user = described(dictionary, Use(text.owner, text.place, text.member))
    message = f"{what}, because it would change a call in {user}"
    return NotSupportedError(message, hint="Define that object again, with arguments of the exact types.")


def with_same_calls(before: Dictionary, made: Dictionary, routine: Routine) -> Dictionary:
    """`made`, whose stored calls a new overload does not capture. Calls of built-in functions get their schema.

    Raises:
        NotSupportedError: it would take the place of another routine.
    """

    def rewrite(text: StoredText) -> str:
        edits = {}
        former = called(before, text, (routine.name,)) if text.owner != routine else {}
        for call, found in called(made, text, (routine.name,)).items() if former else ():
            if routine in found and former[call]:
                raise _unclear(before, text, f"cannot create {routine.description}")
            if routine in found and len(call.parts) == 1 and resolver().is_built_in_function(bare_name(routine.name)):
                edits[call.start, call.end] = f"pg_catalog.{quote_name(bare_name(routine.name))}"
        return replaced(text.text, edits)

    return _with_callers(made, (routine.name,), rewrite)


def with_followed_names(
    before: Dictionary, made: Dictionary, relations: Mapping[str, str], types: Mapping[str, str]
) -> Dictionary:
    """`made`, whose routines and triggers use the new stored names of relations and types."""
    renamed = {**relations, **types}

    def rewrite(text: StoredText) -> str:
        names = Names(before, STORED_PATH._replace(database=database_of(text)))
        edits = {}
        for reference in code_references(text.text):
            if (new := renamed.get(old := names.referenced(reference))) is not None:
                alias = _alias(text.text, reference.start, bare_name(old)) * (bare_name(old) != bare_name(new))
                edits[reference.start, reference.end] = reference.pointing_at(new) + alias
        for one in references_in(text.text):
            if one.kind == "qualifier" and names.relation(one.parts[-2:]) in relations:
                edits[one.start, one.end] = quote_name(one.parts[-1])
        return replaced(text.text, edits)

    def new_type(text: str) -> str:
        new = renamed.get(user_type_name(text) or "")
        return text if new is None else user_type_text(new) + "[]" * text.endswith("[]")

    terms = [(word, name) for name in renamed for word in ("name", "type", "columns")]
    for part, key, value in entries_with(made, *terms):
        if part == "routines":
            overloads = with_texts(part, value, rewrite)
            made = with_values(made, part, key, tuple(_with_types(one, new_type) for one in overloads))
        elif part == "policies":
            name, security = relations.get(key, key), with_texts(part, value, rewrite)
            security = replace(security, policies=tuple(replace(one, relation=name) for one in security.policies))
            made = made.changed(policies=made.policies.without((key,)).set(name, security))
        elif part == "triggers":
            name = relations.get(key, key)
            triggers = tuple(replace(one, relation=name) for one in with_texts(part, value, rewrite))
            made = made.changed(triggers=made.triggers.without((key,)).set(name, triggers))
    return made


def _alias(text: str, start: int, name: str) -> str:
    """The alias that keeps the old name of the relation at an offset, if the text refers to it by that name."""
    for offset, tree in trees(text):
        if any(offset + table.start == start and table.alias is None for table in table_nodes(tree)):
            uses = [node for node in walk(tree) if isinstance(node, (nodes.ColumnRef, nodes.Star))]
            locked = [table for clause in find_all(tree, nodes.LockingClause) for table in clause.tables]
            if any(name in one.parts[:2] for one in uses) or any(one.parts == (name,) for one in locked):
                return f" AS {quote_name(name)}"
    return ""


def _with_types(routine: Routine, new_type: Callable[[str], str]) -> Routine:
    arguments = tuple(replace(one, type=new_type(one.type)) for one in routine.arguments)
    options = routine.aggregation and replace(routine.aggregation, state_type=new_type(routine.aggregation.state_type))
    return replace(routine, arguments=arguments, result=new_type(routine.result), aggregation=options)
