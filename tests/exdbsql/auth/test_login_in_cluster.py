"""A login under a name gets the rights of that role in the cluster, also on a node that is behind."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import psycopg
import pytest
from http_client import get

import exdbsql
from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.common.address import Address
from exdbsql.database import login_roles
from exdbsql.metrics import serve_http
from exdbsql.server.service import SqlService
from exdbsql.session.plans import SessionPlans
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

SCHEMA = "CREATE TABLE t (a text)"
NO_ROLES = "does not have the current roles"
LONG_S = 10 * DEADLINE_S


@contextmanager
def serving(database, timeout_s=LONG_S, method="auto"):
    service = SqlService(database, Address("127.0.0.1", 0), workers=2, auth=AuthPolicy(method, timeout_s=timeout_s))
    service.start()
    try:
        yield service
    finally:
        service.stop()


def native(service, user):
    with closing(exdbsql.connect(f"exdb://{user}:sesame@{service.address}/?connect_timeout={DEADLINE_S}")) as con:
        return con.execute("SELECT current_user").fetchone()[0]


def postgresql(service, user):
    with psycopg.connect(
        f"host=127.0.0.1 port={service.address.port} user={user} password=sesame dbname={service.database.name}"
    ) as con:
        return con.execute("SELECT current_user").fetchone()[0]


both_protocols = pytest.mark.parametrize("log_in", [native, postgresql])


@pytest.fixture(params=[False, True], ids=["memory", "disk"])
def restarted(request, tmp_path):
    """Node 1 was down while the user ann was created. It is open, but does not listen yet."""
    with nodes(tmp_path, (2, 1), SCHEMA, is_disk=request.param) as cluster:
        cluster.crash(1)
        cluster.connect(0).execute("CREATE USER ann PASSWORD 'sesame'")
        cluster.open(1)
        yield cluster
        if 1 not in cluster.listeners:
            cluster.databases.pop(1).close()


@both_protocols
@pytest.mark.parametrize("method", ["auto", "password"])
def test_a_login_waits_for_the_roles(restarted, log_in, method):
    with ThreadPoolExecutor(1) as pool, serving(restarted.databases[1], method=method) as service:
        user = pool.submit(log_in, service, "ann")
        eventually(lambda: any(login._poll for login in list(service.logins)), "the login waits")
        if method == "auto":
            assert log_in(service, "exdb") == "exdb"
        restarted.listen(1)
        assert user.result(DEADLINE_S) == "ann"


def test_a_node_that_lacks_a_database_sends_the_client_to_the_next_host(restarted):
    restarted.connect(0).execute("CREATE DATABASE shop")
    with serving(restarted.databases[1]) as behind, serving(restarted.databases[0]) as current:
        ports = f"{behind.address.port},{current.address.port}"
        with psycopg.connect(f"host=127.0.0.1,127.0.0.1 port={ports} user=exdb dbname=shop") as con:
            assert con.info.port == current.address.port
        for service, sqlstate in (behind, "57P03"), (current, "3D000"):
            with pytest.raises(exdbsql.OperationalError) as caught:
                exdbsql.connect(f"exdb://exdb@{service.address}/other")
            assert caught.value.sqlstate == sqlstate


def test_a_node_that_does_not_join_refuses_other_users(restarted):
    with serving(restarted.databases[1], timeout_s=2) as service:
        with pytest.raises(exdbsql.OperationalError, match=NO_ROLES) as caught:
            native(service, "ann")
        assert (caught.value.sqlstate, caught.value.retryable) == ("57P03", True)
        with pytest.raises(psycopg.OperationalError, match=NO_ROLES):
            postgresql(service, "ann")
        assert not service.logins


def test_the_driver_tries_the_next_host(restarted):
    with (
        serving(restarted.databases[1], timeout_s=1) as behind,
        serving(restarted.databases[0]) as current,
        closing(exdbsql.connect(f"exdb://ann:sesame@{behind.address},{current.address}")) as con,
    ):
        assert con.execute("SELECT current_user").fetchall() == [("ann",)]


def test_a_waiting_login_accepts_little_data(restarted):
    body = (3 << 16).to_bytes(4) + b"user\0ann\0\0"
    with (
        serving(restarted.databases[1]) as service,
        socket.create_connection(("127.0.0.1", service.address.port), DEADLINE_S) as client,
    ):
        client.sendall((len(body) + 4).to_bytes(4) + body)
        eventually(lambda: any(login._poll for login in list(service.logins)), "the login waits")
        with suppress(ConnectionError):
            client.sendall(bytes(100_000))
        eventually(lambda: not service.logins, "the login is refused")
        assert not service.links


def test_the_http_port(restarted):
    with closing(serve_http(restarted.databases[1], "127.0.0.1:0")) as http:
        url = http.url + "status.json"
        assert [get(url, login).status for login in ("ann:", "exdb:", None)] == [503, 200, 200]
        restarted.listen(1)
        restarted.ready(1)
        assert [get(url, login).status for login in ("ann:sesame", "bob:")] == [200, 401]


def test_a_role_on_disk_that_the_cluster_has_dropped(tmp_path):
    with nodes(tmp_path, (2, 1), SCHEMA, is_disk=True) as cluster:
        admin = cluster.connect(0)
        admin.execute("CREATE USER ann")
        admin.execute("CREATE USER bob SUPERUSER")
        eventually(lambda: "bob" in cluster.databases[1].dictionary.access.roles, "node 1 has the role")
        cluster.crash(1)
        admin.execute("DROP USER bob")
        with ThreadPoolExecutor(1) as pool, serving(cluster.open(1)) as service:
            user = pool.submit(native, service, "bob")
            eventually(lambda: any(login._poll for login in list(service.logins)), "the login waits")
            cluster.listen(1)
            with pytest.raises(exdbsql.OperationalError, match='role "bob" does not exist'):
                user.result(DEADLINE_S)


@both_protocols
def test_any_name_is_the_only_role_once_the_cluster_confirms_it(tmp_path, log_in, monkeypatch):
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        assert log_in(service, "ann") == "exdb"
        refresh = login_roles.refresh_roles

        def create_first(database, timeout_s):
            cluster.connect(0).execute("CREATE USER ann")
            refresh(database, timeout_s)

        monkeypatch.setattr(login_roles, "refresh_roles", create_first)
        monkeypatch.setattr(login_roles, "REFRESH_TIMEOUT_S", LONG_S)
        assert log_in(service, "ann") == "ann"


@both_protocols
def test_a_node_that_lost_its_quorum_admits_any_name_without_asking(tmp_path, log_in, monkeypatch):
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        cluster.crash(0)
        eventually(lambda: not cluster.node(1)._runtime.status.has_quorum, "node 1 notices the loss")
        asked = []
        monkeypatch.setattr(cluster.node(1), "read_mark", asked.append)
        monkeypatch.setattr(login_roles, "REFRESH_TIMEOUT_S", LONG_S)
        assert log_in(service, "ann") == "exdb"
        with closing(serve_http(cluster.databases[1], "127.0.0.1:0")) as http:
            assert get(http.url + "status.json", "ann:").status == 200
        assert not asked


def test_a_node_admits_any_name_before_it_notices_silent_peers(tmp_path, monkeypatch):
    answer = threading.Event()
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        monkeypatch.setattr(cluster.node(1), "read_mark", lambda timeout_s: answer.wait(LONG_S))
        try:
            assert native(service, "ann") == "exdb"
        finally:
            answer.set()


def test_a_node_that_lost_its_quorum_keeps_its_roles(tmp_path):
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        cluster.connect(1).execute("CREATE USER ann")
        cluster.crash(0)
        assert native(service, "ann") == "ann"
        with pytest.raises(exdbsql.OperationalError, match='role "bob" does not exist'):
            native(service, "bob")


def test_a_detached_node_uses_its_own_roles(tmp_path):
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        cluster.connect(1).detach()
        assert native(service, "ann") == "exdb"


@both_protocols
@pytest.mark.parametrize("is_disk", [False, True], ids=["memory", "disk"])
def test_a_node_that_started_detached_admits_any_name(tmp_path, log_in, is_disk):
    with nodes(tmp_path, (2, 1), SCHEMA, start=False, is_disk=is_disk) as cluster:
        database = cluster.start(1, mode_mask=exdbsql.ModeMask.START_DETACHED)
        with serving(database) as service, closing(serve_http(database, "127.0.0.1:0")) as http:
            assert log_in(service, "ann") == "exdb"
            assert get(http.url + "status.json", "ann:").status == 200


def connect_natively(service, user):
    con = exdbsql.connect(f"exdb://{user}:sesame@{service.address}")
    con.autocommit = True
    return con


def connect_with_psycopg(service, user):
    url = f"postgresql://{user}:sesame@{service.address}/{service.database.name}"
    return psycopg.connect(url, autocommit=True, prepare_threshold=0)


@pytest.fixture
def behind(tmp_path):
    """Node 1 has the passwords, and is detached."""
    with nodes(tmp_path, (2, 1), SCHEMA, is_disk=True) as cluster, serving(cluster.databases[1]) as service:
        own = cluster.connect(1)
        own.execute("CREATE USER ann PASSWORD 'sesame'")
        own.execute("GRANT ALL ON t TO ann")
        own.execute("ALTER ROLE exdb PASSWORD 'sesame'")
        own.detach()
        yield cluster, service, own


@pytest.mark.parametrize("connect", [connect_natively, connect_with_psycopg])
@pytest.mark.parametrize(
    ("user", "change"),
    [("ann", "PASSWORD 'new'"), ("ann", "NOLOGIN"), ("ann", "VALID UNTIL '2000-01-01'"), ("exdb", "PASSWORD 'new'")],
)
def test_a_revoked_login_ends_when_the_node_catches_up(behind, connect, user, change):
    cluster, service, own = behind
    cluster.connect(0).execute(f"ALTER ROLE {user} {change}")
    with closing(connect(service, user)) as con:
        assert [con.execute("SELECT 1").fetchall() for _ in range(2)] == [[(1,)]] * 2
        own.attach()
        eventually(lambda: not service.links, "the node closes the connection")
        with pytest.raises((exdbsql.Error, psycopg.Error)):
            con.execute("SELECT * FROM t")


def test_a_revoked_login_gets_no_change_stream(behind):
    cluster, service, own = behind
    cluster.connect(0).execute("ALTER ROLE exdb PASSWORD 'new'")
    url = f"postgresql://exdb:sesame@{service.address}/{service.database.name}?replication=database"
    with closing(psycopg.connect(url, autocommit=True)) as con:
        own.attach()
        eventually(lambda: not service.links, "the node closes the connection")
        with pytest.raises(psycopg.Error, match="while the node was behind"):
            con.execute("IDENTIFY_SYSTEM")


@pytest.mark.parametrize("connect", [connect_natively, connect_with_psycopg])
def test_a_provisional_login_outlasts_other_changes_of_its_role(behind, connect):
    cluster, service, own = behind
    cluster.connect(0).execute("ALTER ROLE ann CREATEDB VALID UNTIL '2995-01-01'")
    with closing(connect(service, "ann")) as con:
        own.attach()
        cluster.ready(1)
        assert con.execute("SELECT * FROM t").fetchall() == []


@pytest.mark.parametrize("connect", [connect_natively, connect_with_psycopg])
def test_a_confirmed_login_outlasts_its_password(behind, connect):
    cluster, service, own = behind
    with closing(connect(service, "ann")) as con:
        own.attach()
        cluster.ready(1)
        con.execute("INSERT INTO t VALUES ('x')")
        own.execute("ALTER ROLE ann PASSWORD 'new'")
        assert con.execute("SELECT * FROM t").fetchall() == [("x",)]


@pytest.mark.parametrize("connect", [connect_natively, connect_with_psycopg])
def test_a_login_whose_wait_for_the_cluster_failed_is_provisional(tmp_path, connect, monkeypatch):
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        cluster.connect(1).execute("CREATE USER ann SUPERUSER PASSWORD 'sesame'")
        monkeypatch.setattr(login_roles, "refresh_roles", lambda database, timeout_s: False)
        with closing(connect(service, "ann")) as con:
            cluster.connect(0).execute("ALTER ROLE ann PASSWORD 'new'")
            eventually(lambda: not service.links, "the node closes the connection")
            with pytest.raises((exdbsql.Error, psycopg.Error)):
                con.execute("SELECT * FROM t")


@pytest.mark.parametrize("connect", [connect_natively, connect_with_psycopg])
@pytest.mark.parametrize(
    "sql",
    [
        "DO $$ BEGIN INSERT INTO t VALUES ('x'); END $$",
        "NOTIFY news",
        "SELECT pg_logical_emit_message(false, 'prefix', 'text')",
        "ALTER ROLE ann PASSWORD 'own'",
        "DROP TABLE t",
    ],
)
def test_a_provisional_login_is_checked_before_a_commit(tmp_path, connect, sql, monkeypatch):
    """Each statement passes its own check, as on a node that has no quorum yet."""
    with nodes(tmp_path, (2, 1), SCHEMA) as cluster, serving(cluster.databases[1]) as service:
        cluster.connect(1).execute("CREATE USER ann SUPERUSER PASSWORD 'sesame'")
        monkeypatch.setattr(login_roles, "refresh_roles", lambda database, timeout_s: False)
        monkeypatch.setattr(SessionPlans, "_catch_up", lambda self, wait: False)
        check_commit = SessionPlans.check_commit

        def revoke_first(plans, *arguments):
            if plans.authorization.login_name() == "ann":
                cluster.connect(0).execute("ALTER ROLE ann NOLOGIN")
            check_commit(plans, *arguments)

        cluster.connect(1).execute("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
        monkeypatch.setattr(SessionPlans, "check_commit", revoke_first)
        monkeypatch.setattr(cluster.databases[1].engine.hooks, "on_access_changed", lambda: None)
        with (
            closing(connect(service, "ann")) as con,
            pytest.raises((exdbsql.Error, psycopg.Error), match="while the node was behind"),
        ):
            con.execute(sql)
        assert cluster.connect(0).execute("SELECT * FROM t").fetchall() == []
