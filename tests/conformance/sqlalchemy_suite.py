"""SQLAlchemy's dialect compliance suite, run with its stock PostgreSQL dialect and psycopg."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlencode

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from .suite import Suite


def run(source: Path, environment: dict[str, str], tests: Sequence[str]) -> None:
    """Run in a new database, because the reflection tests expect no other tables."""
    with psycopg.connect(environment["CONFORMANCE_DSN"], autocommit=True) as connection:
        connection.execute("CREATE DATABASE test_sqlalchemy")
    dsn = make_conninfo(environment["CONFORMANCE_DSN"], dbname="test_sqlalchemy")
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute("CREATE SCHEMA test_schema")
        connection.execute("CREATE SCHEMA test_schema_2")
    path = os.pathsep.join(map(str, (source / "lib", Path(__file__).parent / "sqlalchemy_site")))
    log = Path(environment["CONFORMANCE_RESULTS"]).with_suffix(".log")
    print(f"  {log}", flush=True)
    with log.open("wb") as output:
        subprocess.run(
            [
                *(sys.executable, "-m", "pytest", "test/dialect/test_suite.py", "-p", "conformance_plugin"),
                *("--maxfail=0", "--timeout=120", "--tb=no", "-p", "no:logging"),
                f"--dburi=postgresql+psycopg://?{urlencode(conninfo_to_dict(dsn))}",
                *(f"--only={test}" for test in tests),
            ],
            cwd=source,
            env=environment | {"PYTHONPATH": path},
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        )


SUITE = Suite("sqlalchemy", "2.1.10", (), run)
