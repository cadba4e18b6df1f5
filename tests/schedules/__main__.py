"""Run concurrent schedules and print their differences from PostgreSQL. See docs/internals/testing.md."""

import argparse
import multiprocessing
import signal
import sys
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path

sys.path += [str(Path(__file__).parents[1]), str(Path(__file__).parents[2] / "examples")]

from . import cases, comparison, deciding, generator, runner, targets


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.schedules", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", help="names or patterns of cases; default: all")
    add("--file", type=Path, default=cases.STORED, help="cases as JSON lines; PostgreSQL provides missing traces")
    add("--seeds", nargs="+", type=int, metavar="SEED", help="generate schedules: one seed, or the first and the last")
    add("--races", action="store_true", help="keep all generated steps; report only 40001, XX000 and unfinished steps")
    add("--target", action="append", choices=targets.START, help="can be repeated; default: standalone")
    add("--jobs", type=int, default=1, help="processes, each with its own servers (default: 1)")
    add("--timeout", type=float, default=2, help="seconds until an unexpected wait counts (default: 2)")
    add("--shorten", action="store_true", help="remove the needless steps of a generated schedule that fails")
    add("--verbose", "-v", action="store_true", help="also print the schedules that agree")
    add("--save", type=Path, metavar="FILE", help="write the cases and PostgreSQL's traces to this file, for --file")
    add("--record", action="store_true", help="only get PostgreSQL's traces, and store them in --save or --file")
    add("--accept", nargs=2, metavar=("KIND", "REASON"), help=f"store the difference as {', '.join(cases.KINDS)}")
    options = parser.parse_args()
    options.target = options.target or ["standalone"]
    if options.accept and not (options.names and len(options.target) == 1):
        parser.error("--accept needs names of cases and one target")
    if options.seeds and (len(options.seeds) > 2 or options.names):
        parser.error("--seeds takes one or two numbers, and no names")
    if options.seeds and options.record and not options.save:
        parser.error("--record with --seeds needs --save")
    if options.races and (not options.seeds or options.save):
        parser.error("--races needs --seeds, and has no traces to save")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    return options


@dataclass
class Report:
    cases: dict[str, cases.Case] = field(default_factory=dict)
    coverage: Counter[str] = field(default_factory=Counter)
    explained: Counter[str] = field(default_factory=Counter)
    seconds: Counter[str] = field(default_factory=Counter)
    failures: list[str] = field(default_factory=list)

    def add(self, other: Report) -> None:
        for name in ("cases", "coverage", "explained", "seconds"):
            getattr(self, name).update(getattr(other, name))
        self.failures += other.failures

    def show(self) -> None:
        for name, count in self.coverage.items():
            print(f"{count:7} {name}")
        for name, seconds in self.seconds.items():
            print(f"{100 * seconds / len(self.cases):7.1f} seconds of one job for 100 schedules on {name}")
        for name, count in sorted(self.explained.items()):
            print(f"{count:7} explained on {name}")
        print(f"{len(self.cases)} schedules, {len(self.failures)} failures", *self.failures, sep="\n  ")


class Job:
    """Runs cases one after another. It starts each server at its first use."""

    def __init__(self, options: argparse.Namespace, stack: ExitStack) -> None:
        self.options, self.stack, self.report = options, stack, Report()
        self.started: dict[str, targets.Target] = {}

    def start(self, name: str = "postgresql") -> targets.Target:
        if name == "postgresql" and not targets.POSTGRESQL:
            raise NoPostgreSQLError("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL server")
        if name not in self.started:
            self.started[name] = self.stack.enter_context(targets.START[name]())
        return self.started[name]

    @contextmanager
    def timed(self, name: str):
        target, start = self.start(name), time.monotonic()
        yield target
        self.report.seconds[name] += time.monotonic() - start

    def run(self, case: cases.Case) -> None:
        options, is_generated = self.options, case.name.startswith("seed-") and not self.options.races
        if not options.races and (options.record or case.postgresql is None):
            with self.timed("postgresql") as postgresql:
                if is_generated:
                    case = deciding.decided(postgresql, case)
                else:
                    case.postgresql = runner.run(postgresql, case)
        self.report.cases[case.name] = case
        if is_generated:
            self.report.coverage.update(comparison.coverage(case))
        for name in [] if options.record else options.target:
            with self.timed(name) as target:
                try:
                    passes = self.agrees(target, case) if is_generated else self.has_its_trace(target, case)
                except (TimeoutError, *targets.ERRORS) as error:
                    print(f"{case.name} on {name}: {error!r}", end="\n\n", flush=True)
                    passes = False
            if not passes:
                self.report.failures.append(f"{case.name} ({name})")

    def agrees(self, target: targets.Target, case: cases.Case) -> bool:
        timeout_s = self.options.timeout
        verdict = comparison.compare(target, case, self.start, timeout_s)
        self.report.explained.update(f"{target.name} by {rule}" for rule in verdict.rules)
        table = verdict.failure
        if table and self.options.shorten:
            shorter = comparison.shortened(target, case, self.start(), timeout_s)
            table = comparison.compare(target, shorter, self.start, timeout_s).failure or table
        if table or self.options.verbose:
            table = table or cases.side_by_side(case, case.postgresql, case.postgresql, target.name)
            print("\n  explained by ".join([table, *verdict.rules]) + "\n\n", end="", flush=True)
        return not verdict.failure

    def has_its_trace(self, target: targets.Target, case: cases.Case) -> bool:
        options = self.options
        if options.races:
            actual = runner.run(target, case, timeout_s=options.timeout)
            expected = cases.without_forbidden(actual)
        else:
            expected = case.expected("standalone" if target.name == "embedded" else target.name)
            actual = runner.run(target, case, expected, options.timeout)
        if actual != expected or options.verbose:
            print(cases.side_by_side(case, expected, actual, target.name) + "\n\n", end="", flush=True)
        if options.accept and actual != expected:
            if actual == case.postgresql:
                case.difference = None
            else:
                case.accept(actual, *options.accept)
            return True
        return actual == expected


class NoPostgreSQLError(Exception):
    """A schedule needs PostgreSQL, and no server is configured."""


def work(options: argparse.Namespace, selected: list[cases.Case]) -> Report:
    with ExitStack() as stack:
        job = Job(options, stack)
        for case in selected:
            job.run(case)
    return job.report


def run_jobs(options: argparse.Namespace, selected: list[cases.Case]) -> Report:
    if options.jobs == 1:
        return work(options, selected)
    report = Report()
    with multiprocessing.get_context("fork").Pool(options.jobs) as pool:
        for part in pool.map(partial(work, options), [selected[n :: options.jobs] for n in range(options.jobs)]):
            report.add(part)
        pool.close()
        pool.join()
    return report


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The servers must stop too.
    if options.seeds:
        seeds = range(options.seeds[0], options.seeds[-1] + 1)
        stored, selected = [], [generator.generate(seed, only_read_committed=options.races) for seed in seeds]
    else:
        stored = cases.read(options.file)
        if unknown := [name for name in options.names if not any(fnmatchcase(case.name, name) for case in stored)]:
            sys.exit(f"{options.file} has no case named {', '.join(unknown)}")
        selected = [case for case in stored if any(fnmatchcase(case.name, name) for name in options.names or "*")]
    try:
        report = run_jobs(options, selected)
    except NoPostgreSQLError as error:
        sys.exit(str(error))
    if options.save:
        cases.write([report.cases[case.name] for case in selected], options.save)
    elif options.record or options.accept:
        cases.write([report.cases.get(case.name, case) for case in stored], options.file)
    report.show()
    return 1 if report.failures else 0


if __name__ == "__main__":
    sys.exit(main())
