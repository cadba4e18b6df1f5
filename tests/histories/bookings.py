"""A workload for psycopg in which a lock on one row guards other rows, and the checker of its history.

A passenger locks a flight and takes the seat whose number is the count of its passengers. A worker claims a job that it
has locked. No constraint covers seats or claims, so only the locks prevent duplicates. Shifts have a unique index that
depends on a time zone.
"""

import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from itertools import count

import psycopg

ZONE = "America/Asuncion"
SCHEMA = f"""
CREATE TABLE flight (id integer PRIMARY KEY, touched integer DEFAULT 0);
CREATE TABLE passenger (id integer PRIMARY KEY, flight integer, seat integer);
CREATE TABLE job (id integer PRIMARY KEY);
CREATE TABLE claim (id integer PRIMARY KEY, job integer);
CREATE TABLE shift (id integer PRIMARY KEY, hour integer, began timestamptz);
CREATE UNIQUE INDEX ON shift (((began AT TIME ZONE '{ZONE}')::date));
CREATE TABLE scratch (id integer, step integer, PRIMARY KEY (id, step));
INSERT INTO flight SELECT generate_series(0, 3);
INSERT INTO job SELECT generate_series(-9, -1);
CREATE FUNCTION book(who integer, chosen integer) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE taken integer;
BEGIN
    FOR step IN 1..35 LOOP
        INSERT INTO scratch VALUES (who, step);
    END LOOP;
    UPDATE flight SET touched = touched + 1 WHERE id = chosen;
    SELECT count(*) INTO taken FROM passenger WHERE flight = chosen;
    PERFORM pg_sleep(0.02);
    INSERT INTO passenger (id, flight, seat) VALUES (who, chosen, taken);
    DELETE FROM scratch WHERE id = who;
    RETURN taken;
END $$;
"""
LOCKS = [
    "SELECT FROM flight WHERE id = %s FOR UPDATE",
    "UPDATE flight SET touched = touched + 1 WHERE id = %s",
    "SELECT pg_advisory_xact_lock(%s)",
    "SELECT FROM flight WHERE id = %s FOR NO KEY UPDATE",
]
"""By flight. The last flight is also booked by the routine."""
FLIGHTS = range(len(LOCKS))
COLUMNS = {"passenger": "flight, seat", "claim": "job", "shift": "hour"}
TRANSIENT = ("08", "40", "55P03", "57P", "25006")
ABORTED = ("40001", "40P01", "23505")


@dataclass
class Attempt:
    """A transaction that inserts the row `id` with `values`. Its outcome is "ok", "void" or "unknown"."""

    id: int
    table: str = ""
    values: tuple = ()
    outcome: str = "void"
    error: str = ""


def book(connection, attempt, flight):
    connection.execute(LOCKS[flight], [flight])
    (seat,) = connection.execute("SELECT count(*) FROM passenger WHERE flight = %s", [flight]).fetchone()
    connection.execute("INSERT INTO passenger (id, flight, seat) VALUES (%s, %s, %s)", [attempt.id, flight, seat])
    attempt.table, attempt.values = "passenger", (flight, seat)


def book_in_routine(connection, attempt):
    (seat,) = connection.execute("SELECT book(%s, %s)", [attempt.id, FLIGHTS[-1]]).fetchone()
    attempt.table, attempt.values = "passenger", (FLIGHTS[-1], seat)


def claim(connection, attempt):
    sql = "INSERT INTO claim SELECT %s, id FROM job ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED RETURNING job"
    if job := connection.execute(sql, [attempt.id]).fetchone():
        connection.execute("DELETE FROM job WHERE id = %s", job)
        connection.execute("INSERT INTO job VALUES (%s)", [attempt.id])
        attempt.table, attempt.values = "claim", job


def begin_shift(connection, attempt):
    """The offset of the zone decides on which day the shift begins."""
    hour = attempt.id // 20 * 24 + (2, 3, 4, 15)[attempt.id % 4]
    sql = "INSERT INTO shift VALUES (%s, %s, timestamptz '2025-01-01 00:30Z' + %s * interval '1 hour')"
    connection.execute(sql, [attempt.id, hour, hour])
    attempt.table, attempt.values = "shift", (hour,)


WORK = [*((book, flight) for flight in FLIGHTS), (book_in_routine,), (claim,), (claim,), (begin_shift,)]


class History:
    """The transactions of all clients."""

    def __init__(self, urls):
        self.urls, self.attempts, self._ids, self._clients = urls, [], count(), []

    def connect(self, node):
        return closing(psycopg.connect(self.urls[node], options="-c lock_timeout=300", connect_timeout=10))

    @contextmanager
    def transaction(self, connection, work, *arguments):
        """Run `work`, yield whether it has succeeded, and commit."""
        attempt, has_worked = Attempt(next(self._ids)), False
        self.attempts.append(attempt)
        with self._failing(connection, attempt):
            work(connection, attempt, *arguments)
            has_worked = True
        yield has_worked
        if has_worked:
            with self._failing(connection, attempt):
                attempt.outcome = "unknown"
                connection.commit()
                attempt.outcome = "ok"

    @contextmanager
    def _failing(self, connection, attempt):
        try:
            yield
        except psycopg.Error as error:
            attempt.error = f"{error.sqlstate}: {error}"
            if error.sqlstate in ABORTED:
                attempt.outcome = "void"
            else:
                assert (error.sqlstate or "08").startswith(TRANSIENT), attempt.error
            with suppress(psycopg.OperationalError):
                connection.rollback()

    @contextmanager
    def holding(self, node, flight):
        """Keep a booking open during the block."""
        for _ in range(100):
            with self.connect(node) as connection, self.transaction(connection, book, flight) as has_lock:
                if has_lock:
                    yield
                    return
        raise AssertionError(f"flight {flight} stays locked")

    @contextmanager
    def clients(self, seed):
        """Run two clients on each node."""
        end = threading.Event()

        def run(number):
            rng = random.Random(seed * 100 + number)
            while not end.wait(0.1):
                with suppress(psycopg.OperationalError), self.connect(number % len(self.urls)) as connection:
                    while not (connection.closed or end.is_set()):
                        with self.transaction(connection, *rng.choice(WORK)):
                            end.wait(0.01)

        with ThreadPoolExecutor(2 * len(self.urls)) as pool:
            self._clients = [pool.submit(run, number) for number in range(2 * len(self.urls))]
            try:
                yield
            finally:
                end.set()
        for client in self._clients:
            client.result()

    def commits(self, table, *values):
        """The number of acknowledged rows that begin with these values. Raises the error of a failed client."""
        for client in self._clients:
            if client.done():
                client.result()
        return sum(
            (one.outcome, one.table, one.values[: len(values)]) == ("ok", table, values) for one in self.attempts
        )


def stored_rows(connection):
    """The table and values of each row, by id."""
    return {
        row[0]: (table, row[1:])
        for table, columns in COLUMNS.items()
        for row in connection.execute(f"SELECT id, {columns} FROM {table}")
    }


def anomalies(attempts, rows):
    """What is wrong with a node's `stored_rows`, a line each."""
    taken = Counter(row for row in rows.values() if row[0] != "shift")
    found = [f"{table} {values} is taken {times} times" for (table, values), times in taken.items() if times > 1]
    for attempt in attempts:
        written = (attempt.table, attempt.values) if attempt.table else None
        if rows.get(attempt.id) not in {"ok": [written], "void": [None], "unknown": [written, None]}[attempt.outcome]:
            found.append(f"{attempt} has left {rows.get(attempt.id)}")
    return found
