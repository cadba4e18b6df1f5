"""Short changes that run again with their cached plans."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from datetime import UTC, timedelta
from decimal import Decimal, localcontext
from random import Random

import pytest

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.errors import ConflictError, DataError, Error, IntegrityError
from exdbsql.schema.types.number_types import numeric_conversions
from exdbsql.schema.types.sql_types import TIMESTAMP, TIMESTAMPTZ
from interleaving import at_each_line, intruders

SCHEMA = """
CREATE TABLE t (id serial PRIMARY KEY, name text UNIQUE, n integer, price numeric(8, 2) DEFAULT 0,
    made timestamp DEFAULT now(), token uuid DEFAULT gen_random_uuid());
CREATE INDEX by_n ON t (n);
CREATE TABLE child (parent integer REFERENCES t);
CREATE TABLE plain (id integer PRIMARY KEY, n integer);
"""
INSERT = "INSERT INTO t (name) VALUES (?) RETURNING id"


@pytest.fixture
def database():
    with Database("short", Engine(load_dictionary(SCHEMA))) as made:
        yield made


def connect(database):
    connection = database.connect()
    connection.autocommit = True
    return closing(connection)


@pytest.fixture
def con(database):
    with connect(database) as connection:
        assert [insert(connection, name) for name in "abc"] == [1, 2, 3]
        yield connection


def insert(connection, name=None):
    return connection.execute(INSERT, (name,)).fetchone()[0]


def state_of(connection, sql, values=()):
    with pytest.raises(Error) as caught:
        connection.execute(sql, values)
    return caught.value.sqlstate


@pytest.mark.sampled
@pytest.mark.parametrize("autocommit", [True, False])
@pytest.mark.parametrize(
    ("sql", "values", "count"),
    [
        ("INSERT INTO t (n) VALUES (:n) RETURNING id, made", {"n": 1}, 1),
        ("INSERT INTO child VALUES (?), (?)", (1, 2), 2),
        ("INSERT INTO t (n) SELECT id FROM t WHERE name = ?", ("a",), 1),
        ("INSERT INTO t (name) VALUES (?) ON CONFLICT (name) DO UPDATE SET n = 1", ("a",), 1),
        ("UPDATE t SET price = price + ?, made = ? WHERE name = ?", (0.5, "2024-01-02 03:04:05", "a"), 1),
        ("UPDATE t SET n = (SELECT n FROM t WHERE id = 3) WHERE id < ?", (3,), 2),
        ("DELETE FROM t WHERE n = ?", (7,), 0),
        ("UPDATE t SET n = 1 WHERE name IN ('a', 'b', NULL, 'a')", (), 2),
        ("DELETE FROM t WHERE n IN (?)", (7,), 0),
    ],
)
def test_ordinary_changes_can_be_repeated(con, autocommit, sql, values, count):
    con.autocommit = autocommit
    con.execute(sql, values)
    con.commit()
    assert con.execute(sql, values).rowcount == count


def test_a_long_index_range_is_changed_completely(con):
    con.execute("INSERT INTO t (n) SELECT 1 FROM generate_series(1, 126)")
    for count in range(127, 131):
        con.execute("INSERT INTO t (n) VALUES (1)")
        assert con.execute("UPDATE t SET price = price + 1 WHERE n = 1").rowcount == count


@pytest.mark.parametrize("autocommit", [True, False])
def test_a_list_of_index_values_is_changed_completely(con, autocommit):
    con.execute("INSERT INTO t (n) SELECT i % 3 FROM generate_series(1, 187) i")
    con.autocommit = autocommit
    for count in range(126, 131):
        con.execute("INSERT INTO t (n) VALUES (2)")
        assert con.execute("UPDATE t SET price = price + 1 WHERE n IN (1, 2, 9)").rowcount == count


@pytest.mark.sampled
@pytest.mark.parametrize(("locks", "level"), [("optimistic", "REPEATABLE READ"), ("wait", "READ COMMITTED")])
@pytest.mark.parametrize(
    ("before", "after", "states"),
    [
        ("SELECT 1", "SELECT 1", [None, None, "23503"]),
        ("DELETE FROM late WHERE parent IN (1)", "SELECT 1", [None, None, None]),
        ("SELECT 1", "DELETE FROM late WHERE parent IN (1)", [None, None, None]),
        ("SELECT 1", "INSERT INTO plain VALUES (1)", [None, None, None]),
        ("SELECT 1", "SET CONSTRAINTS ALL IMMEDIATE", [None, "23503", None]),
        ("SET CONSTRAINTS ALL IMMEDIATE", "SELECT 1", ["23503", "25P02", None]),
        ("SET LOCAL session_replication_role = replica", "SELECT 1", [None, None, None]),
    ],
)
def test_a_deletion_leaves_deferred_references_to_the_commit(con, locks, level, before, after, states):
    def outcome(sql):
        try:
            con.execute(sql)
        except Error as error:
            return error.sqlstate

    con.execute("CREATE TABLE late (id integer PRIMARY KEY, parent integer REFERENCES plain INITIALLY DEFERRED)")
    con.execute("CREATE INDEX ON late (parent)")
    for sql in (f"SET row_locks = {locks}", "INSERT INTO plain VALUES (1), (2)", "INSERT INTO late VALUES (1, 1)"):
        con.execute(sql)
    assert [outcome(f"DELETE FROM plain WHERE id = {key}") for key in (2, 1, 1)] == [None, "23503", "23503"]
    con.execute(f"BEGIN ISOLATION LEVEL {level}")
    con.execute(before)
    assert [outcome(sql) for sql in ("DELETE FROM plain WHERE id = 1", after, "COMMIT")] == states


def test_a_failed_insert_uses_one_sequence_value(con):
    assert state_of(con, INSERT, ("a",)) == "23505"
    assert insert(con) == 5
    assert con.execute("SELECT lastval(), nextval('t_id_seq')").fetchone() == (5, 6)


def test_changes_to_a_sequence_apply_at_once(con):
    con.execute("SELECT setval('t_id_seq', 20)")
    assert [insert(con), insert(con)] == [21, 22]
    con.execute("ALTER SEQUENCE t_id_seq INCREMENT 10 MAXVALUE 45")
    first = insert(con)
    assert first < 35 and insert(con) == first + 10
    con.execute("SELECT setval('t_id_seq', 40)")
    assert state_of(con, INSERT, (None,)) == "2200H"


def test_sequence_values_are_consecutive_while_their_position_is_read(database, con):
    def work(_):
        with connect(database) as own:
            return [insert(own) for _ in range(200)]

    with connect(database) as other:
        found = []
        for intruder in intruders(
            lambda: found.append(
                database.engine.sequences.upcoming and other.execute("SELECT nextval('t_id_seq')").fetchone()[0]
            ),
            lambda: not database.engine.sequences._lock.locked(),
        ):
            with at_each_line(intruder):
                found.append(insert(con))
    with ThreadPoolExecutor(3) as pool:
        found += [value for values in pool.map(work, range(3)) for value in values]
    assert sorted(found) == list(range(4, 4 + len(found)))


def test_a_serial_column_needs_the_privilege_on_its_sequence(con):
    for sql in ("CREATE ROLE clerk", "GRANT ALL ON t TO clerk", "SET ROLE clerk"):
        con.execute(sql)
    assert [state_of(con, INSERT, (None,)) for _ in range(3)] == ["42501"] * 3
    for sql in ("RESET ROLE", "GRANT USAGE ON SEQUENCE t_id_seq TO clerk", "SET ROLE clerk"):
        con.execute(sql)
    assert [insert(con) for _ in range(3)] == [4, 5, 6]


@pytest.mark.parametrize(("zone", "hours"), [("UTC", 0), ("Asia/Tokyo", 9)])
def test_timestamps_follow_the_time_zone(con, zone, hours):
    con.execute(f"SET TIME ZONE '{zone}'")
    for _ in range(3):
        made, now = con.execute("INSERT INTO t DEFAULT VALUES RETURNING made, now()").fetchone()
        assert made.replace(tzinfo=UTC) - now == timedelta(hours=hours)
        assert con.execute("UPDATE t SET made = ? WHERE id = 1 RETURNING made", (now,)).fetchone() == (made,)


def test_invalid_parameters_open_no_transaction(con):
    con.autocommit = False
    assert state_of(con, INSERT, (1, 2)) == "07001"
    assert insert(con) == 4


def test_a_transaction_that_becomes_read_only(con):
    con.execute("BEGIN")
    insert(con)
    con.execute("SET TRANSACTION READ ONLY")
    con.execute("SELECT 1")
    assert state_of(con, INSERT, (None,)) == "25006"


def test_a_commit_ends_local_settings(con):
    con.execute("BEGIN")
    con.execute("SET LOCAL application_name = 'local'")
    assert [insert(con), insert(con)] == [4, 5]
    con.execute("COMMIT")
    assert con.execute("SHOW application_name").fetchone() != ("local",)


def test_a_batch_may_reference_its_later_rows(con):
    con.execute("CREATE TABLE tree (id serial PRIMARY KEY, parent integer REFERENCES tree)")
    con.executemany("INSERT INTO tree (parent) VALUES (?)", [(None,), (3,), (1,)])
    with pytest.raises(IntegrityError):
        con.executemany("INSERT INTO tree (parent) VALUES (?)", [(1,), (99,)])
    assert con.execute("SELECT * FROM tree ORDER BY id").fetchall() == [(1, None), (2, 3), (3, 1)]


@pytest.mark.slow
@pytest.mark.parametrize("constraint", ["UNIQUE (n)", "CHECK (n = id)", "FOREIGN KEY (n) REFERENCES t"])
@pytest.mark.parametrize("change", ["INSERT INTO plain VALUES (3, ?)", "UPDATE plain SET n = ? WHERE id = 2"])
def test_a_transaction_that_begins_while_a_constraint_is_installed(database, con, constraint, change):
    engine, values = database.engine, (9 if "FOREIGN" in constraint else 1,)
    con.execute("INSERT INTO plain VALUES (1, 1), (2, 2)")

    def is_half_installed():
        return engine.head != head and engine.dictionary is dictionary

    def write():
        with suppress(IntegrityError, ConflictError):
            other.execute(change, values)

    with closing(database.connect()) as other:
        for intruder in intruders(write, is_half_installed):
            for _ in range(2):
                write()
                other.rollback()
            head, dictionary = engine.head, engine.dictionary
            with at_each_line(intruder):
                con.execute(f"ALTER TABLE plain ADD CONSTRAINT c {constraint}")
            with suppress(Error):
                other.commit()
            assert con.execute("SELECT * FROM plain ORDER BY id").fetchall() == [(1, 1), (2, 2)]
            con.execute("ALTER TABLE plain DROP CONSTRAINT c")


def converted(convert, value):
    try:
        return repr(convert(value))
    except DataError as error:
        return error.sqlstate


@pytest.mark.parametrize(("precision", "scale"), [(3, 0), (4, 2), (2, 5), (20, 4), (30, 12), (5, -2)])
def test_a_float_is_rounded_like_its_first_15_digits(precision, scale):
    coerce, random = numeric_conversions(precision, scale).coerce, Random(0)
    values = [round(random.uniform(-1, 1) * 10 ** random.randint(-6, 14), random.randint(0, 6)) for _ in range(2000)]
    for value in (*values, 0, -0.0, -0.001, 1.005, 99.994, 99.995, 999, 1000, float("inf"), float("nan")):
        assert converted(coerce, value) == converted(coerce, Decimal(f"{value:.15g}")), value


@pytest.mark.parametrize("day", ["2024-02-29", "2023-02-29", "0000-01-01", "9999-12-31"])
def test_canonical_timestamps_are_read_like_others(day):
    for time in (
        "",
        "T24:00:00",
        " 23:59:60",
        " 01:02:03.4",
        "T01:02:03.000004Z",
        " 23:02:03-05:30",
        " 01:02:03+24:00",
    ):
        for kind in (TIMESTAMP, TIMESTAMPTZ):
            assert converted(kind.coerce, day + time) == converted(kind.coerce, f" {day}{time}")


def test_a_savepoint_undoes_buffered_rows_in_a_cluster(nodes):
    with connect(nodes[0]) as con:
        con.execute("CREATE TABLE s (id integer PRIMARY KEY)")
        for sql in ("BEGIN", "SAVEPOINT a", 1, 2, "ROLLBACK TO a", 3, "SAVEPOINT b", 4, "ROLLBACK TO b", 5, "COMMIT"):
            con.execute(f"INSERT INTO s VALUES ({sql})" if isinstance(sql, int) else sql)
        assert con.execute("SELECT id FROM s ORDER BY id").fetchall() == [(3,), (5,)]


@pytest.mark.sampled
@pytest.mark.parametrize("depth", [30, 400])
def test_a_deep_expression_can_be_repeated(con, depth):
    sql = f"UPDATE t SET n = {'abs(1 + ' * depth}id{')' * depth} WHERE id = ? RETURNING n"
    assert [con.execute(sql, (key,)).fetchone()[0] for key in (1, 2, 3)] == [depth + 1, depth + 2, depth + 3]


def test_a_small_batch_in_a_transaction(con):
    con.execute("CREATE TABLE tree (id integer PRIMARY KEY, parent integer REFERENCES tree)")
    con.execute("BEGIN")
    assert con.executemany("INSERT INTO child VALUES (?)", [(1,), (2,)]).rowcount == 2
    assert con.executemany("INSERT INTO tree VALUES (?, ?)", [(1, 2), (2, 1)]).rowcount == 2
    with pytest.raises(IntegrityError):
        con.executemany("INSERT INTO child VALUES (?)", [(3,), (99,)])
    assert con.transaction_state == "failed"


@pytest.mark.parametrize("autocommit", [True, False])
def test_a_delete_cascades_through_two_references(con, autocommit):
    con.execute(
        "CREATE TABLE edge (a integer REFERENCES plain ON DELETE CASCADE, b integer REFERENCES plain ON DELETE CASCADE)"
    )
    con.execute("CREATE INDEX ON edge (a)")
    con.execute("CREATE INDEX ON edge (b)")
    con.execute("INSERT INTO plain SELECT generate_series(1, 35)")
    con.execute("INSERT INTO edge SELECT a.id, b.id FROM plain a, plain b")
    con.autocommit = autocommit
    for left in range(34, -1, -1):
        assert con.execute("DELETE FROM plain WHERE id = ?", (left + 1,)).rowcount == 1
        assert con.execute("SELECT count(*) FROM edge").fetchone() == (left * left,)
        con.commit()


def test_an_assigned_float_ignores_the_decimal_context_of_the_program(con):
    sql = "UPDATE t SET price = ? WHERE id = 1 RETURNING price"
    with localcontext(prec=1, Emax=1) as context:
        context.traps = dict.fromkeys(context.traps, True)
        found = [str(con.execute(sql, (value,)).fetchone()[0]) for value in (1.0, 1234.5, 1234.565, -0.005, -1e-300)]
        assert state_of(con, sql, (1e9,)) == "22003"
    assert found == ["1.00", "1234.50", "1234.57", "-0.01", "0.00"]
