"""Locking clauses on views and subqueries. With EXDBSQL_POSTGRESQL set, the expectations also run on PostgreSQL."""

import os
import uuid
from contextlib import ExitStack, closing

import psycopg
import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine

SETUP = """
CREATE TABLE t (id integer PRIMARY KEY, x integer);
CREATE TABLE heap (id integer, note text);
CREATE TABLE pair (id integer, part integer, PRIMARY KEY (part, id));
INSERT INTO t VALUES (1, 30), (2, 10), (3, 20);
INSERT INTO heap VALUES (1, 'b'), (2, 'a');
INSERT INTO pair VALUES (1, 7), (2, 7);
CREATE VIEW plain AS SELECT * FROM t;
CREATE VIEW keyless (value) AS SELECT x FROM t ORDER BY id DESC;
CREATE VIEW above AS SELECT value + 1 AS next FROM keyless;
CREATE VIEW joined AS SELECT x, note FROM t JOIN heap USING (id) JOIN pair USING (id);
CREATE VIEW optional AS SELECT x, note FROM t LEFT JOIN heap USING (id);
CREATE VIEW barrier WITH (security_barrier) AS SELECT * FROM t;
CREATE VIEW total AS SELECT sum(x) FROM t;
CREATE VIEW numbers AS SELECT count(*) AS n FROM generate_series(1, 2);
CREATE VIEW twice AS SELECT id FROM t UNION ALL SELECT id FROM t;
CREATE VIEW locking AS SELECT * FROM t FOR UPDATE;
CREATE VIEW queue AS SELECT * FROM t ORDER BY x FOR UPDATE SKIP LOCKED;
CREATE VIEW partly AS SELECT x, note FROM t JOIN heap h USING (id) FOR UPDATE OF h;
CREATE MATERIALIZED VIEW stored AS SELECT * FROM t
"""
TABLES = {"t": {1, 2, 3}, "heap": {1, 2}, "pair": {1, 2}}
POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")


@pytest.fixture(scope="module", params=["exdbsql", *["postgresql"] * bool(POSTGRESQL)])
def sessions(request):
    with ExitStack() as stack:
        if request.param == "exdbsql":
            database = stack.enter_context(Database("test", Engine(exdbsql.load_dictionary(""), debug=True)))
            both = [database.connect(), database.connect()]
        else:
            name, admin = f"locks_{uuid.uuid4().hex}", stack.enter_context(psycopg.connect(POSTGRESQL, autocommit=True))
            admin.execute(f"CREATE DATABASE {name}")
            stack.callback(admin.execute, f"DROP DATABASE {name}")
            both = [stack.enter_context(closing(psycopg.connect(POSTGRESQL, dbname=name))) for _ in range(2)]
        for con in both:
            con.autocommit = True
            if request.param == "exdbsql":
                con.execute("SET row_locks = wait")
                con.execute("SET default_transaction_isolation = 'read committed'")
        for statement in SETUP.split(";"):
            both[0].execute(statement)
        yield both


@pytest.fixture
def one(sessions):
    sessions[0].execute("BEGIN")
    yield sessions[0]
    sessions[0].execute("ROLLBACK")


@pytest.fixture
def two(sessions):
    yield sessions[1]
    sessions[1].execute("ROLLBACK")


def locked(con, strength="UPDATE"):
    """The rows that `con` cannot lock, as in "heap1 t2"."""
    found = []
    for table, ids in sorted(TABLES.items()):
        free = {row[0] for row in con.execute(f"SELECT id FROM {table} FOR {strength} SKIP LOCKED")}
        found += [f"{table}{number}" for number in sorted(ids - free)]
    return " ".join(found)


def failure(con, sql):
    with pytest.raises((exdbsql.Error, psycopg.Error)) as caught:
        con.execute(sql)
    return caught.value.sqlstate, str(caught.value)


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("sql", "rows", "locks"),
    [
        ("SELECT * FROM plain WHERE id = 1 FOR UPDATE", [(1, 30)], "t1"),
        ("SELECT * FROM keyless WHERE value = 10 FOR SHARE", [(10,)], "t2"),
        ("SELECT a.* FROM above a WHERE next = 21 FOR NO KEY UPDATE", [(21,)], "t3"),
        ("SELECT to_json(a)::text FROM above a WHERE next = 21 FOR UPDATE", [('{"next":21}',)], "t3"),
        ("SELECT * FROM joined WHERE note = 'a' FOR UPDATE", [(10, "a")], "heap2 pair2 t2"),
        ("SELECT * FROM barrier WHERE id = 2 FOR UPDATE SKIP LOCKED", [(2, 10)], "t2"),
        ("SELECT note FROM plain p JOIN heap USING (id) WHERE id = 1 FOR UPDATE OF p", [("b",)], "t1"),
        ("SELECT note FROM plain p JOIN heap USING (id) WHERE id = 1 FOR UPDATE OF heap", [("b",)], "heap1"),
        ("SELECT sum FROM total, t WHERE id = 1 FOR UPDATE OF t", [(60,)], "t1"),
        ("SELECT note FROM plain LEFT JOIN heap USING (id) WHERE id = 3 FOR UPDATE OF plain", [(None,)], "t3"),
        ("SELECT b.id FROM plain a JOIN plain b ON b.id = a.id + 2 FOR UPDATE", [(3,)], "t1 t3"),
        ("SELECT * FROM (SELECT * FROM t) s ORDER BY x LIMIT 1 FOR UPDATE SKIP LOCKED", [(2, 10)], "t2"),
        ("SELECT * FROM (SELECT 'k', note FROM heap) s (k) ORDER BY note LIMIT 1 FOR UPDATE", [("k", "a")], "heap2"),
        ("SELECT * FROM (SELECT FROM t WHERE id = 2) s, (SELECT 1) o FOR UPDATE", [(1,)], "t2"),
        ("SELECT * FROM (SELECT x FROM t ORDER BY -id LIMIT 1) s FOR UPDATE", [(20,)], "t3"),
        ("SELECT * FROM ((SELECT id FROM t) ORDER BY id LIMIT 1) s FOR UPDATE", [(1,)], "t1"),
        (
            "SELECT * FROM (WITH w AS (SELECT id FROM heap) SELECT x FROM t JOIN w USING (id)) s WHERE x = 10 FOR UPDATE",
            [(10,)],
            "t2",
        ),
        (
            "SELECT x FROM heap h, LATERAL (SELECT x FROM t WHERE id = h.id) s WHERE note = 'a' FOR UPDATE OF s",
            [(10,)],
            "t2",
        ),
        ("SELECT x FROM t LEFT JOIN (SELECT 1) s ON true WHERE id = 1 FOR UPDATE", [(30,)], "t1"),
        ("SELECT * FROM (VALUES (1)) v FOR UPDATE OF v", [(1,)], ""),
        ("SELECT * FROM numbers FOR UPDATE", [(2,)], ""),
        ("SELECT * FROM twice WHERE id = 1 FOR UPDATE", [(1,), (1,)], ""),
        ("SELECT * FROM (SELECT * FROM t FOR UPDATE) s WHERE id = 1", [(1, 30)], "t1"),
        ("SELECT * FROM (SELECT x + 1 AS y FROM t ORDER BY x FOR UPDATE) s WHERE y = 11", [(11,)], "t2"),
        ("SELECT * FROM (SELECT * FROM (SELECT * FROM t FOR UPDATE) a) b WHERE id = 1", [(1, 30)], "t1"),
        ("SELECT * FROM (SELECT * FROM t ORDER BY id LIMIT 2 FOR UPDATE) s WHERE id > 1", [(2, 10)], "t1 t2"),
        ("SELECT * FROM (SELECT * FROM t FOR SHARE) s WHERE id = 3 FOR UPDATE", [(3, 20)], "t3"),
        ("SELECT * FROM locking WHERE id = 2", [(2, 10)], "t2"),
        ("SELECT x FROM locking JOIN heap USING (id) WHERE locking.id = 2", [(10,)], "t2"),
        ("SELECT * FROM partly WHERE x = 10", [(10, "a")], "heap2"),
        ("SELECT id FROM queue LIMIT 1", [(2,)], "t2"),
        ("SELECT id FROM queue LIMIT 0", [], ""),
        ("SELECT (SELECT value FROM keyless WHERE value = 20 FOR UPDATE)", [(20,)], "t3"),
    ],
)
def test_locked_rows(one, two, sql, rows, locks):
    assert one.execute(sql).fetchall() == rows
    assert locked(two) == locks


@pytest.mark.parametrize(
    "sql",
    [
        "SELECT id FROM plain ORDER BY x LIMIT 1 FOR UPDATE SKIP LOCKED",
        "SELECT id FROM (SELECT * FROM t ORDER BY x LIMIT 1) s FOR UPDATE SKIP LOCKED",
        "SELECT id FROM ((SELECT * FROM t) ORDER BY x LIMIT 1) s FOR UPDATE SKIP LOCKED",
        "SELECT id FROM queue LIMIT 1 FOR UPDATE",
        "SELECT id FROM queue LIMIT 1",
    ],
)
def test_workers_get_different_rows(one, two, sql):
    two.execute("BEGIN")
    assert [con.execute(sql).fetchall() for con in (one, two)] == [[(2,)], [(3,)]]


def test_nowait_reaches_the_table(one, two):
    one.execute("SELECT * FROM t WHERE id = 1 FOR UPDATE")
    assert two.execute("SELECT * FROM above WHERE next = 11 FOR UPDATE NOWAIT").fetchall() == [(11,)]
    assert failure(two, "SELECT * FROM above WHERE next = 31 FOR UPDATE NOWAIT")[0] == "55P03"


@pytest.mark.parametrize(
    ("clauses", "blocks_share"),
    [("FOR KEY SHARE", ""), ("FOR SHARE FOR KEY SHARE", ""), ("FOR SHARE FOR NO KEY UPDATE OF plain", "t1")],
)
def test_the_strongest_clause_wins(one, two, clauses, blocks_share):
    one.execute(f"SELECT * FROM plain WHERE id = 1 {clauses}")
    assert (locked(two), locked(two, "SHARE")) == ("t1", blocks_share)


@pytest.mark.parametrize("strength", ["KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"])
@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ("SELECT count(*) FROM t {}", "is not allowed with aggregate functions"),
        ("SELECT * FROM total {}", "is not allowed with aggregate functions"),
        ("SELECT * FROM (SELECT DISTINCT x FROM t GROUP BY x) s {}", "is not allowed with DISTINCT clause"),
        ("SELECT * FROM (SELECT x FROM t GROUP BY x) s {}", "is not allowed with GROUP BY clause"),
        ("SELECT * FROM (SELECT rank() OVER () FROM t) s {}", "is not allowed with window functions"),
        ("SELECT * FROM (SELECT generate_series(1, x) FROM t) s {}", "is not allowed with set-returning functions"),
        ("SELECT * FROM (SELECT x FROM t UNION ALL SELECT 1) s {}", "is not allowed with UNION/INTERSECT/EXCEPT"),
        ("SELECT x FROM t UNION SELECT x FROM t {}", "is not allowed with UNION/INTERSECT/EXCEPT"),
        ("SELECT * FROM optional {}", "cannot be applied to the nullable side"),
        ("SELECT * FROM heap LEFT JOIN plain USING (id) {}", "cannot be applied to the nullable side"),
        ("SELECT * FROM generate_series(1, 2) g {} OF g", "cannot be applied to a function"),
        ("WITH w AS (SELECT 1) SELECT * FROM w {} OF w", "cannot be applied to a WITH query"),
    ],
)
def test_refusals_name_the_clause(two, sql, message, strength):
    state, text = failure(two, sql.format(f"FOR {strength}"))
    assert state == "0A000"
    assert text.startswith(f"FOR {strength} {message}")


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("SELECT * FROM plain FOR UPDATE OF t", "42P01"),
        ("SELECT id FROM keyless FOR UPDATE", "42703"),
        ("SELECT * FROM (SELECT x FROM t) s (a, b) FOR UPDATE", "42P10"),
        ("SELECT * FROM (SELECT * FROM stored) s FOR UPDATE", "42809"),
    ],
)
def test_other_errors(two, sql, state):
    assert failure(two, sql)[0] == state


@pytest.mark.parametrize("sql", ["SELECT * FROM above FOR SHARE", "SELECT * FROM locking"])
def test_a_read_only_transaction(two, sql):
    two.execute("BEGIN READ ONLY")
    assert failure(two, sql)[0] == "25006"


@pytest.mark.parametrize(
    ("options", "grants", "state"),
    [
        ("", "UPDATE ON v TO lock_user; UPDATE ON t TO lock_owner", None),
        ("", "UPDATE ON t TO lock_owner, lock_user", "42501"),
        ("", "UPDATE ON v, t TO lock_user", "42501"),
        ("WITH (security_invoker)", "SELECT, UPDATE ON v, t TO lock_user", None),
        (
            "WITH (security_invoker)",
            "UPDATE ON v TO lock_user; SELECT ON t TO lock_user; ALL ON t TO lock_owner",
            "42501",
        ),
    ],
)
def test_privileges(one, options, grants, state):
    for role in ("lock_owner", "lock_user"):
        one.execute(f"CREATE ROLE {role}")
    one.execute(f"CREATE VIEW v {options} AS SELECT id FROM t WHERE id = 1")
    one.execute("ALTER VIEW v OWNER TO lock_owner")
    for grant in ("SELECT ON t TO lock_owner", "SELECT ON v TO lock_user", *grants.split(";")):
        one.execute(f"GRANT {grant}")
    one.execute("SET LOCAL ROLE lock_user")
    assert one.execute("SELECT * FROM v").fetchall() == [(1,)]
    if state is None:
        assert one.execute("SELECT * FROM v FOR KEY SHARE").fetchall() == [(1,)]
    else:
        assert failure(one, "SELECT * FROM v FOR KEY SHARE")[0] == state


@pytest.mark.parametrize("strength", ["KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE"])
def test_explain_shows_the_strength(strength):
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (id integer PRIMARY KEY)")
        plan = con.execute(f"EXPLAIN SELECT * FROM (SELECT * FROM t FOR KEY SHARE) s FOR {strength} NOWAIT")
        assert [line.strip() for (line,) in plan if "Lock:" in line] == [f"Lock: t FOR {strength} NOWAIT"]


def test_a_locking_view_survives_recovery_and_a_move(tmp_path):
    with closing(exdbsql.connect(tmp_path)) as con:
        con.execute("CREATE SCHEMA a")
        con.execute('CREATE TABLE a.t (name text COLLATE "de-x-icu" PRIMARY KEY)')
        con.execute("INSERT INTO a.t VALUES ('z'), ('ä')")
        con.execute("CREATE VIEW v AS SELECT t.name FROM a.t ORDER BY 1 FOR SHARE OF t")
        con.execute("ALTER SCHEMA a RENAME TO b")
        con.commit()
    with closing(exdbsql.connect(tmp_path)) as con:
        assert con.execute("SELECT * FROM v").fetchall() == [("ä",), ("z",)]
        assert con.execute("SELECT * FROM v WHERE name < 'b'").fetchall() == [("ä",)]
        assert con.execute("SELECT * FROM v LIMIT 1 FOR UPDATE").fetchall() == [("ä",)]
        assert "for share of t" in con.execute("SELECT pg_get_viewdef('v'::regclass)").fetchone()[0].lower()
