"""The speed of the working tree as a ratio to that of a commit.

The versions alternate in short rounds, so that a change in the machine's speed affects both. Two processes of the same
code also differ in speed, so each section starts its processes several times.

A ratio is the median of all rounds, so it omits rare pauses such as checkpoints. Below 1, the working tree is slower.
The spread is the range of the ratios of the starts. Trust a difference only if the spread excludes 1. With --base HEAD,
an unchanged tree shows the noise of the machine.

The section `counts` has the bytecodes and system calls of single operations, which show smaller changes (calls.py).
"""

import argparse
import compileall
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path
from statistics import median

import calls
from compare_work import SECTIONS, Rounds, Section
from report import duration, header, machine, ratio, report, row
from rounds import turns
from versions import PACKAGES, ROOT, extract, releases

NAMES = [*SECTIONS, "counts"]
Pair = tuple[float, float]
"""The seconds of the base and of the working tree in one round."""


def alternate(base: Rounds, tree: Rounds, seconds: float) -> list[Pair]:
    """Run rounds until they or the time end. The first is a warm-up, and the versions take turns to begin."""
    next(base)
    next(tree)
    pairs = []
    for turn in turns(2, seconds):
        times = {side: next(side, 0.0) for side in ((base, tree) if turn % 2 else (tree, base))}
        if not times[base]:
            break
        pairs.append((times[base], times[tree]))
    return pairs


def summary(name: str, starts: list[list[Pair]]) -> str:
    pairs = list(chain.from_iterable(starts))
    times = (duration(median(side)) for side in zip(*pairs, strict=True))
    overall, *speeds = (median(base / tree for base, tree in some) for some in (pairs, *starts))
    return row(name, *times, ratio(overall), f"{ratio(min(speeds))} to {ratio(max(speeds))}", len(pairs))


def compare(section: Section, source: Path, starts: int, seconds: float) -> Iterator[str]:
    found = defaultdict(list)
    for _ in range(starts):
        with ThreadPoolExecutor() as pool, ExitStack() as stack:  # A server ends with the thread that started it.
            base, tree = pool.map(partial(section, stack), (source, ROOT))
            for name, rounds in tree.items():
                if name not in base:
                    yield row(name, "not supported", *[""] * 4)
                    return
                found[name].append(alternate(base[name], rounds, seconds))
    yield from map(summary, found, found.values())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sections", nargs="*", help=f"any of {', '.join(NAMES)}; by default all")
    parser.add_argument("--base", default=list(releases())[-1], help="the commit; by default the latest release")
    parser.add_argument("--starts", type=int, default=3, help="how often the processes are started")
    parser.add_argument("--seconds", type=float, default=5, help="time for each workload in each start")
    options = parser.parse_args()
    if unknown := set(options.sections) - set(NAMES):
        parser.error(f"unknown section {min(unknown)}; choose from {', '.join(NAMES)}")
    if options.starts < 1:
        parser.error("--starts must be at least 1")
    source = extract(options.base)
    for side in (source, ROOT):
        for package in ("", *PACKAGES):
            compileall.compile_dir(side / "exdbsql" / package, quiet=1)
    names = options.sections or NAMES
    if timed := [SECTIONS[name] for name in names if name in SECTIONS]:
        report(
            f"Medians of alternating rounds on {machine()}. A ratio below 1 means that the working tree is slower. "
            f"The spread is that of the ratios of {options.starts} starts.",
            [header("Workload", options.base, "Working tree", "Ratio", "Spread", "Rounds")],
            *(compare(section, source, options.starts, options.seconds) for section in timed),
        )
    if "counts" in names:
        method = "Counts of all nodes for one operation. A ratio below 1 means that the working tree needs more."
        report("\n" * bool(timed) + method, calls.comparison(options.base, source))


if __name__ == "__main__":
    main()
