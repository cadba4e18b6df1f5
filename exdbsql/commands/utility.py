"""Dispatches utility statements: transaction control, SET, SHOW, DDL, SCATTER, GATHER and EVICT.

DDL is transactional, as in PostgreSQL. SCATTER and GATHER take effect immediately on several nodes. A transaction that
has only read releases its snapshot first. A transaction with writes rejects them (25001), because ROLLBACK could not
undo them.
"""

from dataclasses import replace
from functools import cache, partial
from typing import Final

from exdbsql.commands.cluster_calls import ClusterSession
from exdbsql.commands.cluster_statements import alter_cluster
from exdbsql.commands.configuration.setting_definitions import DECLARED, OF_TRANSACTION
from exdbsql.commands.configuration.settings import IDENTITY
from exdbsql.commands.context import CommandSession
from exdbsql.commands.copy.copy_in import CopyingSession
from exdbsql.commands.copy.running import run_copy
from exdbsql.commands.declared_cursors import run_cursor
from exdbsql.commands.definitions import large_objects
from exdbsql.commands.definitions.catalog_update import invalidate_constraints
from exdbsql.commands.definitions.create_table_as import create_table_as
from exdbsql.commands.definitions.ddl import execute_ddl
from exdbsql.commands.definitions.ddl_notices import ddl_notices
from exdbsql.commands.definitions.event_triggers import with_event_triggers
from exdbsql.commands.definitions.materialized_views import materialize
from exdbsql.commands.definitions.roles import has_effect, parse_access
from exdbsql.commands.definitions.truncate import truncate
from exdbsql.commands.lock_table import lock_tables
from exdbsql.commands.maintenance import maintain_tables
from exdbsql.commands.no_effect import NoEffect
from exdbsql.commands.planning.statement_cache import DdlText
from exdbsql.commands.prepared import executed_query, run_prepared
from exdbsql.commands.show import eviction_answer, exchange_answer, quarantine_answer, show
from exdbsql.commands.statement import Control
from exdbsql.commands.stored_settings import with_checked_setting
from exdbsql.commands.syntax.cluster_syntax import AlterCluster
from exdbsql.commands.syntax.control import (
    AccessText,
    Begin,
    Checkpoint,
    CommentOnLargeObject,
    Commit,
    CreateTableAs,
    Discard,
    InvalidateConstraints,
    Listen,
    LockTables,
    Modes,
    Notify,
    Release,
    Rollback,
    RollbackTo,
    SetConstraints,
    SetModes,
    SetSavepoint,
    SetSnapshot,
    SetVariable,
    Show,
    Truncate,
)
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.cursor_syntax import Close, Declare, Fetch
from exdbsql.commands.syntax.exchange_syntax import Evict, Exchange, Quarantine
from exdbsql.commands.syntax.materialized_view_syntax import Materialize
from exdbsql.commands.syntax.prepared_syntax import Deallocate, Execute, Prepare
from exdbsql.common.result import Answer, Shape
from exdbsql.engine.ddl.index_problems import reindex
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.references import set_constraints
from exdbsql.schema import sqlstate as states
from exdbsql.schema.credentials.passwords import redact
from exdbsql.schema.errors import InternalError, OperationalError, ProgrammingError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import ConfigureRole
from exdbsql.schema.notices import Notice
from exdbsql.schema.values.object_names import with_names

NO_TRANSACTION: Final = Notice("WARNING: there is no transaction in progress", states.NO_ACTIVE_SQL_TRANSACTION)
_ROLLED_BACK: Final = Notice(
    "WARNING: the transaction was rolled back, because a statement in it had failed", is_native_only=True
)
_ENCODING_IGNORED: Final = Notice(
    "NOTICE: client_encoding applies only to script files and to PostgreSQL's protocol", is_native_only=True
)


def run_utility(session: CopyingSession, statement: Control | DdlText) -> Answer:
    """Carry out one of them; the session has checked that its transaction has not failed.

    Raises:
        Error: what is wrong.
    """
    block = session.block
    match statement:
        case Commit() | Rollback():
            return _end_transaction(session, statement)
        case Begin(modes, tag):
            return _begin(session, modes, tag)
        case SetSavepoint(name):
            block.set_savepoint(name)
            return _done("SAVEPOINT")
        case RollbackTo(name):
            block.rollback_to(name)
            return _done("ROLLBACK")
        case Release(name):
            block.release(name)
            return _done("RELEASE")
        case SetModes(modes, for_session):
            return _set_modes(session, modes, for_session)
        case SetSnapshot(identifier):
            if block.autocommitting:
                _warn_of_no_block(session, "SET TRANSACTION")
            session.import_snapshot(identifier)
            return _done("SET")
        case SetConstraints(names, deferred):
            return _set_constraints(session, names, deferred)
        case CreateTableAs():
            block.check_writable("CREATE TABLE AS")
            named = ddl.NoEffect("SELECT INTO" if statement.is_select_into else "CREATE TABLE AS", statement.name)
            return with_event_triggers(session, named.tag, named, partial(_create_table_as, session, statement))
        case Materialize():
            return _materialize(session, statement)
        case Truncate():
            block.check_writable("TRUNCATE")
            truncate(session, statement)
            return _done("TRUNCATE TABLE")
        case InvalidateConstraints():
            return Shape("UPDATE"), None, invalidate_constraints(session, statement), None
        case LockTables():
            lock_tables(session, statement)
            return _done("LOCK TABLE")
        case Listen() | Notify():
            return _listen_or_notify(session, statement)
        case Copy():
            return run_copy(session, statement)
        case Prepare() | Execute() | Deallocate():
            return run_prepared(session, statement)
        case SetVariable():
            return _set(session, statement)
        case Discard(what):
            return _discard(session, what)
        case Declare() | Fetch() | Close():
            return run_cursor(session, statement)
        case Show():
            return show(session, statement)
        case Exchange():
            return _exchange(session, statement)
        case Evict(tables, nodes, where, parameters, cascade):
            calls = session.cluster.for_statement()
            return eviction_answer(calls.evict(tables, nodes, where.texts(parameters), cascade))
        case Quarantine(chosen, senders, keep, where, parameters):
            calls = session.cluster.for_statement()
            return quarantine_answer(calls.resolve_quarantined(chosen, senders, keep, where.texts(parameters)))
        case AlterCluster():
            alter_cluster(session, statement)
            return _done("ALTER CLUSTER")
        case NoEffect():
            session.check_roles()
            for warning in statement.check(session.names):
                session.notice(warning)
            _reindex(session, statement)
            maintain_tables(session, statement)
            return _done(statement.tag)
        case Checkpoint():
            session.require_superuser("do CHECKPOINT", "pg_checkpoint")
            if session.database.storage is not None:
                session.run_cancellable(session.database.storage.request_checkpoint)
            return _done("CHECKPOINT")
        case CommentOnLargeObject(oid, text):
            work = partial(large_objects.set_comment, session, oid, text)
            with_event_triggers(session, "COMMENT", ddl.NoEffect("COMMENT"), work)
            return _done("COMMENT")
        case AccessText():
            change = parse_access(session, statement)
            return with_event_triggers(session, change.tag, change, partial(_change_access, session, statement, change))
        case DdlText():
            return with_event_triggers(
                session, statement.tag, statement.statement, partial(_define, session, statement)
            )
    raise InternalError(f"unhandled utility statement {statement}")


def _define(session: CommandSession, statement: DdlText) -> Answer:
    session.block.check_writable(statement.tag)
    session.coordination.verify()
    before = session.dictionary
    execute_ddl(session, statement)
    for notice in ddl_notices(statement.statement, before, session.dictionary):
        session.notice(notice)
    return _done(statement.tag)


def _materialize(session: CopyingSession, statement: Materialize) -> Answer:
    session.database.require_quorum()
    resolve = session.names.relation if statement.query is None else session.names.new
    named = ddl.NoEffect(statement.tag, resolve(statement.name))
    tag, count = with_event_triggers(session, named.tag, named, partial(materialize, session, statement))
    return Shape(tag), None, count, None


def _listen_or_notify(session: CommandSession, statement: Listen | Notify) -> Answer:
    session.enter_statement(replicated=False)
    if isinstance(statement, Notify):
        session.coordination.notify(statement.channel, statement.payload)
    else:
        session.coordination.listen(statement.channel, statement.listens)
    if session.block.autocommitting:
        session.commit()
    return _done("NOTIFY" if isinstance(statement, Notify) else "LISTEN" if statement.listens else "UNLISTEN")


def _change_access(session: CommandSession, statement: AccessText, change: ddl.AccessChange) -> Answer:
    session.block.check_writable(change.tag)
    if isinstance(change.action, ConfigureRole):
        change = replace(change, action=with_checked_setting(session, change.action))
    if large_objects.change_privileges(session, change):
        return _done(change.tag)
    if has_effect(session, change):
        execute_ddl(session, DdlText(redact(statement.text), change))
    else:
        large_objects.follow_owners(session, change)
    return _done(change.tag)


def _begin(session: CommandSession, modes: Modes, tag: str) -> Answer:
    if session.block.is_open:
        session.notice(Notice("WARNING: there is already a transaction in progress", states.ACTIVE_SQL_TRANSACTION))
        session.block.set_modes(modes)
    else:
        session.block.begin(modes)
    return _done(tag)


def _end_transaction(session: CommandSession, statement: Commit | Rollback) -> Answer:
    block, tag = session.block, "COMMIT" if isinstance(statement, Commit) else "ROLLBACK"
    modes = _modes_to_chain(session, tag) if statement.chain else None
    if block.autocommitting:
        session.notice(NO_TRANSACTION)
    if tag == "ROLLBACK":
        block.rollback()
    elif block.failed:
        block.rollback()
        session.notice(_ROLLED_BACK)
        tag = "ROLLBACK"
    else:
        session.commit()
    if modes is not None:
        block.begin(modes)
    return _done(tag)


def _warn_of_no_block(session: CommandSession, what: str) -> None:
    session.notice(Notice(f"WARNING: {what} can only be used in transaction blocks", states.NO_ACTIVE_SQL_TRANSACTION))


def _modes_to_chain(session: CommandSession, what: str) -> Modes:
    """What was said for this transaction, for the next one too.

    Raises:
        OperationalError: there is none (25P01).
    """
    if session.block.autocommitting:
        raise OperationalError(
            f"{what} AND CHAIN can only be used in transaction blocks", sqlstate=states.NO_ACTIVE_SQL_TRANSACTION
        )
    modes = session.block.modes
    return Modes(modes.isolation_name, modes.read_only, modes.shown("transaction_deferrable") == "on")


_DEFAULTS: Final = "default_transaction_"


def _set_modes(session: CommandSession, modes: Modes, for_session: bool) -> Answer:
    if for_session:
        session.block.modes.choose_for_session(modes, in_transaction=_is_undone(session, _DEFAULTS))
    elif session.block.autocommitting:
        _warn_of_no_block(session, "SET TRANSACTION")
    else:
        session.block.open_for_setting()
        session.block.set_modes(modes)
    return _done("SET")


def _create_table_as(session: CommandSession, statement: CreateTableAs) -> Answer:
    names = session.names
    is_temporary = statement.on_commit is not None
    if statement.if_not_exists and names.is_relation(statement.name):
        session.notice(
            Notice(f'NOTICE: relation "{bare_name(statement.name)}" already exists, skipping', states.DUPLICATE_TABLE)
        )
        return _done("CREATE TABLE AS")
    if not is_temporary:
        session.database.require_quorum()
    session.require_create(temporary=is_temporary)
    if first_keywords(statement.query, 1) == ("EXECUTE",):
        text, values = executed_query(session, statement.query)
        statement = replace(statement, query=text, parameters=values)
    count = 0

    def make(transaction: Transaction) -> None:
        nonlocal count
        mark = transaction.savepoint()  # the query may change rows
        try:
            count = create_table_as(session, transaction, statement)
        except BaseException:
            transaction.rollback_to(mark)
            raise

    query = statement.planned or session.plan(statement.query, statement.parameters, will_run=statement.with_data)
    if query.shape.kind != "SELECT":
        raise ProgrammingError("expected a query", sqlstate=states.SYNTAX_ERROR)
    session.perform(make, replicated=query.uses_replicated or not is_temporary)
    return Shape("SELECT"), None, count, None


def _set_constraints(session: CommandSession, names: tuple[str, ...] | None, deferred: bool) -> Answer:
    if session.block.autocommitting:
        _warn_of_no_block(session, "SET CONSTRAINTS")
        if names:  # The names must still be valid.
            session.perform(lambda own: set_constraints(own, names, deferred=deferred), replicated=False)
    else:
        begun = session.block.transaction
        replicated = not deferred and begun is not None and REPLICATED in begun.written_kinds
        if not deferred and begun is not None and session.coordination.waits:
            session.coordination.lock_deferred_tables(begun)
            # Finding the locks reads rows, so it needs a snapshot of its own. The checks need one after the waits.
            session.coordination.lock_deferred(session.enter_statement(replicated=replicated))
        transaction = session.enter_statement(replicated=replicated)
        set_constraints(transaction, names, deferred=deferred)
        if not deferred and transaction.deferred_events is not None:
            session.fire_deferred(transaction, False)
    return _done("SET CONSTRAINTS")


def _set(session: CommandSession, statement: SetVariable) -> Answer:
    name, in_transaction = statement.name, not session.block.autocommitting
    if statement.from_current:
        current = session.block.modes.shown(name) if name in OF_TRANSACTION else session.settings.get(name)
        if name == "transaction_read_only":  # a standby shows "on" in either mode
            current = "on" if session.block.modes.read_only else "off"
        statement = replace(statement, value=current)
    if name in OF_TRANSACTION:
        _set_modes(session, session.block.modes.of_setting(name, statement.value), False)
        return _done(statement.tag)
    if name == "all":
        session.settings.reset_all(in_transaction=in_transaction)
    elif statement.local and not in_transaction:
        _warn_of_no_block(session, "SET LOCAL")
        if name not in IDENTITY:
            session.settings.copy().set(name, statement.value)  # only checks the value
        elif statement.value is not None:
            session.settings.check_identity(name, statement.value)
    else:
        if statement.local:
            session.block.open_for_setting()
        undone = statement.local or _is_undone(session, name)
        change = partial(session.settings.set, name, statement.value, local=statement.local, in_transaction=undone)
        if name in DECLARED:  # Its value may name an object.
            with_names(session.object_names, change)
        else:
            change()
        if name == "client_encoding" and session.settings.get(name) not in ("UTF8", "SQL_ASCII"):
            session.notice(_ENCODING_IGNORED)
    return _done(statement.tag)


def _is_undone(session: CommandSession, name: str) -> bool:
    """Whether what is set now ends with a transaction that is rolled back. How transactions are to be is said before the first of them: were it
    undone with that, the next ones would have another level, without a word."""
    return session.block.is_open if name.startswith(_DEFAULTS) else not session.block.autocommitting


def _discard(session: CommandSession, what: str) -> Answer:
    block = session.block
    if what == "all":
        if block.is_open:
            raise OperationalError(
                "DISCARD ALL cannot run inside a transaction block", sqlstate=states.ACTIVE_SQL_TRANSACTION
            )
        session.settings.set("session_authorization", None)
        session.settings.reset_all()
        session.prepared.clear()
        session.coordination.reset()
        block.cursors.clear()
    if what in ("all", "temp") and block.temporary_catalog is not None:
        session.perform(Transaction.drop_temporary, replicated=False)
    if what in ("all", "sequences"):
        block.given_values.forget()
    if what in ("all", "plans"):
        session.forget_plans()
    return _done(f"DISCARD {what.upper()}")


def _exchange(session: ClusterSession, exchange: Exchange) -> Answer:
    calls = session.cluster.for_statement()
    kind, call = ("SCATTER", calls.scatter) if exchange.push else ("GATHER", calls.gather)
    where = exchange.where.texts(exchange.parameters)
    return exchange_answer(kind, call(exchange.tables, exchange.nodes, exchange.keep or "error", where))


def _reindex(session: CommandSession, statement: NoEffect) -> None:
    """Check the committed indexes. The private ones of the session were built by this process."""
    engine, transaction = session.engine, session.block.transaction
    for index in statement.indexes(session.names):
        with engine.commit_lock:
            dictionary, store = engine.dictionary, engine.tables.get(index.table)
        catalog = None if transaction is None else transaction.catalog
        if (
            store is None
            or dictionary.indexes.get(index.name) != index
            or (catalog and store.definition.id in catalog.own)
        ):
            continue
        overlay = None if transaction is None else transaction.by_table.get(store)
        session.run_cancellable(reindex, engine, store, index, dictionary, {} if overlay is None else overlay.writes)


@cache
def _done(tag: str) -> Answer:
    return Shape(tag), None, 0, None
