"""`executemany` of an UPDATE by key equals separate statements, whether or not it runs as one batch."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest

import exdbsql
from exdbsql.engine.query.batches import Batch

DDL = [
    "CREATE TABLE parent (id integer PRIMARY KEY, code integer UNIQUE)",
    """CREATE TABLE t (id integer PRIMARY KEY, n integer NOT NULL CHECK (n < 1000), note varchar(5), code integer UNIQUE,
        price numeric(8, 2), up integer REFERENCES parent, day date)""",
    "CREATE INDEX t_n ON t (n)",
    "CREATE TABLE pair (a integer, b text, n integer, PRIMARY KEY (a, b))",
    "CREATE TABLE by_price (price numeric PRIMARY KEY, n integer)",
]
SHORT = 20


def database() -> exdbsql.Connection:
    con = exdbsql.connect()
    for text in DDL:
        con.execute(text)
    con.executemany("INSERT INTO parent VALUES (?, ?)", [(key, key) for key in range(5)])
    con.executemany(
        "INSERT INTO t VALUES (?, ?, ?, ?, ?, ?, NULL)", [(k, k, str(k), k, Decimal(k), k % 5) for k in range(SHORT)]
    )
    con.executemany("INSERT INTO pair VALUES (?, ?, ?)", [(k, str(k), k) for k in range(SHORT)])
    con.executemany("INSERT INTO by_price VALUES (?, ?)", [(Decimal(k), k) for k in range(SHORT)])
    con.commit()
    return con


def contents(con: exdbsql.Connection) -> list[Any]:
    tables = ("t", "pair", "by_price", "parent")
    return [sorted(con.execute(f"SELECT * FROM {table}").fetchall(), key=repr) for table in tables]


def outcome(con: exdbsql.Connection, work: Callable[[], int]) -> tuple[Any, Any]:
    """The count, or the error; and what the transaction leaves, which is nothing after an error."""
    try:
        done: Any = work()
    except exdbsql.Error as error:
        done = (type(error), error.sqlstate, str(error), error.detail)
    if isinstance(done, int):
        con.commit()
    else:
        con.rollback()
    return done, contents(con)


def one_by_one(con: exdbsql.Connection, sql: str, rows: list[Any]) -> int:
    return sum(con.execute(sql, row).rowcount for row in rows)


KEYS = range(SHORT)
CASES = {
    "plain": ("UPDATE t SET n = n + 1 WHERE id = ?", [(k,) for k in KEYS]),
    "lists": ("UPDATE t SET n = n + 1 WHERE id = ?", [[k] for k in KEYS]),
    "some are not there": ("UPDATE t SET n = n + 1 WHERE id = ?", [(k,) for k in range(10, 40)]),
    "a key comes twice": ("UPDATE t SET n = n + 1 WHERE id = ?", [(k % 10,) for k in KEYS]),
    "a key that is not there comes twice": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), (77,), (77,)]),
    "NULL": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), (None,)]),
    "numbers of other classes": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), (3.0,), (Decimal(4),)]),
    "true": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), (True,)]),
    "no number": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), ("seven",)]),
    "too many values": ("UPDATE t SET n = n + 1 WHERE id = ?", [*((k,) for k in KEYS), (3, 4)]),
    "a value": ("UPDATE t SET n = ?, note = ? WHERE id = ?", [(k * 2, f"n{k}", k) for k in KEYS]),
    "a value to convert": ("UPDATE t SET price = ?, day = ? WHERE id = ?", [(k / 4, "2024-02-03", k) for k in KEYS]),
    "NULL as a value": ("UPDATE t SET note = ? WHERE id = ?", [(None if k % 2 else "x", k) for k in KEYS]),
    "NULL where there may be none": ("UPDATE t SET n = ? WHERE id = ?", [(None if k == 9 else k, k) for k in KEYS]),
    "a text that is too long": ("UPDATE t SET note = ? WHERE id = ?", [("x" * (k % 7), k) for k in KEYS]),
    "a check": ("UPDATE t SET n = n + ? WHERE id = ?", [(k * 60, k) for k in KEYS]),
    "out of range": ("UPDATE t SET n = n - ? WHERE id = ?", [(200_000_000 * k, k) for k in KEYS]),
    "a condition besides": ("UPDATE t SET n = n + 1 WHERE id = ? AND n > ?", [(k, 10) for k in KEYS]),
    "conditions, and a key twice": ("UPDATE t SET n = n + 8 WHERE id = ? AND n < ?", [(k % 8, 12) for k in KEYS]),
    "a unique column is passed on": ("UPDATE t SET code = ? WHERE id = ?", [(k - 1, k) for k in KEYS]),
    "a unique column is given away first": ("UPDATE t SET code = ? WHERE id = ?", [(k + 1, k) for k in KEYS]),
    "a foreign key": ("UPDATE t SET up = ? WHERE id = ?", [(k % 7, k) for k in KEYS]),
    "what others refer to": ("UPDATE parent SET code = ? WHERE id = ?", [(k + 50, k) for k in range(12)]),
    "the key": ("UPDATE t SET id = ? WHERE id = ?", [(k + 5, k) for k in KEYS]),
    "a key of two columns": ("UPDATE pair SET n = n * 3 WHERE a = ? AND b = ?", [(k, str(k)) for k in KEYS]),
    "equal keys": ("UPDATE by_price SET n = n + 1 WHERE price = ?", [(Decimal(k).quantize(Decimal(1).scaleb(-(k % 3))),) for k in KEYS]),
    "the same numeric key twice": ("UPDATE by_price SET n = n + 1 WHERE price = ?", [(Decimal("1.0"),), *((Decimal(k),) for k in KEYS)]),
    "few": ("UPDATE t SET n = n + 1 WHERE id = ?", [(1,), (2,)]),
    "two placeholders with one name": ("UPDATE t SET n = :n WHERE id = :n", [{"n": k} for k in KEYS]),
}  # fmt: skip


@pytest.mark.sampled
@pytest.mark.parametrize("case", CASES)
def test_all_at_once_is_one_after_the_other(case: str) -> None:
    sql, rows = CASES[case]
    with database() as one, database() as other:
        expected = outcome(one, lambda: one_by_one(one, sql, rows))
        assert outcome(other, lambda: other.executemany(sql, rows).rowcount) == expected


@pytest.mark.sampled
@pytest.mark.parametrize("case", CASES)
def test_with_rows_of_the_transaction_in_the_way(case: str) -> None:
    sql, rows = CASES[case]
    before = "UPDATE t SET n = n + 3 WHERE id = ?"

    def first(con: exdbsql.Connection) -> None:
        con.executemany(before, [(key,) for key in range(5, 15)])
        con.execute("DELETE FROM t WHERE id = 12")
        con.execute("INSERT INTO t VALUES (30, 1, 'new', 300, NULL, NULL, NULL)")

    with database() as one, database() as other:
        first(one)
        first(other)
        expected = outcome(one, lambda: one_by_one(one, sql, rows))
        assert outcome(other, lambda: other.executemany(sql, rows).rowcount) == expected


def test_the_plain_cases_run_as_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    decisions, decide = [], Batch.equals_separate_runs

    def record(*arguments: Any) -> bool:
        decisions.append(decide(*arguments))
        return decisions[-1]

    cases = "plain", "lists", "some are not there", "a value", "a value to convert", "a condition besides"
    with database() as con:
        monkeypatch.setattr(Batch, "equals_separate_runs", record)
        counts = [con.executemany(*CASES[case]).rowcount for case in (*cases, "a key of two columns")]
    assert (counts, decisions) == ([20, 20, 10, 20, 20, 14, 20], [True] * 7)


def test_what_is_read_counts_under_serializable() -> None:
    """Also a row that was not there: another transaction inserts it."""
    with database() as con:
        other = con._session._database.connect()
        con.execute("SET default_transaction_isolation = 'serializable'")
        con.commit()
        assert con.executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(k,) for k in range(15, 25)]).rowcount == 5
        other.execute("INSERT INTO t (id, n) VALUES (22, 22)")
        other.commit()
        with pytest.raises(exdbsql.ConflictError):
            con.commit()
        other.close()


def test_an_old_snapshot_changes_what_it_sees() -> None:
    with database() as con:
        other = con._session._database.connect()
        assert con.execute("SELECT n FROM t WHERE id = 3").fetchall() == [(3,)]
        other.execute("DELETE FROM t WHERE id = 3")
        other.execute("INSERT INTO t (id, n) VALUES (50, 50)")
        other.commit()
        assert con.executemany("UPDATE t SET n = n + 1 WHERE id = ?", [(k,) for k in (*range(10), 50)]).rowcount == 10
        assert con.execute("SELECT n FROM t WHERE id = 3").fetchall() == [(4,)]
        with pytest.raises(exdbsql.ConflictError):
            con.commit()
        other.close()
