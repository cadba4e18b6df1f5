"""SQLAlchemy's dialect compliance suite, run with psycopg and with the native dialect."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode

import psycopg
from psycopg.conninfo import conninfo_to_dict

import exdbsql

from .suite import PLUGINS, Suite

DRIVERS = ("psycopg", "embedded", "remote", "embedded-async", "remote-async")


def create_database(dsn: str, driver: str) -> str:
    """Return the URL of a new database, because the reflection tests expect no other tables.

    For an embedded driver, `dsn` is a directory.
    """
    scheme = "postgresql+exdbsql" + ("_async" if driver.endswith("async") else "")
    if driver.startswith("embedded"):
        url, connection = f"{scheme}:///{dsn}", exdbsql.connect(dsn)
    else:
        with psycopg.connect(dsn, autocommit=True) as connection:
            connection.execute("CREATE DATABASE test_sqlalchemy")
        options = conninfo_to_dict(dsn)
        options.pop("dbname", None)
        url = f"{'postgresql+psycopg' if driver == 'psycopg' else scheme}:///test_sqlalchemy?{urlencode(options)}"
        connection = psycopg.connect(dsn, dbname="test_sqlalchemy")
    with connection:
        connection.execute("CREATE SCHEMA test_schema")
        connection.execute("CREATE SCHEMA test_schema_2")
    return url


def run(source: Path, environment: dict[str, str], tests: Sequence[str]) -> None:
    url = create_database(environment["CONFORMANCE_DSN"], environment["CONFORMANCE_DRIVER"])
    path = os.pathsep.join(map(str, (source / "lib", Path(exdbsql.__file__).parents[1], PLUGINS)))
    log = Path(environment["CONFORMANCE_RESULTS"]).with_suffix(".log")
    print(f"  {log}", flush=True)
    with log.open("wb") as output:
        subprocess.run(
            [
                *(sys.executable, "-m", "pytest", "test/dialect/test_suite.py"),
                *("-p", "sqlalchemy_plugin", "-p", "outcomes_plugin"),
                *("--maxfail=0", "--timeout=120", "--tb=no", "-p", "no:logging"),
                f"--dburi={url}",
                *(f"--only={test}" for test in tests),
            ],
            cwd=source,
            env=environment | {"PYTHONPATH": path},
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        )


SUITE = Suite("sqlalchemy", "2.1.10", (), run, DRIVERS)
