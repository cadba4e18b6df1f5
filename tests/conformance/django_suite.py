"""The ORM part of Django's tests, run with its stock PostgreSQL backend."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from .suite import Suite

MODULES = (
    *("basic", "queries", "lookup", "expressions", "aggregation", "annotations", "model_fields"),
    *("transactions", "select_for_update", "schema", "migrations", "postgres_tests"),
)


def run(source: Path, environment: dict[str, str], tests: Sequence[str]) -> None:
    """Run each module in its own process. Django creates and flushes the tables of all modules of a process."""
    path = os.pathsep.join(map(str, (source, source / "site", Path(__file__).parent / "django_site")))
    modules: dict[str, list[str]] = {}
    for label in tests or MODULES:
        modules.setdefault(label.partition(".")[0], []).append(label)
    for module, labels in modules.items():
        log = Path(environment["CONFORMANCE_RESULTS"]).with_suffix(f".{module}.log")
        print(f"  {module}: {log}", flush=True)
        with log.open("wb") as output:
            subprocess.run(
                [
                    sys.executable,
                    "runtests.py",
                    "--settings=conformance_settings",
                    "--noinput",
                    "--parallel=1",
                    *labels,
                ],
                cwd=source / "tests",
                env=environment | {"PYTHONPATH": path},
                stdout=output,
                stderr=subprocess.STDOUT,
                check=False,
            )


SUITE = Suite("django", "5.2.20", ("asgiref", "sqlparse"), run)
