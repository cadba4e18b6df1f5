"""Refuses the definitions whose extension is not installed, and those that take the name of an extension's member."""

from collections.abc import Iterator
from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.bound.edges import is_in_same_database
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import extensions, install_hint, listing
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, schema_of, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import declared_members
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.structures.copies import replace


def require_extensions(before: Dictionary, made: Dictionary) -> None:
    """Raise 42704 or 42883 if a new definition uses an extension that its database lacks.

    An operator class needs no extension, because stored indexes may name one without it.
    """
    _require_free_names(before, made)
    for part, key, value, name in _missing(before, made):
        for one in declared_members(part, value):
            if one.extension == bare_name(name) and one.place != "index":
                hint = install_hint(extensions()[one.extension])
                raise ProgrammingError(
                    f'type "{one.name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT, hint=hint
                )
        if any(bare_name(other) == bare_name(name) for other in made.extensions):  # The binder sees all databases.
            own = made.extensions.without(one for one in made.extensions if not is_in_same_database(key, one))
            for text in texts_of(part, value):
                if made.binder.bind(text, made).error is None:
                    checked_definition(text, replace(made, extensions=own))


def replaces_member(dictionary: Dictionary, routine: Routine) -> bool:
    """Whether an extension has a function with the schema, name and input types of a routine."""
    database, _, name = split_name(routine.name)
    installed = (dictionary.extensions.get(stored_schema(database, one.name)) for one in listing("functions", name))
    folders = [one.manifest for one in installed if one is not None and one.schema == schema_of(routine.name)]
    return any(dictionary.binder.is_member(folder, name, [one.type for one in routine.inputs]) for folder in folders)


def duplicate_function(routine: Routine) -> ProgrammingError:
    """The error 42723."""
    message = f'function "{bare_name(routine.name)}" already exists with same argument types'
    return ProgrammingError(message, sqlstate="42723")


def _require_free_names(before: Dictionary, made: Dictionary) -> None:
    """Raise 42710 if a new type or relation has the name of an extension's type in the same schema."""
    for part in ("types", "tables", "views") if made.extensions else ():
        for key in getattr(before, part).changed_keys(entries := getattr(made, part)):
            for folder in listing("types", bare_name(key)) if key in entries else ():
                extension = made.extensions.get(stored_schema(split_name(key)[0], folder.name))
                if extension and extension.schema == schema_of(key):
                    raise ProgrammingError(f'type "{key}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)


def _missing(before: Dictionary, made: Dictionary) -> Iterator[tuple[str, Any, Any, str]]:
    """The changed entries that may use an absent extension. A temporary object has no database in its name."""
    for part, key, _, value in changed_entries(parts_of(before), parts_of(made)):
        for word, name, *_ in (term for term in made.terms_of(part, key) if len(term) > 1):
            if word == "extension" and name not in made.extensions and value is not None and not _is_temporary(key):
                yield part, key, value, name


def _is_temporary(key: object) -> bool:
    return isinstance(key, str) and is_temporary_name(key)
