"""Applies the statements on schemas and databases, and SET SCHEMA. Each function checks its own privileges."""

from collections.abc import Collection, Mapping
from itertools import count

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.dependents import with_changes_followed
from exdbsql.schema.changes.drops import without_owned
from exdbsql.schema.changes.entries import routines_in, with_routines
from exdbsql.schema.changes.moves import with_new_names
from exdbsql.schema.changes.ownership import members_of, relation_key, require_schema
from exdbsql.schema.changes.privilege_changes import with_owner, without_grantees
from exdbsql.schema.changes.role_changes import changed_settings
from exdbsql.schema.changes.schema_objects import with_moved_objects
from exdbsql.schema.changes.type_rules import require_new_type, require_no_such_type
from exdbsql.schema.errors import DataError, NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.lexer.stored_names import (
    PUBLIC_SCHEMA,
    SEPARATOR,
    SYSTEM_SCHEMAS,
    bare_name,
    in_schema,
    schema_of,
    split_name,
    stored_schema,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import DatabaseFlags, initial_flags
from exdbsql.schema.model.entries.parts import changed_entries, parts_of, with_entries
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.homes import DISTRIBUTED_DATABASE
from exdbsql.schema.model.objects.access import (
    PUBLIC,
    SUPERUSER,
    Access,
    ObjectKey,
    database_key,
    denied,
    initial_acl,
    schema_key,
)
from exdbsql.schema.model.objects.homes import Home
from exdbsql.schema.model.objects.object_errors import undefined_relation, undefined_type, wrong_kind
from exdbsql.schema.model.objects.table import CommentKey
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.system_databases import is_initial
from exdbsql.schema.model.table_rules import TakenNames, require_new_relation
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.collations import DEFAULT_CTYPE
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import overridable


def _with_owner(access: Access, user: str, owner: str | None, *keys: ObjectKey) -> Access:
    owner = access.role(owner or user).name
    if not access.is_member(user, owner):
        raise denied(f'must be member of role "{owner}"')
    if owner == SUPERUSER:
        return access
    return replace(
        access, objects=access.objects.updated((key, initial_acl(key.kind, owner, key.name)) for key in keys)
    )


def _require_new_schema(dictionary: Dictionary, name: str, user: str) -> None:
    _require_database(dictionary, split_name(name)[0])
    dictionary.access.require(user, database_key(name), "CREATE")
    if bare_name(name).startswith("pg_") or SEPARATOR in bare_name(name):
        raise ProgrammingError(f'unacceptable schema name "{name}"', sqlstate=sqlstate.RESERVED_NAME)
    if name in dictionary.schemas or bare_name(name) in SYSTEM_SCHEMAS:
        raise ProgrammingError(f'schema "{name}" already exists', sqlstate=sqlstate.DUPLICATE_SCHEMA)


def create_schema(dictionary: Dictionary, statement: ddl.CreateSchema) -> Dictionary:
    """The dictionary after CREATE SCHEMA."""
    name = statement.name
    if statement.if_not_exists and name in dictionary.schemas:
        return dictionary
    _require_new_schema(dictionary, name, statement.role)
    key = ObjectKey("schema", name)
    access = _with_owner(dictionary.access, statement.role, statement.owner, key)
    return dictionary.changed(schemas=dictionary.schemas | {name}, access=closed_to_public(access, key))


@overridable
def closed_to_public(access: Access, schema: ObjectKey) -> Access:
    """Only the schema public that comes with a database is open to all roles, and not a later one of that name."""
    acl = access.acl(schema)
    closed = without_grantees(acl, (PUBLIC,))
    return access if closed == acl else access.with_acl(schema, closed)


def rename_schema(dictionary: Dictionary, statement: ddl.AlterSchema) -> Dictionary:
    """The dictionary after ALTER SCHEMA."""
    dictionary.access.require_owner(statement.role, require_schema(dictionary, statement.name))
    _require_new_schema(dictionary, statement.new_name, statement.role)
    return _with_schemas_renamed(dictionary, {statement.name: statement.new_name}, {})


def _with_indexes(dictionary: Dictionary, key: ObjectKey) -> list[str]:
    """The names of a relation, its indexes and its keys."""
    keys = dictionary.tables[key.name].unique_keys if key.kind == "table" else ()
    return [key.name, *(index.name for index in dictionary.indexes_of(key.name)), *(unique.name for unique in keys)]


def _with_schemas_renamed(dictionary: Dictionary, schemas: dict[str, str], databases: dict[str, str]) -> Dictionary:
    dictionary = with_moved_objects(dictionary, schemas)
    members = members_of(dictionary, schemas)
    relations, types = (
        {name: in_schema(schemas[schema_of(name)], name) for name in names if schema_of(name) in schemas}
        for names in (
            [name for key in members if key.kind != "type" for name in _with_indexes(dictionary, key)],
            [key.name for key in members if key.kind == "type"],
        )
    )
    lists = {
        key: dictionary.access.acl(key)
        for key in (ObjectKey("schema", name) for name in schemas if name in dictionary.schemas)
    }
    explicit = replace(
        dictionary.access, objects=dictionary.access.objects.updated(lists)
    )  # initial lists vary by name
    extensions = {
        name: stored_schema(databases.get(database := split_name(name)[0], database), bare_name(name))
        for name in _extensions_in(dictionary, schemas)
    }
    renames = {"relation": relations, "type": types, "schema": schemas, "database": databases, "extension": extensions}
    return _moved(replace(dictionary, access=explicit), **renames)


def drop_schemas(dictionary: Dictionary, statement: ddl.DropSchema) -> Dictionary:
    """The dictionary after DROP SCHEMA."""
    gone = [name for name in statement.names if name in dictionary.schemas or not statement.if_exists]
    for name in gone:
        dictionary.access.require_owner(statement.role, require_schema(dictionary, name))
    return without_owned(dictionary, [ObjectKey("schema", name) for name in gone], cascade=statement.cascade)


def _extensions_in(dictionary: Dictionary, schemas: Collection[str]) -> tuple[str, ...]:
    return tuple(
        sorted(name for schema in schemas for name in dictionary.structure.keys(("schema", schema), "extensions"))
    )


def set_schema(dictionary: Dictionary, statement: ddl.SetSchema) -> Dictionary:
    """The dictionary after SET SCHEMA."""
    name, schema, access = statement.name, statement.schema, dictionary.access
    key = _moved_object(dictionary, statement)
    if key is None:
        return dictionary
    access.require(statement.role, schema_key(name), "USAGE")
    access.require_owner(statement.role, key)
    access.require(statement.role, require_schema(dictionary, schema), "CREATE")
    if schema_of(name) == schema:
        return dictionary
    if key.kind == "type":
        return _moved(dictionary, type={name: in_schema(schema, name)})
    names = _with_indexes(dictionary, key) + [sequence.name for sequence in dictionary.sequences_of(name)]
    return _moved(dictionary, relation={one: in_schema(schema, one) for one in names if schema_of(one) != schema})


def _moved(dictionary: Dictionary, **renames: Mapping[str, str]) -> Dictionary:
    """Like `with_new_names`. The routines of the schemas move too, and all definitions follow."""
    taken = dictionary.relation_names()
    for name in sorted(renames.get("relation", {}).values()):
        require_new_relation(name, taken)
        require_no_such_type(name, dictionary.types)
    for name in sorted(renames.get("type", {}).values()):
        require_new_type(name, TakenNames(taken, dictionary.types))
    made, schemas = with_new_names(dictionary, **renames), renames.get("schema", {})
    changes = Changes(
        {Ref(kind, old): name for kind in ("relation", "type", "schema") for old, name in renames.get(kind, {}).items()}
    )
    routines = {
        one: replace(one, name=in_schema(schemas[schema_of(one.name)], one.name))
        for one in routines_in(dictionary, schemas)
    }
    changes.renamed |= {routine_ref(old): one.name for old, one in routines.items()}
    changes.overloaded = {one.name for one in routines.values()}
    return with_changes_followed(dictionary, with_routines(made, routines) if routines else made, changes)


def moved_types(types: Mapping[str, SqlType], statement: ddl.SetSchema | ddl.AlterSchema) -> dict[str, SqlType]:
    """The types that a statement moves, by their new names. Later statements of its transaction are parsed with them."""
    if isinstance(statement, ddl.SetSchema):
        names, schema = types.keys() & {statement.name}, statement.schema
    else:
        names, schema = {name for name in types if schema_of(name) == statement.name}, statement.new_name
    return {in_schema(schema, name): replace(types[name], name=in_schema(schema, name)) for name in names}


def _moved_object(dictionary: Dictionary, statement: ddl.SetSchema) -> ObjectKey | None:
    name = statement.name
    if statement.kind in ("type", "domain"):
        if name not in dictionary.types:
            raise undefined_type(name, dictionary.types)
        return ObjectKey("type", name)
    key = relation_key(dictionary, name)
    if key is None:
        if statement.if_exists:
            return None
        raise undefined_relation(name)
    if key.name != name or statement.kind not in ("table", key.kind):
        raise wrong_kind(name, f"a {statement.kind}")
    if key.kind == "sequence" and dictionary.sequences[name].owned_by:
        raise NotSupportedError("cannot move an owned sequence into another schema")
    return key


def _require_database(dictionary: Dictionary, name: str) -> ObjectKey:
    if not dictionary.has_database(name):
        raise ProgrammingError(f'database "{name}" does not exist', sqlstate=sqlstate.INVALID_CATALOG_NAME)
    return ObjectKey("database", name)


def _require_new_database(dictionary: Dictionary, name: str, user: str) -> None:
    if dictionary.access.role(user).attributes.isdisjoint(("superuser", "createdb")):
        raise denied("permission denied to create database")
    if SEPARATOR in name:
        raise ProgrammingError(f'unacceptable database name "{name}"', sqlstate=sqlstate.INVALID_NAME)
    if name in dictionary.databases:
        raise ProgrammingError(f'database "{name}" already exists', sqlstate=sqlstate.DUPLICATE_DATABASE)


def create_database(dictionary: Dictionary, statement: ddl.CreateDatabase) -> Dictionary:
    """The dictionary after CREATE DATABASE."""
    name, public = statement.name, stored_schema(statement.name, PUBLIC_SCHEMA)
    _require_new_database(dictionary, name, statement.role)
    keys = [ObjectKey("database", name)]
    if (template := statement.template) is not None:
        source = _require_database(dictionary, template)
        if not (dictionary.access.owns(statement.role, source) or dictionary.flags_of(template).is_template):
            raise denied("permission denied to copy the template database")
    if template is None or is_initial(dictionary, template):
        dictionary = replace(dictionary, schemas=dictionary.schemas | {public})
        dictionary = _with_ctype(dictionary, name, statement.ctype or DEFAULT_CTYPE)
    elif statement.ctype not in (None, ctype := dictionary.ctype_of(template)):
        raise DataError(
            f"new LC_CTYPE ({statement.ctype}) is incompatible with the LC_CTYPE of the template database ({ctype})",
            sqlstate=sqlstate.INVALID_PARAMETER_VALUE,
            hint="Use the same LC_CTYPE as in the template database, or use template0 as template.",
        )
    else:
        dictionary = _with_copy(dictionary, statement, template)
    if public in dictionary.schemas and ObjectKey("schema", public) not in dictionary.access.objects:
        keys.append(ObjectKey("schema", public))
    access = _with_owner(dictionary.access, statement.role, statement.owner, *keys)
    dictionary = _with_flags(dictionary, name, DatabaseFlags(**dict(statement.flags)))
    settings = dict(DISTRIBUTED_DATABASE) if statement.is_distributed else {}
    return dictionary.changed(databases=dictionary.databases.set(name, settings), access=access)


def _with_flags(dictionary: Dictionary, name: str, flags: DatabaseFlags) -> Dictionary:
    if not (name or flags.allow_connections):
        raise NotSupportedError("ALLOW_CONNECTIONS false for the default database is not supported")
    entry = None if flags == initial_flags(name) else flags
    return replace(dictionary, **with_entries(dictionary, {("database_flags", name): entry}))


def _with_ctype(dictionary: Dictionary, name: str, ctype: str) -> Dictionary:
    entry = None if ctype == DEFAULT_CTYPE else ctype
    return replace(dictionary, **with_entries(dictionary, {("database_ctypes", name): entry}))


def _with_home(dictionary: Dictionary, name: str, home: Home | None) -> Dictionary:
    return replace(dictionary, **with_entries(dictionary, {("database_homes", name): home}))


def _with_copy(dictionary: Dictionary, statement: ddl.CreateDatabase, template: str) -> Dictionary:
    """Add the entries that a rename of the template would make. The database's own settings and rights are not copied."""
    name, access, source = statement.name, dictionary.access, ObjectKey("database", template)
    moved, numbers = _renamed_database(dictionary, template, name), count(dictionary.next_table_id)
    own = ("objects", ObjectKey("database", name)), ("comments", CommentKey("DATABASE", name)), ("database_homes", name)
    entries = {
        (part, key): new
        for part, key, old, new in changed_entries(parts_of(dictionary), parts_of(moved))
        if old is None and (part, key) not in own
    }
    numbered = (entry for entry in entries if entry[0] in ("tables", "sequences"))
    entries |= {
        one: replace(entries[one], id=next(numbers)) for one in sorted(numbered, key=lambda one: entries[one].id)
    }
    public = "objects", ObjectKey("schema", stored_schema(name, PUBLIC_SCHEMA))
    if public in entries and entries[public].owner == access.acl(source).owner:
        entries[public] = with_owner(entries[public], access.role(statement.owner or statement.role).name)
    return replace(dictionary, next_table_id=next(numbers), **with_entries(dictionary, entries))


def _renamed_database(dictionary: Dictionary, name: str, new_name: str) -> Dictionary:
    schemas = {one: stored_schema(new_name, bare_name(one)) for one in _schemas_of(dictionary, name)}
    return _with_schemas_renamed(dictionary, schemas, {name: new_name})


def _schemas_of(dictionary: Dictionary, database: str) -> list[str]:
    """The schemas of a database, with pg_catalog and the name under which it keeps default privileges for all of them."""
    return [
        *(stored_schema(database, name) for name in ("", "pg_catalog")),
        *sorted(dictionary.structure.keys(("database", database), "schemas")),
    ]


def alter_database(dictionary: Dictionary, statement: ddl.AlterDatabase) -> Dictionary:
    """The dictionary after ALTER DATABASE."""
    name, new_name = statement.name, statement.new_name
    dictionary.access.require_owner(statement.role, _require_database(dictionary, name))
    if new_name is not None:
        _require_new_database(dictionary, new_name, statement.role)
        if not name:
            raise NotSupportedError("cannot rename the default database")
        return _with_flags(_renamed_database(dictionary, name, new_name), new_name, dictionary.flags_of(name))
    if statement.home is not None:
        if dictionary.database_homes.get(name) != statement.home.old:
            message = "the home of the database has changed meanwhile"
            raise OperationalError(message, sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE, retryable=True)
        return _with_home(dictionary, name, statement.home.new).changed()
    if statement.flags is not None:
        return _with_flags(dictionary, name, dictionary.flags_of(name)._replace(**dict(statement.flags))).changed()
    values = changed_settings(dictionary.databases[name], statement)
    return dictionary.changed(databases=dictionary.databases.set(name, values))


def drop_database(dictionary: Dictionary, statement: ddl.DropDatabase) -> Dictionary:
    """The dictionary after DROP DATABASE."""
    if statement.if_exists and not dictionary.has_database(statement.name):
        return dictionary
    gone = _require_database(dictionary, statement.name)
    dictionary.access.require_owner(statement.role, gone)
    if not gone.name:
        raise NotSupportedError("cannot drop the default database")
    if dictionary.flags_of(gone.name).is_template:
        raise ProgrammingError("cannot drop a template database", sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    schemas = [ObjectKey("schema", name) for name in _schemas_of(dictionary, gone.name)]
    dictionary = _with_home(_with_ctype(dictionary, gone.name, DEFAULT_CTYPE), gone.name, None)
    made = without_owned(_with_flags(dictionary, gone.name, initial_flags(gone.name)), schemas, cascade=True)
    access, term = made.access, ("database", gone.name)
    roles = {name: access.roles[name].with_settings({}, gone.name) for name in made.structure.keys(term, "roles")}
    objects = access.objects.without(made.structure.keys(term, "objects"))
    return made.changed(
        databases=made.databases.without((gone.name,)),
        access=replace(access, objects=objects, roles=access.roles.updated(roles)),
    )
