"""Runs the benchmarks of docs/reference/performance.md, and rewrites that page's figures, its chart and the README's table.

The page is the only store of figures. A section that is not run, or whose peer is not installed, keeps its own. The
summary is computed from the tables on the page.
"""

import argparse
import ast
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from statistics import geometric_mean
from typing import NamedTuple

from chart import Spread, draw
from report import MEAN, SKIPPED, machine, ratio, row

ROOT = Path(__file__).resolve().parent.parent
PAGE, CHART, README = "docs/reference/performance.md", "docs/reference/performance.svg", "README.md"
SERIES = "One node", "Three nodes"


class Section(NamedTuple):
    """A program in this folder with its arguments, and the further arguments of a trial."""

    command: str
    smallest: str


STANDBYS = "pgbench.py --flush --nodes 3 --standbys 2 --clients 3 12"
STALLS = (
    "ddl_stalls.py --nodes 2 --disk --storage disk memory --memory 512MB --snapshot "
    "--only update upsert enum backfill purge exchange"
)
SITE_STALLS = "ddl_stalls.py --nodes 2 --sites 1 --disk --storage disk --memory 512MB --only index update enum purge"
BRIEFLY = "--scale 1 --rounds 1 --seconds 1"
SECTIONS = {
    "application": Section("in_application.py", "--rows 200 --rounds 1 --seconds 0.2 --only 20"),
    "pgbench": Section("pgbench.py", f"{BRIEFLY} --clients 8"),
    "flushed": Section("pgbench.py --flush", f"{BRIEFLY} --clients 1"),
    "single": Section("pgbench.py --nodes 1 --cluster --standalone --scripts TPC-B", f"{BRIEFLY} --clients 8"),
    "standbys": Section(STANDBYS, f"{BRIEFLY} --clients 3"),
    "delayed": Section(f"{STANDBYS} --delay-ms 2", f"{BRIEFLY} --clients 3"),
    "release": Section("pgbench.py --flush --nodes 3 --base 0.3.0 --clients 3 12 --rounds 5", f"{BRIEFLY} --clients 3"),
    "kinds": Section("table_kinds.py", "--nodes 2 --rounds 1 --seconds 1"),
    "calls": Section("calls.py", "--transactions 20"),
    "round-trips": Section("round_trips.py", "--rounds 1 --seconds 0 --delay-ms 10 --only reads TPC-B"),
    "regions": Section("regions.py", "--seconds 0 --far-ms 10"),
    "sysbench": Section("sysbench.py", "--rounds 1 --seconds 1 --threads 1"),
    "django": Section("django_requests.py", "--rounds 2"),
    "statements": Section("statements.py", "--rows 20000"),
    "memory": Section("memory.py", "--rows 20000"),
    "import": Section("importing.py", "--rows 2000 --rounds 1"),
    "follow": Section("following.py", "--backlogs 200"),
    "disk": Section("disk.py", "--rows 20000 --scale 1 --rounds 1 --statement-rows 2000"),
    "billing": Section("billing.py", "--rows 2000"),
    "stalls": Section(f"{STALLS} --rows 200000 --rounds 3", "--rows 2000 --rounds 1 --only purge"),
    "site-stalls": Section(f"{SITE_STALLS} --rows 200000 --rounds 3", "--rows 2000 --rounds 1 --only purge"),
    "slow-disk": Section("slow_disk.py", "--rows 5000 --rounds 1 --seconds 1"),
    "disk-cluster": Section("disk_cluster.py", "--megabytes 30 --scale 1"),
    "sites": Section("sites.py", "--sites 2 --history 200 --collected 2000 --idle-seconds 1"),
    "idle-site": Section("sites.py --traffic 1 3", "--idle-seconds 1 --traffic 1"),
    "many-sites": Section("many_sites.py", "--sites 3 --seconds 1"),
    "confined": Section("confined_exchange.py", "--rows 100 --merged 100 --jobs 400 --rounds 1"),
    "history": Section("history.py", f"{BRIEFLY} --nodes 1"),
    "faults": Section("faults.py", "--faults kill --seconds 1"),
    "busy": Section("busy_machine.py", "--seconds 2 --processes 1 --clients 1"),
    "search": Section("search.py", "--rows 10000 --runs 20 --seconds 0 --workloads jsonb exclusion"),
    "routines": Section("routines.py", "--rounds 1 --seconds 0"),
    "compilation": Section("compilation.py", "--tables 11 --rounds 1"),
    "lookups": Section("lookups.py", "--rows 2000 --rounds 1 --seconds 0"),
    "embedded": Section("application.py --modes default,locks", "--orders 2000 --rounds 1"),
    "startup": Section("startup.py", "--rounds 1"),
}
ABRIDGED = {
    "sysbench": "^Transactions|write_only`, 12",
    "django": "^Median.*Checkout",
    "import": "CSV",
    "sites": "^Sites|^SCATTER|: [15]00,000",
    "confined": "SCATTER of 20|^Rate|^After",
    "history": "Relative|Longest|Restore|without readers|second at",
    "search": "jsonb",
    "routines": "trigger",
    "embedded": "two updates|upsert|point read|^Processor.*TPC-C",
}
"""The page has only the best and worst rows of these sections, and those that match as in `Headline.rows`."""
TABLE = re.compile(r"(?:^\|.*\n)+", re.MULTILINE)


class Headline(NamedTuple):
    """A line of the summary. `rows` is a pattern for the title of a table, a colon and the name of a row.

    The README shows the lines that have a `readme_title`.
    """

    title: str
    peer: str
    section: str
    rows: str = ""
    readme_title: str = ""


HEADLINES = [
    Headline("In the application, pages", "PostgreSQL with standbys", "application", ": The driver, only pages"),
    Headline("The same with 20 % orders", "PostgreSQL with standbys", "application", ": The driver, 20 %"),
    Headline("The same with only orders", "PostgreSQL with standbys", "application", ": The driver, only orders"),
    Headline("pgbench, select-only", "PostgreSQL", "pgbench", ": Select-only", "Reads by key (pgbench)"),
    Headline("pgbench, TPC-B", "PostgreSQL", "pgbench", ": TPC-B"),
    Headline("pgbench, TPC-B on a cluster of one", "A standalone server", "single", ": TPC-B"),
    Headline("pgbench, TPC-B with flushed commits", "PostgreSQL", "flushed"),
    Headline(
        "pgbench, TPC-B with flushed commits", "PostgreSQL with standbys", "standbys", "", "Durable writes (TPC-B)"
    ),
    Headline("The same with 2 ms between servers", "PostgreSQL with standbys", "delayed"),
    Headline("sysbench OLTP", "Galera", "sysbench"),
    Headline(
        "Django requests, database time only", "PostgreSQL", "django", "^Median", "Django requests, database time"
    ),
    Headline("The same in the first round", "PostgreSQL", "django", "^First"),
    Headline(
        "Statements on 200,000 rows, server CPU",
        "PostgreSQL",
        "statements",
        "",
        "Eight kinds of statements on 200,000 rows, CPU time",
    ),
    Headline("Loading with INSERT ... SELECT", "PostgreSQL", "memory", ": Load"),
    Headline("GIN and GiST indexes", "PostgreSQL", "search"),
    Headline("PL/pgSQL and triggers", "PostgreSQL", "routines"),
    Headline("Embedded, native driver", "sqlite3", "embedded", "", "Embedded in Python"),
]


def _block(name: str) -> re.Pattern[str]:
    return re.compile(rf"(?<=<!-- {name} -->\n).*?(?=<!-- end -->)", re.DOTALL)


def read_block(path: Path, name: str) -> str:
    found = _block(name).search(path.read_text(encoding="utf-8"))
    if found is None:
        raise SystemExit(f"{path} has no lines between <!-- {name} --> and <!-- end -->")
    return found[0]


def write_block(path: Path, name: str, text: str) -> None:
    read_block(path, name)
    page = _block(name).sub(lambda _: f"{text.strip()}\n\n", path.read_text(encoding="utf-8"), count=1)
    path.write_text(page, encoding="utf-8")


def table_rows(text: str) -> Iterator[tuple[list[str], list[str]]]:
    """Yield the titles of the columns and the cells for each row of each table."""
    for table in TABLE.findall(text):
        titles, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
        yield from ((titles, cells) for cells in rows)


def ratios(text: str) -> Iterator[tuple[str, str, float]]:
    """Yield the row, the series and the value of each cell in a column "Ratio". Rows are named as in `Headline`."""
    for titles, cells in table_rows(text):
        for column, (title, cell) in enumerate(zip(titles, cells, strict=True)):
            if title == "Ratio" and cell and cells[0] != MEAN:
                series = titles[column - 1] if titles[column - 1] in SERIES else SERIES[0]
                yield f"{titles[0]}: {cells[0]}", series, float(cell)


def abridge(table: str, wanted: str) -> str:
    """Keep the `wanted` rows and those with an extreme ratio. A last row has the mean ratios of the whole table."""
    titles = next(table_rows(table))[0]
    rows = [cells for _, cells in table_rows(table) if cells[0] != MEAN]
    kept = [cells for cells in rows if re.search(wanted, f"{titles[0]}: {cells[0]}")]
    means = [""] * len(titles)
    for column, title in enumerate(titles[1:], 1):
        if title.startswith("Ratio"):
            by_ratio = sorted((float(cells[column]), cells) for cells in rows if cells[column])
            kept += [by_ratio[0][1], by_ratio[-1][1]]
            means[column] = ratio(geometric_mean(value for value, _ in by_ratio))
    lines = [*table.splitlines()[:2], *(row(*cells) for cells in rows if cells in kept)]
    if any(means):
        lines.append(row(f"{MEAN} of {len(rows)}", *means[1:]))
    return "\n".join(lines) + "\n"


def write_section(page: Path, name: str, command: str, run: str, output: str) -> None:
    """Write a program's output. Sections with the same commit, date and machine share a numbered `run`."""
    runs = {text: int(number) for number, text in re.findall(r"- Run (\d+): (.+)", read_block(page, "runs"))}
    runs.setdefault(run, max(runs.values(), default=0) + 1)
    if name in ABRIDGED:
        output = TABLE.sub(lambda table: abridge(table[0], ABRIDGED[name]), output)
    elif any(headline.section == name for headline in HEADLINES):
        output = re.sub(rf"\| {MEAN} \|  \|.*\n", "", output)  # The summary has it.
    write_block(page, name, f"`{command}` (run {runs[run]}){', abridged' if name in ABRIDGED else ''}.\n{output}")
    written = page.read_text(encoding="utf-8")
    write_block(page, "runs", "\n".join(f"- Run {n}: {text}" for text, n in runs.items() if f"(run {n})" in written))


def _spread(values: list[tuple[str, float]]) -> Spread:
    shown = [value for _, value in values]
    means = [value for name, value in values if f": {MEAN} of " in name]
    return Spread(geometric_mean(means or shown), min(shown), max(shown))


def summarize(page: Path) -> Iterator[tuple[Headline, list[Spread | None]]]:
    """Yield each headline that has figures, with its spread in each of the `SERIES`."""
    for headline in HEADLINES:
        cells = [cell for cell in ratios(read_block(page, headline.section)) if re.search(headline.rows, cell[0])]
        columns = [[(name, value) for name, series, value in cells if series == wanted] for wanted in SERIES]
        if cells:
            yield headline, [_spread(one) if one else None for one in columns]


def _cell(spread: Spread | None) -> str:
    if spread is None:
        return ""
    mean = f"**{ratio(spread.mean)}**"
    return mean if spread.lowest == spread.highest else f"{mean} ({ratio(spread.lowest)} to {ratio(spread.highest)})"


def readme_table(page: Path) -> Iterator[str]:
    yield from (row("Work", "Measure", *SERIES), "|---|---|--:|--:|")
    for headline, spreads in summarize(page):
        if headline.readme_title:
            means = (ratio(spread.mean) if spread else "" for spread in spreads)
            yield row(headline.readme_title, f"Speed relative to {headline.peer}", *means)
    trips = {one[0]: dict(zip(titles, one, strict=True)) for titles, one in table_rows(read_block(page, "round-trips"))}
    for work in ("20 reads", "TPC-B"):
        cells = trips[work]
        measure = f"Round trips; {cells['PostgreSQL, far client']} to PostgreSQL's primary"
        ours = f"{cells['Follower, idle']} ({cells['Follower, all write']})"
        yield row(f"{work}, far from the leader (while all nodes do the same)", measure, "", ours)
    gaps = {cells[0]: cells[1] for titles, cells in table_rows(read_block(page, "faults")) if titles[0] == "Fault"}
    worst = max(gaps.values(), key=lambda gap: float(gap.removeprefix("over ")))
    times = f"{gaps['Kill, leader']} s ({worst} s)"
    yield row(
        f"Recovery from a killed leader (from the worst of {len(gaps)} faults)", "Time without commits", "", times
    )


def application_table(page: Path) -> Iterator[str]:
    """The ratios of the section "application", with a row for each client that has run all mixes of requests."""
    clients: dict[str, dict[str, str]] = {}
    for name, _, value in ratios(read_block(page, "application")):
        client, mix = name.partition(": ")[2].split(", ")
        clients.setdefault(client, {})[mix] = ratio(value)
    mixes = max(clients.values(), key=len)
    yield from (row("Speed relative to PostgreSQL", *map(str.capitalize, mixes)), "|---" + "|--:" * len(mixes) + "|")
    yield from (row(client, *cells.values()) for client, cells in clients.items() if len(cells) == len(mixes))


def write_summary(root: Path) -> None:
    summary = list(summarize(root / PAGE))
    lines = [row("Work", "Relative to", *SERIES), "|---|---|---|---|"]
    lines += [row(headline.title, headline.peer, *map(_cell, spreads)) for headline, spreads in summary]
    if sizes := [value for name, _, value in ratios(read_block(root / PAGE, "memory")) if ": Memory" in name]:
        lines.append(
            f"\nA server's memory is up to **{max(sizes):.1f}** times the size of the same table on PostgreSQL's disk."
        )
    write_block(root / PAGE, "summary", "\n".join(lines))
    write_block(root / README, "summary", "\n".join(readme_table(root / PAGE)))
    write_block(root / README, "application", "\n".join(application_table(root / PAGE)))
    chart = draw([(headline.title, headline.peer, spreads) for headline, spreads in summary], SERIES)
    (root / CHART).write_text(chart, encoding="utf-8")


def commit() -> str:
    """Return the commit that is measured. The figures that this program writes do not count as changes."""
    git = ["git", "-C", str(ROOT)]
    if not shutil.which("git") or not (ROOT / ".git").exists():
        return "an unknown commit"
    name = subprocess.check_output([*git, "rev-parse", "--short=8", "HEAD"], text=True).strip()
    changes = subprocess.check_output([*git, "status", "--porcelain", "--", "*.py", "*.c"], text=True)
    return f"commit `{name}`{' with changes' if changes else ''}"


def run_section(name: str, root: Path, is_trial: bool) -> int:
    """Run a section, rewrite its figures if it succeeds, and return its exit status."""
    section, start = SECTIONS[name], time.monotonic()
    command = f"benchmarks/{section.command}{f' {section.smallest}' if is_trial else ''}"
    print(f"== {name}: python {command}", flush=True)
    run = f"{commit()}, {date.today()}, {machine()}."
    done = subprocess.run([sys.executable, *command.split()], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        print(f"{name} {'is skipped' if done.returncode == SKIPPED else 'failed'} and keeps its figures\n", flush=True)
    else:
        write_section(root / PAGE, name, f"python {command}", run, done.stdout)
        print(f"{done.stdout}\n{name} took {time.monotonic() - start:.0f} s\n", flush=True)
    return done.returncode


def further_programs() -> Iterator[str]:
    """Yield the name and the purpose of each benchmark that has no section."""
    omitted = {"publish.py", "cluster_node.py"}
    omitted |= {section.command.split()[0] for section in SECTIONS.values()}
    for path in sorted(ROOT.glob("benchmarks/*.py")):
        source = path.read_text(encoding="utf-8")
        if '"__main__"' in source and path.name not in omitted:
            purpose = (ast.get_docstring(ast.parse(source)) or "").partition("\n")[0]
            yield f"  {path.name}: {purpose}"


def main() -> None:
    epilog = "\n".join(["further programs, which only print their results:", *further_programs()])
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=f"{', '.join(SECTIONS)}; by default all")
    parser.add_argument("--trial", type=Path, metavar="DIR", help="use the smallest sizes, and write to copies in DIR")
    options = parser.parse_args()
    if unknown := set(options.sections) - SECTIONS.keys():
        parser.error(f"unknown section {min(unknown)}; choose from {', '.join(SECTIONS)}")
    root = options.trial or ROOT
    if options.trial and root.resolve() == ROOT:
        parser.error("--trial must not write to the repository's own pages")
    for path in (PAGE, README):
        if not (root / path).exists():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, root / path)
    failed = []
    for name in options.sections or SECTIONS:
        if run_section(name, root, bool(options.trial)) not in (0, SKIPPED):
            failed.append(name)
        write_summary(root)
    if failed:
        raise SystemExit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
