"""Shows and cancels the jobs of a node (:mod:`exdbsql.schema.threads.jobs`), as far as one session may."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime

from exdbsql.engine.builds.builder import BULK_CHANGE
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.jobs import PROCESS_JOBS, Job
from exdbsql.session.session import Session, SessionRegistry

Rows = Iterator[dict[str, object]]


class JobViews:
    """One session's access to the jobs. `cancel_statement` implements ``pg_cancel_backend``."""

    def __init__(self, session: Session, database: SessionRegistry, cancel_statement: Callable[[int], bool]) -> None:
        self._session, self._database, self._cancel_statement = session, database, cancel_statement

    def _running(self) -> list[tuple[Job, Session | None]]:
        owners: dict[object, Session] = {one.coordination: one for one in self._database.sessions()}
        return [(job, owners.get(job.owner)) for job in self._database.engine.jobs.running() + PROCESS_JOBS.running()]

    def rows(self) -> Rows:
        """``exdb_jobs``. A phase can name any table, so it is as private as the text of a statement."""
        access, user = self._database.engine.dictionary.access, self._session.block.given_values.current_user
        for job, owner in self._running():
            readers = ["pg_read_all_stats"] if owner is None else ["pg_read_all_stats", owner.login_name]
            if (progress := job.progress) and access.has_role(user, *readers):
                yield {
                    "id": job.id,
                    "kind": job.kind,
                    "pid": owner and owner.pid,
                    "started_at": datetime.fromtimestamp(job.started_at, UTC),
                    "phase": without_prefixes(progress[0]),
                    "done": progress[1],
                    "total": progress[2] or None,
                    "cancellable": _is_cancellable(job, owner),
                }

    def ddl_progress(self) -> Rows:
        """``exdb_ddl_progress()``: the work on DDL and large commits."""
        for row in self.rows():
            if row["kind"] == BULK_CHANGE:
                yield row | {"rows_done": row["done"], "rows_total": row["total"] or 0}

    def cancel(self, job_id: int) -> bool:
        """``exdb_cancel_job``. Return whether the job was running."""
        for job, owner in self._running():
            if job.id == job_id:
                if not _is_cancellable(job, owner):
                    raise OperationalError(
                        f"job {job_id} cannot be cancelled", sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE
                    )
                if owner is not None:
                    return self._cancel_statement(owner.pid)
                self._session.require_superuser("cancel this job")
                return job.cancel()
        return False


def _is_cancellable(job: Job, owner: Session | None) -> bool:
    """A session's job ends with its statement, which can be cancelled until its commit begins."""
    return job.is_cancellable or (owner is not None and owner.coordination.defining is not None)
