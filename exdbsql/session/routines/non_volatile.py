"""The queries of STABLE and IMMUTABLE routines, which must not see the writes of the calling statement."""

from copy import copy
from typing import Any

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.session.routines.statements import NestedPlan


class NonVolatilePlan(NestedPlan):
    """A query with a second plan, for tables that the calling statement has changed."""

    _at_start: NestedPlan | None = None

    def _is_unchanged(self, txn: Transaction) -> bool:
        start = txn.statement_start
        return start is None or (start.snapshot == txn.snapshot and not start.has_written(self.plan().tables))

    def revalidate(self) -> bool:
        """As `NestedPlan.revalidate`."""
        self._at_start = None
        return NestedPlan.revalidate(self)

    def open(self, txn: Transaction, values: tuple[Any, ...], *, fetches_now: bool) -> OpenQuery | None:
        """As `NestedPlan.open`."""
        return NestedPlan.open(self, txn, values, fetches_now=fetches_now) if self._is_unchanged(txn) else None

    def run(self, txn: Transaction, values: tuple[Any, ...], spools: bool = False) -> list[Row] | int:
        """As `NestedPlan.run`."""
        if self._is_unchanged(txn):
            return NestedPlan.run(self, txn, values, spools)
        if self._at_start is None:
            variables = copy(self._variables)
            variables.reads_statement_start = True
            self._at_start = NestedPlan(self._session, self._stack, self.sql, variables, True, self._results)
        self._at_start.plan()
        given = dict(zip(self.uses, values, strict=False))
        if not given.keys() >= set(self._at_start.uses):
            return NestedPlan.run(self, txn, values)  # It reports that DDL has changed the variables.
        return self._at_start.run(txn, tuple([given[variable] for variable in self._at_start.uses]), spools)
