"""Run outside test suites on PostgreSQL and on exdbsql, and compare them per test. See docs/reference/conformance.md.

The command fails after an internal error (XX000), or if less than 98 percent of the tests of Django, SQLAlchemy or
psycopg2 pass. It also fails if a named isolation spec differs, or if regress_explained.txt lacks a different result.
That list identifies a statement by its file and a digest, which the command prints.

The folder keeps the logs, each suite's failures by cause (.md), and its outcomes (.jsonl). isolation/ has both outputs
of each spec and their diff. regress.jsonl has both answers to each statement that is not the same.

psycopg2 runs in a network namespace, and needs ip and pg_config. For the specs, `pg_config --pkglibdir` must lead to
isolationtester. regress uses the server in EXDBSQL_POSTGRESQL if that is set, as a superuser.
"""

import argparse
import os
import signal
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.applications import namespace

from . import django_suite, isolation_suite, psycopg2_suite, regress_suite, report, servers, sqlalchemy_suite
from .suite import Suite, read_outcomes

SUITES = {suite.package: suite for suite in (django_suite.SUITE, sqlalchemy_suite.SUITE, psycopg2_suite.SUITE)}
POSTGRESQL_SUITES = {suite.NAME: suite.check for suite in (isolation_suite, regress_suite)}


def check_in_namespace(suite: Suite, options: argparse.Namespace) -> bool:
    """Repeat this command for one suite, in a new network namespace."""
    # In the namespace of another user, the server could not switch to an unprivileged account.
    if os.geteuid() or not namespace.available():
        print(f"{suite.package}: SKIPPED. It needs root, and a network namespace from unshare.")
        return options.suite is None
    arguments = sys.argv[1:] if options.suite else [suite.package, *sys.argv[1:]]
    return subprocess.call(namespace.isolated(sys.executable, "-m", __package__, *arguments, "--in-namespace")) == 0


def check(suite: Suite, options: argparse.Namespace) -> bool:
    drivers = [driver for driver in suite.drivers if driver in (options.driver or suite.drivers)]
    if not drivers:
        sys.exit(f"{suite.package} runs only with {', '.join(suite.drivers)}")
    folder = options.folder.resolve()
    source = suite.install(folder)
    if options.in_namespace:
        namespace.start_loopback()
    elif suite.needs_namespace:
        return check_in_namespace(suite, options)
    reference = folder / f"{suite.package}-postgresql.jsonl"

    def run(server, driver, results, tests):
        print(results.stem, flush=True)
        if not options.failed:
            results.unlink(missing_ok=True)
        with server as dsn:
            settings = {"CONFORMANCE_DSN": dsn, "CONFORMANCE_DRIVER": driver, "CONFORMANCE_RESULTS": str(results)}
            suite.run(source, os.environ | settings, tests)

    def outcomes(actual):
        compared = report.compare(read_outcomes(reference), read_outcomes(actual))
        return {test: outcome for test, outcome in compared.items() if test.startswith(tuple(options.tests) or "")}

    if not options.failed:
        run(servers.postgresql(), "psycopg", reference, options.tests)
    passed = True
    for driver in drivers:
        actual = folder / f"{suite.package}-{driver}.jsonl"
        tests = report.failures(outcomes(actual)) if options.failed else options.tests
        if tests or not options.failed:
            server = (
                TemporaryDirectory() if driver.startswith("embedded") else servers.exdbsql(options.nodes, options.port)
            )
            run(server, driver, actual, tests)
        text = report.render(outcomes(actual))
        actual.with_suffix(".md").write_text(text + "\n", encoding="utf-8")
        print(text)
        passed &= report.meets_target(outcomes(actual))
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.conformance", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("suite", nargs="?", choices=[*SUITES, *POSTGRESQL_SUITES], help="default: all suites")
    parser.add_argument("tests", nargs="*", help="modules, classes, tests, specs or files of the suite")
    parser.add_argument("--failed", action="store_true", help="repeat the failures of the last run, on exdbsql only")
    parser.add_argument("--driver", action="append", choices=sqlalchemy_suite.DRIVERS, help="default: all of the suite")
    parser.add_argument("--nodes", type=int, default=1, help="size of the exdbsql cluster")
    parser.add_argument("--port", type=int, help="first of the cluster's ports, two per node; default: free ones")
    parser.add_argument("--folder", type=Path, default=Path("build/conformance"), help="for sources and results")
    specs = os.environ.get("EXDBSQL_ISOLATION_SPECS") or None
    parser.add_argument("--specs", type=Path, default=specs, help="folder of PostgreSQL's isolation specs")
    parser.add_argument("--timeout", type=float, default=120, help="seconds for each isolation spec")
    regress = os.environ.get("EXDBSQL_REGRESS_SQL") or None
    parser.add_argument("--regress", type=Path, default=regress, help="folder of PostgreSQL's regression SQL")
    running = os.environ.get("EXDBSQL_POSTGRESQL") or None
    parser.add_argument("--postgresql", default=running, help="connection string of a running server, for regress")
    parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The servers must stop too.
    results = [check(suite, options) for name, suite in SUITES.items() if options.suite in (None, name)]
    results += [run(options) for name, run in POSTGRESQL_SUITES.items() if options.suite in (None, name)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
