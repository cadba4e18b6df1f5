"""Executes CREATE and REFRESH MATERIALIZED VIEW. The query runs on this node, and the other nodes receive its rows."""

from dataclasses import replace
from datetime import UTC
from functools import partial

from exdbsql.commands.context import CommandSession
from exdbsql.commands.definitions.create_table_as import collect_rows, column_type_sql
from exdbsql.commands.definitions.new_definitions import check_new_definition
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.commands.syntax.materialized_view_syntax import Materialize
from exdbsql.engine.ddl.truncation import delete_each_row
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.bound.creation import with_bound_definitions
from exdbsql.engine.query.catalog.view_text import column_positions
from exdbsql.engine.query.functions.conversions import is_padded, unpadded_rows
from exdbsql.engine.query.functions.output_forms import with_names_of_oids
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.engine.txn.large.pending_rows import PendingRows
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.deferred import check_not_in_use
from exdbsql.engine.txn.writes.rows import check_keys, insert_rows
from exdbsql.schema import sqlstate
from exdbsql.schema.changes.materialized_views import require_materialized_view
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.ddl.resolution import resolved_ddl
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import ACCESS_EXCLUSIVE_LOCK, EXCLUSIVE_LOCK
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import QUERY_OF, is_temporary_name
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.printing.printer import storage_clause
from exdbsql.schema.model.statements.ddl_statements import CreateView
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.notices import Notice
from exdbsql.schema.syntax.stored_forms import as_stored
from exdbsql.schema.values import date_style


def materialize(session: CommandSession, statement: Materialize) -> tuple[str, int]:
    """Return the command tag and the row count."""
    is_new, tag, count = statement.query is not None, statement.tag, -1
    session.block.check_writable(tag)
    name = session.names.new(statement.name) if is_new else session.names.relation(statement.name)
    if statement.if_not_exists and name in session.permanent_dictionary.relation_names():
        message = f'NOTICE: relation "{statement.name[-1]}" already exists, skipping'
        session.notice(Notice(message, sqlstate.DUPLICATE_TABLE))
        return tag, count

    def change(transaction: Transaction) -> None:
        nonlocal count
        if statement.query is not None:
            _execute(session, transaction, _definition(session, statement, statement.query))
        count = _refresh(session, transaction, name, statement)

    if statement.query is not None:
        _plan(session, statement.query)
    elif (view := session.permanent_dictionary.tables.get(name)) is not None and view.query is not None:
        session.permanent_dictionary.access.require_owner(session.settings.current_user, ObjectKey("table", name))
        session.lock_tables({view.id: EXCLUSIVE_LOCK if statement.concurrently else ACCESS_EXCLUSIVE_LOCK})
        if statement.with_data:
            _query_of(session, view)
    session.perform(change)
    return ("SELECT", count) if is_new and statement.with_data else (tag, -1)


def _plan(session: CommandSession, query: str) -> PlannedStatement:
    planned = session.plan_query(f"SELECT * FROM ({query}) AS materialized_view", will_run=False)
    if any(map(is_temporary_name, (*planned.tables, *read_relations(query)))):
        raise NotSupportedError("materialized views must not use temporary tables or views")
    return planned


def _definition(session: CommandSession, statement: Materialize, query: str) -> str:
    """The DDL for the log, which has stored names and column types."""
    columns = _plan(session, query).statement.columns or ()
    if len(statement.columns) > len(columns):
        raise ProgrammingError("too many column names were specified", sqlstate=sqlstate.SYNTAX_ERROR)
    names = [*statement.columns, *(column.name for column in columns[len(statement.columns) :])]
    parts = ", ".join(
        f"{quote_name(name)} {column_type_sql(session, column)}" for name, column in zip(names, columns, strict=True)
    )
    view = f"CREATE VIEW {'.'.join(map(quote_name, statement.name))} AS {as_stored(query)}"
    (made,) = parse_ddl(resolved_ddl(view, session.names)[0], session.dictionary.all_types)
    style = date_style.current.get()
    # REFRESH reads the constants in its own zone, so they need an offset even in UTC.
    author = Author(session.names, session.database.statements.user_functions)
    bind = partial(with_bound_definitions, made, author)
    made = replace(style, zone=style.zone or UTC).run(bind)
    assert isinstance(made, CreateView)
    name, storage = quote_name(session.names.new(statement.name)), storage_clause(statement.storage)
    return f"CREATE MATERIALIZED VIEW {name} ({parts}){storage} AS {made.view.query}"


def _execute(session: CommandSession, transaction: Transaction, text: str) -> None:
    (statement,) = parse_ddl(text, transaction.dictionary.all_types)
    statement = replace(statement, role=session.settings.current_user)
    check_new_definition(session, transaction.dictionary, statement)
    transaction.execute_ddl(statement)


def _refresh(session: CommandSession, transaction: Transaction, name: str, statement: Materialize) -> int:
    require_materialized_view(transaction.dictionary, name)
    store = transaction.table(name)
    transaction.below.access.require_owner(session.settings.current_user, ObjectKey("table", name))
    check_not_in_use(transaction, [name], "REFRESH MATERIALIZED VIEW")
    transaction.check_tables([name])
    rows = PendingRows(session.engine, store.definition)
    if statement.with_data:
        query = _query_of(session, store.definition) if statement.query is None else _plan(session, statement.query)
        _query_rows(session, transaction, store.definition, query, rows)
    # Concurrent refreshes conflict on the rows that they delete. Without rows they must conflict on the table.
    if rows and not transaction.count(store):
        transaction.emptied |= transaction.committed_tables([store])
    if store.definition.is_populated != statement.with_data:
        _execute(
            session,
            transaction,
            f"ALTER MATERIALIZED VIEW {quote_name(name)} WITH {'' if statement.with_data else 'NO '}DATA",
        )
        store = transaction.table(name)
    if rows.is_spilled:
        spill_table(transaction, store)
    delete_each_row(session.engine, transaction, store)
    for batch, _ in rows.batches():
        check_keys(transaction, store, insert_rows(transaction, store, batch))
    transaction.end_statement()
    return len(rows)


def _query_of(session: CommandSession, view: Table) -> PlannedStatement:
    """Plan the query of a view, which takes its table locks. The policies of its owner apply."""
    plan, known = partial(session.plan_query, f"TABLE {QUERY_OF}.{quote_name(view.name)}"), session.permanent_dictionary
    owner = known.access.acl(ObjectKey("table", view.name)).owner
    return session.settings.run_as(owner, plan, False) if known.policies else plan()


def _query_rows(
    session: CommandSession, transaction: Transaction, view: Table, query: PlannedStatement, pending: PendingRows
) -> None:
    """Collect the rows. The query runs as the view's owner, in a security-restricted operation."""
    access = transaction.below.access
    owner = access.acl(ObjectKey("table", view.name)).owner
    for needed in query.statement.requirements:
        access.require(needed.role or owner, needed.key, needed.privilege, columns=needed.columns)
    positions = column_positions([column.name for column in query.statement.columns or ()], view.column_names)
    columns = list(zip(positions, view.column_types, strict=True))
    found = [column.type for column in query.statement.columns or ()]
    places = [at for at, t in columns if (source := found[at]) and is_padded(source) and not is_padded(t)]
    # A view that has a text column for a type such as regclass stores the name.
    texts = {at for at, t in columns if (t.element or t).is_text}
    printed = [t if at in texts and t and t.names_objects else None for at, t in enumerate(found)]

    def stored(row: Row) -> Row:
        (row,) = unpadded_rows(with_names_of_oids([row], printed) if any(printed) else [row], places)
        return tuple([t.coerce(row[at]) for at, t in columns])

    collect = partial(collect_rows, query, view, pending, convert=stored)
    run = partial(session.run_nested, transaction, query, query.bind(None), collect)
    changing = transaction.changing
    try:
        transaction.changing += (view.name,)
        transaction.given_values.run_as(owner, run, restricted=True)
    finally:
        transaction.changing = changing
