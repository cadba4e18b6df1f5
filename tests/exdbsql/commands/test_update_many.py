"""UPDATE of many rows at once: counts, what it gives back, and what undoes it."""

from collections.abc import Iterator
from typing import Any

import pytest

import exdbsql


@pytest.fixture
def con() -> Iterator[exdbsql.Connection]:
    with exdbsql.connect() as con:
        con.execute(
            "CREATE TABLE t (id integer PRIMARY KEY, n integer NOT NULL, twice integer GENERATED ALWAYS AS (n * 2) STORED)"
        )
        con.executemany("INSERT INTO t (id, n) VALUES (?, ?)", [(key, key) for key in range(30)])
        con.commit()
        yield con


def numbers(con: exdbsql.Connection) -> list[Any]:
    return [n for (n,) in con.execute("SELECT n FROM t ORDER BY id").fetchall()]


def test_the_rows_that_are_given_back_are_the_new_ones(con: exdbsql.Connection) -> None:
    rows = con.execute("UPDATE t SET n = n + 100 WHERE id BETWEEN 3 AND 5 RETURNING id, n, twice").fetchall()
    assert sorted(rows) == [(3, 103, 206), (4, 104, 208), (5, 105, 210)]


def test_rows_changed_twice_in_a_transaction_go_back_step_by_step(con: exdbsql.Connection) -> None:
    con.execute("UPDATE t SET n = n + 100 WHERE id < 20")
    con.execute("SAVEPOINT one")
    assert con.execute("UPDATE t SET n = n + 1000 WHERE id >= 10").rowcount == 20
    con.execute("UPDATE t SET n = 0 WHERE id = 25")
    assert numbers(con) == [*range(100, 110), *range(1110, 1120), *range(1020, 1025), 0, *range(1026, 1030)]
    con.execute("ROLLBACK TO one")
    assert numbers(con) == [*range(100, 120), *range(20, 30)]
    con.rollback()
    assert numbers(con) == list(range(30))


def test_keys_may_change(con: exdbsql.Connection) -> None:
    assert con.execute("UPDATE t SET id = id + 10, n = -n WHERE id >= 10").rowcount == 20
    con.commit()
    assert con.execute("SELECT id, n FROM t WHERE id > 18 ORDER BY id LIMIT 2").fetchall() == [(20, -10), (21, -11)]


def test_a_check_undoes_all_of_the_statement(con: exdbsql.Connection) -> None:
    con.execute("CREATE UNIQUE INDEX t_n ON t (n)")
    con.commit()
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("UPDATE t SET n = 7 WHERE id BETWEEN 5 AND 20")
    con.rollback()
    assert con.execute("UPDATE t SET n = n + 1").rowcount == 30
    con.commit()
    assert numbers(con) == list(range(1, 31))


def test_rows_that_an_action_changes_are_not_counted(con: exdbsql.Connection) -> None:
    con.execute("CREATE TABLE tree (id integer PRIMARY KEY, code integer UNIQUE, above integer)")
    con.execute("ALTER TABLE tree ADD FOREIGN KEY (above) REFERENCES tree (code) ON UPDATE CASCADE")
    con.executemany(
        "INSERT INTO tree VALUES (?, ?, ?)", [(1, 1, None), (2, 2, None), *[(n, n, n % 2 + 1) for n in range(3, 9)]]
    )
    con.commit()
    cur = con.execute("UPDATE tree SET code = code + 100 WHERE id < 3")
    assert cur.rowcount == 2
    assert sorted(con.execute("SELECT above, count(*) FROM tree WHERE above > 0 GROUP BY above").fetchall()) == [
        (101, 3),
        (102, 3),
    ]
    con.rollback()
    rows = con.execute("UPDATE tree SET code = code + 100 WHERE id < 3 RETURNING id, code").fetchall()
    assert sorted(rows) == [(1, 101), (2, 102)]


def test_a_row_that_a_join_finds_often_is_changed_once(con: exdbsql.Connection) -> None:
    con.execute("CREATE TABLE other (id integer PRIMARY KEY, t integer)")
    con.executemany("INSERT INTO other VALUES (?, ?)", [(n, n % 3) for n in range(9)])
    assert con.execute("UPDATE t SET n = n + 1 FROM other WHERE other.t = t.id").rowcount == 3
    assert numbers(con) == [1, 2, 3, *range(3, 30)]
