"""Finds and drops the objects that depend on an extension, and refuses those whose extension is not installed.

The lookups of the dictionary give the candidates. A stored text depends on an extension if it binds only with it.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.changes.routine_drops import without_uses
from exdbsql.schema.changes.uses import Use, described, entries_with, use_of
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.manifests import extensions, install_hint, listing
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, schema_of, split_name, stored_schema
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.ddl_actions import DropColumn
from exdbsql.schema.model.dependencies import Member, declared_members
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.extensions import mentioned_extensions, providers
from exdbsql.schema.model.partition_members import key_columns
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.routine_lookup import support_calls, support_functions
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.stored_texts import StoredText, texts_of
from exdbsql.schema.structures.copies import replace

_LIKE: Final = {"column": "generated", "domain": "domain default"}
"""For a place with a declared type, the place of a text that goes with the same object."""


def dependents(dictionary: Dictionary, name: str) -> list[Use]:
    """The objects that depend on an extension directly. The places are those of `StoredText` and `Member`."""
    own = bare_name(name)
    without = _without(dictionary, lambda other: bare_name(other) == own)
    found: list[Use] = []
    temporary = [one for one in entries_with(dictionary, ("extension", own)) if _is_temporary(one[1])]
    for part, _, value in entries_with(dictionary, ("extension", name)) + temporary * (name != own):
        found += [Use(one) for one in value if _has_support_from(dictionary, one, own)] if part == "routines" else ()
        members = (one for one in declared_members(part, value) if one.extension == own)
        found += [Use(*one[2:]) for one in members if one.name or _is_scalar(dictionary, one)]
        for text in texts_of(part, value):
            if own in mentioned_extensions(text.text) and _binds(dictionary, text) and not _binds(without, text):
                found.append(use_of(text))
    return found


def _has_support_from(dictionary: Dictionary, routine: Routine, extension: str) -> bool:
    """Whether an aggregate calls a function of an extension."""
    defined = support_functions(dictionary, routine)
    names = (name for field, (name, _) in support_calls(routine).items() if field not in defined)
    return any(one.name == extension for name in names for one in providers(name))


def _is_scalar(dictionary: Dictionary, member: Member) -> bool:
    """Whether the key of an index is a column whose type has no default class but that of the extension."""
    if not member.part:
        return False
    kind = dictionary.tables[member.owner.table].column(member.part).type
    return not (kind.is_array or kind.is_json or (kind.definition and listing("types", kind.name)))


def _without(dictionary: Dictionary, is_hidden: Callable[[str], bool]) -> Dictionary:
    return replace(dictionary, extensions=dictionary.extensions.without(filter(is_hidden, dictionary.extensions)))


def _is_elsewhere(name: str, other: str) -> bool:
    return split_name(name)[0] != split_name(other)[0]


def _binds(dictionary: Dictionary, text: StoredText) -> bool:
    return dictionary.binder.bind(text, dictionary).error is None


def described_dependent(dictionary: Dictionary, use: Use) -> str:
    """The object as PostgreSQL's messages name it."""
    if use.place == "field":
        return f"column {use.member} of composite type {use.owner.name}"
    return described(dictionary, use._replace(place=_LIKE.get(use.place, use.place)))


def without_dependents(dictionary: Dictionary, uses: Iterable[Use]) -> Dictionary:
    """The dictionary after CASCADE. An object may have gone with an earlier one."""
    for owner, place, member in sorted(uses, key=lambda use: use.place in ("column", "field", "domain")):
        if place == "field":
            change = ddl.AttributeChange("drop", member, None, True)
            dictionary = dictionary.with_ddl(ddl.AlterType(owner.name, ddl.ChangeAttributes((change,))))
        elif place == "column" and owner.query is None:
            if member in key_columns(owner):
                dictionary = dictionary.with_ddl(ddl.DropTable((owner.name,), True, True))
            dictionary = dictionary.with_ddl(
                ddl.AlterTable(owner.name, (DropColumn(member, True, True),), True, is_step=True)
            )
        else:
            dictionary = without_uses(dictionary, [Use(owner, {**_LIKE, "column": "query"}.get(place, place), member)])
    return dictionary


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
            for text in texts_of(part, value):
                if _binds(made, text):
                    checked_definition(text, _without(made, partial(_is_elsewhere, key)))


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
