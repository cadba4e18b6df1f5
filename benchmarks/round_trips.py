"""Counts the round trips to the leader for which a transaction on a follower waits, including its commit.

Each transaction runs with and without a long delay between the nodes. The count is the difference in time, divided by
the delay. Requests that are in flight together thus count once.
"""

import argparse
import time
from collections.abc import Callable, Iterator
from itertools import count
from statistics import median

import psycopg
from delayed_network import DelayedNetwork
from report import header, report, row
from servers import exdbsql_nodes, is_leader

ROWS = 30
SCHEMA = f"""
CREATE TABLE given (id integer PRIMARY KEY, name text);
CREATE TABLE numbered (id serial PRIMARY KEY, name text);
CREATE TABLE account (id integer PRIMARY KEY, balance integer);
CREATE TABLE audit (id serial PRIMARY KEY, account integer, balance integer);
INSERT INTO account SELECT id, 0 FROM generate_series(1, {ROWS}) AS id;
CREATE FUNCTION record_change() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO audit (account, balance) VALUES (NEW.id, NEW.balance);
    RETURN NEW;
END $$;
CREATE TRIGGER audited AFTER UPDATE ON account FOR EACH ROW EXECUTE FUNCTION record_change()
"""
KEYS = count()
Work = Callable[[psycopg.Cursor], object]
WORK: dict[str, Work] = {
    f"`executemany` of {ROWS} inserts with given keys": lambda cursor: cursor.executemany(
        "INSERT INTO given VALUES (%s, %s)", [(next(KEYS), "name") for _ in range(ROWS)]
    ),
    f"`executemany` of {ROWS} inserts with serial keys": lambda cursor: cursor.executemany(
        "INSERT INTO numbered (name) VALUES (%s)", [("name",)] * ROWS
    ),
    f"UPDATE of {ROWS} rows with an audit trigger": lambda cursor: cursor.execute(
        "UPDATE account SET balance = balance + 1"
    ),
}


def seconds(connection: psycopg.Connection, work: Work) -> float:
    start, cursor = time.perf_counter(), connection.cursor()
    work(cursor)
    connection.commit()
    if cursor.rowcount != ROWS:
        raise SystemExit(f"the transaction changed {cursor.rowcount} rows instead of {ROWS}")
    return time.perf_counter() - start


def table(url: str, network: DelayedNetwork, delay_s: float, rounds: int) -> Iterator[str]:
    yield header("Transaction on a follower", "Round trips")
    with psycopg.connect(url) as connection:
        connection.execute(SCHEMA)
        connection.commit()
        for name, work in WORK.items():
            times = []
            for round_trip_s in 0, delay_s:
                network.round_trip_s = round_trip_s
                times.append(median(seconds(connection, work) for _ in range(rounds)))
            if is_leader(url):
                raise SystemExit("the follower became the leader; run the benchmark again")
            yield row(name, f"{(times[1] - times[0]) / delay_s:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--delay-ms", type=float, default=40, help="time of a round trip between nodes")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if options.delay_ms <= 0:
        parser.error("--delay-ms must be positive")
    with DelayedNetwork() as network, exdbsql_nodes(3, network=network) as urls:
        report(
            f"psycopg. Medians of {options.rounds} runs with and without round trips of {options.delay_ms:g} ms.",
            table(urls[0], network, options.delay_ms / 1000, options.rounds),
        )


if __name__ == "__main__":
    main()
