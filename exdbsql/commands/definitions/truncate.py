"""Executes TRUNCATE within a transaction.

A large table is replaced by an empty one (:mod:`exdbsql.engine.ddl.truncation`). The rows of any other are deleted
individually. Referencing tables must be listed too, or included by CASCADE.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial

from exdbsql.commands.context import CommandSession
from exdbsql.commands.syntax.control import Truncate
from exdbsql.engine.ddl.truncation import delete_each_row, replace_by_empty, replaceable
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.binder.changes.triggers import firing
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.deferred import check_not_in_use
from exdbsql.engine.txn.writes.statement import Statement, Target
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.isolation.lock_modes import ACCESS_EXCLUSIVE_LOCK
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows, subtree_of
from exdbsql.schema.model.statements.ddl_statements import AlterSequence
from exdbsql.schema.sqlstate import UNDEFINED_TABLE, WRONG_OBJECT_TYPE


def truncate(session: CommandSession, statement: Truncate) -> None:
    """Delete all rows of the tables.

    Raises:
        ProgrammingError: 42P01, there is no such table.
        NotSupportedError: another table refers to one of them, and CASCADE was not said (PostgreSQL's code, too).
        ConflictError: another transaction has altered one of them since the snapshot.
    """
    tables = session.tables
    stores: dict[StoredTable, None] = {}
    for name, only in zip(statement.tables, statement.only, strict=True):
        store = tables.get(name)
        if store is None and name not in session.dictionary.relation_names():
            refuse_system_relation(name, "truncating")
            hint = did_you_mean(name, tables)
            raise ProgrammingError(f'relation "{name}" does not exist', sqlstate=UNDEFINED_TABLE, hint=hint)
        if store is None or store.definition.query is not None:
            raise ProgrammingError(f'"{name}" is not a table', sqlstate=WRONG_OBJECT_TYPE)
        if only and store.definition.partition_key is not None:
            raise ProgrammingError("cannot truncate only a partitioned table", sqlstate=WRONG_OBJECT_TYPE)
        stores |= dict.fromkeys(tables[one.name] for one in subtree_of(session.dictionary, store.definition))
    partitions = {store.name for store in stores}.difference(statement.tables)
    _add_referring(stores, session, cascade=statement.cascade)
    for store in stores:
        if store.name not in partitions:
            session.require_privilege(store.definition, "TRUNCATE")
    is_replicated = any(store.kind is TableKind.REPLICATED for store in stores)
    if is_replicated and session.coordination.waits:
        session.database.require_quorum()
    locked = [store.definition.id for store in stores]
    if statement.restart:
        locked += [one.id for store in stores for one in session.dictionary.sequences_of(store.name)]
    session.lock_tables(dict.fromkeys(locked, ACCESS_EXCLUSIVE_LOCK))
    session.perform(partial(_empty, session, statement, [store.name for store in stores]), replicated=is_replicated)


def _empty(session: CommandSession, statement: Truncate, names: list[str], transaction: Transaction) -> None:
    check_not_in_use(transaction, names, "TRUNCATE")
    stores = [transaction.table(name) for name in names]
    transaction.check_tables(names)
    if not session.block.autocommitting:  # alone, it may as well precede a concurrent insert
        transaction.emptied |= transaction.committed_tables(stores)

    def delete_rows() -> None:
        with _statement_triggers(transaction, [store.definition for store in stores]):
            _remove_rows(session, transaction, [transaction.table(name) for name in names])
            if statement.restart:
                _restart(transaction, set(names), session.settings.current_user)
        transaction.end_statement()

    session.coordination.run_ddl(transaction, delete_rows, "TRUNCATE")


def _remove_rows(session: CommandSession, transaction: Transaction, stores: list[StoredTable]) -> None:
    replaced = replaceable(session.engine, transaction, stores)
    for store in stores:
        if store not in replaced:
            delete_each_row(session.engine, transaction, store)
    if replaced:
        replace_by_empty(session.engine, transaction, replaced, session.settings.current_user)
        session.block.definitions_changed()  # An AFTER trigger must see the new tables.


def _add_referring(stores: dict[StoredTable, None], session: CommandSession, *, cascade: bool) -> None:
    waiting = list(stores)
    while waiting:
        parent = waiting.pop()
        for table, _ in keys_to_rows(session.dictionary, parent.name):
            child = session.tables[table.name]
            if child in stores:
                continue
            if not cascade:
                raise NotSupportedError(
                    "cannot truncate a table referenced in a foreign key constraint",
                    hint=f'Truncate table "{child.name}" at the same time, or use TRUNCATE ... CASCADE.',
                )
            stores[child] = None
            waiting.append(child)


def _restart(transaction: Transaction, names: set[str], user: str) -> None:
    dictionary = transaction.dictionary
    for sequence in sorted((one for name in names for one in dictionary.sequences_of(name)), key=lambda one: one.name):
        transaction.execute_ddl(AlterSequence(sequence.name, SequenceOptions(restart=True), role=user))


@contextmanager
def _statement_triggers(txn: Transaction, tables: Sequence[Table]) -> Iterator[None]:
    """Fire the statement triggers before and after the block. TRUNCATE has no plan that would."""
    found = (firing(txn.dictionary, table, ("TRUNCATE",), ()) for table in tables)
    targets = [Target(compile_triggers(one.own, txn.definitions), ("TRUNCATE",)) for one in found if one is not None]
    with Statement(txn, {}, tuple(table.name for table in tables)) as statement:
        for target in targets:
            statement.begin(target)
        yield
        for target in targets:
            statement.end(target)
        statement.finish()
