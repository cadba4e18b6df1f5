"""CREATE TABLE AS: creates a table and inserts the result of a query in one transaction.

As in PostgreSQL, the table has no constraints but those of its domains. The query runs only on this node. Other nodes
receive a CREATE TABLE statement and the rows.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any

from exdbsql.commands.configuration.table_defaults import with_table_defaults
from exdbsql.commands.context import CommandSession
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.commands.syntax.control import CreateTableAs
from exdbsql.engine.mvcc.base.row_sizes import rows_size_function
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.binder.scalars.field_domains import value_test
from exdbsql.engine.query.codegen.function import in_numeric_context
from exdbsql.engine.query.functions.output_forms import has_output_form
from exdbsql.engine.query.prepared import ResultColumn
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.large.pending_rows import PendingRows, sized_batches
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.rows import insert_rows
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import IntegrityError, ProgrammingError, invalid_table
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import schema_of
from exdbsql.schema.model.objects.domains import as_table
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.statements.ddl_statements import CreateTable
from exdbsql.schema.sqlstate import SYNTAX_ERROR
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.collations import collate_sql
from exdbsql.schema.types.pseudo_types import is_pseudo
from exdbsql.schema.types.type_names import stored_type_sql


def create_table_as(session: CommandSession, transaction: Transaction, statement: CreateTableAs) -> int:
    """Make the table and fill it; how many rows it has. The caller undoes a failure.

    Raises:
        ProgrammingError: the relation exists (42P07), two columns have one name (42701), too many names (42601).
        Error: what the query raises.
    """
    query, values = _bound_query(session, statement)
    columns = query.shape.columns or ()
    if len(statement.columns) > len(columns):
        raise ProgrammingError("too many column names were specified", sqlstate=SYNTAX_ERROR)
    names = [*statement.columns, *[column.name for column in columns[len(statement.columns) :]]]
    for name, column in zip(names, columns, strict=True):
        if column.sql_type is not None and is_pseudo(column.sql_type):
            raise invalid_table(f'column "{name}" has pseudo-type record')
    if statement.on_commit is None:
        schema = require_schema(transaction.below, schema_of(statement.name))
        transaction.below.access.require(session.settings.current_user, schema, "CREATE")
    types = [column_type_sql(session, one) for one in query.statement.columns or ()]
    parts = [f"{quote_name(name)} {text}" for name, text in zip(names, types, strict=True)]
    kind, ending = f"{statement.kind} " if statement.kind else "", ""
    if statement.on_commit is not None:
        kind, ending = "TEMPORARY ", f" ON COMMIT {statement.on_commit.value}"
    text = f"CREATE {kind}TABLE {quote_name(statement.name)} ({', '.join(parts)}) {statement.with_clause}{ending}"
    (made,) = parse_ddl(text, transaction.dictionary.all_types)
    assert isinstance(made, CreateTable)
    made = with_table_defaults(made, session.settings)
    pending = PendingRows(session.engine, made.table)
    if statement.with_data:
        collect = partial(collect_rows, query, made.table, pending)
        session.run_nested(transaction, query, values, collect)
        for at, new in enumerate(made.table.columns):
            _require_domain(transaction, new, pending, at)
    transaction.execute_ddl(replace(made, role=session.settings.current_user))
    if pending:
        store = transaction.table(statement.name)
        if pending.is_spilled:
            spill_table(transaction, store)
        for rows, _ in pending.batches():
            insert_rows(transaction, store, rows)
        transaction.end_statement()
    return len(pending)


def column_for(session: CommandSession, column: ResultColumn) -> Column:
    """A new column for one of a query, with its domain and collation."""
    stored = column.type
    domain, collation = column.domain, column.collation if (stored.element or stored).is_text else None
    named = domain and (domain.element or domain)
    if domain and named and session.dictionary.types.get(named.name) == named and domain.base.name == stored.name:
        return Column(column.name, domain.base, domain=domain, collation=collation)
    return Column(column.name, stored, collation=collation)


def column_type_sql(session: CommandSession, column: ResultColumn) -> str:
    """The type and the COLLATE clause of `column_for`."""
    made = column_for(session, column)
    return stored_type_sql(made.domain or made.type) + collate_sql(made.collation)


def _require_domain(transaction: Transaction, column: Column, rows: PendingRows, at: int) -> None:
    """Refuse a row that violates the domain of a column. An outer join or a NOT VALID constraint can cause that.

    An UPDATE of other columns may check the domain too, so such a row could not be changed.
    """
    if column.domain is None:
        return
    test = value_test(transaction.dictionary, column.type, column.domain)[0]
    assert test is not None
    values: Iterable[Any] = (row[at] for row in yielding(rows.rows()))
    if all(check.is_valid for check in as_table(column.domain).checks) and not column.type.is_array:
        values = islice((one for one in values if one is None), 1)
    try:
        for value in values:
            test(value, transaction)
    except IntegrityError as error:
        error.hint = f'Cast column "{column.name}" to {column.type} in the query.'
        raise


def _add_rows(pending: PendingRows, table: Table, rows: Iterable[Row]) -> None:
    for batch, size in sized_batches(rows, rows_size_function(table)):
        pending.add(batch, size)


def collect_rows(
    query: PlannedStatement,
    table: Table,
    pending: PendingRows,
    transaction: Transaction,
    values: Any,
    convert: Callable[[Row], Row] | None = None,
) -> None:
    """Add the result of a query to the pending rows of a table. The query streams if they may spill."""
    may_stream = transaction._database.placement.allows_disk(table) and not query.writes
    rounds = any(has_output_form(column.type) for column in query.statement.columns or ())  # A stream prints them.
    run = (query.statement.spooling if rounds else query.statement.stream).get() if may_stream else None
    rows = None if run is None else run(transaction, values)
    rows = query.statement.spool(transaction, values) if rows is None else rows
    in_numeric_context(_add_rows, pending, table, rows if convert is None else map(convert, rows))


def _bound_query(session: CommandSession, statement: CreateTableAs) -> tuple[PlannedStatement, tuple[Any, ...]]:
    """The plan for the types of the parameters, and its values."""
    query = statement.planned or session.plan(statement.query, statement.parameters, will_run=statement.with_data)
    try:
        return query, query.bind(statement.parameters)
    except NeedsTypedPlan:
        query = query.typed_for(statement.parameters)
    return query, query.bind(statement.parameters)
