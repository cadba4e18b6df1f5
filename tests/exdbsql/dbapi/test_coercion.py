"""Comparisons across types, parameters typed by their values, reals and char(n)."""

from datetime import date, datetime, timedelta
from decimal import Decimal

import pytest

import exdbsql

SETUP = [
    "CREATE TABLE line (id int PRIMARY KEY, price numeric(8,2), rate float8, stars real, code char(3), name text, day date)",
    "CREATE INDEX ON line (price)",
    "INSERT INTO line VALUES (1, 19.99, 19.99, 4.7, 'NO', 'NO', '2025-05-01'), (2, 8, 0.5, 3.1, 'SWE', '5', '2025-05-03')",
]


@pytest.fixture
def lines():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        for sql in SETUP:
            connection.execute(sql)
        yield connection


@pytest.mark.parametrize(
    ("condition", "parameters", "ids"),
    [
        ("name NOT LIKE ALL (ARRAY['N%', 'x%'])", (), [2]),
        ("name NOT ILIKE ANY (ARRAY['n%', 'x%'])", (), [1, 2]),
        ("name !~ ALL (ARRAY['^N', '^x'])", (), [2]),
        ("NOT name ~ ALL (ARRAY['^N', '^x'])", (), [1, 2]),
        ("day::timestamptz IN (SELECT day FROM line)", (), [1, 2]),
        ("name IN (SELECT code FROM line)", (), [1]),
        ("code = (SELECT min(code) FROM line)", (), [1]),
        ("code = ANY (ARRAY['NO '::bpchar])", (), [1]),
        ("code LIKE '%O'", (), []),
        ("price = rate", (), [1]),
        ("stars IN (4.7, 5)", (), [1]),
        (f"stars IN (4.7, {', '.join(f'{n}.5' for n in range(300))})", (), [1]),
        ("stars = 4.7", (), []),
        ("price = ?", (19.99,), [1]),
        ("rate = ?", (Decimal("19.99"),), [1]),
        ("id = ANY (?)", ([1.4, 2],), [2]),
        ("day < ?", (datetime.fromisoformat("2025-05-01 09:30"),), [1]),
        (":id IS NULL OR id = :id", {"id": 2}, [2]),
        ("name = ? AND id * ? = 3", (5, 1.5), [2]),
        ("id = ?", ("2",), [2]),
    ],
    ids=lambda value: str(value)[:40],
)
def test_condition(lines, condition, parameters, ids):
    for _ in range(3):
        assert sorted(row[0] for row in lines.execute(f"SELECT id FROM line WHERE {condition}", parameters)) == ids
    assert lines.execute(f"DELETE FROM line WHERE {condition}", parameters).rowcount == len(ids)


@pytest.mark.parametrize(
    ("expression", "parameters", "value"),
    [
        ("stars", (), 4.7),
        ("stars::float8", (), 4.699999809265137),
        ("stars * stars", (), 22.089998),
        ("jsonb_build_object('stars', stars)::text", (), '{"stars": 4.7}'),
        ("price * power(2, id)", (), 39.98),
        ("rate * 'Infinity'::float8 + 1", (), float("inf")),
        ("id / nullif(2, 0.0)", (), Decimal("0.5")),
        ("concat(code, '|')", (), "NO |"),
        ("octet_length(code)", (), 3),
        ("? + ?", (1, 2), 3),
        ("abs(?)", (-1,), 1),
        ("id + ?", (2**40,), 2**40 + 1),
        ("round(?, 1)", (1.25,), Decimal("1.3")),
        ("day + ?", (timedelta(hours=1),), datetime.fromisoformat("2025-05-01 01:00")),
        ("day - ?", (1,), date(2025, 4, 30)),
        ("'[5, 6]'::jsonb ->> ?", (1,), "6"),
        ("jsonb_build_array(?, ?)::text", (1, "1"), '[1, "1"]'),
    ],
)
def test_expression(lines, expression, parameters, value):
    for _ in range(3):
        (found,) = lines.execute(f"SELECT {expression} FROM line WHERE id = 1", parameters).fetchone()
        assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize("sql", ["SELECT ?", "SELECT ? FROM line WHERE id = 1", "SELECT (SELECT ?)"])
def test_one_text_serves_values_of_every_type(lines, sql):
    for value in ["1", 1, 1.0, True, Decimal(1), None, b"1", date(2025, 5, 1), 2**40] * 2:
        assert repr(lines.execute(sql, (value,)).fetchall()) == repr([(value,)])


def test_typed_plans_follow_literals_and_definitions(lines):
    for row in (1, 2, 1):
        assert lines.execute(f"SELECT id * ? FROM line WHERE id = {row}", (0.5,)).fetchall() == [(row / 2,)]
    lines.execute("DROP TABLE line")
    lines.execute("CREATE TABLE line (id int)")
    assert lines.execute("SELECT id * ? FROM line WHERE id = 1", (0.5,)).fetchall() == []


def test_executemany_types_each_row(lines):
    cursor = lines.cursor()
    cursor.executemany("INSERT INTO line (id) VALUES (10 * ?)", [(1,), (1.5,), (Decimal("2.5"),)])
    cursor.executemany("UPDATE line SET rate = id / ? WHERE id = ?", [(4, 10), (4.0, 15), ("4", 25)])
    assert cursor.execute("SELECT rate FROM line WHERE id > 2 ORDER BY id").fetchall() == [(2,), (3.75,), (6,)]


def test_a_float_uses_the_index_of_a_numeric_column(lines):
    assert "line_price_idx" in str(lines.execute("EXPLAIN SELECT id FROM line WHERE price = ?", (19.99,)).fetchall())


def test_reals_keep_their_stored_value_inside_the_database(lines):
    lines.execute("CREATE TABLE copied AS SELECT stars FROM line")
    lines.execute("PREPARE find (real) AS SELECT stars FROM copied JOIN line USING (stars) WHERE stars = $1")
    assert lines.execute("EXECUTE find (4.7)").fetchall() == [(4.7,)]


def test_a_literal_beside_a_column_is_fitted_when_stored(lines):
    lines.execute("INSERT INTO line (id) VALUES (3)")
    update = "UPDATE line SET price = coalesce(price, '1.234'), code = coalesce(code, 'X') WHERE id = 3"
    assert lines.execute(f"{update} RETURNING price, code").fetchall() == [(Decimal("1.23"), "X  ")]
