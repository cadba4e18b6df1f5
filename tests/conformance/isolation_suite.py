"""PostgreSQL's isolation specs, run with its isolationtester on PostgreSQL and on one exdbsql node.

A spec passes if both outputs are equal apart from the wording of errors and notices.
"""

import argparse
import difflib
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict
from pathlib import Path

import psycopg
from psycopg.conninfo import make_conninfo

from . import report, servers
from .suite import Outcome, read_outcomes

NAME = "isolation"
TESTER = Path("pgxs/src/test/isolation/isolationtester")
MESSAGE = re.compile(r"((?:\w+: |.*failed: )?(?:ERROR|WARNING|NOTICE)):  .*")
EXPLANATION = re.compile(r"(DETAIL|HINT|CONTEXT|QUERY):  |LINE \d+: |\s*\^$")
ROLLBACK_WARNING = re.compile(r"\w+: WARNING:  the transaction was rolled back, because a statement")
"""exdbsql warns about COMMIT in a failed transaction. PostgreSQL only answers with the tag ROLLBACK."""
REFUSAL = re.compile(r"not supported|syntax error|does not exist|unrecognized|unknown")


def without_wording(output: str) -> list[str]:
    """The lines of an output, with each error and notice reduced to its severity."""
    lines = (
        line.rstrip() for line in output.splitlines() if not (EXPLANATION.match(line) or ROLLBACK_WARNING.match(line))
    )
    return [match[1] if (match := MESSAGE.fullmatch(line)) else line for line in lines]


def judge(expected: str, actual: str) -> Outcome:
    """Compare two outputs. The message of a failure is the likely cause, and its detail is the diff."""
    diff = "\n".join(
        difflib.unified_diff(without_wording(expected), without_wording(actual), "postgresql", "exdbsql", lineterm="")
    )
    errors = [line.partition("ERROR:  ")[2] for line in actual.splitlines() if "ERROR:  " in line]
    errors = [error for error in errors if error not in expected]
    if internal := [error for error in errors if "internal error" in error]:
        return Outcome("error", "XX000", internal[0], diff)
    if not diff:
        return Outcome("passed")
    if refused := [error for error in errors if REFUSAL.search(error)]:
        return Outcome("error", "", refused[0], diff)
    last = actual.rstrip().rpartition("\n")[2]
    if last.startswith("timed out") or "failed: " in last:
        return Outcome("error", "", last, diff)
    return Outcome("failed", detail=diff)


def find_tester() -> Path:
    if shutil.which("pg_config"):
        folder = subprocess.run(["pg_config", "--pkglibdir"], capture_output=True, text=True, check=True).stdout
        if (tester := Path(folder.strip()) / TESTER).exists():
            return tester
    sys.exit(f"isolationtester was not found in $(pg_config --pkglibdir)/{TESTER.parent}")


def run_spec(tester: Path, spec: Path, dsn: str, output: Path, timeout_s: float) -> bool:
    """Run a spec in a new database, and write its output to a file. Return whether it ran to its end."""
    database = f"isolation_{re.sub(r'[^a-z0-9]', '_', spec.stem)}"
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {database}")
    with spec.open("rb") as source, output.open("wb") as sink:
        command = [tester, make_conninfo(dsn, dbname=database)]
        # isolationtester cancels a step that is blocked for this many seconds, and continues.
        environment = {"PGISOLATIONTIMEOUT": "10"} | dict(os.environ)
        try:
            done = subprocess.run(
                command, stdin=source, stdout=sink, stderr=sink, env=environment, timeout=timeout_s, check=False
            )
        except subprocess.TimeoutExpired:
            sink.write(f"\ntimed out after {timeout_s:g} s\n".encode())
            return False
    return done.returncode == 0


def run_specs(
    server: Callable[[], AbstractContextManager[str]],
    specs: Sequence[Path],
    folder: Path,
    suffix: str,
    timeout_s: float,
) -> list[Path]:
    """Return the specs that ran to their end. The server restarts after a timeout, which can leave sessions behind."""
    tester, remaining, completed = find_tester(), list(specs), []
    while remaining:
        with server() as dsn:
            while remaining:
                spec = remaining.pop(0)
                output = folder / f"{spec.stem}.{suffix}"
                if run_spec(tester, spec, dsn, output, timeout_s):
                    completed.append(spec)
                elif "\ntimed out after" in output.read_text(errors="replace"):
                    break
    return completed


def select(options: argparse.Namespace, results: Path) -> list[Path]:
    specs = {path.stem: path for path in sorted(options.specs.glob("*.spec"))}
    if not specs:
        sys.exit(f"{options.specs} contains no .spec file")
    if unknown := [name for name in options.tests if name not in specs]:
        sys.exit(f"{options.specs} has no spec named {', '.join(unknown)}")
    names = options.tests or list(specs)
    if options.failed:
        failures = report.failures(read_outcomes(results))
        names = [name for name in names if f"{NAME}.{name}" in failures]
    return [specs[name] for name in names]


def check(options: argparse.Namespace) -> bool:
    """Run the suite and print its report. Return whether it raised no internal error and each named spec passed."""
    if options.specs is None:
        print(f"{NAME}: SKIPPED. Set EXDBSQL_ISOLATION_SPECS or --specs to PostgreSQL's src/test/isolation/specs.")
        return options.suite is None
    folder = options.folder.resolve() / NAME
    folder.mkdir(parents=True, exist_ok=True)
    results = folder.with_name(f"{NAME}.jsonl")
    specs = select(options, results)
    print(f"{NAME}: outputs in {folder}", flush=True)
    if not options.failed:
        results.unlink(missing_ok=True)
        selected, specs = specs, run_specs(servers.postgresql, specs, folder, "postgresql", options.timeout)
        if omitted := [spec.stem for spec in selected if spec not in specs]:
            print(f"omitted, because they do not run on PostgreSQL: {', '.join(omitted)}")
    run_specs(lambda: servers.exdbsql(1, options.port), specs, folder, "exdbsql", options.timeout)
    with results.open("a", encoding="utf-8") as records:
        for spec in specs:
            outputs = (folder / f"{spec.stem}.{suffix}" for suffix in ("postgresql", "exdbsql"))
            outcome = judge(*(path.read_text(errors="replace") for path in outputs))
            (folder / f"{spec.stem}.diff").write_text(outcome.detail, encoding="utf-8")
            print(json.dumps({"test": f"{NAME}.{spec.stem}"} | asdict(outcome)), file=records)
    outcomes = {
        test: outcome
        for test, outcome in read_outcomes(results).items()
        if not options.tests or test.partition(".")[2] in options.tests
    }
    text = report.render(outcomes)
    results.with_suffix(".md").write_text(text + "\n", encoding="utf-8")
    print(text)
    if options.tests:
        return bool(outcomes) and not report.failures(outcomes)
    return bool(outcomes) and all(outcome.sqlstate != "XX000" for outcome in outcomes.values())
