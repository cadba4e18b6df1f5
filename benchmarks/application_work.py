"""The schemas and workloads of `application.py`. Both databases receive the same statements and parameters.

A workload takes a cursor's `execute`, a seeded random generator and the `Scale`. It prepares its parameters and returns
the function to time. That function returns everything that it has read.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any

Execute = Callable[..., Any]
Run = Callable[[], object]

DISTRICTS = 10
ITEMS = 1000
STATES = ("new", "paid", "sent", "done")

SCHEMA = """
CREATE TABLE district (id integer PRIMARY KEY, orders integer NOT NULL, balance bigint NOT NULL);
CREATE TABLE teller (id integer PRIMARY KEY, district integer NOT NULL REFERENCES district, balance bigint NOT NULL);
CREATE TABLE customer (id integer PRIMARY KEY, district integer NOT NULL REFERENCES district,
    email text NOT NULL UNIQUE, balance bigint NOT NULL CHECK (balance >= 0));
CREATE TABLE item (id integer PRIMARY KEY, name text NOT NULL UNIQUE, price integer NOT NULL CHECK (price > 0),
    stock integer NOT NULL CHECK (stock >= 0));
CREATE TABLE orders (id integer PRIMARY KEY, customer integer NOT NULL REFERENCES customer, state text NOT NULL,
    placed bigint, total integer NOT NULL CHECK (total >= 0));
CREATE INDEX orders_by_customer ON orders (customer, placed);
CREATE INDEX orders_by_state ON orders (state, placed);
CREATE TABLE line (order_id integer NOT NULL REFERENCES orders, number integer NOT NULL,
    item integer NOT NULL REFERENCES item, quantity integer NOT NULL CHECK (quantity > 0), PRIMARY KEY (order_id, number));
CREATE TABLE history (teller integer, district integer, customer integer, amount integer);
CREATE TABLE visit (customer integer PRIMARY KEY REFERENCES customer, times integer NOT NULL)
"""
TABLES = ("district", "teller", "customer", "item", "orders", "line", "history", "visit")

INSERT_ORDER = "INSERT INTO orders VALUES (?, ?, ?, ?, ?)"
LATEST_FIVE = "SELECT id, total FROM orders WHERE customer = ? ORDER BY placed DESC LIMIT 5"
OLDEST = "SELECT id, customer FROM orders WHERE state = ? ORDER BY placed LIMIT 1"


class Scale:
    """The table sizes of one database, and its unused order numbers."""

    def __init__(self, orders: int, repeats: int) -> None:
        self.orders = orders
        self.customers = orders // 20
        self.repeats = repeats
        self.numbers = count(orders)

    def some_customers(self, random: Random) -> list[int]:
        """Return one customer for each repetition."""
        return random.choices(range(self.customers), k=self.repeats)


def initial_rows(scale: Scale) -> Iterator[tuple[str, list[tuple[Any, ...]]]]:
    """Yield the INSERT statements that load the database, with their rows."""
    random = Random(0)
    customers = [(i, i % DISTRICTS, f"c{i}@example.com", 10**9) for i in range(scale.customers)]
    orders = [
        (i, random.randrange(scale.customers), random.choice(STATES), i, random.randrange(100_000))
        for i in range(scale.orders)
    ]
    yield "INSERT INTO district VALUES (?, 0, 0)", [(i,) for i in range(DISTRICTS)]
    yield "INSERT INTO teller VALUES (?, ?, 0)", [(i, i % DISTRICTS) for i in range(10 * DISTRICTS)]
    yield "INSERT INTO customer VALUES (?, ?, ?, ?)", customers
    yield "INSERT INTO item VALUES (?, ?, ?, ?)", [(i, f"item {i}", 1 + i % 97, 10**6 + i) for i in range(ITEMS)]
    yield INSERT_ORDER, orders


# Each transaction takes `execute`, a customer and an unused order number.


def _new_order(execute: Execute, customer: int, number: int) -> object:
    execute("BEGIN")
    found = execute("SELECT district, balance FROM customer WHERE id = ?", (customer,)).fetchone()
    execute(INSERT_ORDER, (number, customer, "new", number, 0))
    total = 0
    for line in range(5):
        item = (number * 31 + line * 211) % ITEMS
        total += 2 * execute("SELECT price FROM item WHERE id = ?", (item,)).fetchone()[0]
        execute("UPDATE item SET stock = stock - ? WHERE id = ?", (2, item))
        execute("INSERT INTO line VALUES (?, ?, ?, ?)", (number, line, item, 2))
    execute("UPDATE orders SET total = ? WHERE id = ?", (total, number))
    execute("COMMIT")
    return found, total


def _payment(execute: Execute, customer: int, number: int) -> object:
    amount, teller, district = number % 500, number % (10 * DISTRICTS), number % DISTRICTS
    execute("BEGIN")
    execute("UPDATE customer SET balance = balance + ? WHERE id = ?", (amount, customer))
    found = execute("SELECT balance FROM customer WHERE id = ?", (customer,)).fetchone()
    execute("UPDATE teller SET balance = balance + ? WHERE id = ?", (amount, teller))
    execute("UPDATE district SET balance = balance + ? WHERE id = ?", (amount, district))
    execute("INSERT INTO history VALUES (?, ?, ?, ?)", (teller, district, customer, amount))
    execute("COMMIT")
    return found


def _order_status(execute: Execute, customer: int, number: int) -> object:
    execute("BEGIN")
    orders = execute(LATEST_FIVE, (customer,)).fetchall()
    query = "SELECT item, quantity FROM line WHERE order_id = ? ORDER BY number"
    lines = [execute(query, (order,)).fetchall() for order, _ in orders[:1]]
    execute("COMMIT")
    return orders, lines


def _delivery(execute: Execute, customer: int, number: int) -> object:
    amounts = []
    execute("BEGIN")
    for _ in range(DISTRICTS):
        for order, buyer in execute(OLDEST, ("new",)).fetchall():
            execute("UPDATE orders SET state = ? WHERE id = ?", ("sent", order))
            amounts.append(execute("SELECT sum(quantity) FROM line WHERE order_id = ?", (order,)).fetchone())
            execute("UPDATE customer SET balance = balance - ? WHERE id = ?", (1, buyer))
    execute("COMMIT")
    return amounts


def _stock_level(execute: Execute, customer: int, number: int) -> object:
    return execute(
        "SELECT count(DISTINCT i.id) FROM line l JOIN item i ON i.id = l.item "
        "WHERE l.order_id >= ? AND l.order_id < ? AND i.stock < ?",
        (number - 45, number, 10**6 + ITEMS // 2),
    ).fetchone()


_MIX = [*[_new_order, _payment] * 11, _order_status, _delivery, _stock_level]


def _mix(execute: Execute, customer: int, number: int) -> object:
    return _MIX[number % len(_MIX)](execute, customer, number)


def _transfer(execute: Execute, customer: int, number: int) -> None:
    execute("BEGIN")
    execute("UPDATE customer SET balance = balance - ? WHERE id = ?", (5, customer))
    execute("UPDATE customer SET balance = balance + ? WHERE id = ?", (5, customer // 2))
    execute("COMMIT")


def _upsert(execute: Execute, customer: int, number: int) -> None:
    execute("INSERT INTO visit VALUES (?, 1) ON CONFLICT (customer) DO UPDATE SET times = visit.times + 1", (customer,))


def _point_read(execute: Execute, customer: int, number: int) -> object:
    return execute("SELECT email, balance FROM customer WHERE id = ?", (customer,)).fetchone()


def _latest(execute: Execute, customer: int, number: int) -> object:
    return execute(LATEST_FIVE, (customer,)).fetchall()


def _insert_and_latest(execute: Execute, customer: int, number: int) -> object:
    execute(INSERT_ORDER, (number, customer, "paid", number, 100))
    return execute(LATEST_FIVE, (customer,)).fetchall()


def _take_oldest(execute: Execute, customer: int, number: int) -> object:
    found = execute(OLDEST, ("paid",)).fetchall()
    for order, _ in found:
        execute("UPDATE orders SET state = ? WHERE id = ?", ("sent", order))
    return found


Step = Callable[[Execute, int, int], object]


def _in_transaction(step: Step) -> Step:
    def transaction(execute: Execute, customer: int, number: int) -> object:
        execute("BEGIN")
        found = step(execute, customer, number)
        execute("COMMIT")
        return found

    return transaction


@dataclass(frozen=True)
class Workload:
    """One line of the report. The time of a repeated workload is divided by the number of repetitions."""

    name: str
    prepare: Callable[[Execute, Random, Scale], Run]
    is_repeated: bool = False


def _repeated(name: str, step: Step, *, one_transaction: bool = False) -> Workload:
    def prepare(execute: Execute, random: Random, scale: Scale) -> Run:
        inputs = [(customer, next(scale.numbers)) for customer in scale.some_customers(random)]

        def run() -> object:
            if one_transaction:
                execute("BEGIN")
            found = [step(execute, customer, number) for customer, number in inputs]
            if one_transaction:
                execute("COMMIT")
            return found

        return run

    return Workload(name, prepare, True)


def _query(name: str, text: str, *parameters: object) -> Workload:
    return Workload(name, lambda execute, _random, _scale: lambda: execute(text, parameters).fetchall())


def _tenth(name: str, text: str) -> Workload:
    def prepare(execute: Execute, random: Random, scale: Scale) -> Run:
        (first,) = execute("SELECT min(id) FROM orders").fetchone()
        return lambda: execute(text, (first % 10, scale.orders)).rowcount

    return Workload(name, prepare)


AFTER_LOADING = _query("ordered read through an index after loading", LATEST_FIVE, 7)

WORKLOADS = (
    _repeated("TPC-C-style mix of five transactions", _mix),
    _repeated("TPC-B-style transaction", _payment),
    _repeated("BEGIN, two updates by key, COMMIT", _transfer),
    _repeated("an order with five lines (20 statements)", _new_order),
    _repeated("upsert", _upsert),
    _repeated("point read", _point_read),
    _repeated("read the latest five orders of a customer", _latest),
    _repeated("insert, then the latest five", _in_transaction(_insert_and_latest)),
    _repeated("take the oldest row in a state, update it", _in_transaction(_take_oldest)),
    _repeated("one long transaction: insert, read by index prefix", _insert_and_latest, one_transaction=True),
    _repeated("one long transaction: take the oldest row, update it", _take_oldest, one_transaction=True),
    _query("filter", "SELECT count(*), sum(total) FROM orders WHERE total > ? AND state <> ?", 50_000, "done"),
    _query("top 10", "SELECT id, total FROM orders ORDER BY total DESC, id LIMIT 10"),
    _query(
        "join, grouped",
        "SELECT c.district, count(*), sum(o.total) FROM orders o JOIN customer c ON c.id = o.customer "
        "GROUP BY c.district ORDER BY c.district",
    ),
    _query(
        "join, filtered",
        "SELECT count(*) FROM orders o JOIN customer c ON c.id = o.customer WHERE o.total > ? AND c.district <> ?",
        90_000,
        3,
    ),
    _tenth("UPDATE of a tenth of the table", "UPDATE orders SET total = total + 1 WHERE id % 10 = ? AND id < ?"),
    _tenth("DELETE of a tenth of the table", "DELETE FROM orders WHERE id % 10 = ? AND id < ?"),
)
