"""Measures PL/pgSQL beside PostgreSQL: computing loops, a loop of single-row statements, and an audit trigger."""

import argparse
from contextlib import ExitStack
from statistics import median
from time import perf_counter

import psycopg
from report import cluster_name, comparison, report
from rounds import ROUND_S, turns
from servers import exdbsql_nodes, postgresql, version_of

SCHEMA = """
CREATE TABLE account (id integer PRIMARY KEY, balance integer NOT NULL);
CREATE TABLE audit (
  id bigserial PRIMARY KEY, account integer, action text, before integer, after integer, changed_at timestamptz
);
CREATE TABLE counter (id integer PRIMARY KEY, value integer NOT NULL);
INSERT INTO account SELECT i, 0 FROM generate_series(1, 100000) i;

CREATE FUNCTION collatz(last integer) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE n bigint; steps bigint := 0;
BEGIN
  FOR i IN 1..last LOOP
    n := i;
    WHILE n <> 1 LOOP
      IF n % 2 = 0 THEN n := n / 2; ELSE n := 3 * n + 1; END IF;
      steps := steps + 1;
    END LOOP;
  END LOOP;
  RETURN steps;
END $$;

CREATE FUNCTION total(last integer) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE result bigint := 0;
BEGIN
  FOR i IN 1..last LOOP result := result + i % 7; END LOOP;
  RETURN result;
END $$;

CREATE FUNCTION fibonacci(n integer) RETURNS integer LANGUAGE plpgsql AS $$
BEGIN
  IF n < 2 THEN RETURN n; END IF;
  RETURN fibonacci(n - 1) + fibonacci(n - 2);
END $$;

CREATE FUNCTION single_rows(last integer) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE seen integer; result bigint := 0;
BEGIN
  FOR i IN 1..last LOOP
    INSERT INTO counter VALUES (i, i);
    UPDATE counter SET value = value + 1 WHERE id = i;
    SELECT value INTO seen FROM counter WHERE id = i;
    result := result + seen;
  END LOOP;
  RETURN result;
END $$;

CREATE FUNCTION audited() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO audit (account, action, before, after, changed_at)
  VALUES (NEW.id, TG_OP, OLD.balance, NEW.balance, now());
  RETURN NULL;
END $$;
CREATE TRIGGER audited AFTER UPDATE ON account FOR EACH ROW EXECUTE FUNCTION audited();
"""
LOADS = {
    "Loop with branches, 850,000 iterations": ("SELECT collatz(10000)", None),
    "Loop with one sum, 1,000,000 iterations": ("SELECT total(1000000)", None),
    "Recursion, 22,000 calls": ("SELECT fibonacci(20)", None),
    "Loop of INSERT, UPDATE and SELECT by key, 20,000 times": ("SELECT single_rows(20000)", "counter"),
    "UPDATE of 100,000 rows with an audit trigger": ("UPDATE account SET balance = balance + 1", "audit"),
}
"""The statement, and the table that it fills."""


def timed(connection: psycopg.Connection, sql: str, filled: str | None) -> tuple[float, object]:
    """The milliseconds up to the end of the commit, and what the servers must agree on."""
    start = perf_counter()
    cursor = connection.execute(sql.encode())
    connection.commit()
    took_ms, outcome = (perf_counter() - start) * 1000, [cursor.fetchall() if cursor.description else cursor.rowcount]
    if filled is not None:
        outcome.append(connection.execute(f"SELECT count(*) FROM {filled}".encode()).fetchall())
        connection.execute(f"TRUNCATE {filled}".encode())
        connection.commit()
    return took_ms, outcome


def measure(urls: list[str], rounds: int, seconds: float) -> dict[str, list[float]]:
    """Return the median milliseconds of each server, by load."""
    times = {}
    with ExitStack() as stack:
        connections = [stack.enter_context(psycopg.connect(url)) for url in urls]
        for connection in connections:
            connection.execute(SCHEMA)
            connection.commit()
        for name, load in LOADS.items():
            runs = []
            for _ in turns(rounds, seconds):
                took_ms, outcomes = zip(*(timed(connection, *load) for connection in connections), strict=True)
                if any(outcome != outcomes[0] for outcome in outcomes):
                    raise SystemExit(f"{name}: the outcomes differ: {outcomes}")
                runs.append(took_ms)
            times[name] = list(map(median, zip(*runs, strict=True)))
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3, help="least runs of each load on each server")
    parser.add_argument("--seconds", type=float, default=ROUND_S, help="least time for each comparison")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1], help="sizes of the clusters")
    options = parser.parse_args()
    with ExitStack() as stack:
        servers = postgresql(flush=True), *(exdbsql_nodes(count, flush=True) for count in options.nodes)
        urls = [stack.enter_context(server)[0] for server in servers]
        method = (
            f"psycopg, beside {version_of(urls[0])}. "
            f"Medians of at least {options.rounds} interleaved runs and {options.seconds:g} s."
        )
        times = measure(urls, options.rounds, options.seconds)
    names = ["PostgreSQL", *map(cluster_name, options.nodes)]
    report(method, comparison("Milliseconds", names, times, is_rate=False))


if __name__ == "__main__":
    main()
