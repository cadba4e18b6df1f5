"""Compares `exdbsql import` of each source with the shell's COPY, and measures the client's peak memory."""

import argparse
import csv
import json
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from importlib.util import find_spec
from itertools import islice
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

import psycopg
from report import header, ratio, report, row
from servers import exdbsql_nodes

EXDBSQL = (sys.executable, "-m", "exdbsql")
COLUMNS = ("id", "customer", "amount", "day", "note")
CREATE = "CREATE TABLE sale (id integer PRIMARY KEY, customer integer, amount decimal(10,2), day date, note text)"
SOURCES = {
    "CSV": "sale.csv",
    "JSON Lines": "sale.jsonl",
    "Parquet": "sale.parquet",
    "SQLite file": "sale.db",
    "SQLite dump": "sqlite.sql",
    "MySQL dump": "mysql.sql",
    "PostgreSQL dump": "postgresql.sql",
}
# A child's peak memory starts at the size of its parent, so a small process starts the command.
MEASURE = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * (1 if sys.platform == "darwin" else 1024))"""


def sales(count: int) -> Iterator[tuple[int, int, float, str, str]]:
    for n in range(1, count + 1):
        yield n, n * 7 % 5000, n * 37 % 100_000 / 100, f"2024-{n % 12 + 1:02}-{n % 28 + 1:02}", f"order {n}, by post"


def write_data_files(folder: Path, count: int) -> None:
    with (folder / "sale.csv").open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerow(COLUMNS)
        csv.writer(file).writerows(sales(count))
    with (folder / "sale.jsonl").open("w", encoding="utf-8") as file:
        file.writelines(json.dumps(dict(zip(COLUMNS, sale, strict=True))) + "\n" for sale in sales(count))
    if find_spec("pyarrow"):
        import pyarrow.csv
        import pyarrow.parquet

        pyarrow.parquet.write_table(pyarrow.csv.read_csv(folder / "sale.csv"), folder / "sale.parquet")


def write_databases(folder: Path, count: int) -> None:
    with (
        closing(sqlite3.connect(folder / "sale.db")) as db,
        (folder / "sqlite.sql").open("w", encoding="utf-8") as file,
    ):
        db.execute(CREATE)
        db.executemany("INSERT INTO sale VALUES (?, ?, ?, ?, ?)", sales(count))
        db.commit()
        file.writelines(line + "\n" for line in db.iterdump())
    with (folder / "mysql.sql").open("w", encoding="utf-8") as file:
        file.write(f"{CREATE} ENGINE=InnoDB;\n")
        values = (f"({','.join(map(repr, sale))})" for sale in sales(count))
        while batch := ",".join(islice(values, 15_000)):  # mysqldump writes statements of about 1 MB
            file.write(f"INSERT INTO `sale` VALUES {batch};\n")
    with (folder / "postgresql.sql").open("w", encoding="utf-8") as file:
        file.write(f"{CREATE};\nCOPY sale ({', '.join(COLUMNS)}) FROM stdin;\n")
        file.writelines("\t".join(map(str, sale)) + "\n" for sale in sales(count))
        file.write("\\.\n")


def load(url: str, count: int, *arguments: str | Path) -> tuple[float, float]:
    """Run a command that loads the table, and drop the table. Return rows per second and the peak memory in MB."""
    start = time.perf_counter()
    peak = int(subprocess.check_output([sys.executable, "-c", MEASURE, *EXDBSQL, *arguments]))
    seconds = time.perf_counter() - start
    with psycopg.connect(url, autocommit=True) as client:
        if client.execute("SELECT count(*), max(id) FROM sale").fetchone() != (count, count):
            raise SystemExit(f"wrong rows after {arguments}")
        client.execute("DROP TABLE sale")
    return count / seconds, peak / 1e6


def compare(url: str, small: Path, large: Path, options: argparse.Namespace) -> list[str]:
    ddl = subprocess.check_output([*EXDBSQL, "import", "--dry-run", small], text=True)
    copy = f"\\copy sale FROM '{large.with_name('sale.csv')}' (FORMAT csv, HEADER)"
    _, small_peak = load(url, options.rows // 10, "import", small, url)
    runs = [
        (
            *load(url, options.rows, "import", large, url),
            load(url, options.rows, "shell", url, "-c", ddl, "-c", copy)[0],
        )
        for _ in range(options.rounds)
    ]
    rate, peak, copy_rate = map(median, zip(*runs, strict=True))
    return [f"{rate:,.0f}", f"{copy_rate:,.0f}", ratio(rate / copy_rate), f"{small_peak:.0f}", f"{peak:.0f}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=600_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--source", action="append", choices=SOURCES, help="measure only this source; repeatable")
    options = parser.parse_args()
    with TemporaryDirectory() as small, TemporaryDirectory() as large, exdbsql_nodes(1, flush=True) as (url,):
        for folder, count in ((small, options.rows // 10), (large, options.rows)):
            write_data_files(Path(folder), count)
            write_databases(Path(folder), count)
        report(
            f"{options.rows:,} rows of five columns into a durable standalone server, timed from the start of the command.\n"
            f"COPY is `\\copy` of the CSV file into the same table. Medians of {options.rounds} interleaved runs.",
            [header("Source", "Rows/s", "COPY, rows/s", "Ratio", "Client MB, a tenth of the rows", "Client MB")],
            (
                row(title, *compare(url, Path(small, name), Path(large, name), options))
                for title, name in SOURCES.items()
                if title in (options.source or SOURCES) and Path(small, name).exists()
            ),
        )


if __name__ == "__main__":
    main()
