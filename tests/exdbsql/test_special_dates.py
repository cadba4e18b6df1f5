"""'now' as input is the time of the transaction, on every route by which a value arrives."""

import psycopg
import pytest

import exdbsql

TABLE = "CREATE TABLE event (given timestamptz, began timestamptz DEFAULT now())"
COUNTS = "SELECT count(*) FILTER (WHERE given = began), count(*) FROM event"


@pytest.mark.parametrize("autocommit", [True, False])
def test_native_parameters_and_cached_literals(con, autocommit):
    con.autocommit = autocommit
    con.execute(TABLE)
    for _ in range(30):
        con.commit()
        con.execute("INSERT INTO event VALUES (?, NULL)", ("now",))
        assert con.execute("DELETE FROM event WHERE began IS NULL RETURNING given = now()").fetchall() == [
            (not autocommit,)
        ]
        con.execute("INSERT INTO event VALUES (?)", ("now",))
        con.execute("INSERT INTO event VALUES ('now()')")
        con.executemany("INSERT INTO event VALUES (?)", [("now",), ("NOW()",)])
    assert con.execute(COUNTS).fetchall() == [(120, 120)]


@pytest.mark.parametrize("autocommit", [True, False])
def test_bind_and_copy(service, autocommit):
    with psycopg.connect(f"host=127.0.0.1 port={service.address.port} user=exdb dbname=test") as con:
        con.autocommit = autocommit
        con.execute(TABLE)
        for _ in range(8):
            con.commit()
            con.execute("INSERT INTO event VALUES (%s)", ("now",))
            con.execute(
                "INSERT INTO event VALUES (lower(%s::tstzrange)), ((%s::timestamptz[])[1])", ("[now,)", "{now}")
            )
            con.cursor().executemany("INSERT INTO event VALUES (%s)", [("now",)] * 20)
            with con.cursor().copy("COPY event (given) FROM STDIN") as copy:
                copy.write("now\nnow()\n")
        assert con.execute(COUNTS).fetchall() == [(200, 200)]


def test_all_nodes_get_the_values_of_a_definition(nodes):
    first, second = (node.open_session() for node in nodes[:2])
    for sql in (
        "CREATE TABLE event (id int PRIMARY KEY, w text)",
        "INSERT INTO event VALUES (1, 'now')",
        "COMMIT",
        "ALTER TABLE event ALTER w TYPE timestamp USING w::timestamp, ADD a timestamp DEFAULT 'now'",
        "COMMIT",
    ):
        first.run(sql)
    nodes[1].catch_up()
    second.run("INSERT INTO event VALUES (2)")
    ((moment,),) = first.run("SELECT w FROM event WHERE id = 1")[1]
    assert second.run("TABLE event ORDER BY id")[1] == [(1, moment, moment), (2, None, moment)]


@pytest.mark.parametrize("member", ["CHECK (w::date > 'epoch')", "d date GENERATED ALWAYS AS (w::date) STORED"])
def test_what_other_nodes_evaluate_again_has_no_clock(con, member):
    con.execute("SET exdbsql.check_new_expressions = off")  # The column depends on DateStyle.
    con.execute(f"CREATE TABLE event (w text, {member})")
    con.execute("INSERT INTO event VALUES ('2020-01-01')")
    with pytest.raises(exdbsql.DataError, match="today"):
        con.execute("INSERT INTO event VALUES ('today')")


def test_a_restored_default_with_a_cast_follows_the_clock(con):
    con.execute("SET exdbsql.check_new_expressions = off")
    con.execute("CREATE TABLE event (at timestamptz DEFAULT 'now'::timestamptz)")
    con.commit()
    assert con.execute("INSERT INTO event DEFAULT VALUES RETURNING at = now()").fetchall() == [(True,)]


def test_a_role_can_expire_tomorrow(con):
    con.execute("CREATE ROLE guest VALID UNTIL 'tomorrow'")
    assert con.execute("SELECT rolname FROM pg_roles WHERE rolvaliduntil > now()").fetchall() == [("guest",)]
