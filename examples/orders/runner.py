"""Writes an invoice for each job. Any number of runners may work at once, on any machines."""

import logging
import signal
import threading
import time

import sqlalchemy as sa
from database import Invoice, Job, Session, engine, migrate

import exdbsql

POLL_S = 1
"""No notification announces a job that a failed runner has released, or a signal."""

stopping = threading.Event()


def run_job() -> bool:
    """Return False if no job is free. The invoice and the job's removal are one commit, so no job is done twice."""
    with Session.begin() as session:
        if job := session.scalar(sa.select(Job).order_by(Job.id).limit(1).with_for_update(skip_locked=True)):
            session.add(Invoice(order_id=job.order_id))
            session.delete(job)
        return job is not None


def listen() -> None:
    pooled = engine.raw_connection()
    listener = pooled.driver_connection
    pooled.detach()  # A connection that listens must not return to the pool.
    with listener:
        listener.execute("LISTEN jobs")
        listener.commit()
        while not stopping.is_set():
            if not run_job():
                list(listener.notifies(timeout=POLL_S, stop_after=1))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())  # The exit then closes the database in order.
    while not stopping.is_set():
        try:
            migrate()
            listen()
        except (exdbsql.OperationalError, sa.exc.OperationalError) as error:
            logging.getLogger("runner").warning("connecting again after: %s", error)
            time.sleep(0.5)
