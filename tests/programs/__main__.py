"""Run generated programs, and compare them with PostgreSQL or with a model of sites. See docs/internals/testing.md."""

import argparse
import signal
import sys
import textwrap
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path

sys.path += [str(Path(__file__).parents[1]), str(Path(__file__).parents[2] / "examples")]

from . import generator, servers
from .runner import Comparison
from .shrinking import shrink
from .sites.chain import VOTERS
from .sites.runner import Accounting
from .upgrades import Upgrade


def parse():
    parser = argparse.ArgumentParser(prog="python -m tests.programs", description=__doc__)
    add = parser.add_argument
    add("first", type=int, nargs="?", default=1, help="the first seed")
    add("last", type=int, nargs="?", help="the last seed; default: the first")
    add(
        "--target",
        choices=[*servers.PLACES, "releases", *VOTERS],
        default="node",
        help="node (default) or disk: a served durable node with a memory limit, and storage = auto or disk; "
        "cluster: three such nodes with memory, disk and auto; releases: the latest release, whose folder this version "
        "must then serve (4 seeds cover all combinations); sites or hub: DISTRIBUTED tables on three sites and one or "
        "three voters, which need no PostgreSQL",
    )
    add("--commit", help="run the code of this commit instead of the working tree")
    add("--length", type=int, default=250, help="steps of a program (default: 250)")
    add("--stress", metavar="FEATURE", help="draw this function of features/ about half of the time")
    add("--replay", type=Path, metavar="FILE", help="run a printed program")
    add("--shrink", type=float, default=60, metavar="SECONDS", help="time to shrink each failure (default: 60)")
    add("--save", type=Path, metavar="DIR", help="write failing programs into this folder instead of printing them")
    options = parser.parse_args()
    if options.target in VOTERS:
        if options.commit or options.stress:
            parser.error(f"--commit and --stress do not apply to --target {options.target}")
    elif not servers.POSTGRESQL:
        parser.error("EXDBSQL_POSTGRESQL is not set")
    return options


def report(options, trial, name, steps, failure):
    failures = [failure]

    def fails(candidate):
        _, found = trial.replay(candidate)
        if is_same := found is not None and found.kind == failure.kind:
            failures.append(found)
        return is_same

    program = "".join(f"{step}\n" for step in shrink(steps, fails, options.shrink))
    heading = textwrap.indent(f"{name}: {failures[-1]}\n", "-- ")
    if options.save:
        options.save.mkdir(parents=True, exist_ok=True)
        (options.save / f"{name}.sql").write_text(heading + program, encoding="utf-8")
    print(heading if options.save else heading + program, flush=True)


def runs(options, trial):
    if options.replay:
        lines = options.replay.read_text(encoding="utf-8").splitlines()
        yield options.replay.stem, *trial.replay([line for line in lines if line and not line.startswith("--")])
    else:
        for seed in range(options.first, (options.last or options.first) + 1):
            yield f"{options.target}-{seed}", *trial.generate(seed, options.length)


def trial_of(options, stack):
    if options.target in VOTERS:
        return Accounting(options.target)
    postgresql = stack.enter_context(closing(servers.PostgreSQL()))
    if options.target == "releases":
        return Upgrade(postgresql, options.commit)
    return Comparison(postgresql, servers.Target(options.target, options.commit))


def main():
    options, began = parse(), time.monotonic()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if options.stress:
        generator.stress(options.stress)
    programs, failed = 0, []
    with ExitStack() as stack, suppress(KeyboardInterrupt):
        trial = stack.enter_context(closing(trial_of(options, stack)))
        for name, steps, failure in runs(options, trial):
            programs += 1
            if failure:
                failed.append(name)
                report(options, trial, name, steps, failure)
    for name, count in sorted(trial.counts.items()):
        share = f" ({count / trial.counts['statements']:.0%})" if name == "succeeded" else ""
        print(f"{count:8} {name}{share}")
    print(f"{programs} programs in {time.monotonic() - began:.0f} s; {len(failed)} failed", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
