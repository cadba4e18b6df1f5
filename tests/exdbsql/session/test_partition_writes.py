"""Changes of a partitioned table: beside those of other nodes, in batches, and compared with an ordinary table."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

COLUMNS = "(k int, id int, n int CHECK (n < 50), PRIMARY KEY (k, id))"
SCHEMA = f"""CREATE TABLE t {COLUMNS} PARTITION BY LIST (k);
CREATE TABLE t0 (n int CONSTRAINT t_n_check CHECK (n < 50), id int NOT NULL, k int NOT NULL);
ALTER TABLE t ATTACH PARTITION t0 FOR VALUES IN (0);
CREATE TABLE t1 PARTITION OF t DEFAULT"""
MOVE = "UPDATE t SET k = 1"


def run(con, script):
    for sql in script.split(";"):
        cursor = con.execute(sql)
    return cursor


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("partitions"), (1, 1, 1), SCHEMA) as made:
        yield made


@pytest.fixture
def after_wait(cluster):
    """Run a statement that waits for a transaction of another node, and return its rows."""
    with (
        cluster.connect(1) as one,
        cluster.connect(2) as two,
        cluster.connect(2) as watcher,
        ThreadPoolExecutor() as pool,
    ):

        def race(first, second):
            run(two, "SET row_locks = wait; TRUNCATE t; INSERT INTO t VALUES (0, 1, 0)")
            begin = "SET row_locks = wait; BEGIN ISOLATION LEVEL READ COMMITTED; SELECT 1"
            run(one, f"{begin}; LOCK t; COMMIT; {begin}; {first}")
            future = pool.submit(run, two, f"{begin}; {second}")
            try:
                eventually(lambda: watcher.execute("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall(), "it waits")
            finally:
                one.execute("COMMIT")
            try:
                return future.result(DEADLINE_S).fetchall()
            finally:
                two.execute("ROLLBACK")

        yield race


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (MOVE, "UPDATE t SET n = 1"),
        (MOVE, "DELETE FROM t0"),
        (MOVE, "SELECT * FROM t FOR SHARE"),
        (MOVE, "MERGE INTO t USING (VALUES (1)) s (i) ON id = i WHEN MATCHED THEN DELETE"),
        (f"UPDATE t SET id = 2; {MOVE}", "DELETE FROM t"),
        (f"{MOVE}; INSERT INTO t VALUES (0, 1, 7)", "DELETE FROM t"),
    ],
)
def test_a_writer_of_a_moved_row_fails(after_wait, first, second):
    with pytest.raises(exdbsql.ConflictError, match="moved to another partition"):
        after_wait(first, second)


@pytest.mark.parametrize(
    ("first", "rows"),
    [
        ("UPDATE t SET n = 5", [(1, 1, 5)]),
        ("UPDATE t0 SET id = 2", [(1, 2, 0)]),
        ("UPDATE t SET n = 20", []),
        (f"SAVEPOINT s; {MOVE}; ROLLBACK TO s; DELETE FROM t", []),
    ],
)
def test_a_move_takes_the_newest_version(after_wait, first, rows):
    assert after_wait(first, f"{MOVE} WHERE n < 10 RETURNING *") == rows


CHANGES = (
    "INSERT INTO {t} VALUES ($1, $2, 0)",
    "INSERT INTO {t} AS x VALUES ($1, $2, 1) ON CONFLICT (k, id) DO UPDATE SET n = x.n + 7",
    "INSERT INTO {t} SELECT $1, id + $2, min(n) FROM {t} WHERE id < 4 GROUP BY id ON CONFLICT DO NOTHING",
    "INSERT INTO {t}_child SELECT k, id FROM {t} WHERE k = $1 OR id = $2",
    "UPDATE {t} SET k = $1, n = n + (SELECT count(*) FROM {t}) WHERE id = $2",
    "UPDATE {t} SET k = (k + 1) % 3 WHERE k = $1 AND id = $2",
    "UPDATE {t} SET n = n + 1 WHERE k = $1 OR id = $2",
    "DELETE FROM {t} WHERE k = $1 AND id = $2",
    "DELETE FROM {t} x USING {t} y WHERE y.k = $1 AND y.id = $2 AND x.n > y.n",
    (
        "MERGE INTO {t} USING (VALUES ($1::int, $2::int)) s (a, b) ON id = b WHEN MATCHED THEN UPDATE SET k = a "
        "WHEN NOT MATCHED THEN INSERT VALUES (a, b, 2) WHEN NOT MATCHED BY SOURCE AND n > 20 THEN DELETE"
    ),
)
VARIANTS = {
    "bare": (),
    "referenced": ("ALTER TABLE {t}_child ADD FOREIGN KEY (k, id) REFERENCES {t} ON UPDATE CASCADE ON DELETE CASCADE",),
    "observed": (
        "CREATE FUNCTION {t}_f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.n := new.n + 1; RETURN new; END'",
        "CREATE TRIGGER b BEFORE UPDATE ON {t} FOR EACH ROW EXECUTE FUNCTION {t}_f()",
    ),
}


def outcome(con, table, sql, runs):
    con.execute("SAVEPOINT s")
    try:
        count = con.executemany(sql.format(t=table), runs).rowcount
    except exdbsql.IntegrityError:
        count = None
        con.execute("ROLLBACK TO s")
    return count, sorted(con.execute(f"TABLE {table}")), sorted(con.execute(f"TABLE {table}_child"))


@pytest.mark.sampled
@pytest.mark.parametrize("locks", ["wait", "optimistic"])
@pytest.mark.parametrize("variant", VARIANTS)
def test_changes_equal_those_of_an_ordinary_table(variant, locks):
    rng = random.Random(variant + locks)
    with exdbsql.connect() as con:
        run(con, f"SET row_locks = {locks}; {SCHEMA}; CREATE TABLE u {COLUMNS}; CREATE TABLE u_child (k int, id int)")
        con.execute("CREATE TABLE t_child (k int, id int) PARTITION BY LIST ((k + id))")
        run(
            con,
            "CREATE TABLE c0 PARTITION OF t_child FOR VALUES IN (1, 3); CREATE TABLE c1 PARTITION OF t_child DEFAULT",
        )
        for sql in VARIANTS[variant]:
            con.execute(sql.format(t="t"))
            con.execute(sql.format(t="u"))
        for _ in range(150):
            sql, runs = rng.choice(CHANGES), [(rng.randrange(3), rng.randrange(5)) for _ in range(rng.randint(1, 3))]
            assert outcome(con, "t", sql, runs) == outcome(con, "u", sql, runs), (sql, runs)
            if rng.random() < 0.2:
                con.commit()
