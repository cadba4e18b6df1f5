"""Privileges on the routes that tests/differential/privileges.txt cannot compare with PostgreSQL."""

import pytest

import exdbsql as exdb
from exdbsql.client.remote_session import connect_remote
from exdbsql.commands.definitions.truncate import _empty
from exdbsql.dbapi.connection import Connection

from ..real_nodes import nodes

SCHEMA = """
CREATE USER app PASSWORD 'correct horse' /* correct horse */;
CREATE TABLE pay (id int PRIMARY KEY, amount int CHECK (amount >= 0), secret text);
CREATE DISTRIBUTED TABLE samples (id int PRIMARY KEY);
INSERT INTO pay VALUES (4711, 5, 'hidden');
GRANT ALL ON pay TO app;
GRANT CREATE ON SCHEMA public TO app
"""


def log_in(database, name):
    session = database.open_session()
    session.log_in(name)
    session.autocommit = True
    return Connection(session)


def fails(work, *arguments, sqlstate="42501"):
    with pytest.raises(exdb.Error) as caught:
        work(*arguments)
    assert caught.value.sqlstate == sqlstate, caught.value
    return caught.value


def run_schema(con):
    con.autocommit = True
    for sql in SCHEMA.split(";"):
        con.execute(sql)
    return con


@pytest.fixture
def admin(database):
    return run_schema(database.connect())


@pytest.fixture
def app(database, admin):
    return log_in(database, "app")


def copy_in(con, n):
    with con.cursor().copy("COPY pay (id) FROM STDIN") as copy:
        copy.write(f"{n}\n")


def copy_out(con, n):
    with con.cursor().copy("COPY pay TO STDOUT") as copy:
        list(copy)


ROUTES = {
    "point read": lambda con, n: con.execute("SELECT secret FROM pay WHERE id = ?", (n,)),
    "typed plan": lambda con, n: con.execute("SELECT ? + ? FROM pay", (n, 1.5)),
    "literals": lambda con, n: con.execute(f"SELECT secret FROM pay WHERE id = {n}"),
    "insert": lambda con, n: con.execute("INSERT INTO pay (id) VALUES (?)", (n,)),
    "update": lambda con, n: con.execute("UPDATE pay SET amount = ? WHERE id = 4711", (n,)),
    "executemany": lambda con, n: con.cursor().executemany("INSERT INTO pay (id) VALUES (?)", [(n,)]),
    "digest": lambda con, n: con.execute("SELECT table_digest(?)", ("pay",)),
    "copy in": copy_in,
    "copy out": copy_out,
}


@pytest.mark.sampled
@pytest.mark.parametrize("first", ["SELECT 1", "BEGIN", "CREATE TEMP TABLE scratch (a int)"])
@pytest.mark.parametrize("route", ROUTES)
def test_revoke_applies_to_cached_plans(admin, app, route, first):
    app.execute(first)
    for n in range(3):
        ROUTES[route](app, n)
    admin.execute("REVOKE ALL ON pay FROM app")
    for n in range(3, 6):
        ROUTES[route](admin, n)
    fails(ROUTES[route], app, 6)


def test_uncommitted_ddl_does_not_preserve_privileges(admin, app):
    for sql in ("BEGIN", "CREATE TABLE own (a int)", "SELECT * FROM pay", "SELECT * FROM pay"):
        app.execute(sql)
    admin.execute("REVOKE ALL ON pay FROM app")
    fails(app.execute, "SELECT * FROM pay", sqlstate="42501")


def test_ddl_is_authorized_again_at_commit(admin, app):
    for sql in ("CREATE TABLE own (a int)", "BEGIN", "DROP TABLE own"):
        app.execute(sql)
    admin.execute("ALTER TABLE own OWNER TO exdb")
    fails(app.commit)
    assert admin.execute("SELECT * FROM own").fetchall() == []


@pytest.mark.parametrize("sql", ["AS ROLE exdb DROP TABLE pay", "DROP TABLE IF EXISTS x; AS ROLE exdb DROP TABLE pay"])
def test_a_client_cannot_send_the_logged_form(app, sql):
    fails(app.execute, sql, sqlstate="42601")


def test_errors_and_show_reveal_only_readable_rows(admin, app):
    assert "hidden" in str(fails(app.execute, "UPDATE pay SET amount = -1", sqlstate="23514"))
    admin.execute("REVOKE SELECT ON pay FROM app")
    assert "hidden" not in str(fails(app.execute, "UPDATE pay SET amount = -1", sqlstate="23514"))
    assert ("pay", "replicated", 3, None) in app.execute("SHOW TABLES").fetchall()
    admin.execute("CREATE TABLE slip (id int REFERENCES pay DEFERRABLE INITIALLY DEFERRED)")
    admin.execute("INSERT INTO slip VALUES (4711)")
    admin.execute("GRANT SELECT ON slip TO app")
    assert "4711" not in str(fails(app.execute, "DELETE FROM pay", sqlstate="23503"))
    app.execute("BEGIN")
    app.execute("UPDATE pay SET amount = 1")
    admin.execute("UPDATE pay SET amount = 2")
    conflict = fails(app.commit, sqlstate="40001")
    assert "4711" not in f"{conflict} {conflict!r} {conflict.key}"


def test_truncate_does_not_reveal_a_conflicting_key(admin, app, monkeypatch):
    admin.execute("REVOKE SELECT ON pay FROM app")

    def truncate_and_lose(*arguments):
        _empty(*arguments)
        admin.execute("UPDATE pay SET amount = 2")

    monkeypatch.setattr("exdbsql.commands.definitions.truncate._empty", truncate_and_lose)
    assert "4711" not in str(fails(app.execute, "TRUNCATE pay", sqlstate="40001"))


def test_server_files_need_a_superuser(admin, app, tmp_path):
    sql = f"COPY pay TO '{tmp_path}/pay'"
    fails(app.execute, sql)
    admin.execute("ALTER ROLE app SUPERUSER")
    assert app.execute(sql).rowcount == 1


def test_a_session_loses_its_roles(admin, app):
    admin.execute("GRANT exdb TO app")
    app.execute("SET ROLE exdb")
    app.execute("SELECT * FROM samples")
    admin.execute("REVOKE exdb FROM app")
    fails(app.execute, "SELECT * FROM samples")
    app.execute("RESET ROLE")
    for sql in ("DROP OWNED BY app", "DROP ROLE app", "CREATE USER app SUPERUSER"):
        admin.execute(sql)
    for sql in ("SELECT * FROM pay", "DROP TABLE pay", "CREATE ROLE x", "TRUNCATE pay"):
        fails(app.execute, sql, sqlstate="28000")


def test_login_conditions(database, admin):
    assert database.dictionary.access.verifier_for_login("app").startswith("SCRAM-SHA-256$4096:")
    admin.execute("ALTER ROLE app VALID UNTIL '2001-01-01'")
    assert database.dictionary.access.verifier_for_login("app") is None
    admin.execute("REVOKE CONNECT ON DATABASE test FROM PUBLIC")
    fails(log_in, database, "app")
    admin.execute("ALTER ROLE app NOLOGIN")
    fails(log_in, database, "app", sqlstate="28000")
    fails(admin.execute, "ALTER ROLE exdb NOSUPERUSER")


@pytest.mark.parametrize("rest", ["PASSWORD 'horse' NOPE", "PASSWORD horse", "PASSWORD 'horse", "'horse'"])
def test_errors_do_not_repeat_a_password(admin, rest):
    for run in (admin.execute, exdb.load_dictionary):
        error = fails(run, f"CREATE USER u {rest}", sqlstate="42601")
        assert "horse" not in f"{error!r} {vars(error)}"


def test_clients_receive_no_verifiers(admin, service):
    session = connect_remote(f"exdb://{service.address}/")
    assert not session.dictionary().access.has_created_roles
    session.close()


def stored_bytes(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


def test_roles_are_durable(tmp_path):
    con = run_schema(exdb.connect(tmp_path))
    con.execute("SET ROLE app")
    con.execute("CREATE TABLE own AS SELECT 1 AS a")
    assert b"SCRAM-SHA-256$" in stored_bytes(tmp_path)
    assert b"horse" not in stored_bytes(tmp_path)
    con.close()
    con = exdb.connect(tmp_path)
    con.execute("SET ROLE app")
    assert con.execute("SELECT a, id FROM own, pay").fetchall() == [(1, 4711)]
    fails(con.execute, "SELECT * FROM samples")
    con.close()


@pytest.mark.sampled
@pytest.mark.parametrize("is_disk", [False, True])
def test_roles_in_a_cluster(tmp_path, is_disk):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=is_disk) as cluster:
        admin, app = cluster.connect(0), log_in(cluster.databases[1], "app")
        for action in (
            "DETACH",
            "ATTACH",
            f"JOIN '{1:016}'",
            "STOP",
            "REMOVE NODE 2",
            "NODE 2 RANK 0",
            "TRANSFER LEADERSHIP TO NODE 2",
            "PREFER LEADER 2",
            "PREFER LEADER NONE",
            "FORCE RECOVERY",
        ):
            fails(app.execute, f"ALTER CLUSTER {action}")
        fails(app.barrier)
        fails(app.execute, "SCATTER ALL TO ALL")
        fails(app.execute, "GATHER samples FROM ALL")
        admin.execute("GRANT ALL ON samples TO app")
        app.execute("ALTER ROLE CURRENT_USER PASSWORD 'another horse'")
        app.execute("SCATTER ALL TO ALL")
        cluster.crash(2)
        admin.execute("REVOKE ALL ON pay FROM app")
        app.execute("CREATE TABLE own (id serial, who text DEFAULT current_user)")
        cluster.start(2)
        cluster.ready()
        for node, database in cluster.databases.items():
            cluster.node(node).read_mark()
            assert database.dictionary.access == cluster.databases[1].dictionary.access
            con = log_in(database, "app")
            fails(con.execute, "SELECT * FROM pay")
            assert con.execute("INSERT INTO own DEFAULT VALUES RETURNING who").fetchall() == [("app",)]
        assert b"horse" not in stored_bytes(tmp_path)
