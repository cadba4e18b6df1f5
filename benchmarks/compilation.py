"""The server's CPU time for DDL, for statements after unrelated DDL, and for the first calls of routines."""

import argparse
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

import psycopg
from cpu_time import child_server, used_ms
from ddl import grow, migration
from report import header, report, row, skip
from servers import exdbsql_nodes, postgresql, version_of

BRANCHES = "".join(f"IF n = {at} THEN RETURN (SELECT count(*) + n FROM t1); END IF; n := n + 0; " for at in range(200))
FUNCTION = f"CREATE FUNCTION f{{}}(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN {BRANCHES} END'"
REPEATED = {
    "A join": "SELECT count(*) FROM t1 JOIN v10 USING (name)",
    "A catalog query": "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute "
    "JOIN pg_class c ON c.oid = attrelid WHERE relname = 't1' AND attnum > 0",
    "A long function": "SELECT f0(3)",
}
UNRELATED = "DROP TABLE m; CREATE TABLE m ()"
BEFORE = {"repeated": "SELECT 1", "control": f"BEGIN; {UNRELATED}; ROLLBACK", "after DDL": UNRELATED}
"""The control displaces the processor's caches as the DDL does, but changes no definition."""
PARTMAN_FILE = "/usr/share/postgresql/15/extension/pg_partman--4.7.2.sql"
PARTMAN = """
CREATE TABLE reading (at timestamptz NOT NULL, n int) PARTITION BY RANGE (at)
CREATE INDEX ON reading (at)
SELECT partman.create_parent('public.reading', 'at', 'native', 'daily')
INSERT INTO reading SELECT now() - n * interval '1 day', n FROM generate_series(-2, 8) n
SELECT * FROM partman.check_default()
CALL partman.partition_data_proc('public.reading', p_wait := 0)
UPDATE partman.part_config SET retention = '3 days', retention_keep_table = false
CREATE TABLE ticket (id bigint PRIMARY KEY) PARTITION BY RANGE (id)
SELECT partman.create_parent('public.ticket', 'id', 'native', '10')
INSERT INTO ticket SELECT generate_series(1, 35)
CALL partman.run_maintenance_proc()
CREATE TABLE flat (LIKE ticket)
SELECT * FROM partman.undo_partition('public.ticket', 20, p_target_table := 'public.flat', p_keep_table := false)
DO $$ BEGIN ASSERT (SELECT count(*) FROM flat) = 35; END $$
"""


def measure(url: str, options: argparse.Namespace, node: int | None = None) -> Iterator[tuple[str, float]]:
    """Yield titles and milliseconds. `node` is the process of exdbsql."""

    def connect() -> psycopg.Connection:
        return psycopg.connect(url, autocommit=True, prepare_threshold=None)

    def cost(con: psycopg.Connection, *statements: str, after: str = "SELECT 1") -> float:
        con.execute(after.encode())
        start = used_ms(pid := node or con.info.backend_pid)
        for sql in statements:
            con.execute(sql.encode())
        return used_ms(pid) - start

    def elapsed(con: psycopg.Connection, *statements: str, after: str) -> float:
        con.execute(after.encode())
        start = time.perf_counter()
        for sql in statements:
            con.execute(sql.encode())
        return (time.perf_counter() - start) * 1000

    def in_new_session(sql: str) -> float:
        with connect() as con:
            return cost(con, sql)

    rounds = range(options.rounds)
    with connect() as con:
        script = re.sub(r"(?m)^.*pg_extension_config_dump.*", "", options.partman.read_text(encoding="utf-8"))
        setup = "CREATE SCHEMA partman; SET LOCAL search_path = partman; SET LOCAL check_function_bodies = off;"
        install = setup + script.replace("@extschema@", "partman")
        yield "pg_partman: installation and use", cost(con, install, *PARTMAN.strip().splitlines())
        for before, size in zip([0, *options.tables], options.tables, strict=False):
            grow(con, before, size)
            steps = *migration("m"), "INSERT INTO m (name) VALUES ('a')"
            times = [elapsed(con, *steps, after="DROP TABLE IF EXISTS m") for _ in rounds]
            yield f"A migration among {size:,} tables, elapsed", median(times)
        times = [cost(con, f"SELECT f{at}(3)", after=FUNCTION.format(at)) for at in rounds]
        yield "A long function, first call", median(times)
        yield "A long function, in a new session", median(in_new_session("SELECT f0(3)") for _ in rounds)
        for title, sql in REPEATED.items():
            # The statement also runs before each case, so that no case pays for the DDL of another.
            runs = [[(cost(con, sql), cost(con, sql, after=one))[1] for one in BEFORE.values()] for _ in rounds]
            for case, column in zip(BEFORE, zip(*runs, strict=True), strict=True):
                yield f"{title}, {case}", median(column)


def slowdowns(times: dict[str, float], title: str) -> str:
    """Remove the cases of a statement from `times`, and return their ratios."""
    repeated, control, after = (times.pop(f"{title}, {case}") for case in BEFORE)
    return f"{after / repeated:.1f} ({control / repeated:.1f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tables", type=int, nargs="+", default=[50, 600, 3000], help="ascending, and at least 11")
    parser.add_argument("--rounds", type=int, default=41, help="runs for each figure")
    parser.add_argument(
        "--partman",
        type=Path,
        default=os.environ.get("PG_PARTMAN", PARTMAN_FILE),
        help="pg_partman's script; or set PG_PARTMAN",
    )
    options = parser.parse_args()
    if not options.partman.exists():
        skip(f"{options.partman} is missing; on Debian, install postgresql-15-partman")
    with postgresql() as (url,):
        version, peer = version_of(url), dict(measure(url, options))
    with exdbsql_nodes(1) as (url,):
        ours = dict(measure(url, options, child_server()))
    after_ddl = [row(title, slowdowns(peer, title), slowdowns(ours, title)) for title in REPEATED]
    report(
        f"exdbsql in memory, beside {version} without flushes. A migration creates a table with a foreign key and an "
        "index, adds a column and inserts a row. The function has 600 statements, of which a call reaches 8.",
        [header("CPU milliseconds", "PostgreSQL", "exdbsql", "Multiple")],
        [row(title, f"{peer[title]:.2f}", f"{ms:.2f}", f"{ms / peer[title]:.1f}") for title, ms in ours.items()],
        [header("Slowdown after unrelated DDL (if it is rolled back)", "PostgreSQL", "exdbsql"), *after_ddl],
    )


if __name__ == "__main__":
    main()
