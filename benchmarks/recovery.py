"""Measures the restart of durable nodes after heavy DDL and kill -9.

python benchmarks/recovery.py [--nodes 1] [--rows 100000] [--rounds 30] [--tables 300]
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).parent.parent / "examples"))

import local_cluster
import loopback


def statements(rows: int, rounds: int, tables: int) -> Iterator[str]:
    """DDL whose log records are short, and whose effects are soon replaced."""
    yield "CREATE TABLE big (id integer PRIMARY KEY, n integer, note text)"
    yield f"INSERT INTO big SELECT g, g % 1000, 'note ' || g FROM generate_series(1, {rows}) g"
    for _ in range(rounds):
        yield "CREATE INDEX by_note ON big (lower(note))"
        yield "DROP INDEX by_note"
        yield "ALTER TABLE big ADD COLUMN extra integer DEFAULT 1"
        yield "ALTER TABLE big DROP COLUMN extra"
    for number in range(tables):
        yield f"CREATE TABLE small{number} (id serial PRIMARY KEY, name text)"
        yield f"CREATE INDEX ON small{number} (name)"
        yield f"ALTER TABLE small{number} ADD COLUMN n integer"


def main() -> None:
    """Print the time of the DDL and of the restart, and the log of node 0."""
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in (("nodes", 3), ("rows", 100_000), ("rounds", 30), ("tables", 300)):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    nodes, first = range(options.nodes), loopback.free_ports(2 * options.nodes).start
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch) / "nodes"
        local_cluster.init(folder, len(nodes), first, first + len(nodes))
        for path in folder.glob("node*.toml"):
            path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
        with local_cluster.running(folder, len(nodes)) as cluster:
            began = time.monotonic()
            with cluster.connect(0) as connection:
                for sql in statements(options.rows, options.rounds, options.tables):
                    connection.execute(sql)
            print(f"DDL: {time.monotonic() - began:.1f} s")
            for node in nodes:
                cluster.kill(node)
            began = time.monotonic()
            for node in nodes:
                cluster.start(node)
            for node in nodes:
                cluster.wait_ready(node, 600)
            print(f"restart: {time.monotonic() - began:.1f} s", cluster.log(0), sep="\n")


if __name__ == "__main__":
    main()
