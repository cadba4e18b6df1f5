"""Applies CREATE, ALTER, DROP and COMMENT for routines. Each function checks its own privileges."""

from collections.abc import Iterable
from typing import cast

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.refs import database_of
from exdbsql.schema.changes.drops import without_objects
from exdbsql.schema.changes.entries import current, with_routines
from exdbsql.schema.changes.extension_uses import duplicate_function, replaces_member
from exdbsql.schema.changes.ownership import new_acl, require_schema
from exdbsql.schema.changes.routine_rules import check_replacement, completed
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.lexer.stored_names import TEMPORARY_SCHEMA, bare_name, in_schema, schema_of, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, routine_ref
from exdbsql.schema.model.entries.stored_texts import StoredText, with_texts
from exdbsql.schema.model.names.routine_lookup import find_routine, matching, support_calls, support_functions
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, denied, schema_key
from exdbsql.schema.model.objects.routines import INVALID_DEFINITION, Routine, RoutineName, shown_type
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.structures.copies import replace

DUPLICATE_FUNCTION = "42723"


def _require_create(dictionary: Dictionary, name: str, role: str) -> None:
    if split_name(name)[1] != TEMPORARY_SCHEMA:
        dictionary.access.require(role, require_schema(dictionary, schema_of(name)), "CREATE")


def _with_settings(routine: Routine, changes: Iterable[ddl.SettingChange]) -> Routine:
    settings = dict(routine.settings)
    for name, value, from_current in changes:
        if from_current:
            raise NotSupportedError("SET ... FROM CURRENT in a list of definitions is not supported")
        if name is not None and value is not None:
            settings[name] = value
        else:
            settings = {key: kept for key, kept in settings.items() if name not in (key, None)}
    return replace(routine, settings=tuple(settings.items()))


def _check_options(dictionary: Dictionary, routine: Routine, role: str, *, sets_leakproof: bool) -> None:
    if sets_leakproof and not dictionary.access.is_superuser(role):
        raise denied("only superuser can define a leakproof function")
    if routine.rows and not routine.returns_set:
        raise invalid_option("ROWS is not applicable when function does not return a set")


def declared_routine(dictionary: Dictionary, statement: ddl.CreateRoutine) -> Routine:
    """The `completed` routine of a statement. It has qualifiers only with `keeps_annotations`."""
    routine = statement.routine if statement.keeps_annotations else replace(statement.routine, qualifiers=())
    calls = support_calls(routine)
    built_in = {field: bare_name(calls[field][0]) for field, schema in routine.qualifiers if schema == "pg_catalog"}
    return completed(routine.with_support(built_in), dictionary)


def create_routine(dictionary: Dictionary, statement: ddl.CreateRoutine) -> Dictionary:
    """The dictionary with the routine. Its body is not checked."""
    access, role = dictionary.access, statement.role
    _require_create(dictionary, statement.routine.name, role)
    routine = _with_settings(declared_routine(dictionary, statement), statement.settings)
    _check_options(dictionary, routine, role, sets_leakproof=routine.is_leakproof)
    for function in support_functions(dictionary, routine).values():
        access.require(role, function.key, "EXECUTE")
    if replaces_member(dictionary, routine):
        if not statement.or_replace:
            raise duplicate_function(routine)
        access.require_owner(role, routine.key)  # It has no list yet, so only a superuser passes.
    if (old := current(dictionary, routine)) is not None:
        if routine.operation is not None:
            raise ProgrammingError(f"operator {bare_name(old.name)} already exists", sqlstate=DUPLICATE_FUNCTION)
        if not statement.or_replace:
            raise duplicate_function(old)
        access.require_owner(role, old.key)
        _refuse_constructor(old)
        check_replacement(old, routine)
        routine = routine if routine.inputs == old.inputs else with_former_calls(dictionary, routine)
        return with_routines(dictionary, {old: replace(routine, comment=old.comment)})
    if (acl := new_acl(access, routine.key, role)) != INITIAL_ACCESS.acl(routine.key):
        access = replace(access, objects=access.objects.set(routine.key, acl))
    overloads = (*dictionary.routines.get(routine.name, ()), with_former_calls(dictionary, routine))
    return dictionary.changed(routines=dictionary.routines.set(routine.name, overloads), access=access)


def with_former_calls(dictionary: Dictionary, routine: Routine) -> Routine:
    """A new routine whose own texts call the overloads that existed before it, if they can."""

    def rewrite(text: StoredText) -> str:
        if all(call.stored(database_of(text)) != routine.name for call in calls_in(text.text)):
            return text.text
        bound, changes = dictionary.binder.bind(text, dictionary), Changes(overloaded={routine.name})
        overloads = (*dictionary.routines.get(routine.name, ()), routine)
        after = replace(dictionary, routines=dictionary.routines.set(routine.name, overloads))
        return text.text if bound.error else after.binder.explicit(bound, changes, after)

    return cast(Routine, with_texts("routines", (routine,), rewrite)[0])


def _owned(dictionary: Dictionary, name: RoutineName, role: str, *, or_schema: bool = False) -> Routine:
    routine, access = find_routine(dictionary, name), dictionary.access
    access.require(role, schema_key(routine.name), "USAGE")
    if not (or_schema and access.owns(role, schema_key(routine.name))):
        access.require_owner(role, routine.key)
    _refuse_constructor(routine)
    return routine


def _refuse_constructor(routine: Routine) -> None:
    if routine.is_constructor:
        message = f"cannot change or drop function {routine} because type {shown_type(routine.result)} requires it"
        raise ProgrammingError(message, sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST)


def _refuse_aggregate(routine: Routine, hint: str | None = None) -> None:
    if routine.aggregation is not None:
        message = f'"{bare_name(routine.name)}" is an aggregate function'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE, hint=hint)


def alter_routine(dictionary: Dictionary, statement: ddl.AlterRoutine) -> Dictionary:
    """The dictionary with other options of a routine, or with another name or schema."""
    old, options = _owned(dictionary, statement.target, statement.role), statement.options
    if statement.schema is not None:
        if old.is_temporary or bare_name(statement.schema) == TEMPORARY_SCHEMA:
            raise NotSupportedError("cannot move objects into or out of temporary schemas")
        name = in_schema(statement.schema, old.name)
        return dictionary if name == old.name else _renamed(dictionary, old, name, statement.role)
    if statement.new_name is not None:
        return _renamed(dictionary, old, statement.new_name, statement.role)
    if old.operation is not None:
        new = completed(replace(old, operation=replace(old.operation, **options)), dictionary)
        return with_routines(dictionary, {old: new})
    _refuse_aggregate(old)
    if old.kind == "procedure" and options.keys() - {"is_security_definer"}:
        raise ProgrammingError("invalid attribute in procedure definition", sqlstate=INVALID_DEFINITION)
    new = _with_settings(replace(old, **options), statement.settings)
    _check_options(dictionary, new, statement.role, sets_leakproof=options.get("is_leakproof", False))
    return with_routines(dictionary, {old: new})


def _renamed(dictionary: Dictionary, old: Routine, name: str, role: str) -> Dictionary:
    _require_create(dictionary, name, role)
    new = replace(old, name=name)
    if current(dictionary, new) is not None or replaces_member(dictionary, new):
        types = ", ".join(shown_type(one.type) for one in new.inputs)
        message = f'function {bare_name(name)}({types}) already exists in schema "{split_name(name)[1]}"'
        raise ProgrammingError(message, sqlstate=DUPLICATE_FUNCTION)
    return with_routines(dictionary, {old: new})


def drop_routines(dictionary: Dictionary, statement: ddl.DropRoutine) -> Dictionary:
    """The dictionary without the routines. Only CASCADE drops what depends on them."""
    names = [name for name in statement.names if not statement.if_exists or matching(dictionary, name)]
    gone = [_owned(dictionary, name, statement.role, or_schema=True) for name in names]
    for routine in gone if statement.names[0].kind == "function" else ():
        _refuse_aggregate(routine, "Use DROP AGGREGATE to drop aggregate functions.")
    return without_objects(dictionary, map(routine_ref, gone), cascade=statement.cascade)


def comment_on_routine(dictionary: Dictionary, statement: ddl.CommentOnRoutine) -> Dictionary:
    """The dictionary with the comment set or removed."""
    old = _owned(dictionary, statement.target, statement.role)
    return with_routines(dictionary, {old: replace(old, comment=statement.text)})
