"""Changes rows without SQL, through the steps that generated code calls."""

from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.triggers.relations import NO_TRIGGERS
from exdbsql.engine.txn.writes.statement import Statement


class OpenStatement:
    def __init__(self, txn):
        self.txn, self.start, self.statement = txn, txn.savepoint(), Statement(txn)

    def insert(self, store, row):
        return next(iter(self.insert_many(store, [row])))

    def insert_many(self, store, rows):
        return self.statement.insert(NO_TRIGGERS["INSERT"], store, rows)

    def update(self, store, key, row):
        self.update_many(store, {key: row})

    def update_many(self, store, rows):
        self.statement.change(
            NO_TRIGGERS["UPDATE"], store, rows, {key: Reads.get(self.txn, store, key) for key in rows}
        )

    def delete(self, store, key):
        self.statement.change(NO_TRIGGERS["DELETE"], store, {key: None}, {key: Reads.get(self.txn, store, key)})

    def end_statement(self):
        """Run the checks. An error undoes the statement."""
        try:
            self.statement.finish()
            self.txn.end_statement()
        except BaseException:
            self.abort_statement()
            raise
        del self.txn.open_statement

    def abort_statement(self):
        self.txn.rollback_to(self.start)
        del self.txn.open_statement


def writing(txn):
    """The transaction's statement, which lasts until its `end_statement`."""
    if not hasattr(txn, "open_statement"):
        txn.open_statement = OpenStatement(txn)
    return txn.open_statement
