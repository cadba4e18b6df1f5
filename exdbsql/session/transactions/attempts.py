"""The loop that runs work again after a conflict. A lock wait under READ COMMITTED never leads here.

The work is an autocommit statement, or a transaction with only DDL. The client has seen no result that a new attempt
could contradict.
"""

import itertools
from collections.abc import Callable

from exdbsql.schema.errors import ConflictError
from exdbsql.session.locking.locks import SessionLocks


def retry[T](locks: SessionLocks, conflict: ConflictError, again: Callable[[ConflictError, int], T]) -> T:
    """Call ``again(conflict, number of conflicts)`` until it succeeds. It raises that conflict to give up."""
    for attempt in itertools.count(1):
        if not locks.retries(conflict, attempt):
            break
        locks.undo_effects()
        try:
            return again(conflict, attempt)
        except ConflictError as later:
            if later is conflict:
                raise
            conflict = later
    raise conflict
