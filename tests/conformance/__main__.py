"""Run outside test suites on PostgreSQL and on exdbsql, and compare them per test. See docs/conformance.md."""

import argparse
import os
import signal
import sys
from pathlib import Path

from . import django_suite, report, servers, sqlalchemy_suite
from .suite import Suite, read_outcomes

SUITES = {suite.package: suite for suite in (django_suite.SUITE, sqlalchemy_suite.SUITE)}


def check(suite: Suite, options: argparse.Namespace) -> bool:
    folder = options.folder.resolve()
    source = suite.install(folder)
    reference, actual = (folder / f"{suite.package}-{server}.jsonl" for server in ("postgresql", "exdbsql"))

    def run(server, results, tests):
        print(results.stem, flush=True)
        with server as dsn:
            suite.run(source, os.environ | {"CONFORMANCE_DSN": dsn, "CONFORMANCE_RESULTS": str(results)}, tests)

    def outcomes():
        compared = report.compare(read_outcomes(reference), read_outcomes(actual))
        return {test: outcome for test, outcome in compared.items() if test.startswith(tuple(options.tests) or "")}

    if not options.failed:
        reference.unlink(missing_ok=True)
        actual.unlink(missing_ok=True)
        run(servers.postgresql(), reference, options.tests)
        run(servers.exdbsql(options.nodes), actual, options.tests)
    elif failed := report.failures(outcomes()):
        run(servers.exdbsql(options.nodes), actual, failed)
    text = report.render(outcomes())
    (folder / f"{suite.package}.md").write_text(text + "\n", encoding="utf-8")
    print(text)
    return report.meets_target(outcomes())


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.conformance", description=__doc__)
    parser.add_argument("suite", nargs="?", choices=SUITES, help="default: all suites")
    parser.add_argument("tests", nargs="*", help="modules, classes or tests of the suite")
    parser.add_argument("--failed", action="store_true", help="repeat the failures of the last run, on exdbsql only")
    parser.add_argument("--nodes", type=int, default=1, help="size of the exdbsql cluster")
    parser.add_argument("--folder", type=Path, default=Path("build/conformance"), help="for sources and results")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The servers must stop too.
    results = [check(suite, options) for name, suite in SUITES.items() if options.suite in (None, name)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
