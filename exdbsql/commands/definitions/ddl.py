"""Executes DDL: checks privileges, takes table locks, and runs the statement in or as a transaction."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from exdbsql.commands.configuration.table_defaults import with_table_defaults
from exdbsql.commands.context import CommandSession
from exdbsql.commands.definitions.create_table_like import create_table_like
from exdbsql.commands.definitions.database_copy import copy_contents, refuse_incomplete_copy
from exdbsql.commands.definitions.domain_validation import validate_materialized_views
from exdbsql.commands.definitions.empty_tables import retyping_empty_tables
from exdbsql.commands.definitions.homes import with_homes
from exdbsql.commands.definitions.large_objects import follow_ddl
from exdbsql.commands.definitions.new_definitions import check_new_definition
from exdbsql.commands.definitions.partition_bounds import with_constant_bound
from exdbsql.commands.definitions.restored_tables import for_restore, with_marked_kind
from exdbsql.commands.definitions.routine_ddl import check_code, with_session_settings
from exdbsql.commands.planning.statement_cache import DdlText, DefinitionsChanged
from exdbsql.commands.stored_settings import with_checked_setting
from exdbsql.engine.ddl.padded_columns import trimming_steps
from exdbsql.engine.ddl.table_locks import (
    implied_locks,
    indexed_tables,
    is_concurrent,
    name_locks,
    named_locks,
    sequence_locks,
)
from exdbsql.engine.ddl.temporary import for_temporary, split_by_sort
from exdbsql.engine.ddl.transactional import with_history
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.changes.ownership import authorize_ddl
from exdbsql.schema.errors import ConflictError, Error, NotSupportedError, OperationalError
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.published import published_as
from exdbsql.schema.model.statements.ddl_statements import (
    AccessChange,
    AlterDatabase,
    AlterPolicy,
    AlterPublication,
    AlterTable,
    CreateDatabase,
    CreatePolicy,
    CreateTable,
    CreateTableLike,
    DdlStatement,
    DropDatabase,
    NamespaceStatement,
    SetSchema,
)


def execute_ddl(session: CommandSession, ddl: DdlText) -> None:
    """Run a DDL statement. In autocommit it is a transaction like any other."""
    if isinstance(ddl.statement, SetSchema) and is_temporary_name(ddl.statement.name):
        raise NotSupportedError("cannot move objects into or out of temporary schemas")
    if isinstance(ddl.statement, CreateTableLike):
        create_table_like(session, ddl.statement)
        return
    if parts := split_by_sort(ddl.statement):
        _change_both_sorts(session, *parts)
        return
    ddl = with_session_settings(session, ddl)
    if (statement := for_restore(session, replace(ddl.statement, role=session.settings.current_user))) is None:
        return
    if isinstance(statement, CreateTable):
        statement = with_marked_kind(statement, in_cluster=session.engine.in_cluster)
        statement = with_table_defaults(statement, session.settings)
    elif isinstance(statement, CreatePolicy | AlterPolicy):
        statement = replace(statement, session_user=session.settings.session_user)
    elif isinstance(statement, AlterDatabase):
        statement = with_checked_setting(session, statement)
    elif isinstance(statement, CreateDatabase):
        statement = replace(statement, template=_template_of(session, statement))
    session.check_roles()
    trimming = trimming_steps(session.dictionary, statement)
    _execute(session, replace(ddl, statement=statement), trimming)
    for name in dict.fromkeys(bare_name(step.name) for step in trimming):
        session.notice(f'the affected bpchar columns of table "{name}" no longer keep trailing spaces')


def _template_of(session: CommandSession, statement: CreateDatabase) -> str | None:
    """The stored name of the database to copy."""
    if statement.template == session.names.path.default_database:
        return ""
    name = statement.template or "template1"
    return None if name in session.dictionary.aliases and name in ("template0", "template1") else name


def _execute(session: CommandSession, ddl: DdlText, trimming: list[AlterTable]) -> None:
    statement, text = ddl.statement, ddl.text
    if for_temporary(statement, session.permanent_dictionary) is not None:  # It needs no quorum and no log.
        if ddl.tag.startswith("CREATE"):
            session.require_create(temporary=True)
        check_code(session, annotated := with_history(statement), text)
        check_new_definition(session, session.dictionary, annotated)
        session.perform(partial(_execute_in_block, with_constant_bound(session, statement)), replicated=False)
        return
    if not isinstance(statement, AccessChange):
        if isinstance(statement, (CreateDatabase, AlterDatabase, DropDatabase)):
            session.check_database_statement(statement)
        elif not isinstance(statement, NamespaceStatement):
            for step in (statement, *trimming):
                authorize_ddl(session.dictionary, step)  # before any row is read, locked or logged
    session.database.require_quorum()
    session.engine.features.check_ddl(session.permanent_dictionary, statement)  # before it waits for locks
    is_alone = session.block.autocommitting
    if session.block.is_implicit and session.settings.get("read_consistency") == "local":
        triggers = session.engine.dictionary.event_triggers
        session.database.catch_up()  # the statement must see the definitions that other nodes have committed
        if session.engine.dictionary.event_triggers != triggers:
            raise DefinitionsChanged
    statement = with_constant_bound(session, statement)
    statement = with_history(statement)  # so that it can reuse the preview for its locks
    if session.coordination.waits:
        for one in (*trimming, statement):
            session.lock_tables(*_locks_of(session, one))
        if is_concurrent(statement):
            _await_writers(session, statement)
    check_code(session, statement, text)
    check_new_definition(session, session.dictionary, statement)
    if isinstance(statement, CreateDatabase) and statement.template is not None and session.engine.in_cluster:
        refuse_incomplete_copy(session, statement.template, statement.name)
    work = partial(_execute_alone, session, statement) if is_alone else partial(_execute_in_block, statement)
    work = partial(with_homes, session, partial(retyping_empty_tables, session, statement, work))
    session.perform(partial(_cancellably, session, work))
    if isinstance(statement, AlterPublication) and session.engine.in_cluster:
        _warn_of_node_local_tables(session, statement.name)


def _warn_of_node_local_tables(session: CommandSession, name: str) -> None:
    """A subscriber would copy their rows once, and never learn of changes."""
    dictionary = session.dictionary
    for table in dictionary.tables.values() if name in dictionary.publications else ():
        if table.kind is not REPLICATED and published_as(dictionary, dictionary.publications[name], table):
            subject = f'{table.kind.value} table "{bare_name(table.name)}"'
            session.notice(f"WARNING: changes of {subject} reach only slots with replication_slot_scope = node")


def _cancellably(session: CommandSession, work: Callable[[Transaction], None], transaction: Transaction) -> None:
    before = transaction.catalog, transaction.temporary, dict(transaction.by_table)
    try:
        session.coordination.run_ddl(transaction, partial(work, transaction))
    except OperationalError:  # a cancellation can arrive after the statement has taken effect
        transaction.catalog, transaction.temporary, transaction.by_table = before
        raise


def _execute_in_block(statement: DdlStatement, transaction: Transaction) -> None:
    before = transaction.below
    transaction.execute_ddl(statement)
    validate_materialized_views(transaction, statement)
    follow_ddl(transaction, statement, before)


def _execute_alone(session: CommandSession, statement: DdlStatement, transaction: Transaction) -> None:
    """Nothing depends on the snapshot yet, so the statement takes a new one if its table has just been altered."""
    while True:
        try:
            before = transaction.below
            transaction.execute_ddl(statement)
            session.database.rehearse(transaction)  # here it counts towards the statement's timeout
            break
        except ConflictError:
            snapshot = transaction.snapshot
            transaction.refresh()
            if transaction.snapshot == snapshot:
                raise
    validate_materialized_views(transaction, statement)
    follow_ddl(transaction, statement, before)
    if isinstance(statement, CreateDatabase) and statement.template is not None:
        copy_contents(transaction, before, statement.template, statement.name)


def _change_both_sorts(session: CommandSession, temporary: DdlStatement, permanent: DdlStatement) -> None:
    """Change temporary and permanent relations as one statement."""
    session.check_roles()
    statement = replace(permanent, role=session.settings.current_user)
    authorize_ddl(session.dictionary, statement)
    session.database.require_quorum()
    session.engine.features.check_ddl(session.permanent_dictionary, statement)
    session.lock_tables(*_locks_of(session, statement))

    def change(transaction: Transaction) -> None:
        before = transaction.temporary
        try:
            transaction.execute_ddl(replace(temporary, role=statement.role))
            _execute_in_block(statement, transaction)
        except BaseException:
            transaction.temporary = before
            raise

    session.perform(change)


def _locks_of(session: CommandSession, statement: DdlStatement) -> tuple[dict[int, int], dict[str, int]]:
    """The locks of a statement on tables and sequences, and locks on names. An invalid one may be valid after the wait."""
    before = session.permanent_dictionary
    named = named_locks(before, statement)
    if session.coordination.meets_locks:
        with suppress(Error, RecursionError):
            made = before.preview(statement)
            implied = {} if is_concurrent(statement) else implied_locks(before, made)
            return implied | named | sequence_locks(before, made, statement), name_locks(before, made)
    return named, {}


def _await_writers(session: CommandSession, statement: DdlStatement) -> None:
    """Let the open writers of a table end before its index is built. An invalid statement does not wait."""
    before = session.permanent_dictionary
    try:
        made = before.preview(statement)
    except Error, RecursionError:
        return
    for table_id in indexed_tables(before, made):
        session.coordination.await_writers(table_id)
