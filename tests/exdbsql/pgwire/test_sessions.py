"""Sessions of PostgreSQL's protocol, through psycopg."""

from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest
from psycopg import errors


def test_defaults_and_their_precedence(conninfo):
    sql = "SELECT current_setting('transaction_isolation'), current_setting('row_locks')"
    with psycopg.connect(conninfo, autocommit=True) as admin:
        admin.execute("RESET ALL; CREATE USER ann; ALTER ROLE ann SET row_locks = optimistic")
        assert admin.execute(sql).fetchone() == ("read committed", "wait")
        assert admin.execute("SHOW server_version").fetchone() == ("15.0",)
        assert admin.execute("SELECT pg_backend_pid()").fetchone() == (admin.info.backend_pid,)
    with psycopg.connect(conninfo, user="ann", options=r"-c default_transaction_isolation=repeatable\ read") as ann:
        assert ann.execute(sql).fetchone() == ("repeatable read", "optimistic")


@pytest.mark.parametrize("scope", ["DATABASE own", "ROLE ALL", "ROLE ALL IN DATABASE own", "ROLE exdb IN DATABASE own"])
def test_stored_settings_override_the_defaults_of_the_protocol(conninfo, scope):
    sql = "SELECT current_setting('transaction_isolation'), current_setting('row_locks')"
    with psycopg.connect(conninfo, autocommit=True) as admin:
        admin.execute("CREATE DATABASE own")
        try:
            admin.execute(f"ALTER {scope} SET default_transaction_isolation = serializable")
            with psycopg.connect(conninfo, dbname="own", autocommit=True) as own:
                assert own.execute(sql).fetchone() == ("serializable", "wait")
        finally:
            admin.execute(f"ALTER {scope} RESET ALL")
            admin.execute("DROP DATABASE own WITH (FORCE)")


def test_error_fields(pg):
    with pytest.raises(errors.UniqueViolation) as caught:
        pg.execute("INSERT INTO w VALUES (1), (1)")
    found = caught.value.diag
    assert (found.severity, found.table_name, found.constraint_name) == ("ERROR", "w", "w_pkey")
    assert found.message_detail == "Key (a)=(1) already exists."
    with pytest.raises(errors.NotNullViolation) as caught:
        pg.execute("INSERT INTO w VALUES (NULL)")
    assert caught.value.diag.column_name == "a"
    with pytest.raises(errors.UndefinedColumn) as caught:
        pg.execute("/**/ SELECT %s, 'é', x", [1])
    assert caught.value.diag.statement_position == "22"


def test_row_description(pg):
    columns = pg.execute("SELECT b, 1::numeric(6,2) AS n, %s, %s::int FROM w", [1, 2]).description
    assert [column.name for column in columns] == ["b", "n", "?column?", "int4"]
    assert [column.type_display for column in columns] == ["varchar(5)", "numeric(6,2)", "int2", "int4"]


def test_a_changed_result_type_is_refused_before_any_effect(pg):
    sql = "INSERT INTO w (a) VALUES (%s) RETURNING *"
    pg.execute(sql, [1], prepare=True)
    pg.pgconn.exec_(b"ALTER TABLE w ADD c integer")
    with pytest.raises(errors.FeatureNotSupported, match="cached plan"):
        pg.execute(sql, [2], prepare=True)
    assert pg.execute("SELECT a FROM w").fetchall() == [(1,)]


def test_parameter_types_are_inferred_again_after_ddl(pg):
    sql = "INSERT INTO w (a) VALUES (%s)"
    pg.execute(sql, ["1"], prepare=True)
    pg.pgconn.exec_(b"ALTER TABLE w ALTER a TYPE bigint")
    pg.execute(sql, ["2"], prepare=True)
    assert pg.execute(sql, [str(2**40)], prepare=False).rowcount == 1


def test_cursor_with_parameters(pg):
    text = "'; \\' $2 --"
    with pg.transaction(), pg.cursor("c") as cursor:
        cursor.execute("SELECT %s, n FROM generate_series(1, %s) n", [text, 3])
        assert cursor.fetchmany(2) == [(text, 1), (text, 2)]


def test_a_result_of_many_chunks(pg):
    rows = pg.execute("SELECT n, repeat('x', 5000) FROM generate_series(1, 2000) n").fetchall()
    assert rows == [(n, "x" * 5000) for n in range(1, 2001)]


def test_cancel(pg):
    with ThreadPoolExecutor() as pool:
        running = pool.submit(pg.execute, "SELECT pg_sleep(60)")
        while not wait([running], 0.05).done:
            pg.cancel_safe()
    assert isinstance(running.exception(), errors.QueryCanceled)
    assert pg.execute("SELECT 1").fetchone() == (1,)


def test_notifications_reach_an_idle_client(conninfo):
    with psycopg.connect(conninfo, autocommit=True) as listener, psycopg.connect(conninfo, autocommit=True) as sender:
        listener.execute("LISTEN news")
        sender.execute("SELECT pg_notify('news', n::text) FROM generate_series(1, 250) n")
        received = list(listener.notifies(timeout=30, stop_after=250))
        assert received == [("news", str(n), sender.info.backend_pid) for n in range(1, 251)]


def test_objects_in_other_schemas(conninfo):
    with psycopg.connect(conninfo, autocommit=True) as pg:
        pg.execute("CREATE SCHEMA s; CREATE TYPE s.m AS ENUM ('a'); CREATE TABLE s.t (m s.m UNIQUE, ms s.m[])")
        with pg.cursor().copy("COPY s.t FROM STDIN") as copy:
            copy.write("a\t{a}\n")
        oids = pg.execute("SELECT oid, typarray FROM pg_type WHERE typname = 'm'").fetchone()
        result = pg.pgconn.exec_params(b"SELECT * FROM s.t WHERE m = $1 AND ms = $2", [b"a", b"{a}"], oids)
        assert (result.error_message, result.ntuples, result.ftype(0), result.ftype(1)) == (b"", 1, *oids)
        with pytest.raises(errors.UniqueViolation) as caught:
            pg.execute("INSERT INTO s.t VALUES (%s)", ["a"])
        found = caught.value.diag
        assert (found.schema_name, found.table_name, found.constraint_name) == ("s", "t", "t_m_key")


def test_the_connection_limit_is_reported(service, conninfo):
    service.max_connections = 1
    with psycopg.connect(conninfo, autocommit=True) as pg:
        pg.execute("CREATE USER ann")
        with pytest.raises(psycopg.OperationalError, match="too many connections"):
            psycopg.connect(conninfo, user="ann")


def test_shutdown_is_reported(service, conninfo):
    with psycopg.connect(conninfo) as pg:
        service.stop()
        with pytest.raises(psycopg.OperationalError, match="shutting down"):
            pg.execute("SELECT 1")
