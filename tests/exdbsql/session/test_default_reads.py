"""What the native driver and the shell read with their defaults: on a node that lags, and on one without a quorum."""

import io
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.cluster.host import current_reads
from exdbsql.cluster.host.read_calls import ReadCalls
from exdbsql.shell.cli import main
from exdbsql.shell.connection.targets import link_to
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes
from .test_consistency import held_up
from .test_current_reads import LAGGING, after, connect, served

NAMES = ("default_transaction_isolation", "row_locks", "read_consistency", "sequence_allocation")
SHOW_ALL = "SELECT " + ", ".join(f"current_setting('{name}')" for name in NAMES)
OF_PSQL = ("read committed", "wait", "current", "ordered")
OF_DRIVER = ("repeatable read", "optimistic", "current", "ordered")
OBJECTS = (
    "CREATE LOCAL TABLE job (id serial PRIMARY KEY, note text)",
    "CREATE DISTRIBUTED TABLE sale (id bigserial PRIMARY KEY, n integer)",
    "CREATE TABLE other (id integer PRIMARY KEY)",
    "CREATE SEQUENCE counter",
    (
        "CREATE FUNCTION logged() RETURNS trigger LANGUAGE plpgsql AS "
        "$$ BEGIN INSERT INTO job (note) VALUES ('sale'); RETURN NEW; END $$"
    ),
    "CREATE TRIGGER logged BEFORE INSERT ON sale FOR EACH ROW EXECUTE FUNCTION logged()",
    "CREATE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN count(*) FROM t; END $$",
    "CREATE FUNCTION recounted() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN count(*) FROM t; END $$",
)


def define(made):
    with closing(made.connect(LAGGING)) as con:
        for sql in (*OBJECTS, "INSERT INTO sale (n) VALUES (0)"):
            con.execute(sql)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with served(tmp_path_factory.mktemp("nodes")) as made:
        define(made)
        yield made


@pytest.fixture
def made(cluster):
    with closing(cluster.connect(LAGGING)) as con:
        for table in "t", "other", "l":
            con.execute(f"DELETE FROM {table}")
    return cluster


@pytest.fixture(params=["embedded", "remote"])
def con(request, made):
    remote = f"exdb://{made.service.address}/"
    with closing(exdbsql.connect(remote) if request.param == "remote" else made.databases[LAGGING].connect()) as con:
        yield con


def shown_by_shell(target):
    with closing(link_to(target)) as link:
        link.execute("RESET ALL")
        return link.execute(SHOW_ALL).rows[0]


def test_the_defaults_of_each_client(made, con):
    assert con.execute(SHOW_ALL).fetchone() == OF_DRIVER
    assert shown_by_shell(None) == shown_by_shell(str(made.service.address)) == OF_PSQL
    with connect(made) as psql:
        assert psql.execute(SHOW_ALL).fetchone() == OF_PSQL


def test_stored_and_given_settings_win_over_the_defaults(made):
    with closing(made.connect(LAGGING)) as admin:
        admin.execute("CREATE DATABASE own")
        admin.execute("ALTER DATABASE own SET row_locks = optimistic")
        admin.execute("ALTER ROLE exdb IN DATABASE own SET read_consistency = local")
    url = f"exdb://{made.service.address}/own?options=-c%20sequence_allocation%3Dblocks"
    assert shown_by_shell(url) == ("read committed", "optimistic", "local", "blocks")
    with closing(exdbsql.connect(url)) as con:
        assert con.execute(SHOW_ALL).fetchone() == ("repeatable read", "optimistic", "local", "blocks")


def test_statements_see_the_commits_that_have_returned(made, con):
    assert after(made, "INSERT INTO t VALUES (1)", lambda: con.execute("SELECT id FROM t").fetchall()) == [(1,)]
    con.commit()
    assert after(made, "INSERT INTO t VALUES (2)", lambda: con.execute("UPDATE t SET name = 'x'").rowcount) == 2
    con.commit()
    con.autocommit = True
    for number, sql in enumerate(("SELECT counted()", "SELECT recounted()"), 3):
        assert after(made, f"INSERT INTO t VALUES ({number})", lambda s=sql: con.execute(s).fetchall()) == [(number,)]


@pytest.mark.slow
def test_a_statement_that_cannot_be_planned_catches_up(made, con):
    after(made, "CREATE LOCAL TABLE fresh (a integer)", lambda: con.execute("INSERT INTO fresh VALUES (1)"))
    con.commit()
    after(made, "ALTER TABLE fresh ADD b integer", lambda: con.execute("INSERT INTO fresh VALUES (2, 3)"))
    con.commit()
    after(made, "CREATE LOCAL TABLE copied (a integer)", lambda: con.cursor().copy_expert(COPY, io.StringIO("4\n")))
    assert con.execute("SELECT count(*) FROM fresh, copied").fetchall() == [(2,)]
    con.execute("DROP TABLE fresh, copied")
    con.commit()


COPY = "COPY copied FROM STDIN"


@pytest.mark.parametrize("autocommit", [False, True])
def test_work_on_node_local_tables_asks_nobody(made, con, monkeypatch, autocommit):
    con.execute("CREATE TEMP TABLE own (id serial)")
    con.commit()
    asked = []
    for name in "begin", "is_current", "is_current_for":  # The last two make the node ask for a lease.
        monkeypatch.setattr(ReadCalls, name, lambda *_, name=name, **__: asked.append(name))
    con.autocommit = autocommit
    with held_up(made, LAGGING):
        con.execute("INSERT INTO sale (n) VALUES (?)", (1,))
        con.execute("INSERT INTO own DEFAULT VALUES")
        con.executemany("INSERT INTO job (note) VALUES (?)", [("a",), ("b",)])
        if not autocommit:
            assert con.execute("SELECT lastval() = currval('job_id_seq')").fetchall() == [(True,)]
            con.execute("LOCK TABLE job")
            con.execute("DECLARE jobs CURSOR FOR TABLE job")
            assert con.execute("FETCH jobs").fetchall()
            con.execute("CLOSE jobs")
        con.cursor().copy_expert("COPY job (note) FROM STDIN", io.StringIO("c\n"))
        con.cursor().copy_expert("COPY job TO STDOUT", io.StringIO())
        assert con.execute("UPDATE job SET note = 'd' WHERE note = 'c'").rowcount == 1
        con.execute("TRUNCATE job, own")
        con.commit()
        assert con.execute("SELECT exdb_status() IS NOT NULL").fetchall() == [(True,)]
    assert not asked


@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE", "READ COMMITTED"])
@pytest.mark.parametrize("query", ["SELECT count(*) FROM t", "SELECT counted()", "SELECT recounted() FROM l"])
def test_a_transaction_that_begins_on_node_local_tables_is_current(made, con, isolation, query):
    def work():
        con.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}")
        con.execute("INSERT INTO l VALUES (1)")
        return con.execute(query).fetchall()

    assert after(made, "INSERT INTO t VALUES (1)", work) == [(1,)]
    with closing(made.connect(LAGGING)) as other:
        other.execute("INSERT INTO t VALUES (2)")
    assert con.execute(query).fetchall() == [(2 if isolation == "READ COMMITTED" else 1,)]


def test_a_snapshot_that_cannot_be_renewed_serves_only_unchanged_tables(made, con):
    with closing(made.connect(LAGGING)) as other:
        assert con.execute("TABLE l").fetchall() == []
        other.execute("INSERT INTO l VALUES (1)")
        other.execute("INSERT INTO t VALUES (1)")
        assert con.execute("TABLE other").fetchall() == con.execute("TABLE l").fetchall() == []
        with pytest.raises(exdbsql.ConflictError, match="may lack commits"):
            con.execute("TABLE t")
        con.rollback()
        assert con.execute("TABLE l").fetchall() == [(1,)]  # The retry begins with a barrier.
        other.execute("INSERT INTO l VALUES (2)")
        other.execute("INSERT INTO t VALUES (2)")
        assert con.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_an_imported_snapshot_serves_replicated_tables_after_node_local_work(made, con):
    with closing(made.databases[LAGGING].connect()) as exporter, closing(made.connect(0)) as writer:
        (exported,) = exporter.execute("SELECT pg_export_snapshot()").fetchone()
        writer.execute("INSERT INTO t VALUES (1)")
        con.execute("TABLE l")
        con.commit()
        con.execute(f"SET TRANSACTION SNAPSHOT '{exported}'")
        assert con.execute("TABLE t").fetchall() == []


def test_sequence_values_are_in_order(made, con):
    with closing(made.connect(0)) as other:
        other.execute("CREATE TABLE numbered (id serial)")
        con.autocommit = True
        insert = "INSERT INTO numbered DEFAULT VALUES RETURNING id"
        assert [one.execute(insert).fetchone()[0] for one in (con, other, con, other)] == [1, 2, 3, 4]
        other.execute("DROP TABLE numbered")


def test_without_a_quorum_only_replicated_rows_are_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 100)
    with served(tmp_path) as made, closing(made.databases[LAGGING].connect()) as earlier:
        define(made)
        earlier.execute("INSERT INTO t VALUES (1)")
        earlier.commit()
        earlier.execute("TABLE other")
        made.crash(0)
        eventually(lambda: made.node(LAGGING).reads.is_cut_off)
        assert earlier.execute("SELECT id FROM t").fetchall() == [(1,)]
        url = f"exdb://{made.service.address}/"
        refused = ("TABLE t", "SELECT counted()", "SELECT recounted()", "DO $$ BEGIN PERFORM FROM t; END $$")
        refused += ("TABLE pg_largeobject", "SELECT exdb_segment('t')", "SELECT last_value FROM counter")
        allowed = ("SELECT 1", "TABLE l", "INSERT INTO sale (n) VALUES (1)", "TABLE pg_tables", "SHOW CLUSTER")
        for autocommit in False, True:
            with closing(exdbsql.connect(url)) as driver, connect(made, autocommit=autocommit) as psql:
                driver.autocommit = autocommit
                for client in driver, psql:
                    for sql in refused:
                        for first in allowed:
                            client.execute(first)
                        with pytest.raises(Exception, match="no quorum") as caught:
                            client.execute(sql)
                        assert caught.value.sqlstate == "57P03"
                        client.rollback()
                    client.execute("SET read_consistency = local")
                    assert client.execute("SELECT id FROM t").fetchall() == [(1,)]
        with closing(made.connect(LAGGING)) as con:
            with pytest.raises(exdbsql.NoQuorumError) as caught:
                con.cursor().copy_expert("COPY t TO STDOUT", io.StringIO())
            assert "read_consistency = local" in caught.value.hint
            (exported,) = earlier.execute("SELECT pg_export_snapshot()").fetchone()
            con.execute("BEGIN")
            with pytest.raises(exdbsql.NoQuorumError):
                con.execute(f"SET TRANSACTION SNAPSHOT '{exported}'")
            con.rollback()
            earlier.rollback()
            con.detach()
            assert con.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_a_dump_without_a_quorum_needs_a_flag(tmp_path):
    with served(tmp_path) as made:
        made.connect(LAGGING).execute("INSERT INTO t VALUES (1, 'kept')")
        made.crash(0)
        eventually(lambda: made.node(LAGGING).reads.is_cut_off)
        target, runner = str(made.service.address), CliRunner()
        for before, after_flag in (["dump", target], []), (["shell", target, "-c"], ["\\dump"]):
            refused = runner.invoke(main, [*before, *after_flag])
            assert refused.exit_code and "--allow-stale" in refused.stderr and "kept" not in refused.stdout
            done = runner.invoke(main, [*before, " ".join([*after_flag, "--allow-stale"])])
            assert done.exit_code and "--one-node" in done.stderr and "kept" not in done.stdout
            flags = ["--allow-stale", "--one-node"]
            done = runner.invoke(main, [*before, *([" ".join([*after_flag, *flags])] if after_flag else flags)])
            assert "kept" in done.stdout and "may lack recent commits" in done.stderr


def test_after_a_start_a_read_waits_for_a_quorum(tmp_path, monkeypatch):
    monkeypatch.setattr(current_reads, "NO_QUORUM_MS", 100)
    with nodes(tmp_path, (1, 0), is_disk=True) as made, ThreadPoolExecutor(1) as pool:
        made.connect(1).execute("INSERT INTO t VALUES (1)")
        made.crash(1)
        made.connect(0).execute("INSERT INTO t VALUES (2)")
        made.crash(0)
        made.start(1)
        eventually(lambda: made.node(1).reads.is_cut_off)
        con = made.connect(1)
        assert con.execute("TABLE l").fetchall() == []
        result = pool.submit(lambda: con.execute("SELECT id FROM t ORDER BY id").fetchall())
        eventually(lambda: con.session.is_running)
        made.start(0)
        assert result.result(DEADLINE_S) == [(1,), (2,)]


def test_rows_stay_readable_after_the_whole_cluster_has_stopped(tmp_path):
    with nodes(tmp_path) as made:
        made.connect(0).execute("INSERT INTO t VALUES (1)")
        assert made.on_all(lambda con: con.stop()) == {0: None, 1: None}
        made.listeners[1].join(DEADLINE_S)
        assert made.connect(1).execute("SELECT id FROM t").fetchall() == [(1,)]


def test_a_site_keeps_its_defaults(tmp_path):
    with nodes(tmp_path, (1, 0), start=False) as made:
        made.start(0)
        made.start(1, hub_only=True)
        made.ready()
        con = made.connect(1)
        assert con.execute(SHOW_ALL).fetchone() == ("repeatable read", "optimistic", "local", "blocks")
        con.session.use_postgresql_defaults()
        assert con.execute(SHOW_ALL).fetchone() == ("read committed", "wait", "local", "ordered")
