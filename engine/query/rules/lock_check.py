"""Verifies that a rewrite of a plan keeps its locking clauses. A lost clause would change no result, and lock nothing."""

from exdbsql.engine.query.ir.plan import Limit, walk
from exdbsql.engine.query.ir.statements import as_tuple
from exdbsql.engine.query.rules.common import Part
from exdbsql.schema.errors import InternalError


def keeping_locks(before: Part, after: Part) -> Part:
    """Return `after`, or raise XX000 if it lacks a lock of `before`. Two clauses can be equal, so identity decides."""
    if after is not before and (wanted := _locks(before)):
        for lost in wanted.keys() - _locks(after).keys():
            raise InternalError(f'the planner lost a locking clause of table "{wanted[lost]}"')
    return after


def _locks(plan: object) -> dict[int, str]:
    return {id(lock): lock.table for node in walk(as_tuple(plan)) if type(node) is Limit for lock in node.locks}
