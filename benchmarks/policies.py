"""Measures the CPU time of statements under a tenant policy, beside the same table without one, in one process."""

import argparse
from time import process_time

from report import header, report, row

import exdbsql

ROWS = 10_000
TENANTS = 10
SCHEMA = f"""
CREATE ROLE app;
CREATE TABLE plain (id integer PRIMARY KEY, tenant integer NOT NULL, title text);
CREATE INDEX ON plain (tenant);
CREATE TABLE secured (LIKE plain INCLUDING ALL);
INSERT INTO plain SELECT i, i % {TENANTS}, 'title ' || i FROM generate_series(1, {ROWS}) i;
INSERT INTO secured TABLE plain;
GRANT ALL ON plain, secured TO app;
ALTER TABLE secured ENABLE ROW LEVEL SECURITY;
CREATE POLICY by_tenant ON secured USING (tenant = current_setting('app.tenant')::int);
SET ROLE app;
SET app.tenant = 1
"""
LOADS = {
    "Lookup by key": "SELECT title FROM {} WHERE id = ?",
    "Lookup by key, with a function": "SELECT upper(title) FROM {} WHERE id = ?",
    "Update by key": "UPDATE {} SET title = 'new' WHERE id = ?",
}


def microseconds(connection: exdbsql.Connection, sql: str) -> float:
    """The mean time of a statement for the keys of the session's tenant."""
    keys, start = range(1, ROWS, TENANTS), process_time()
    for key in keys:
        if connection.execute(sql, (key,)).rowcount != 1:
            raise SystemExit(f"{sql} misses the key {key}")
    return (process_time() - start) / len(keys) * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    rounds = parser.parse_args().rounds
    lines = [header("Statement", "Plain", "Under the policy", "Ratio")]
    with exdbsql.connect() as connection:
        connection.autocommit = True
        for sql in SCHEMA.split(";"):
            connection.execute(sql)
        for name, sql in LOADS.items():
            times = [[microseconds(connection, sql.format(one)) for one in ("plain", "secured")] for _ in range(rounds)]
            plain, secured = map(min, zip(*times, strict=True))
            lines.append(row(name, f"{plain:.1f} µs", f"{secured:.1f} µs", f"{secured / plain:.2f}"))
    report(f"Embedded, {ROWS:,} rows in memory. The least CPU time of {rounds} interleaved rounds.", lines)


if __name__ == "__main__":
    main()
