"""Tests the rows of materialized views against the constraints that ALTER DOMAIN adds or validates.

The engine tests only tables, because a materialized view takes any row of its query.
"""

from exdbsql.engine.query.binder.scalars.field_domains import value_test
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.statements.ddl_statements import AlterDomain, DdlStatement
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.threads.preemption import yielding


def validate_materialized_views(transaction: Transaction, statement: DdlStatement) -> None:
    """Raise 23514 or 23502. The statement has been executed."""
    if not isinstance(statement, AlterDomain):
        return
    old, new, dictionary = statement.old, statement.new, transaction.dictionary
    known = {one.expression for one in old.checks if one.is_valid}
    checks = tuple(one for one in new.checks if one.is_valid and one.expression not in known)
    added = replace(new, checks=checks, not_null=new.not_null and not old.not_null)
    if not (added.checks or added.not_null):
        return
    for view in (one for one in dictionary.tables.values() if one.query is not None):
        for at, column in enumerate(view.columns):
            if column.domain and any(one.name == new.name for one in column.domain.chain):
                test = value_test(dictionary, column.type, added)[0]
                assert test is not None
                for row in yielding(transaction.scan_in_batches(transaction.table(view.name))):
                    test(row[at], transaction)
