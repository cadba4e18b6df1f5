"""Run concurrent schedules and print their differences from PostgreSQL. See docs/internals/testing.md."""

import argparse
import signal
import sys
from contextlib import ExitStack
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

sys.path += [str(Path(__file__).parents[1]), str(Path(__file__).parents[2] / "examples")]

from . import cases, generator, runner, targets


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.schedules", description=__doc__)
    add = parser.add_argument
    add("names", nargs="*", help="names or patterns of cases; default: all")
    add("--file", type=Path, default=cases.STORED, help="cases as JSON lines; PostgreSQL provides missing traces")
    add("--seeds", nargs="+", type=int, metavar="SEED", help="generate schedules: one seed, or the first and the last")
    add("--races", action="store_true", help="keep all generated steps; report only 40001, XX000 and unfinished steps")
    add("--target", action="append", choices=targets.START, help="can be repeated; default: standalone")
    add("--timeout", type=float, default=2, help="seconds until an unexpected wait counts (default: 2)")
    add("--verbose", "-v", action="store_true", help="also print the schedules that agree")
    add("--save", type=Path, metavar="FILE", help="append the failed cases to this file")
    add("--record", action="store_true", help="only store PostgreSQL's traces in the file")
    add("--accept", nargs=2, metavar=("KIND", "REASON"), help=f"store the difference as {', '.join(cases.KINDS)}")
    options = parser.parse_args()
    options.target = options.target or ["standalone"]
    if options.accept and not (options.names and len(options.target) == 1):
        parser.error("--accept needs names of cases and one target")
    if options.seeds and (len(options.seeds) > 2 or options.names or options.record):
        parser.error("--seeds takes one or two numbers, and no names or --record")
    if options.races and not options.seeds:
        parser.error("--races needs --seeds")
    return options


def passes(target: targets.Target, case: cases.Case, options: argparse.Namespace) -> bool:
    if options.races:
        actual = runner.run(target, case, timeout_s=options.timeout)
        expected, is_good = cases.without_forbidden(actual), not cases.forbidden(actual)
    else:
        expected = case.expected(target.name)
        actual = runner.run(target, case, expected, options.timeout)
        is_good = actual.outcomes() == expected.outcomes() if options.seeds else actual == expected
    if actual != expected or options.verbose:
        print(cases.side_by_side(case, expected, actual, target.name), end="\n\n", flush=True)
    if options.accept and not is_good:
        if actual == case.postgresql:
            case.difference = None
        else:
            case.accept(actual, *options.accept)
        return True
    return is_good


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # The servers must stop too.
    if options.seeds:
        stored, selected = [], list(map(generator.generate, range(options.seeds[0], options.seeds[-1] + 1)))
    else:
        stored = cases.read(options.file)
        if unknown := [name for name in options.names if not any(fnmatchcase(case.name, name) for case in stored)]:
            sys.exit(f"{options.file} has no case named {', '.join(unknown)}")
        selected = [case for case in stored if any(fnmatchcase(case.name, name) for name in options.names or "*")]
    failed = []
    with ExitStack() as stack:

        @cache
        def start(name: str) -> targets.Target:
            if name == "postgresql" and not targets.POSTGRESQL:
                sys.exit("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL server")
            return stack.enter_context(targets.START[name]())

        for case in selected:
            if options.seeds:
                case = case if options.races else generator.decided(start("postgresql"), case)
            elif options.record or case.postgresql is None:
                case.postgresql = runner.run(start("postgresql"), case)
            names = [] if options.record else [n for n in options.target if not passes(start(n), case, options)]
            failed += [f"{case.name} ({name})" for name in names]
            if names and options.save:
                with options.save.open("a", encoding="utf-8") as file:
                    print(case.to_json(), file=file)
    if options.record or options.accept:
        cases.write(stored, options.file)
    print(f"{len(selected)} cases, {len(failed)} failures", *failed, sep="\n  ")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
