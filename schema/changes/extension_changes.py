"""Applies the statements on extensions. Each function checks its own privileges."""

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.built_in_privileges import with_default_privileges
from exdbsql.schema.changes.drops import without_objects
from exdbsql.schema.changes.entries import with_entry
from exdbsql.schema.changes.extension_uses import duplicate_function
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.changes.type_rules import require_no_such_type
from exdbsql.schema.errors import ProgrammingError, invalid_argument
from exdbsql.schema.extensions.manifests import Manifest, extensions
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey, database_key, denied, initial_acl
from exdbsql.schema.model.objects.extensions import Extension, required_by
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.structures.copies import replace


def create(dictionary: Dictionary, statement: ddl.CreateExtension) -> Dictionary:
    """The dictionary after CREATE EXTENSION."""
    name, role = statement.name, statement.role
    manifest = extensions()[bare_name(name)]
    if name in dictionary.extensions:
        if statement.if_not_exists:
            return dictionary
        raise ProgrammingError(f'extension "{name}" already exists', sqlstate=sqlstate.DUPLICATE_OBJECT)
    version = _version(manifest, statement.version)
    for required in (one for one in required_by(name) if one not in dictionary.extensions):
        if not statement.cascade:
            message = f'required extension "{bare_name(required)}" is not installed'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint="Install it, or add CASCADE.")
        dictionary = create(dictionary, replace(statement, name=required, version=None))
    _require_room(dictionary, manifest, statement.schema)
    access = dictionary.access
    if not access.allows(role, database_key(name), "CREATE"):
        error = denied(f'permission denied to create extension "{name}"')
        error.hint = "Must have CREATE privilege on current database to create this extension."
        raise error
    made = Extension(name, statement.schema, version, manifest.comment)
    access = with_default_privileges(dictionary, made, role)
    if role != SUPERUSER:
        access = access.with_acl(ObjectKey("extension", name), initial_acl("extension", role))
    return dictionary.changed(extensions=dictionary.extensions.set(name, made), access=access)


def _version(manifest: Manifest, wanted: str | None) -> str:
    assert manifest.version is not None
    if wanted not in (None, manifest.version):
        message = f'extension "{manifest.name}" has no installation script nor update path for version "{wanted}"'
        hint = f"The only version is {manifest.version}."
        raise invalid_argument(message, hint=hint)
    return manifest.version


def _require_room(dictionary: Dictionary, manifest: Manifest, schema: str) -> None:
    """The schema exists, and none of its objects has the name of a type or the signature of a function of the extension."""
    if bare_name(schema) != "pg_catalog":
        require_schema(dictionary, schema)
    for word in manifest.types:
        for taken in (dictionary.types, dictionary.tables, dictionary.views):
            require_no_such_type(stored_name(split_name(schema)[0], bare_name(schema), word), taken)
    for word in manifest.functions:
        for routine in dictionary.routines.get(stored_name(split_name(schema)[0], bare_name(schema), word), ()):
            if dictionary.binder.is_member(manifest, word, [one.type for one in routine.inputs]):
                raise duplicate_function(routine)


def _owned(dictionary: Dictionary, name: str, role: str) -> Extension:
    if name not in dictionary.extensions:
        raise ProgrammingError(f'extension "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
    dictionary.access.require_owner(role, ObjectKey("extension", name))
    return dictionary.extensions[name]


def alter(dictionary: Dictionary, statement: ddl.AlterExtension) -> Dictionary:
    """The dictionary after ALTER EXTENSION."""
    old, schema = _owned(dictionary, statement.name, statement.role), statement.schema
    if schema is None:
        version = _version(old.manifest, statement.version)
        return with_entry(dictionary, "extensions", old.name, old._replace(version=version))
    _require_room(dictionary, old.manifest, schema)
    dictionary.access.require(statement.role, ObjectKey("schema", schema), "CREATE")
    return with_entry(dictionary, "extensions", old.name, old._replace(schema=schema))


def comment(dictionary: Dictionary, statement: ddl.CommentOnExtension) -> Dictionary:
    """The dictionary after COMMENT ON EXTENSION."""
    old = _owned(dictionary, statement.name, statement.role)
    return with_entry(dictionary, "extensions", old.name, old._replace(comment=statement.text))


def drop(dictionary: Dictionary, statement: ddl.DropExtension) -> Dictionary:
    """The dictionary after DROP EXTENSION."""
    names = [name for name in statement.names if name in dictionary.extensions or not statement.if_exists]
    gone = [Ref("extension", _owned(dictionary, name, statement.role).name) for name in names]
    return without_objects(dictionary, gone, cascade=statement.cascade)
