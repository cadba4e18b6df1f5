"""Applies CREATE, ALTER, COMMENT and DROP for the objects of `schema_objects.PARTS`, and checks privileges."""

from collections.abc import Mapping

from exdbsql.schema import sqlstate
from exdbsql.schema.changes import collation_changes, text_search_changes
from exdbsql.schema.changes.drops import without_objects
from exdbsql.schema.changes.entries import with_entry, with_members_moved
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.changes.statistics_changes import check_statistics
from exdbsql.schema.changes.trigger_changes import check_event_trigger
from exdbsql.schema.errors import IntegrityError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, schema_of, split_name, stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import value_of, with_entries
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey, database_key, initial_acl, schema_key
from exdbsql.schema.model.objects.event_triggers import EventTrigger
from exdbsql.schema.model.objects.schema_objects import OF_DATABASE, PARTS, Collation, ExtendedStatistics
from exdbsql.schema.model.objects.text_search import (
    DICTIONARY,
    SEARCH_PARTS,
    UNACCENT,
    SearchConfiguration,
    SearchDictionary,
    from_folder,
)
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.types.collations import is_collation


def described_object(kind: str, name: str) -> str:
    """An object as messages name it."""
    return f'{"statistics object" if kind == "statistics" else kind} "{bare_name(name)}"'


def object_key(dictionary: Dictionary, kind: str, name: str) -> ObjectKey:
    """The key of an object that exists (42704)."""
    if value_of(dictionary, PARTS[kind], name) is None:
        raise ProgrammingError(f"{described_object(kind, name)} does not exist", sqlstate=sqlstate.UNDEFINED_OBJECT)
    return ObjectKey(kind, name)


def _require_new(dictionary: Dictionary, kind: str, name: str, role: str, *, is_key: bool = False) -> None:
    """With `is_key`, PostgreSQL reports a taken name as a unique violation in its catalog."""
    if is_temporary_name(name):
        raise NotSupportedError(f"{described_object(kind, name)} is not supported in a temporary schema")
    container = database_key(name) if kind in OF_DATABASE else require_schema(dictionary, schema_of(name))
    dictionary.access.require(role, container, "CREATE")
    if value_of(dictionary, PARTS[kind], name) is not None:
        error, state = (
            (IntegrityError, sqlstate.UNIQUE_VIOLATION) if is_key else (ProgrammingError, sqlstate.DUPLICATE_OBJECT)
        )
        raise error(f"{described_object(kind, name)} already exists", sqlstate=state)
    own = bare_name(name)
    is_taken = kind == DICTIONARY and (own == UNACCENT or own in from_folder("BUILT_IN")[kind])
    if is_taken or (kind == "collation" and is_collation(own)):
        raise NotSupportedError(f'a {kind} named like the built-in one "{own}" is not supported')


def create(dictionary: Dictionary, statement: ddl.CreateObject) -> Dictionary:
    """The dictionary after CREATE."""
    kind, made, role = statement.kind, statement.definition, statement.role
    if statement.if_not_exists and value_of(dictionary, PARTS[kind], made.name) is not None:
        return dictionary
    if isinstance(made, EventTrigger):
        check_event_trigger(dictionary, made, role)
    _require_new(dictionary, kind, made.name, role, is_key=kind in SEARCH_PARTS)
    if isinstance(made, Collation):
        made = made if made.provider else collation_changes.copied(dictionary, made.locale, made.name)
    elif isinstance(made, ExtendedStatistics):
        check_statistics(dictionary, made, role)
    elif isinstance(made, SearchConfiguration | SearchDictionary):
        made = text_search_changes.completed(dictionary, made, statement.source)
    acl = None if role == SUPERUSER else initial_acl(kind, role)
    entries = {(PARTS[kind], made.name): made, ("objects", ObjectKey(kind, made.name)): acl}
    return dictionary.changed(**with_entries(dictionary, entries))


def alter(dictionary: Dictionary, statement: ddl.AlterObject) -> Dictionary:
    """The dictionary after ALTER or COMMENT."""
    kind, name = statement.kind, statement.name
    if (old := value_of(dictionary, PARTS[kind], name)) is None and statement.if_exists:
        return dictionary
    dictionary.access.require_owner(statement.role, object_key(dictionary, kind, name))
    new = old._replace(**statement.fields)
    if isinstance(statement, ddl.AlterMapping):
        new = old._replace(mappings=text_search_changes.new_mappings(dictionary, statement))
    if "name" in statement.fields:
        _require_new(dictionary, kind, new.name, statement.role)
        return _renamed(dictionary, kind, name, new.name)
    return with_entry(dictionary, PARTS[kind], name, new)


def _renamed(dictionary: Dictionary, kind: str, name: str, new_name: str) -> Dictionary:
    part, key = PARTS[kind], ObjectKey(kind, name)
    entries = {
        (part, name): None,
        (part, new_name): value_of(dictionary, part, name)._replace(name=new_name),
        ("objects", key): None,
        ("objects", ObjectKey(kind, new_name)): dictionary.access.objects.get(key),
    }
    made = dictionary.changed(**with_entries(dictionary, entries))
    if kind in SEARCH_PARTS:
        return text_search_changes.with_renamed_uses(dictionary, made, kind, name, new_name)
    if kind == "publication":
        return with_members_moved(made, name, new_name)
    return collation_changes.with_renamed_uses(dictionary, made, name, new_name) if kind == "collation" else made


def with_moved_objects(dictionary: Dictionary, schemas: Mapping[str, str]) -> Dictionary:
    """The dictionary in which the objects of some schemas have the stored names for the new names of these."""
    for kind, part in PARTS.items():
        for old, new in sorted(schemas.items()):
            for name in sorted(dictionary.structure.keys(("schema", old), part)):
                new_name = stored_name(split_name(new)[0], bare_name(new), bare_name(name))
                dictionary = _renamed(dictionary, kind, name, new_name)
    return dictionary


def drop(dictionary: Dictionary, statement: ddl.DropObject) -> Dictionary:
    """The dictionary after DROP."""
    kind, access, gone = statement.kind, dictionary.access, []
    for name in dict.fromkeys(statement.names):
        if statement.if_exists and value_of(dictionary, PARTS[kind], name) is None:
            continue
        key = object_key(dictionary, kind, name)
        if not access.owns(statement.role, schema_key(name)):
            access.require_owner(statement.role, key)
        gone.append(Ref(kind, name))
    return without_objects(dictionary, gone, cascade=statement.cascade)
