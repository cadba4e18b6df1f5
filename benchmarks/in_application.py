"""The requests of three copies of an application, each with a durable node from `exdbsql.open`, beside PostgreSQL.

    python benchmarks/in_application.py
    python benchmarks/in_application.py --only driver --rounds 9

With PostgreSQL, the copies use psycopg, and a commit waits for the flush on one of two standbys. Both sides read current
data. A page is ten queries. An order is a transaction of three changes, with a random key unless the row says serial.
The driver is optimistic, and an order that conflicts does not count. SQLAlchemy waits for row locks on both sides.
The copies run at the same time, and the rounds of the two sides alternate. Idle nodes keep running during all rounds.
"""

import argparse
import multiprocessing
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from multiprocessing.connection import Connection as Pipe
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import psycopg
from report import comparison, report, skip
from servers import free_ports, postgresql, version_of

import exdbsql

try:
    import sqlalchemy
except ModuleNotFoundError:
    skip("SQLAlchemy is not installed: pip install -e '.[bench]'")

COPIES = 3
SCHEMA = """
CREATE TABLE product (id int PRIMARY KEY, name text, price numeric(8, 2), stock int);
CREATE TABLE customer (id int PRIMARY KEY, email text UNIQUE, spent numeric);
CREATE TABLE sale (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(), product int REFERENCES product, n int, at timestamptz DEFAULT now()
);
CREATE TABLE numbered_sale (id bigserial PRIMARY KEY, product int REFERENCES product, n int, at timestamptz DEFAULT now());
CREATE INDEX ON sale (product, at);
CREATE INDEX ON numbered_sale (product, at);
INSERT INTO product SELECT g, 'product ' || g, g % 500 / 10.0, 1000 FROM generate_series(1, {rows}) g;
INSERT INTO customer SELECT g, g || '@example.com', 0 FROM generate_series(1, {rows}) g;
INSERT INTO sale (product, n) SELECT 1 + g % {rows}, 1 FROM generate_series(1, 3 * {rows}) g;
ANALYZE"""
PAGE = [
    *["SELECT * FROM product WHERE id = :k"] * 6,
    *["SELECT * FROM customer WHERE id = :k"] * 2,
    "SELECT n, at FROM sale WHERE product = :k ORDER BY at DESC LIMIT 5",
    "SELECT p.name, sum(s.n) FROM product p JOIN sale s ON s.product = p.id WHERE p.id = :k GROUP BY 1",
]
ORDER = [
    "UPDATE product SET stock = stock - 1 WHERE id = :k",
    "INSERT INTO {sale} (product, n) VALUES (:k, 1)",
    "UPDATE customer SET spent = spent + 1 WHERE id = :k",
]
FIRST_QUERY = (
    "import exdbsql, sys, time; exdbsql.open(sys.argv[1]).connect().execute('SELECT 1'); print(time.process_time())"
)


class Way(NamedTuple):
    """How the copies reach their database."""

    uses_sqlalchemy: bool = False
    is_attached: bool = False
    sale: str = "sale"


WAYS = {
    "The driver": Way(),
    "The driver with serial keys": Way(sale="numbered_sale"),
    "SQLAlchemy with waiting locks": Way(uses_sqlalchemy=True),
    "The driver in an attached process": Way(is_attached=True),
}
MIXES = {"only pages": 0.0, "20 % orders": 0.2, "only orders": 1.0}


def requests_per_second(connection: Any, spell: Callable[[str], Any], way: Way, share: float, options: Any) -> float:
    page, order = [*map(spell, PAGE)], [spell(sql.format(sale=way.sale)) for sql in ORDER]
    random, done, start = Random(), 0, time.perf_counter()
    while (elapsed := time.perf_counter() - start) < options.seconds:
        is_order = random.random() < share
        for statement in order if is_order else page:
            result = connection.execute(statement, {"k": random.randint(1, options.rows)})
            assert result.rowcount == 1 if is_order else result.fetchall()
        with suppress(exdbsql.ConflictError):
            connection.commit()
            done += 1
    return done / elapsed


def run_copy(folder: Path, join: list[str], own: str, url: str, options: Any, pipe: Pipe) -> None:
    """Run the rounds that the pipe asks for, until it sends None."""
    with exdbsql.open(folder, join=join, advertise=own) as database:
        engines = [sqlalchemy.create_engine(one) for one in (url.replace(":", "+psycopg:", 1), f"exdbsql:///{folder}")]
        clients: dict[tuple[bool, bool], tuple[Any, Callable[[str], Any]]] = {
            (False, False): (psycopg.connect(url), lambda sql: sql.replace(":k", "%(k)s")),
            (False, True): (database.connect(), str),
            (True, False): (engines[0].connect(), sqlalchemy.text),
            (True, True): (engines[1].connect(), sqlalchemy.text),
        }
        pipe.send(database.is_here)
        for way, is_ours, share in iter(pipe.recv, None):
            pipe.send(requests_per_second(*clients[way.uses_sqlalchemy, is_ours], way, share, options))


def start_copies(stack: ExitStack, folders: Sequence[Path], join: list[str], url: str, options: Any) -> list[Pipe]:
    pipes = []
    for folder, own in zip(folders, join, strict=True):
        pipe, theirs = multiprocessing.Pipe()
        process = multiprocessing.get_context("spawn").Process(
            target=run_copy, args=(folder, join, own, url, options, theirs)
        )
        process.start()
        theirs.close()
        stack.callback(process.join)
        stack.callback(pipe.send, None)
        pipes.append(pipe)
    return pipes


def measure(pipes: Sequence[Pipe], way: Way, share: float, rounds: int) -> tuple[float, float]:
    """The rates of PostgreSQL and exdbsql in the pair of rounds with the median ratio. A first pair does not count."""

    def rate(is_ours: bool) -> float:
        for pipe in pipes:
            pipe.send((way, is_ours, share))
        return float(sum(pipe.recv() for pipe in pipes))

    pairs = [(rate(False), rate(True)) for _ in range(1 + rounds)][1:]
    return sorted(pairs, key=lambda pair: pair[1] / pair[0])[rounds // 2]


def first_query_s(folder: Path, rounds: int) -> float:
    return median(float(subprocess.check_output([sys.executable, "-c", FIRST_QUERY, folder])) for _ in range(rounds))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=20_000, help="products and customers")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="of each round")
    parser.add_argument("--only", nargs="+", default=[""], metavar="TEXT", help="rows whose name has such a text")
    options = parser.parse_args()
    rates = {}
    with ExitStack() as stack:
        root = Path(stack.enter_context(TemporaryDirectory()))
        (url,) = stack.enter_context(postgresql(flush=True, standbys=2, quorum=1))
        folders, join = [root / f"copy{at}" for at in range(COPIES)], [f"127.0.0.1:{one}" for one in free_ports(COPIES)]
        pipes = {}
        for is_attached in False, True:
            pipes[is_attached] = start_copies(stack, folders, join, url, options)
            assert [pipe.recv() for pipe in pipes[is_attached]] == [not is_attached] * COPIES
        with psycopg.connect(url) as theirs, exdbsql.connect(folders[0]) as ours:
            for connection in theirs, ours:
                for sql in SCHEMA.format(rows=options.rows).split(";"):
                    connection.execute(sql)
                    connection.commit()
        for title, way in WAYS.items():
            for mix, share in MIXES.items():
                if (share or way.sale == "sale") and any(text in f"{title}, {mix}" for text in options.only):
                    rates[f"{title}, {mix}"] = measure(pipes[way.is_attached], way, share, options.rounds)
        attached_s, version = first_query_s(folders[0], options.rounds), version_of(url)
        owner_s = first_query_s(root / "alone", options.rounds)
    if not rates:
        parser.error("--only matches no row")
    report(
        f"Three copies with {options.rows:,} products, beside psycopg {psycopg.__version__} and {version} with two "
        f"standbys. The median of {options.rounds} pairs of rounds of {options.seconds:g} s. A first query takes an "
        f"attached process {attached_s:.2f} s of CPU time, and the owner of a standalone folder {owner_s:.2f} s.",
        comparison("Requests per second", ["PostgreSQL", "Three nodes"], rates, is_rate=True),
    )


if __name__ == "__main__":
    main()
