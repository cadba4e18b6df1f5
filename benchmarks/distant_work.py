"""Transactions for the benchmarks of distant nodes. They use psycopg with its defaults, and each client its own rows."""

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from itertools import count
from random import random
from statistics import median
from threading import Event
from typing import Self

import psycopg
from rounds import turns

CLIENTS, ROWS, HELD_JOBS = 4, 100, 50
"""The client n has the rows from n * ROWS."""
SERIES = f"generate_series(0, {CLIENTS * ROWS - 1})"
SCHEMA = [
    *(
        f"CREATE TABLE {table} (id integer PRIMARY KEY, v integer); INSERT INTO {table} SELECT {SERIES}, 0"
        for table in ("item", "account", "teller", "branch", "stock", "till", "watched", "job", "unrelated")
    ),
    """
    CREATE TABLE history (account integer, teller integer, branch integer, delta integer, made timestamp);
    CREATE TABLE orders (id serial PRIMARY KEY, account integer REFERENCES account);
    CREATE TABLE line (id serial PRIMARY KEY, order_id integer REFERENCES orders, item integer REFERENCES item);
    CREATE TABLE given (id integer PRIMARY KEY, name text);
    CREATE TABLE numbered (id serial PRIMARY KEY, name text);
    CREATE TABLE audit (id serial PRIMARY KEY, watched integer, v integer);
    CREATE FUNCTION record_change() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        INSERT INTO audit (watched, v) VALUES (NEW.id, NEW.v);
        RETURN NEW;
    END $$;
    CREATE TRIGGER audited AFTER UPDATE ON watched FOR EACH ROW EXECUTE FUNCTION record_change();
    CREATE FUNCTION update_tills(start integer) RETURNS integer LANGUAGE plpgsql AS $$
    DECLARE
        changed integer := 0;
    BEGIN
        FOR n IN 0..19 LOOP
            UPDATE till SET v = v + 1 WHERE id = start + n;
            changed := changed + FOUND::integer;
        END LOOP;
        RETURN changed;
    END $$""",
]
_serials = count()
Work = Callable[["Client"], object]


class Client:
    """A context manager. `number` is below `CLIENTS`."""

    def __init__(self, url: str, number: int = 0, autocommit: bool = False) -> None:
        self.connection = psycopg.connect(url, autocommit=autocommit)
        self.rows = range(number * ROWS, (number + 1) * ROWS)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.connection.close()

    def next_row(self) -> int:
        return self.rows[next(_serials) % ROWS]

    def execute(self, sql: str, *parameters: object, rows: int = 1) -> psycopg.Cursor:
        return _checked(self.connection.execute(sql, parameters), sql, rows)

    def execute_alone(self, sql: str, *parameters: object, rows: int = 1) -> psycopg.Cursor:
        """Run a statement with autocommit, which saves a distant client two round trips."""
        before, self.connection.autocommit = self.connection.autocommit, True
        cursor = self.execute(sql, *parameters, rows=rows)
        self.connection.autocommit = before
        return cursor

    def execute_many(self, sql: str, parameters: Sequence[Sequence[object]]) -> None:
        cursor = self.connection.cursor()
        cursor.executemany(sql, parameters)
        _checked(cursor, sql, len(parameters))

    def seconds(self, work: Work) -> float:
        """Run and commit a transaction."""
        start = time.perf_counter()
        work(self)
        self.connection.commit()
        return time.perf_counter() - start

    def median_seconds(self, work: Work, rounds: int, seconds: float) -> float:
        """Measure for at least `seconds`, after an equal time in which leases and loans can begin."""
        for _ in turns(1, seconds):
            self.seconds(work)
        return median(self.seconds(work) for _ in turns(rounds, seconds))


def _checked(cursor: psycopg.Cursor, sql: str, rows: int) -> psycopg.Cursor:
    if cursor.rowcount != rows:
        raise SystemExit(f"{sql} affected {cursor.rowcount} rows instead of {rows}")
    return cursor


def read(client: Client, table: str = "item", times: int = 1) -> None:
    for _ in range(times):
        client.execute(f"SELECT v FROM {table} WHERE id = %s", client.next_row())


def update(client: Client, table: str = "unrelated") -> None:
    client.execute(f"UPDATE {table} SET v = v + 1 WHERE id = %s", client.next_row())


def tpc_b(client: Client) -> None:
    account, branch = client.next_row(), client.rows[0]
    client.execute("UPDATE account SET v = v + 7 WHERE id = %s", account)
    client.execute("SELECT v FROM account WHERE id = %s", account)
    client.execute("UPDATE teller SET v = v + 7 WHERE id = %s", branch + account % 10)
    client.execute("UPDATE branch SET v = v + 7 WHERE id = %s", branch)
    client.execute("INSERT INTO history VALUES (%s, %s, %s, 7, now())", account, branch + account % 10, branch)


def place_order(client: Client) -> None:
    ((order,),) = client.execute("INSERT INTO orders (account) VALUES (%s) RETURNING id", client.next_row())
    for _ in range(10):
        client.execute("INSERT INTO line (order_id, item) VALUES (%s, %s)", order, client.next_row())


def call_routine(client: Client) -> None:
    if client.execute_alone("SELECT update_tills(%s)", client.rows[0]).fetchall() != [(20,)]:
        raise SystemExit("the routine did not update 20 rows")


def take_job(client: Client) -> None:
    ((job,),) = client.execute("SELECT id FROM job ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED")
    if job < HELD_JOBS:
        raise SystemExit(f"job {job} should be locked")
    client.execute("UPDATE job SET v = v + 1 WHERE id = %s", job)


READS, TPC_B, ORDER = "20 reads", "TPC-B", "An order with 10 lines and serial keys"
WORK: dict[str, Work] = {
    READS: partial(read, times=20),
    TPC_B: tpc_b,
    ORDER: place_order,
    f"`executemany` of {ROWS} inserts": lambda client: client.execute_many(
        "INSERT INTO given VALUES (%s, %s)", [(next(_serials), "name") for _ in client.rows]
    ),
    "The same with serial keys": lambda client: client.execute_many(
        "INSERT INTO numbered (name) VALUES (%s)", [("name",)] * ROWS
    ),
    f"`executemany` of {ROWS} updates": lambda client: client.execute_many(
        "UPDATE stock SET v = v + 1 WHERE id = %s", [(key,) for key in client.rows]
    ),
    "A routine's loop of 20 updates": call_routine,
    "UPDATE of 30 rows with an audit trigger": lambda client: client.execute_alone(
        "UPDATE watched SET v = v + 1 WHERE id BETWEEN %s AND %s", client.rows[0], client.rows[29], rows=30
    ),
    f"A job behind {HELD_JOBS} locked ones, with SKIP LOCKED": take_job,
}


def create_tables(url: str) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        for sql in SCHEMA:
            connection.execute(sql)


@contextmanager
def held_jobs(url: str) -> Iterator[None]:
    with Client(url) as holder:
        holder.execute("SELECT id FROM job WHERE id < %s FOR UPDATE", HELD_JOBS, rows=HELD_JOBS)
        yield


@contextmanager
def repeating(work: Work, urls: Sequence[str], pause_s: float, autocommit: bool = False) -> Iterator[None]:
    """Repeat `work` in the background, with a client for each URL. The pauses are random, with the mean `pause_s`."""
    stop = Event()

    def repeat(number: int, url: str) -> None:
        with Client(url, number, autocommit) as client:
            while not stop.wait(2 * pause_s * random()):
                client.seconds(work)

    with ThreadPoolExecutor(len(urls)) as pool:
        results = pool.map(repeat, count(1), urls)
        try:
            yield
        finally:
            stop.set()
        list(results)


def busy(url: str, round_trip_s: float) -> AbstractContextManager[None]:
    """Keep commits to the table `unrelated` in flight."""
    return repeating(update, [url] * (CLIENTS - 1), round_trip_s / 4, autocommit=True)


def keep_leader(url: str) -> None:
    """Keep the leadership from following the clients."""
    with psycopg.connect(url, autocommit=True) as connection:
        ((leader,),) = connection.execute("SELECT exdb_status() -> 'cluster' -> 'leader'")
        connection.execute(f"ALTER CLUSTER PREFER LEADER {leader}")
