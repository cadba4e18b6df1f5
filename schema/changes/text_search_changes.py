"""The rules of text search configurations and dictionaries."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.dependents import with_changes_followed
from exdbsql.schema.changes.uses import entries_with
from exdbsql.schema.errors import IntegrityError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.names.named_routines import mentions, reached_by_definitions
from exdbsql.schema.model.objects.text_search import (
    CONFIGURATION,
    DICTIONARY,
    SEARCH_PARTS,
    UNACCENT,
    Mapping,
    SearchConfiguration,
    SearchDictionary,
    from_folder,
)
from exdbsql.schema.model.statements import ddl_statements as ddl

_CONFIGURATIONS = SEARCH_PARTS[CONFIGURATION]


def _missing(what: str) -> ProgrammingError:
    return ProgrammingError(f"{what} does not exist", sqlstate=sqlstate.UNDEFINED_OBJECT)


def _has_unaccent(dictionary: Dictionary, user: str) -> bool:
    return stored_schema(split_name(user)[0], UNACCENT) in dictionary.extensions


def completed(
    dictionary: Dictionary, made: SearchConfiguration | SearchDictionary, source: tuple[str, bool] | None
) -> SearchConfiguration | SearchDictionary:
    """A new object, with the mappings of the configuration that it copies."""
    if isinstance(made, SearchDictionary):
        if made.template == UNACCENT and not _has_unaccent(dictionary, made.name):
            raise _missing(f'text search template "{UNACCENT}"')
    elif source is not None:
        name, is_built_in = source
        if (
            copied := (from_folder("BUILT_IN")[CONFIGURATION] if is_built_in else dictionary.search_configurations).get(
                name
            )
        ) is None:
            raise _missing(f'{CONFIGURATION} "{bare_name(name)}"')
        return made._replace(mappings=copied.mappings)
    return made


def _existing(dictionary: Dictionary, user: str, name: str, is_built_in: bool) -> tuple[str, bool]:
    if is_built_in or name in dictionary.search_dictionaries:
        return name, is_built_in
    if bare_name(name) == UNACCENT and _has_unaccent(dictionary, user):
        return UNACCENT, True
    raise _missing(f'{DICTIONARY} "{bare_name(name)}"')


def new_mappings(dictionary: Dictionary, statement: ddl.AlterMapping) -> tuple[Mapping, ...]:
    """The mappings of a configuration after a statement."""
    name, tokens = statement.name, dict.fromkeys(statement.tokens)
    old = dictionary.search_configurations[name].mappings
    used = [_existing(dictionary, name, *one) for one in statement.dictionaries]
    if statement.replaced:
        former = _existing(dictionary, name, *statement.replaced)
        new = [
            Mapping(one.token, *used[0]) if one[1:] == former and one.token in (tokens or [one.token]) else one
            for one in old
        ]
    else:
        for token in tokens:
            exists, what = any(one.token == token for one in old), f'mapping for token type "{token}"'
            if exists and statement.verb == "add":
                raise IntegrityError(f"{what} already exists", sqlstate=sqlstate.UNIQUE_VIOLATION)
            if not (exists or statement.verb != "drop" or statement.skips_missing):
                raise _missing(what)
        new = [one for one in old if one.token not in tokens] + [Mapping(to, *one) for to in tokens for one in used]
    mappings = tuple(sorted(new, key=lambda one: one.token))
    if mappings != old:
        _require_unused(dictionary, name)
    return mappings


def _require_unused(dictionary: Dictionary, name: str) -> None:
    """Each node computes index keys again after a restart, and a table keeps its compiled expressions."""
    kinds = {"tables": "table", "indexes": "index", "types": "domain"}
    users = [
        f'{kinds[part]} "{bare_name(key)}"'
        for part, key, _ in entries_with(dictionary, (_CONFIGURATIONS, name))
        if part in kinds
    ]
    for routine in sorted(reached_by_definitions(dictionary)[0]):
        if mentions(dictionary.routines[routine], name):
            users.append(f'function "{bare_name(routine)}" of an index or a table')
    if users:
        raise NotSupportedError(
            f'cannot change the mappings of {CONFIGURATION} "{bare_name(name)}", which {users[0]} uses',
            hint="Drop the index, generated column, check or default first, and create it again afterwards.",
        )


def with_renamed_uses(before: Dictionary, made: Dictionary, kind: str, name: str, new_name: str) -> Dictionary:
    """`made`, in which mappings and constants have the new stored name of an object."""
    entries = {
        (part, key): one._replace(
            mappings=tuple(Mapping(m.token, new_name) if m[1:] == (name, False) else m for m in one.mappings)
        )
        for part, key, one in entries_with(made, (SEARCH_PARTS[kind], name))
        if part == _CONFIGURATIONS
    }
    made = made.changed(**with_entries(made, entries)) if entries else made
    return with_changes_followed(before, made, Changes({Ref(kind, name): new_name}))
