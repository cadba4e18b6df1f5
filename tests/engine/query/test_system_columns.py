"""What ``ctid`` and ``xmin`` promise beyond the recorded PostgreSQL session, and the uses that they refuse."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.txn.system.update_counts import is_counted


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, n integer)")
        con.execute("CREATE TABLE log (n integer)")
        con.execute("INSERT INTO t VALUES (1, 0), (-2, 0)")
        yield con


@pytest.mark.parametrize("form", ["xmin", "xmin::text"])
def test_a_stale_version_updates_nothing(con, form):
    (version,) = con.execute(f"SELECT {form} FROM t WHERE id = 1").fetchone()
    update = f"UPDATE t SET n = n + 1 WHERE id = 1 AND xmin = ? RETURNING {form}"
    (newer,) = con.execute(update, (version,)).fetchone()
    assert con.execute(update, (version,)).fetchall() == []
    assert len(con.execute(update, (newer,)).fetchall()) == 1


@pytest.mark.parametrize("form", ["ctid", "ctid::text"])
def test_an_identifier_finds_its_row(con, form):
    for key, place in con.execute(f"SELECT id, {form} FROM t").fetchall():
        assert con.execute("SELECT id FROM t WHERE ctid = ?", (place,)).fetchall() == [(key,)]


@pytest.mark.parametrize("key", ["id", "name", "id, name"])
@pytest.mark.parametrize("is_partitioned", [False, True])
def test_identifiers_after_a_primary_key_is_dropped(con, key, is_partitioned):
    con.execute(
        f"CREATE TABLE d (id int, name text, PRIMARY KEY ({key}))" + f" PARTITION BY RANGE ({key})" * is_partitioned
    )
    if is_partitioned:
        con.execute("CREATE TABLE leaf PARTITION OF d DEFAULT")
    con.execute("INSERT INTO d VALUES (1, 'a'), (2, 'b')")
    con.execute("ALTER TABLE d DROP CONSTRAINT d_pkey")
    con.execute("INSERT INTO d VALUES (3, 'c')")
    for number, place in con.execute("SELECT id, ctid FROM d").fetchall():
        assert con.execute("DELETE FROM d WHERE ctid = ? RETURNING id", (place,)).fetchall() == [(number,)]


def test_a_given_identifier_without_a_primary_key(con):
    con.execute("INSERT INTO log SELECT 1 FROM generate_series(1, 500)")
    (place,) = con.execute("SELECT max(ctid)::text FROM log").fetchone()
    assert con.execute(f"SELECT id FROM log JOIN t ON id = log.n WHERE log.ctid = '{place}'").fetchall() == [(1,)]
    assert con.execute("UPDATE log SET n = 2 WHERE ctid = ?", (place,)).rowcount == 1
    con.execute("CREATE INDEX ON log (n)")
    assert con.execute("DELETE FROM log WHERE ctid = ?", (place,)).rowcount == 0
    (place,) = con.execute("SELECT ctid::text FROM log WHERE n = ?", (2,)).fetchone()
    assert con.execute("DELETE FROM log WHERE ctid = ? RETURNING n", (place,)).fetchall() == [(2,)]


def test_values_survive_encoding(tmp_path):
    """Other nodes decode their rows as recovery does."""
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.execute(
            "CREATE TABLE t (k text PRIMARY KEY, a numeric, b real, c timestamptz, d jsonb, e text[], f interval)"
        )
        written = con.execute(
            """INSERT INTO t VALUES ('k', 1.50, 4.7, now(), '{"b": 1.0, "a": 2}', '{x,NULL}', '1 mon')
            RETURNING ctid, xmin"""
        ).fetchall()
        con.commit()
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert con.execute("SELECT ctid, xmin FROM t").fetchall() == written


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT id FROM t ORDER BY xmin::text::bigint",
        "SELECT xmin::text AS v FROM t ORDER BY v",
        "SELECT id, xmin FROM t ORDER BY 2",
        "SELECT DISTINCT xmin FROM t",
        "SELECT count(*) FROM t GROUP BY xmin",
        "SELECT max(xmin::text::bigint) FROM t",
        "SELECT id FROM t WHERE xmin::text::bigint > 700",
        "SELECT 1 FROM t a, t b WHERE a.xmin = b.xmin",
        "SELECT id FROM t WHERE xmax = 0",
        "DELETE FROM t RETURNING xmax",
        "SELECT id FROM t WHERE ctid BETWEEN '(0,0)' AND '(9,0)'",
        "SELECT id FROM t WHERE ctid >= '(0,0)'::tid",
        "INSERT INTO log VALUES (1) RETURNING ctid",
    ],
)
def test_uses_that_need_pages_or_transaction_ids(con, statement):
    with pytest.raises(exdbsql.NotSupportedError, match=r"xmin|xmax|ctid"):
        con.execute(statement)


@pytest.mark.parametrize("column", ["xmin", "ctid"])
def test_an_upsert_through_a_view_with_a_system_column(con, column):
    con.execute(f"CREATE VIEW v AS SELECT *, {column} AS version FROM t")
    upsert = "INSERT INTO v VALUES (1, 5) ON CONFLICT (id) DO UPDATE SET n = excluded.n"
    (version,) = con.execute("SELECT version FROM v WHERE id = 1").fetchone()
    assert con.execute(f"{upsert} WHERE v.version = ? RETURNING n", (version,)).fetchall() == [(5,)]
    assert con.execute(upsert).rowcount == 1
    with pytest.raises(exdbsql.NotSupportedError, match="system column of EXCLUDED"):
        con.execute(f"{upsert} WHERE v.version = excluded.version")


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
@pytest.mark.parametrize("ending", ["", "PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF u DEFAULT"])
@pytest.mark.parametrize("changes", [["n + 1"], ["n"], ["n + 1", "n - 1"]])
def test_an_old_ctid_finds_nothing_after_an_update(con, key, ending, changes):
    for sql in f"CREATE TABLE u (id int {key}, n int) {ending}; INSERT INTO u VALUES (1, 0), (2, 0)".split(";"):
        con.execute(sql)
    con.execute("CREATE TABLE seen AS SELECT ctid::text AS place FROM u")
    for change in changes:
        (newest,) = con.execute(f"UPDATE u SET n = {change} WHERE id = 1 RETURNING ctid").fetchone()
    for query in ("u WHERE ctid IN (SELECT place::tid FROM seen)", "u JOIN seen ON u.ctid::text = place"):
        assert con.execute(f"SELECT id FROM {query}").fetchall() == [(2,)]
    assert con.execute("DELETE FROM u WHERE ctid = ? RETURNING id", (newest,)).fetchall() == [(1,)]


def test_a_ctid_within_one_change_begins_no_counts(con):
    con.execute("INSERT INTO log VALUES (7), (7)")
    con.execute("DELETE FROM log WHERE ctid NOT IN (SELECT min(ctid) FROM log GROUP BY n)")
    engine = con.session.engine
    assert con.execute("SELECT count(*) FROM log WHERE n = 7").fetchone() == (1,)
    assert not is_counted(engine, engine.tables["log"])


@pytest.mark.parametrize("begin", ["SELECT 1", "BEGIN"])
@pytest.mark.parametrize("change", ["ADD y int DEFAULT 3", "DROP x"])
def test_a_ctid_survives_a_change_of_columns(con, begin, change):
    con.execute("CREATE TABLE u (id int PRIMARY KEY, n int, x int)")
    con.execute("INSERT INTO u VALUES (1, 0, 0), (2, 0, 0), (3, 0, 0)")
    assert con.execute("SELECT ctid::text FROM u ORDER BY id").fetchall() == [("(0,1)",), ("(0,2)",), ("(0,3)",)]
    con.execute("UPDATE u SET n = 1 WHERE id = 2")
    con.execute("CREATE TABLE seen AS SELECT ctid AS place FROM u")
    con.execute("UPDATE u SET n = 1 WHERE id = 3")
    con.execute(begin)
    con.execute(f"ALTER TABLE u {change}")
    found = con.execute("UPDATE u SET n = 2 WHERE ctid IN (SELECT place FROM seen) RETURNING id").fetchall()
    assert sorted(found) == [(1,), (2,)]


@pytest.mark.parametrize("kind", ["TEMP", "LOCAL"])
def test_a_hashed_ctid_of_other_columns_is_refused(con, kind):
    con.execute(f"CREATE {kind} TABLE u (n int)")
    con.execute("INSERT INTO u VALUES (1), (2)")
    con.execute("CREATE TEMP TABLE seen AS SELECT ctid AS place FROM u")
    con.execute("UPDATE u SET n = 3 WHERE n = 1")
    query = "SELECT n FROM u WHERE ctid = ANY (ARRAY(SELECT place FROM seen))"
    assert con.execute(query).fetchall() == [(2,)]
    con.execute("ALTER TABLE u ADD y int")
    for sql in (query, "SELECT n FROM u WHERE ctid = '(0,2)'", "DELETE FROM u WHERE ctid IN (SELECT place FROM seen)"):
        with pytest.raises(exdbsql.OperationalError, match="present columns"):
            con.execute(sql)
