"""The job runner, and the migration at each start."""

import time

import psycopg
from app import app  # noqa: F401  It sets up Django.
from django.core.management import call_command
from django.db import OperationalError, connection, transaction
from orders.models import Invoice, Job


def migrate():
    try:
        connection.cursor().execute("SELECT pg_advisory_lock(1)")
        call_command("migrate")
    finally:
        connection.close()


@transaction.atomic
def run_job():
    if job := Job.objects.select_for_update(skip_locked=True).first():
        Invoice.objects.create(order_id=job.order_id)
        job.delete()
    return job is not None


if __name__ == "__main__":
    while True:
        try:
            migrate()
            connection.cursor().execute("LISTEN jobs")
            while True:
                while run_job():
                    pass
                list(connection.connection.notifies(timeout=5, stop_after=1))
        except (OperationalError, psycopg.OperationalError) as error:
            print("connecting again after:", error, flush=True)
            connection.close()
            time.sleep(0.5)
