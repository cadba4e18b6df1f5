"""A background task that fails resumes, and shows in the status of its database."""

from dataclasses import asdict

import advisory_failures

from exdbsql import Dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.system.transaction_ids import current_ids
from exdbsql.metrics.prometheus import exposition
from exdbsql.monitoring.status import database_status
from exdbsql.shell.render.status import status_lines
from waiting import eventually


def test_a_failed_task_is_reported_and_resumes():
    with (
        Database("one", Engine(Dictionary())) as database,
        Database("two", Engine(Dictionary())) as other,
        database.connect() as con,
    ):
        keeper = database.system_keeper

        def fail_once():
            del keeper.abort_abandoned
            raise ValueError("a defect")

        con.execute("CREATE ROLE guest")
        con.commit()
        keeper.abort_abandoned = fail_once
        keeper.live.discard((abandoned := keeper.assign()).token)
        eventually(lambda: abandoned.id not in {one.id for one in current_ids(database.engine).running.values()})
        status = database_status(database)
        assert "system-tables, failure 1: ValueError: a defect" in " ".join(status_lines(asdict(status)))
        assert b'exdbsql_task_failures_total{task="system-tables"} 1' in exposition(status)
        assert [task.last_error for task in database_status(database, "guest").failed_tasks] == [None]
        assert database_status(other).failed_tasks == ()
    assert "a defect" in advisory_failures.take()
