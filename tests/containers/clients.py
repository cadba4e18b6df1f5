"""The clients of the tests."""

import json
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psycopg

from tests.containers import guide


def query(target: str, statement: str, timeout_s: int = 20) -> list[tuple]:
    with psycopg.connect(target, autocommit=True, connect_timeout=timeout_s) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else []


@contextmanager
def no_failed_request(target: str):
    """Run the application during the block. Every request must succeed, and have left its row exactly once."""
    counts = "SELECT text, count(*) FROM greetings WHERE id > {} GROUP BY text"
    ((last,),) = query(target, "SELECT max(id) FROM greetings")
    settings = guide.client_settings("Django"), guide.client_settings("psycopg's pool")
    command = [sys.executable, "-P", Path(__file__).with_name("application.py"), target, *settings]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as application:
        assert application.stdout.readline() == "started\n"
        try:
            yield
        finally:
            report = json.loads(application.communicate(timeout=100)[0])
            print(report)
    assert report["failures"] == [], "requests have failed"
    assert len(report["done"]) == 3
    assert dict(query(target, counts.format(last))) == report["done"]
