"""Common requests to the binder of a dictionary."""

from typing import Any

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name
from exdbsql.schema.model.binder import Definition
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes
from exdbsql.schema.model.entries.stored_texts import StoredText, with_texts
from exdbsql.schema.model.names.routine_lookup import called_functions, support_calls
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.model.text.references import replaced
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax.stored_forms import as_new


def checked_definition(text: StoredText, dictionary: Dictionary) -> Definition:
    """Bind a text, and raise its error if it has one."""
    found = dictionary.binder.bind(text, dictionary)
    if found.error is not None:
        raise found.error
    return found


def authorized_text(role: str, text: StoredText, dictionary: Dictionary) -> str:
    """The text. Raises 42501 unless a role may execute the built-in functions that it calls."""
    for key in sorted(dictionary.binder.bind(text, dictionary).built_ins) if dictionary.guarded_built_ins else ():
        dictionary.access.require(role, key, "EXECUTE")
    return text.text


def explicit_query(view: View | Table, dictionary: Dictionary) -> str:
    """The query of a view with qualified columns, and without ``*`` and NATURAL."""
    bound = checked_definition(StoredText(view.query or "", "query", view), dictionary)
    return dictionary.binder.explicit(bound, Changes(), dictionary)


def shown_entry(part: str, value: Any, names: Names) -> Any:
    """An entry whose texts keep their meaning in DDL that `Names.shown_sql` prints."""
    if part == "statistics":
        return value._replace(keys=tuple(with_built_in_calls(as_new(key), names) for key in value.keys))
    value = with_texts(part, value, lambda text: names.dictionary.binder.shown(text, names, True))
    if part != "routines":
        return value
    return tuple(_with_shown_support(replace(one, body=as_new(one.body)), names) for one in value)


def with_built_in_calls(key: str, names: Names) -> str:
    """The key of a statistics object calls no routine. DDL does not adapt it to later overloads."""
    calls = (one for one in calls_in(key) if one.parts[-1] in names.dictionary.routines or names.routines(one.parts))
    return replaced(key, {(one.start, one.end): f"pg_catalog.{quote_name(one.parts[-1])}" for one in calls})


def _with_shown_support(routine: Routine, names: Names) -> Routine:
    """An aggregate or an operator whose functions have qualifiers where the reader could find others."""
    binder, own = names.dictionary.binder, called_functions(names.dictionary, routine)
    qualifiers, built_in = {}, {}
    for field, (stored, _) in support_calls(routine).items():
        name, qualifier = bare_name(stored), routine.qualifier(field)
        if field in own or qualifier == PUBLIC_SCHEMA:
            if binder.built_in_inputs(name):
                qualifiers[field] = PUBLIC_SCHEMA
        elif qualifier and names.routines((name,)):
            qualifiers[field] = qualifier
        elif binder.is_built_in_function(name):
            built_in[field] = name
    return replace(routine.with_support(built_in), qualifiers=tuple(qualifiers.items()))


def call_name(stored: str, dictionary: Dictionary) -> str:
    """The name in a stored call that can only mean a routine. A qualifier keeps built-in functions out of the choice."""
    return f"{PUBLIC_SCHEMA}." * dictionary.binder.is_built_in_function(bare_name(stored)) + quote_name(stored)
