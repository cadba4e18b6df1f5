"""The output of the benchmarks, which is Markdown on standard output."""

import os
import platform
import sys
import sysconfig
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from statistics import geometric_mean
from typing import NoReturn

SKIPPED = 77
"""The exit status of a benchmark whose peer is not installed."""
MEAN = "Geometric mean"


def skip(reason: str) -> NoReturn:
    print(reason, file=sys.stderr)
    raise SystemExit(SKIPPED)


def machine() -> str:
    cpuinfo = Path("/proc/cpuinfo")
    lines = cpuinfo.read_text(encoding="utf-8").splitlines() if cpuinfo.exists() else []
    names = (line.partition(":")[2].strip() for line in lines if line.startswith("model name"))
    # A build without this flag can be optimized too, as Debian's is.
    build = "optimized " if "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or "") else ""
    return f"{os.cpu_count()} cores of {next(names, platform.machine())}, {build}Python {platform.python_version()}"


def report(method: str, *tables: Iterable[str]) -> None:
    """Print each line when it is ready."""
    for lines in ([method], *tables):
        for line in lines:
            print(line, flush=True)


def row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def header(*titles: str) -> str:
    return f"\n{row(*titles)}\n|---|{'--:|' * (len(titles) - 1)}"


def duration(seconds: float) -> str:
    return f"{seconds * 1e6:,.2f} µs" if seconds < 1e-3 else f"{seconds * 1e3:,.1f} ms"


def ratio(value: float) -> str:
    return f"{value:.2f}" if value >= 0.01 else f"{value:.1g}"


def cluster_name(nodes: int) -> str:
    return {1: "One node", 3: "Three nodes"}.get(nodes, f"{nodes} nodes")


def comparison(title: str, servers: Sequence[str], rows: Mapping[str, Sequence[float]], *, is_rate: bool) -> list[str]:
    """Return a table of rates or times, with the speed of each server relative to the first.

    The means are those of the printed ratios, so that a reader arrives at the same figure.
    """
    lines = [header(title, servers[0], *(cell for name in servers[1:] for cell in (name, "Ratio")))]
    form, all_ratios = ",.0f" if is_rate else ",.2f", []
    for name, (reference, *others) in rows.items():
        ratios = [ratio(one / reference if is_rate else reference / one) for one in others]
        all_ratios.append(map(float, ratios))
        cells = [cell for one, speed in zip(others, ratios, strict=True) for cell in (format(one, form), speed)]
        lines.append(row(name, format(reference, form), *cells))
    means = [ratio(geometric_mean(column)) for column in zip(*all_ratios, strict=True)]
    return [*lines, row(MEAN, "", *(cell for mean in means for cell in ("", mean)))]
