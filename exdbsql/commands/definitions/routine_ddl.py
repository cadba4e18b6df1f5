"""The parts of DDL on routines and triggers that need the session: settings, checks of code, and notices.

Only the origin of a statement runs them.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Final

from exdbsql.commands.configuration.setting_definitions import find_setting
from exdbsql.commands.configuration.settings import IDENTITY
from exdbsql.commands.context import CommandSession
from exdbsql.commands.planning.statement_cache import DdlText
from exdbsql.engine.query.binder.changes.triggers import bound_condition
from exdbsql.engine.query.definitions.code_privileges import expression_requirements
from exdbsql.engine.query.definitions.expression_checks import check_defaults
from exdbsql.engine.routines.compiler import validate_routine
from exdbsql.schema.bound.binder import authorized_text
from exdbsql.schema.bound.new_texts import with_new_texts
from exdbsql.schema.changes.drops import Cascade
from exdbsql.schema.changes.entries import current, find_policy
from exdbsql.schema.changes.routine_changes import declared_routine
from exdbsql.schema.changes.uses import Uses, described
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import split_identifiers
from exdbsql.schema.lexer.stored_names import (
    TEMPORARY_SCHEMA,
    is_temporary_name,
    schema_of,
    split_name,
    without_prefixes,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import routine_ref
from exdbsql.schema.model.names.routine_lookup import matching, missing_type, written_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, ObjectKey, language_key
from exdbsql.schema.model.objects.routines import RoutineName, shown_type, user_type_name
from exdbsql.schema.model.statements.ddl_statements import (
    AlterDomain,
    AlterRoutine,
    AlterTable,
    CreateDomain,
    CreateIndex,
    CreateRoutine,
    CreateTrigger,
    DdlStatement,
    DropPolicy,
    DropRoutine,
    DropTrigger,
    SettingChange,
)
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.notices import Notice

_UNKNOWN_NAME: Final = re.compile(r"function \w+ does not exist")
"""The error for a name that no function has. One for other argument types lists those."""
_EVALUATING: Final = CreateIndex | AlterTable | CreateDomain | AlterDomain | CreateTrigger
"""The statements whose expressions can run without the plan of a statement, which would list their privileges."""


def with_session_settings(session: CommandSession, ddl: DdlText) -> DdlText:
    """The statement with checked SET clauses, in which FROM CURRENT has its value."""
    statement = ddl.statement
    if not isinstance(statement, CreateRoutine | AlterRoutine) or not statement.settings:
        return ddl
    return DdlText(ddl.text, replace(statement, settings=tuple(_checked(session, one) for one in statement.settings)))


def _checked(session: CommandSession, change: SettingChange) -> SettingChange:
    name, value, from_current = change
    if name is None:
        return change
    if name not in IDENTITY and find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    settings = session.settings.copy()
    if not from_current:
        settings.set(name, value)
    return SettingChange(name, settings.get(name)) if from_current else change


def check_code(session: CommandSession, statement: DdlStatement, text: str) -> None:
    """Raise the errors in the defaults and the body of a new routine, or in the condition of a new trigger.

    The expressions of a new index or generated column need their privileges.
    """
    if session.dictionary.guarded_built_ins and isinstance(statement, _EVALUATING):
        with_new_texts(statement, session.dictionary, partial(authorized_text, statement.role))
    if isinstance(statement, CreateIndex | AlterTable):
        _authorize_expressions(session.dictionary, statement)
    elif isinstance(statement, CreateRoutine) and statement.routine.operation is None:
        _check_routine(session, statement, text)
    elif isinstance(statement, CreateTrigger) and statement.trigger.condition is not None:
        made, name = session.dictionary, statement.relation
        made.with_ddl(statement)
        with _without_position():
            bound_condition(made, made.tables.get(name) or made.views[name], statement.trigger.condition)


def _authorize_expressions(before: Dictionary, statement: CreateIndex | AlterTable) -> None:
    """The table's owner builds an index, and the current role computes a column."""
    access = before.access
    if not before.routines or access == INITIAL_ACCESS:
        return
    name = statement.index.table if isinstance(statement, CreateIndex) else statement.name
    made = before.preview(statement)
    if (table := made.tables.get(name)) is None:
        return
    owner = access.acl(ObjectKey("table", name)).owner
    indexes = [one for one in made.indexes_of(name) if before.indexes.get(one.name) != one]
    columns = [one for one in table.columns if one not in before.tables[name].columns]
    texts = [(owner, text) for index in indexes for text, _ in index_expressions(index)]
    texts += [(statement.role, one.generated) for one in columns if one.generated is not None]
    for role, text in texts:
        with _without_position():
            for needed in expression_requirements(made, table, text):
                access.require(needed.role or role, needed.key, needed.privilege)


def _check_routine(session: CommandSession, statement: CreateRoutine, text: str) -> None:
    if statement.routine.aggregation is None:
        language = language_key(session.names.path.database, statement.routine.language)
        session.dictionary.access.require(statement.role, language, "USAGE")
    made = session.dictionary.with_ddl(statement)
    routine = current(made, declared_routine(made, statement))
    assert routine is not None
    for name in () if routine.is_temporary else filter(None, map(user_type_name, routine.types)):
        if is_temporary_name(name):
            message = f'the row type of temporary relation "{name}" in a permanent {routine.kind} is not supported'
            raise NotSupportedError(message, hint=f"Create the {routine.kind} in the schema pg_temp.")
    with _without_position():
        check_defaults(routine, made)
    is_checked = routine.body_form != "string" or session.settings.get("check_function_bodies") == "on"
    if is_checked and routine.aggregation is None:
        path, own = session.names.path, dict(routine.settings).get("search_path")
        path = path if own is None else path._replace(schemas=split_identifiers(own, ","))
        try:
            validate_routine(routine, Names(made, path), text)
        except Error as error:
            if not (session.database.statements.user_functions.may_come_later and _UNKNOWN_NAME.match(error.message)):
                raise


@contextmanager
def _without_position() -> Iterator[None]:
    """The positions of errors in canonical text mean nothing to the client."""
    try:
        yield
    except Error as error:
        error.position = error.statement = None
        raise


def routine_notices(statement: DdlStatement, before: Dictionary) -> Iterator[Notice]:
    """The notices of a DROP that has succeeded: what was absent, and what has gone with the routines."""
    if isinstance(statement, DropTrigger | DropPolicy):
        name = statement.relation
        if name not in before.relation_names():
            yield _skipped(f'relation "{name}"')
        elif isinstance(statement, DropPolicy):
            if find_policy(before, name, statement.name) is None:
                yield _skipped(f'policy "{statement.name}" for relation "{name}"')
        elif all(one.name != statement.name for one in before.triggers.get(name, ())):
            yield _skipped(f'trigger "{statement.name}" for relation "{name}"')
    if not isinstance(statement, DropRoutine):
        return
    yield from (_skipped(_absent(before, name)) for name in statement.names if not matching(before, name))
    gone = [one for name in statement.names for one in matching(before, name)] if statement.cascade else []
    dependents = Cascade(Uses(before), map(routine_ref, gone)).dependents
    lines = [without_prefixes(f"drop cascades to {described(before, one)}") for one in dependents]
    if len(lines) > 1:
        yield Notice(f"NOTICE: drop cascades to {len(lines)} other objects", detail="\n".join(lines))
    elif lines:
        yield Notice(f"NOTICE: {lines[0]}")


def _absent(dictionary: Dictionary, name: RoutineName) -> str:
    _, schema, _ = split_name(name.name)
    if schema != TEMPORARY_SCHEMA and schema_of(name.name) not in dictionary.schemas:
        return f'schema "{schema}"'
    types = [one.type for one in name.arguments or () if one.mode != "out"]
    if missing := next(filter(None, (missing_type(dictionary, one) for one in types)), None):
        return f'type "{missing}"'
    return f"{name.kind} {written_name(name.name)}({','.join(map(shown_type, types))})"


def _skipped(what: str) -> Notice:
    return Notice(without_prefixes(f"NOTICE: {what} does not exist, skipping"))
