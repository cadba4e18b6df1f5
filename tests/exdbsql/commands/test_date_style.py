"""DateStyle holds for everything that one session reads and writes, and for nothing that is stored or shared."""

from datetime import date

import pytest

import exdbsql

SCHEMA = "CREATE TABLE t (d date PRIMARY KEY, s text)"
MARCH_4, APRIL_3 = date(2025, 3, 4), date(2025, 4, 3)


@pytest.fixture
def sessions():
    """Two sessions of one database: month first, and day first."""
    exdbsql.init_runtime()
    with (
        exdbsql.open_database("styles", exdbsql.load_dictionary(SCHEMA)) as database,
        database.connect() as mdy,
        database.connect() as dmy,
    ):
        mdy.autocommit = dmy.autocommit = True
        dmy.execute("SET DateStyle = ISO, DMY")
        yield mdy, dmy


def rows(con, sql, *values):
    return con.execute(sql, values).fetchall()


@pytest.mark.parametrize("day", ["'3/4/2025'", "E'3/4/2025'", "s::date", "?", "ANY ('{3/4/2025}')"])
def test_repeated_queries_follow_their_own_session(sessions, day):
    sessions[0].execute("INSERT INTO t VALUES ('2025-03-04', '3/4/2025'), ('2025-04-03', '3/4/2025')")
    values = ["3/4/2025"] * day.count("?")
    for _ in range(4):
        found = [rows(con, f"SELECT d FROM t WHERE d = {day}", *values) for con in sessions]
        assert found == [[(MARCH_4,)], [(APRIL_3,)]]


def test_writes_follow_their_own_session(sessions, tmp_path):
    (tmp_path / "in").write_text("3/4/2025\n")
    for con, day in [*zip(sessions, (MARCH_4, APRIL_3), strict=True)] * 3:
        con.execute("INSERT INTO t (d) VALUES (?)", ["3/4/2025"])
        assert rows(con, "DELETE FROM t RETURNING d") == [(day,)]
        con.executemany("INSERT INTO t (d) VALUES (?)", [["3/4/2025"]])
        assert rows(con, "DELETE FROM t RETURNING d") == [(day,)]
        con.execute(f"COPY t (d) FROM '{tmp_path}/in'")
        assert rows(con, "DELETE FROM t RETURNING d") == [(day,)]


def test_copy_writes_in_the_output_style(sessions, tmp_path):
    sessions[0].execute("SET DateStyle = German")
    sessions[0].execute(f"COPY (SELECT date '2025-03-04') TO '{tmp_path}/out'")
    assert (tmp_path / "out").read_text() == "04.03.2025\n"


@pytest.mark.parametrize(("change", "end"), [("SET", "ROLLBACK"), ("SET LOCAL", "COMMIT")])
def test_the_end_of_a_transaction_restores_the_style(sessions, change, end):
    con = sessions[0]
    con.execute("BEGIN")
    con.execute(f"{change} DateStyle = European")
    con.execute("CREATE TABLE made AS SELECT '3/4/2025'::text::date")
    assert rows(con, "SELECT *, date '3/4/2025' FROM made") == [(APRIL_3, APRIL_3)]
    con.execute(end)
    assert rows(con, "SELECT date '3/4/2025'") == [(MARCH_4,)]


def test_definitions_are_stored_in_iso(sessions):
    mdy, dmy = sessions
    dmy.execute("CREATE TABLE u (s text DEFAULT '3/4/2025', d date DEFAULT '3/4/2025' CHECK (d > '13/3/2025'))")
    dmy.execute("CREATE VIEW v AS SELECT s, d FROM u WHERE d = '3/4/2025' AND s = '3/4/2025'")
    mdy.execute("INSERT INTO u DEFAULT VALUES")
    assert rows(mdy, "SELECT * FROM v") == [("3/4/2025", APRIL_3)]
    query = "SELECT column_default FROM information_schema.columns WHERE table_name = 'u' AND column_name = 'd'"
    assert "'2025-04-03'" in rows(mdy, query)[0][0]


def test_what_each_node_computes_reads_only_iso(sessions):
    sessions[0].execute("INSERT INTO t VALUES ('2025-01-01', '3/4/2025')")
    for con in sessions:
        with pytest.raises(exdbsql.DataError, match="only ISO 8601"):
            con.execute("CREATE INDEX ON t ((s::date))")


def test_index_keys_ignore_the_output_style(sessions):
    mdy, dmy = sessions
    mdy.execute("CREATE INDEX ON t ((d::text))")
    dmy.execute("SET DateStyle = German")
    dmy.execute("INSERT INTO t (d) VALUES ('4.3.2025')")
    assert rows(mdy, "SELECT d FROM t WHERE d::text = '2025-03-04'") == [(MARCH_4,)]


def test_a_start_up_schema_is_stored_in_iso():
    exdbsql.init_runtime()
    dictionary = exdbsql.load_dictionary("CREATE TABLE t (d date DEFAULT '3/4/2025')")
    assert dictionary.tables["t"].columns[0].default == "'2025-03-04'"


@pytest.mark.parametrize("autocommit", [True, False])
def test_all_nodes_get_the_dates_that_the_session_meant(nodes, query, autocommit):
    with nodes[1].connect() as con:
        con.autocommit = autocommit
        con.execute("SET DateStyle = DMY")
        con.execute("CREATE TABLE imported (id integer PRIMARY KEY, d text)")
        con.execute("INSERT INTO imported VALUES (1, '3/4/2025'), (2, '13/4/2025')")
        con.execute("ALTER TABLE imported ALTER d TYPE date USING d::date")
        con.execute("ALTER TABLE imported ADD e date DEFAULT '4/3/2025'")
        con.commit()
    for node in nodes:
        found = query(node.connect(), "SELECT d, e FROM imported ORDER BY id")
        assert found == [(APRIL_3, MARCH_4), (date(2025, 4, 13), MARCH_4)]
