"""The tests of the driver psycopg2. Some of them connect to other addresses than the server's."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import psycopg
from psycopg.conninfo import conninfo_to_dict

from .suite import PLUGINS, Suite

VERSION = "2.9.13"
DATABASE = "psycopg2_test"


def run(source: Path, environment: dict[str, str], tests: Sequence[str]) -> None:
    dsn = environment["CONFORMANCE_DSN"]
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {DATABASE}")
    with psycopg.connect(dsn, dbname=DATABASE) as connection:
        connection.execute("CREATE EXTENSION hstore")
    settings = {f"PSYCOPG2_TESTDB_{key.upper()}": conninfo_to_dict(dsn)[key] for key in ("host", "port", "user")}
    settings |= {"PSYCOPG2_TESTDB": DATABASE, "PYTHONPATH": os.pathsep.join(map(str, (source / "site", PLUGINS)))}
    log = Path(environment["CONFORMANCE_RESULTS"]).with_suffix(".log")
    print(f"  {log}", flush=True)
    with log.open("wb") as output:
        subprocess.run(
            [
                *(sys.executable, "-m", "pytest", "tests", "-c", "pyproject.toml", "-p", "outcomes_plugin"),
                # The function `test_suite` of each module only lists its tests.
                *("-k", "not test_suite", "--timeout=120", "--tb=no"),
                *(f"--only={test}" for test in tests),
            ],
            cwd=source,
            env=environment | settings,
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        )


SUITE = Suite("psycopg2", VERSION, (f"psycopg2-binary=={VERSION}",), run, needs_namespace=True)
