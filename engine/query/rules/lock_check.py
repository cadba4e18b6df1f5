"""Verifies that a rewrite of a plan keeps its locking clauses. A lost clause would change no result, and lock nothing."""

from exdbsql.engine.query.ir.plan import Limit, Plan, walk
from exdbsql.schema.errors import InternalError


def keeping_locks(before: Plan, after: Plan) -> Plan:
    """Return `after`, or raise XX000 if it lacks a lock of `before`. Two clauses can be equal, so identity decides."""
    if after is not before and (wanted := _locks(before)):
        for lost in wanted.keys() - _locks(after).keys():
            raise InternalError(f'the planner lost a locking clause of table "{wanted[lost]}"')
    return after


def _locks(plan: Plan) -> dict[int, str]:
    return {id(lock): lock.table for node in walk(plan) if type(node) is Limit for lock in node.locks}
