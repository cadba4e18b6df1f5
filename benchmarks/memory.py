"""Loads one table through a server, and measures its memory and the time to open it again.

python benchmarks/memory.py [--rows 1000000] [--nodes 3] [--beside SOURCE_FOLDER]
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import psycopg
from report import header, ratio, report, row
from servers import child, free_ports, postgresql, version_of

DEFINITIONS = (
    """CREATE TABLE event (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, account integer NOT NULL,
    kind text NOT NULL, amount numeric(12, 2) NOT NULL, at timestamptz NOT NULL, ref uuid NOT NULL, payload jsonb,
    note text)""",
    "CREATE INDEX ON event (account, at)",
    "CREATE INDEX ON event (ref)",
    "CREATE TABLE tick (n integer)",
)
LOAD = """INSERT INTO event (account, kind, amount, at, ref, payload, note)
SELECT g % 5000, 'kind ' || g % 7, round((random() * 1000)::numeric, 2), now() - g * interval '1 second',
    gen_random_uuid(), jsonb_build_object('n', g, 'tag', 't' || g % 50, 'ok', g % 2 = 0), md5(g::text)
FROM generate_series({}, {}) g"""
STANDALONE_ROWS = 1_000_000
REPLICATED_ROWS = 100_000
"""The rows of one statement. A replicated transaction has a limited size."""
IN_MEMORY = 'memory = "100%"\nstorage = "memory"\n'
SETTLE_S = 3.0
TIMEOUT_S = 3600.0


class Nodes:
    """Durable servers that run the code of a source folder, or the installed one. The last node is measured."""

    def __init__(self, folder: Path, count: int, source: Path | None, settings: str = IN_MEMORY) -> None:
        self._folder, self._source, self._ports = folder, source, free_ports(2 * count)
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self.last = count - 1
        members = ", ".join(f'{{ addr = "127.0.0.1:{port}" }}' for port in self._ports[count:])
        (folder / "empty.sql").touch()
        for node in range(count):
            (folder / f"node{node}.toml").write_text(
                f'[database]\nname = "bench"\nschema = "empty.sql"\nis_disk = true\nstate_dir = "state{node}"\n'
                + (settings if source is None else "")  # older versions lack these keys
                + f'[sql]\nlisten = "127.0.0.1:{self._ports[node]}"\n'
                + (f"[cluster]\nnodeId = {node}\nnodes = [{members}]\n" if count > 1 else "")
            )

    def start(self, node: int) -> None:
        config = self._folder / f"node{node}.toml"
        path = [] if self._source is None else ["env", f"PYTHONPATH={self._source.absolute()}"]
        command = [*path, sys.executable, "-m", "exdbsql", "serve", "-c", str(config)]
        self._processes[node] = child(command, config.with_suffix(".log"))

    def url(self, node: int) -> str:
        return f"postgresql://exdb@127.0.0.1:{self._ports[node]}/bench"

    def pid(self, node: int) -> int:
        return self._processes[node].pid

    def kill(self, node: int) -> None:
        self._processes[node].kill()
        self._processes[node].wait()

    def peak_mb(self, node: int) -> float:
        return int(Path(f"/proc/{self.pid(node)}/status").read_text().partition("VmHWM:")[2].split()[0]) * 1024 / 1e6

    def stored_mb(self, node: int) -> float:
        """The size of the data directory. A file with several names counts once."""
        files = (path.stat() for path in (self._folder / f"state{node}").rglob("*"))
        return sum({one.st_ino: one.st_size for one in files}.values()) / 1e6

    def connect(self, node: int, sql: str = "SELECT 1") -> psycopg.Connection:
        """Wait until the node runs `sql`."""
        end = time.monotonic() + TIMEOUT_S
        while True:
            with ExitStack() as undo:
                try:
                    connection = undo.enter_context(psycopg.connect(self.url(node), autocommit=True))
                    connection.execute(sql)
                    undo.pop_all()
                    return connection
                except psycopg.Error:
                    if self._processes[node].poll() is not None or time.monotonic() > end:
                        raise SystemExit((self._folder / f"node{node}.log").read_text()) from None
            time.sleep(0.05)

    def resident_mb(self) -> float:
        time.sleep(SETTLE_S)
        pages = int(Path(f"/proc/{self._processes[self.last].pid}/statm").read_text().split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE") / 1e6

    def restart_s(self, rows: int) -> float:
        """Kill the last node, and return the time until it answers again."""
        self.kill(self.last)
        began = time.monotonic()
        self.start(self.last)
        with self.connect(self.last, "SELECT * FROM event WHERE id = 1") as connection:
            seconds = time.monotonic() - began
            require_rows(connection, rows)
        return seconds

    def commits_during_checkpoint_s(self) -> list[float]:
        """Commit single rows until no checkpoint is due or in progress. Return their times."""
        times: list[float] = []
        with self.connect(self.last, "INSERT INTO tick VALUES (0)") as connection:
            while any((self._folder / f"state{self.last}").rglob("*.checkpoint.new")):
                began = time.monotonic()
                connection.execute("INSERT INTO tick VALUES (1)")
                times.append(time.monotonic() - began)
        return times

    def close(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()


def require_rows(connection: psycopg.Connection, rows: int) -> None:
    found = connection.execute("SELECT count(*) FROM event").fetchone()
    if found != (rows,):
        raise SystemExit(f"the table has {found} rows instead of {rows}")


def load_s(connection: psycopg.Connection, rows: int, step: int) -> float:
    for sql in DEFINITIONS:
        connection.execute(sql)
    began = time.monotonic()
    for first in range(1, rows + 1, step):
        connection.execute(LOAD.format(first, min(first + step - 1, rows)))
    return time.monotonic() - began


def measure(rows: int, count: int, step: int, source: Path | None = None) -> dict[str, float]:
    """Return the figures of one version. Those of a checkpoint are missing if the log is too short to need one."""
    with TemporaryDirectory(prefix="bench") as folder, closing(Nodes(Path(folder), count, source)) as nodes:
        for node in range(count):
            nodes.start(node)
        with nodes.connect(0, "CREATE TABLE IF NOT EXISTS started (n integer)") as connection:
            figures = {"Load, s": load_s(connection, rows, step)}
        with nodes.connect(nodes.last) as connection:
            require_rows(connection, rows)
        figures["Memory after the load, MB"] = nodes.resident_mb()
        figures["Open as the load left it, s"] = nodes.restart_s(rows)
        figures["Memory after that restart, MB"] = nodes.resident_mb()
        if times := nodes.commits_during_checkpoint_s():
            figures["Median commit during a checkpoint, ms"] = median(times) * 1e3
            figures["Open from a checkpoint, s"] = nodes.restart_s(rows)
            figures["Memory after this restart, MB"] = nodes.resident_mb()
    return figures


def lines(rows: int, count: int, beside: Path | None) -> Iterator[str]:
    step = STANDALONE_ROWS if count == 1 else REPLICATED_ROWS
    with postgresql(flush=True) as (url,), psycopg.connect(url, autocommit=True) as connection:
        name, their_s = version_of(url), load_s(connection, rows, step)
        ((their_mb,),) = connection.execute("SELECT pg_total_relation_size('event') / 1e6::float8").fetchall()
    ours = measure(rows, count, step)
    other = {} if beside is None else measure(rows, count, step, beside)
    yield header("Figure", "exdbsql", name, "Ratio", *(() if beside is None else (beside.name, "Part of that")))
    for figure, value in ours.items():
        cells = ["", ""]
        if figure.startswith("Load"):
            cells = [f"{their_s:,.1f}", ratio(their_s / value)]
        elif figure.startswith("Memory"):
            cells = [f"{their_mb:,.1f}", ratio(value / their_mb)]
        if beside is not None:
            cells += [f"{other[figure]:,.1f}", ratio(value / other[figure])] if figure in other else ["", ""]
        yield row(figure, f"{value:,.1f}", *cells)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--nodes", type=int, default=1, help="with several, a node that did not load is measured")
    parser.add_argument("--beside", type=Path, help="the source folder of another version")
    options = parser.parse_args()
    report(
        f"INSERT ... SELECT loads {options.rows:,} rows of eight columns with two indexes, through psycopg. Commits are "
        "flushed. Memory is the resident size of the server, beside PostgreSQL's `pg_total_relation_size`. The ratio of "
        "the load is exdbsql's relative speed. A restart follows `kill -9`, and lasts until a query is answered.",
        lines(options.rows, options.nodes, options.beside),
    )


if __name__ == "__main__":
    main()
