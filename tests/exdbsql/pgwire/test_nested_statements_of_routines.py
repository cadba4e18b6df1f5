"""The statements of routines, CALL and DO, notices and error fields. PostgreSQL confirms the expected values."""

import threading
import uuid

import psycopg
import pytest


@pytest.fixture
def db(pg):
    schema = f"nested_{uuid.uuid4().hex}"
    pg.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}; DROP TABLE w")
    pg.execute("CREATE TABLE t (id integer PRIMARY KEY, n integer UNIQUE)")
    yield pg
    pg.execute("ROLLBACK; RESET ROLE; RESET statement_timeout")
    pg.execute(f"DROP SCHEMA {schema} CASCADE")


def rows(db, sql, *parameters):
    return db.execute(sql, parameters or None).fetchall()


def failure(db, sql):
    with pytest.raises(psycopg.Error) as caught:
        db.execute(sql)
    return caught.value


def define(db, head, body):
    db.execute(f"CREATE {head} LANGUAGE plpgsql AS $body$ {body} $body$")


def test_a_nested_statement_does_not_end_the_outer_one(db):
    db.execute("CREATE TABLE log (n integer); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
    define(db, "FUNCTION f(x integer) RETURNS integer", "BEGIN INSERT INTO log VALUES (x); RETURN x - 1; END")
    db.execute("UPDATE t SET id = f(id), n = f(n)")
    assert failure(db, "UPDATE t SET n = f(n) * 0").sqlstate == "23505"
    assert rows(db, "SELECT sum(id), sum(n), (SELECT count(*) FROM log) FROM t") == [(3, 3, 6)]


def test_an_error_undoes_everything(db):
    received = []
    db.add_notify_handler(received.append)
    db.execute("LISTEN c")
    body = "INSERT INTO t VALUES (1); CREATE TABLE u (a integer); SET lock_timeout = 5; NOTIFY c; LISTEN d; PERFORM 1/0"
    define(db, "FUNCTION f() RETURNS void", f"BEGIN {body}; END")
    for sql in ("SELECT f()", f"DO $$ BEGIN {body}; END $$"):
        assert failure(db, sql).sqlstate == "22012"
    db.execute(
        f"DO $$ BEGIN INSERT INTO t VALUES (2); BEGIN {body}; EXCEPTION WHEN OTHERS THEN NOTIFY c, 'x'; END; END $$"
    )
    assert rows(db, "SELECT id, to_regclass('u'), current_setting('lock_timeout') FROM t") == [(2, None, "0")]
    assert rows(db, "SELECT pg_listening_channels()") == [("c",)]
    assert [one.payload for one in received] == ["x"]


@pytest.mark.sampled
@pytest.mark.parametrize("start", ["DO $$ BEGIN PERFORM f(); END $$", "SELECT f()", "BEGIN; SELECT f(); COMMIT"])
def test_utility_statements(db, start):
    body = """DECLARE k integer := 7; plan text; BEGIN
        CREATE TABLE u (a integer); INSERT INTO u VALUES (1); ALTER TABLE u ADD b integer DEFAULT 2;
        UPDATE u SET b = b + k; CREATE INDEX ON u (b); LOCK u; ANALYZE u; GRANT SELECT ON u TO PUBLIC;
        CREATE TEMP TABLE copied ON COMMIT DROP AS SELECT b + k AS b FROM u;
        CREATE MATERIALIZED VIEW m AS SELECT b FROM u; TRUNCATE u; INSERT INTO u SELECT b, b FROM copied;
        REFRESH MATERIALIZED VIEW m; EXECUTE 'EXPLAIN SELECT * FROM u' INTO plan; DO 'BEGIN UPDATE u SET a = 0; END';
        SET LOCAL TimeZone = 'Asia/Tokyo'; ASSERT timestamptz '2020-01-01 00:00Z'::text LIKE '%+09';
        PREPARE p AS INSERT INTO t VALUES (5); EXECUTE 'EXECUTE p'; DEALLOCATE p;
    END"""
    define(db, "FUNCTION f() RETURNS void", body)
    db.execute(start)
    assert rows(db, "SELECT u.*, m.b, id, to_regclass('copied') FROM u, m, t") == [(0, 16, 16, 5, None)]
    assert rows(db, "SHOW TimeZone") == [("UTC",)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("statement", "state"),
    [
        ("VACUUM", "25001"),
        ("CREATE INDEX CONCURRENTLY ON t (n)", "25001"),
        ("CREATE DATABASE nested", "25001"),
        ("DISCARD ALL", "25001"),
        ("EXECUTE 'COMMIT'", "0A000"),
        ("SAVEPOINT s", "0A000"),
        ("COPY t TO STDOUT", "0A000"),
        ("COMMIT", "2D000"),
        ("ALTER TABLE t ADD c integer", "55006"),
        ("TRUNCATE t", "55006"),
        ("DROP TABLE t", "55006"),
    ],
)
def test_refused_statements(db, statement, state):
    db.execute("INSERT INTO t VALUES (1, 1)")
    define(db, "FUNCTION f() RETURNS integer", f"BEGIN {statement}; RETURN 2; END")
    assert failure(db, "UPDATE t SET n = f()").sqlstate == state


def test_read_only(db):
    define(db, "FUNCTION f(x boolean) RETURNS void", "BEGIN IF x THEN INSERT INTO t VALUES (1); END IF; END")
    define(db, "FUNCTION s() RETURNS void STABLE", "BEGIN INSERT INTO t VALUES (1); END")
    assert failure(db, "SELECT s()").sqlstate == "0A000"
    db.execute("SELECT f(true); DELETE FROM t; SELECT f(true); DELETE FROM t")
    db.execute("BEGIN READ ONLY; SELECT f(false)")
    assert failure(db, "SELECT f(true)").sqlstate == "25006"


def test_call_returns_its_outputs(db):
    define(db, "PROCEDURE p(a integer, INOUT b text, OUT c bigint)", "BEGIN b := b || a; c := a * 2; END")
    for prepare in (False, True):
        cursor = db.execute("CALL p(%s, %s, NULL)", (3, "x"), prepare=prepare)
        assert (cursor.fetchall(), cursor.statusmessage) == ([("x3", 6)], "CALL")
        assert [(one.name, one.type_code) for one in cursor.description] == [("b", 25), ("c", 20)]


def test_procedures_end_transactions(db):
    body = "BEGIN FOR i IN a..a + 3 LOOP INSERT INTO t VALUES (i); IF i % 2 = 0 THEN COMMIT; ELSE ROLLBACK; END IF; END LOOP; END"
    define(db, "PROCEDURE p(a integer)", body)
    db.execute("CALL p(0)")
    assert failure(db, "DO $$ BEGIN CALL p(4); INSERT INTO t VALUES (9); PERFORM 1/0; END $$").sqlstate == "22012"
    assert rows(db, "SELECT id FROM t ORDER BY id") == [(0,), (2,), (4,), (6,)]
    define(db, "PROCEDURE with_set() SET lock_timeout = 1", "BEGIN COMMIT; END")
    define(db, "FUNCTION f() RETURNS void", "BEGIN CALL p(10); END")
    for sql in (
        "SELECT 1; CALL p(10)",
        "SELECT f()",
        "CALL with_set()",
        "DO $$ BEGIN EXECUTE 'CALL p(10)'; END $$",
        "DO $$ BEGIN COMMIT; EXCEPTION WHEN division_by_zero THEN END $$",
        "DO $$ BEGIN CALL p(10); EXCEPTION WHEN division_by_zero THEN END $$",
    ):
        assert failure(db, sql).sqlstate == "2D000", sql


def test_modes_after_commit(db):
    db.execute("""DO $$ BEGIN
        COMMIT; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; INSERT INTO t VALUES (1);
        COMMIT AND CHAIN; ASSERT current_setting('transaction_isolation') = 'serializable';
        COMMIT; ASSERT current_setting('transaction_isolation') = 'read committed';
    END $$""")
    assert rows(db, "SELECT id FROM t") == [(1,)]


def test_set_clauses(db):
    body = "BEGIN IF x THEN SET lock_timeout = 3; END IF; RETURN current_setting('lock_timeout'); END"
    define(db, "FUNCTION f(x boolean) RETURNS text SET lock_timeout = 2", body)
    assert rows(db, "SELECT f(false), current_setting('lock_timeout')") == [("2ms", "0")]
    db.execute("BEGIN; SELECT f(true); ROLLBACK")
    assert rows(db, "SHOW lock_timeout") == [("0",)]
    db.execute("SELECT f(true)")
    assert rows(db, "SHOW lock_timeout") == [("3ms",)]


def test_privileges_are_those_of_the_current_role(db):
    ((schema,),) = rows(db, "SELECT current_schema()")
    for name, security in (("invoker", "INVOKER"), ("definer", "DEFINER")):
        define(
            db, f"FUNCTION {name}() RETURNS bigint SECURITY {security}", "BEGIN RETURN (SELECT count(*) FROM t); END"
        )
    db.execute(f"BEGIN; CREATE ROLE {schema}; GRANT USAGE ON SCHEMA {schema} TO {schema}; SELECT invoker()")
    db.execute(f"SET ROLE {schema}")
    assert rows(db, "SELECT definer(), current_user") == [(0, schema)]
    assert failure(db, "SELECT invoker()").sqlstate == "42501"


def test_the_client_fetches_a_refcursor(db):
    body = "DECLARE c refcursor; BEGIN OPEN c FOR SELECT generate_series(1, 3); MOVE c; RETURN c; END"
    define(db, "FUNCTION f() RETURNS refcursor", body)
    db.execute("BEGIN")
    ((name,),) = rows(db, "SELECT f()")
    assert rows(db, f'FETCH ALL "{name}"') == [(2,), (3,)]
    db.execute("COMMIT")
    ((name,),) = rows(db, "SELECT f()")
    assert failure(db, f'FETCH ALL "{name}"').sqlstate == "34000"


def test_depth(db):
    body = "BEGIN INSERT INTO t VALUES (x); IF x = 0 THEN RETURN 0; END IF; RETURN (SELECT f(x - 1)) + 1; END"
    define(db, "FUNCTION f(x integer) RETURNS integer", body)
    assert failure(db, "SELECT f(-1)").sqlstate == "54001"
    assert rows(db, "SELECT f(200)") == [(200,)]


ENDLESS = "DO $$ BEGIN LOOP BEGIN {}; EXCEPTION WHEN OTHERS THEN END; END LOOP; END $$"
LOOPS = ["UPDATE t SET id = 1 WHERE id = 1", "PERFORM 1/0", "SET application_name = 'x'", "PERFORM pg_sleep(0.01)"]


@pytest.mark.sampled
@pytest.mark.parametrize("sql", [*map(ENDLESS.format, LOOPS), "DO $$ BEGIN LOOP COMMIT; END LOOP; END $$"])
def test_loops_obey_the_timeout_and_cancellation(db, sql):
    db.execute("INSERT INTO t VALUES (1); SET statement_timeout = 50")
    assert failure(db, sql).sqlstate == "57014"
    db.execute("RESET statement_timeout")
    done = threading.Event()

    def cancel():
        while not done.wait(0.03):
            db.cancel_safe()

    thread = threading.Thread(target=cancel)
    thread.start()
    try:
        assert failure(db, sql).sqlstate == "57014"
    finally:
        done.set()
        thread.join()


def test_notices_precede_the_error(db):
    seen = []
    db.add_notice_handler(
        lambda n: seen.append((n.severity, n.sqlstate, n.message_primary, n.message_detail, n.context))
    )
    db.execute("SET client_min_messages = log")
    error = failure(
        db,
        """DO $$ BEGIN RAISE DEBUG 'a'; RAISE LOG 'b'; RAISE WARNING 'c' USING DETAIL = 'd', ERRCODE = '22012';
        SET client_min_messages = error; RAISE INFO 'e'; RAISE WARNING 'f';
        RAISE 'g' USING ERRCODE = '57P01', COLUMN = 'c', CONSTRAINT = 'n', DATATYPE = 'd', TABLE = 't'; END $$""",
    )
    place = "PL/pgSQL function inline_code_block line {} at RAISE".format
    assert seen[:3] == [
        ("LOG", "00000", "b", None, place(1)),
        ("WARNING", "22012", "c", "d", place(1)),
        ("INFO", "00000", "e", None, place(2)),
    ]
    diag = error.diag
    assert (diag.severity, diag.context, diag.schema_name) == ("ERROR", place(3), None)
    assert (diag.column_name, diag.constraint_name, diag.datatype_name, diag.table_name) == ("c", "n", "d", "t")
    assert rows(db, "SELECT 1") == [(1,)]


def test_out_parameters_as_jdbc_sends_them(db):
    define(db, "FUNCTION f(OUT a integer, b integer, OUT c integer)", "BEGIN a := b; c := b + 1; END")
    define(db, "PROCEDURE p(OUT a integer, b integer, OUT c integer)", "BEGIN a := b; c := b + 1; END")
    for sql in (b"select * from f($1,$2,$3) as result", b"call p($1,$2,$3)"):
        result = db.pgconn.exec_params(sql, [None, b"1", None], [2278, 23, 2278])
        assert (result.error_message, result.get_value(0, 0), result.get_value(0, 1)) == (b"", b"1", b"2")


def test_deferred_triggers_fire_at_each_commit(db):
    define(db, "FUNCTION f() RETURNS trigger", "BEGIN UPDATE t SET n = 10 / id WHERE id = NEW.id; RETURN NULL; END")
    db.execute("CREATE CONSTRAINT TRIGGER g AFTER INSERT ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f()")
    body = """INSERT INTO t VALUES (1); ASSERT (SELECT n IS NULL FROM t); COMMIT; ASSERT (SELECT n = 10 FROM t);
        INSERT INTO t VALUES (2); SET CONSTRAINTS ALL IMMEDIATE; ASSERT (SELECT sum(n) = 15 FROM t); COMMIT;
        INSERT INTO t VALUES (0)"""
    assert failure(db, f"DO $$ BEGIN {body}; END $$").sqlstate == "22012"
    assert rows(db, "SELECT sum(n), count(*) FROM t") == [(15, 2)]


def test_execute_with_changing_literals(db):
    body = "EXECUTE format('INSERT INTO t VALUES (%s, %L)', i % 3 + 3 * (i / 3), i); EXECUTE 'SELECT n FROM t WHERE id = ' || i % 2 INTO v"
    db.execute(f"DO $$ DECLARE v integer; BEGIN FOR i IN 0..9 LOOP {body}; ASSERT v = i % 2; END LOOP; END $$")
    assert rows(db, "SELECT sum(id), sum(n) FROM t") == [(45, 45)]
