"""Event triggers on three durable nodes, in a second database. The transcript ``event_triggers`` has their rows."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
import released

WATCH = """
CREATE SCHEMA watch;
CREATE TABLE watch.log (tag text, identity text);
CREATE FUNCTION watch.ended() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE one record;
BEGIN
  FOR one IN SELECT * FROM pg_event_trigger_ddl_commands() LOOP
    INSERT INTO watch.log VALUES (one.command_tag, one.object_identity);
    RAISE NOTICE '%', one.object_identity;
  END LOOP;
  NOTIFY pgrst, 'reload schema';
END $$;
CREATE EVENT TRIGGER "Ended" ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'ALTER TABLE', 'COMMENT')
  EXECUTE FUNCTION watch.ended();
ALTER EVENT TRIGGER "Ended" ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER "Ended" IS 'logs';
"""
TRIGGERS = "SELECT evtname, evtfoid::regproc::text, evtenabled, evttags, obj_description(oid) FROM pg_event_trigger"
CLIENT = """
import sys
from exdbsql.shell.cli import main
sys.argv[1:] = ["shell", sys.argv[1], "-c", "CREATE TABLE old (a int)", "-c", "\\\\d", "-c", "\\\\df watch.*", "-c", "TABLE watch.log"]
main()
"""


def connect(cluster, node, database="app", **more):
    host, port = cluster.address(node).split(":")
    return psycopg.connect(host=host, port=port, dbname=database, autocommit=True, **{"user": "exdb"} | more)


def conninfo(con):
    return f"host={con.info.host} port={con.info.port} dbname={con.info.dbname} user=exdb"


@pytest.fixture
def cluster(tmp_path):
    with released.running(tmp_path, "", is_disk=True, upgraded={0, 1, 2}) as running:
        yield running


@pytest.fixture
def app(cluster):
    with connect(cluster, 0, "exdb") as con:
        con.execute("CREATE DATABASE app")
    with connect(cluster, 0) as con:
        con.execute(WATCH)
        yield con


@pytest.mark.slow
def test_they_fire_once_on_the_origin(cluster, app):
    app.execute("CREATE ROLE ann LOGIN; GRANT CREATE ON SCHEMA public TO ann; LISTEN pgrst")
    with connect(cluster, 1, user="ann") as ann, connect(cluster, 2, "exdb") as elsewhere:
        elsewhere.execute("CREATE TABLE t (a int)")
        ann.execute("CREATE TABLE t (a int)")
    assert [one.payload for one in app.notifies(timeout=10, stop_after=1)] == ["reload schema"]
    expected = app.execute(TRIGGERS).fetchall()
    cluster.stop()
    cluster.start_all()
    with connect(cluster, 2, "exdb") as con:
        con.execute("ALTER DATABASE app RENAME TO moved")
        with connect(cluster, 2, "moved") as moved:
            moved.execute("COMMENT ON TABLE t IS 'x'")
            assert sorted(moved.execute("TABLE watch.log")) == [("COMMENT", "public.t"), ("CREATE TABLE", "public.t")]
            assert moved.execute(TRIGGERS).fetchall() == expected
        con.execute("DROP DATABASE moved WITH (FORCE)")
        con.execute("CREATE DATABASE moved")
    with connect(cluster, 2, "moved") as moved:
        assert moved.execute(TRIGGERS).fetchall() == []


@pytest.mark.slow
@pytest.mark.parametrize(("locks", "level"), [("wait", "read committed"), ("optimistic", "repeatable read")])
def test_conflicts_repeat_no_effect(cluster, app, locks, level):
    app.execute("CREATE TABLE t ()")

    def alter(node):
        with connect(cluster, node) as con:
            notices = []
            con.add_notice_handler(notices.append)
            con.execute(f"SET row_locks = {locks}; SET default_transaction_isolation = '{level}'")
            for number in range(8):
                con.execute(f"ALTER TABLE t ADD c{node}_{number} int")
            return len(notices)

    with ThreadPoolExecutor() as pool:
        assert list(pool.map(alter, range(3))) == [8, 8, 8]
    assert app.execute("SELECT count(*) FROM watch.log").fetchall() == [(25,)]


@pytest.mark.slow
def test_dumps_restore_them_without_firing(cluster, app):
    app.execute("CREATE TABLE t (a int PRIMARY KEY); COMMENT ON TABLE t IS 'x'")
    address = f"exdb://{cluster.address(0)}"
    dumps = {
        "own": [sys.executable, "-m", "exdbsql", "dump", f"{address}/app"],
        "theirs": ["pg_dump", conninfo(app)],
    }
    for name, command in dumps.items():
        app.execute(f"CREATE DATABASE {name}")
        script = subprocess.run(command, capture_output=True, check=True).stdout
        with connect(cluster, 0, name) as copy:
            subprocess.run(["psql", "-v", "ON_ERROR_STOP=1", conninfo(copy)], input=script, check=True)
            for query in (TRIGGERS, "TABLE watch.log"):
                assert sorted(copy.execute(query)) == sorted(app.execute(query))


@pytest.mark.slow
def test_the_released_shell_works_beside_them(cluster, app):
    assert "public.old" in released.run(CLIENT, f"exdb://{cluster.address(0)}/app", commit=released.LATEST_COMMIT)
