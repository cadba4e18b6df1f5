"""The parts of a session that its routines use."""

from typing import Protocol

from exdbsql.commands.copy.copy_in import CopyingSession
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.pipeline import Pipeline
from exdbsql.session.plans import SessionPlans
from exdbsql.session.table_access import TableAccess
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.transaction_block import TransactionBlock


class RoutineSession(CopyingSession, Protocol):
    """The session that runs a routine."""

    block: TransactionBlock
    consistency: Consistency
    coordination: SessionCoordination
    pipeline: Pipeline
    plans: SessionPlans
    table_access: TableAccess
