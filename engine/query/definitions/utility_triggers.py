"""Fires triggers for TRUNCATE, which has no plan."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from exdbsql.engine.query.binder.changes.triggers import firing
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.engine.txn.writes.statement import Statement, Target
from exdbsql.schema.model.table import Table
from exdbsql.schema.model.triggers import Event


@contextmanager
def statement_triggers(txn: Transaction, tables: Sequence[Table], event: Event) -> Iterator[None]:
    """Fire the statement triggers of an event before and after the block."""
    found = (firing(txn.dictionary, table, (event,), ()) for table in tables)
    targets = [Target(compile_triggers(one.own, txn.definitions), (event,)) for one in found if one is not None]
    with Statement(txn, {}, tuple(table.name for table in tables)) as statement:
        for target in targets:
            statement.begin(target)
        yield
        for target in targets:
            statement.end(target)
        statement.finish()
