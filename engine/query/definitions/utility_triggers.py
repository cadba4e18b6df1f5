"""Fires triggers for TRUNCATE and COPY, which have no plan of their own."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from exdbsql.engine.query.binder.changes.triggers import firing
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.triggers.statement import Target, TriggeredStatement
from exdbsql.schema.model.table import Table
from exdbsql.schema.model.triggers import Event


@contextmanager
def statement_triggers(txn: Transaction, tables: Sequence[Table], event: Event) -> Iterator[TriggeredStatement | None]:
    """Fire the statement triggers of an event before and after the block. It gets None if the tables have no triggers."""
    found = (firing(txn.dictionary, table, (event,), ()) for table in tables)
    targets = [Target(compile_triggers(one.own, txn.definitions), None, (event,)) for one in found if one is not None]
    if not targets:
        yield None
        return
    with TriggeredStatement(txn, {}, tuple(table.name for table in tables)) as statement:
        for target in targets:
            statement.begin(target)
        yield statement
        for target in targets:
            statement.end(target)
        statement.finish()
