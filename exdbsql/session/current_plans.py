"""Plans for a session that postpones its wait for the newest definitions (:mod:`.transactions.consistency`)."""

from collections.abc import Callable
from typing import Any

from exdbsql.commands.planning.statement_cache import DdlText, PlannedStatement
from exdbsql.commands.statement import Control
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.schema.errors import Error
from exdbsql.session.plans import SessionPlans


class CurrentPlans(SessionPlans):
    """Looks a text up again after `Consistency.after_planning` has caught up. A plan is checked when it runs."""

    after_planning: Callable[[str, object, Catalog], bool]

    def _look_up_authorized(self, sql: str, parameters: Any) -> PlannedStatement | Control | DdlText:
        try:
            found = super()._look_up_authorized(sql, parameters)
        except Error:
            self._guard.running.shield()
            if not self.after_planning(sql, None, self.catalog):
                raise
        else:
            if isinstance(found, PlannedStatement) or not self.after_planning(sql, found, self.catalog):
                return found
        return super()._look_up_authorized(sql, parameters)
