"""What a statement costs a process that is attached to a database of another one (``is_shm=True``), beside TCP and beside a database of its own.

    python benchmarks/shared.py

Elapsed time of a round trip, in the best of alternating rounds. The process that has the database does nothing else.
"""

import subprocess
import sys
import time

import exdbsql
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService

ROWS = 10_000
ROUNDS = 9
REPEATS = 500
NAME = "exdbsql-benchmark"
SCHEMA = "CREATE TABLE t (id integer PRIMARY KEY, name text)"
STATEMENTS = {
    "a row by its key": "SELECT name FROM t WHERE id = 7",
    "a change of one row, committed": "UPDATE t SET name = 'x' WHERE id = 8",
    "1,000 rows": "SELECT * FROM t WHERE id < 1000",
}


def fill(con: exdbsql.Connection) -> exdbsql.Connection:
    """The table's rows."""
    con.executemany("INSERT INTO t VALUES (?, ?)", [(i, f"name {i}") for i in range(ROWS)])
    con.commit()
    return con


def serve() -> None:
    """Have a database until standard input ends, and another one that is served by TCP."""
    schema = exdbsql.load_dictionary(SCHEMA)
    with exdbsql.open_database(NAME, schema, is_shm=True) as shared, exdbsql.open_database("tcp", schema) as beside:
        assert shared.is_here, f"another process has {NAME}"
        fill(shared.connect()).close()
        fill(beside.connect()).close()
        service = SqlService(beside, Address("127.0.0.1", 0))
        service.start()
        print(service.address, flush=True)
        sys.stdin.read()
        service.stop()


def microseconds(con: exdbsql.Connection, sql: str) -> float:
    """Of one execution, on average."""
    began = time.perf_counter()
    for _ in range(REPEATS):
        con.execute(sql).fetchall() if sql.startswith("SELECT") else con.execute(sql)
    return (time.perf_counter() - began) / REPEATS * 1e6


def main() -> None:
    """Measure, and print a table."""
    exdbsql.init_runtime(is_shm=True)
    if sys.argv[1:] == ["serve"]:
        serve()
        return
    schema = exdbsql.load_dictionary(SCHEMA)
    holder = subprocess.Popen(
        [sys.executable, __file__, "serve"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert holder.stdin is not None and holder.stdout is not None
    address = holder.stdout.readline().strip()
    with exdbsql.open_database(NAME, schema, is_shm=True) as shared, exdbsql.open_database("own", schema) as own:
        sides = [fill(own.connect()), shared.connect(), exdbsql.connect(f"exdb://{address}/")]
        print("| elapsed | database of its own | shared, attached | TCP on loopback |\n|---|---|---|---|")
        for con in sides:
            con.autocommit = True
        for name, sql in STATEMENTS.items():
            rounds = [[microseconds(con, sql) for con in sides] for _ in range(ROUNDS)]
            best = [min(column) for column in zip(*rounds, strict=True)]
            print(f"| {name} | {' | '.join(f'{figure:,.1f} µs' for figure in best)} |", flush=True)
        for con in sides:
            con.close()
    holder.stdin.close()
    holder.wait()


if __name__ == "__main__":
    main()
