"""By default, only the server's own account and root get in without a password, and only as a role that has none."""

import os
import socket
import struct
from contextlib import closing
from urllib.error import HTTPError
from urllib.request import urlopen

import psycopg
import pytest

import exdbsql
from exdbsql.auth import authenticator
from exdbsql.cluster.transport import sockets
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.metrics.embedded import serve_http
from exdbsql.schema.credentials import accounts
from exdbsql.schema.credentials.accounts import account_password, account_password_file, peer_account
from exdbsql.schema.credentials.passwords import make_verifier
from waiting import eventually

from ...cluster.host_clusters import cluster

STRANGER = 65533
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another account")


def give_away(monkeypatch, method):
    """The sockets that call `method` from now on belong to another account."""
    original = getattr(socket.socket, method)

    def call(self, *arguments):
        os.fchown(self.fileno(), STRANGER, -1)
        return original(self, *arguments)

    monkeypatch.setattr(socket.socket, method, call)


@pytest.fixture
def nameless(monkeypatch, tmp_path):
    """A system that cannot name accounts."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for module in (accounts, authenticator, sockets):
        monkeypatch.setattr(module, "can_name_accounts", lambda: False)


def outcome(login, service):
    try:
        with closing(exdbsql.connect(f"exdb://{login}@{service.address}/")) as connection:
            return connection.execute("SELECT current_user").fetchone()[0]
    except exdbsql.OperationalError as error:
        return error.sqlstate


def status(url):
    try:
        with urlopen(url) as reply:
            return reply.status
    except HTTPError as error:
        with error:
            return error.status


@needs_root
@pytest.mark.parametrize(
    ("listen", "dial"),
    [("127.0.0.1", "127.0.0.1"), ("::1", "::1"), ("::", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1")],
)
def test_both_ends_of_a_connection_have_their_account(listen, dial):
    def family(host):
        return socket.AF_INET6 if ":" in host else socket.AF_INET

    try:
        server = socket.create_server((listen, 0), family=family(listen), dualstack_ipv6=listen == "::")
        client = socket.socket(family(dial))
    except OSError, ValueError:
        pytest.skip("no IPv6")
    with server, client:
        os.fchown(server.fileno(), STRANGER - 1, -1)
        os.fchown(client.fileno(), STRANGER, -1)
        client.connect((dial, server.getsockname()[1]))
        assert peer_account(client) == STRANGER - 1
        with server.accept()[0] as accepted:
            assert peer_account(accepted) == STRANGER
            client.shutdown(socket.SHUT_WR)
            assert peer_account(accepted) == STRANGER


@pytest.mark.parametrize("resets", [False, True])
def test_a_closed_socket_does_not_pass_for_root(resets):
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
            client.sendall(b"a whole session")
        with server.accept()[0] as accepted:
            assert peer_account(accepted) is None


def test_the_account_of_a_unix_socket():
    one, other = socket.socketpair()
    with one, other:
        assert peer_account(one) == os.geteuid()


def test_a_role_that_has_a_password_must_give_it(serve, admin):
    admin.execute("CREATE USER bob")
    service = serve("auto", tls=False)
    logins = {"exdb": "exdb", "bob:any": "bob", "ann": "28P01", "ann:wrong": "28P01", "ann:sesame": "ann"}
    assert {login: outcome(login, service) for login in logins} == logins
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        psycopg.connect(f"postgresql://ann:wrong@{service.address}/test?replication=database")
    admin.execute("ALTER USER ann VALID UNTIL '2001-01-01'")
    assert outcome("ann", service) == outcome("ann:sesame", service) == "28P01"
    assert outcome("exdb", serve("auto", initial_verifier=make_verifier("first"))) == "28P01"


def test_another_name_does_not_avoid_the_password_of_the_superuser(serve, admin):
    admin.execute("DROP OWNED BY ann")
    admin.execute("DROP USER ann")
    service = serve("auto", tls=False)
    assert outcome("anybody", service) == "exdb"
    admin.execute("ALTER ROLE exdb PASSWORD 'secret'")
    logins = {"exdb": "28P01", "anybody": "28P01", "anybody:wrong": "28P01", "exdb:secret": "exdb"}
    assert {login: outcome(login, service) for login in logins} == logins
    assert outcome("exdb", serve("trust")) == "exdb"


@needs_root
def test_another_account_needs_a_password(serve, database, monkeypatch):
    service, trusting = serve("auto", tls=False), serve("trust", tls=False)
    with serve_http(database, "127.0.0.1:0") as http:
        assert status(http.url + "metrics") == 200
        give_away(monkeypatch, "connect")
        assert [status(http.url + path) for path in ("metrics", "", "health", "ready")] == [401, 401, 200, 200]
    logins = {"exdb": "28P01", "exdb:any": "28P01", "anybody:any": "28P01", "ann:sesame": "ann"}
    assert {login: outcome(login, service) for login in logins} == logins
    assert outcome("exdb", trusting) == "exdb"


@needs_root
def test_another_account_cannot_use_up_the_attempts_of_this_one(serve, monkeypatch):
    service = serve("auto", tls=False)
    give_away(monkeypatch, "connect")
    assert [outcome("ann:wrong", service) for _ in range(authenticator.FAILURES_PER_USER + 5)][-1] == "28000"
    monkeypatch.undo()
    assert outcome("ann:sesame", service) == "ann"


@needs_root
@pytest.mark.parametrize("secret", [None, "a long cluster secret"])
def test_another_account_cannot_discover_a_cluster(tmp_path, monkeypatch, secret):
    with cluster(tmp_path, (1,), secret=secret) as made:
        give_away(monkeypatch, "connect")
        with pytest.raises(exdbsql.ClusterError, match="cluster secret"):
            exdbsql.discover(made.nodes_list[0].addr)


@needs_root
@pytest.mark.parametrize(("method", "message"), [("connect", "refuses account"), ("accept", "runs under account")])
def test_nodes_of_different_accounts_need_a_secret(tmp_path, monkeypatch, caplog, method, message):
    def accept(self, original=socket.socket.accept):
        accepted, address = original(self)
        os.fchown(accepted.fileno(), STRANGER, -1)
        return accepted, address

    if method == "accept":
        give_away(monkeypatch, "listen")
        monkeypatch.setattr(socket.socket, "accept", accept)
    else:
        give_away(monkeypatch, method)
    with cluster(tmp_path / "default", (1, 0), start=False) as made:
        member = made.start(0, made.nodes_list[:1])
        made.ready()
        member.put("k", 1)
        other = made.start(1)
        eventually(lambda: f"{message} {STRANGER}" in caplog.text)
        assert not other.machine.values and len(member.node.members()) == 1
    for name, options in {"secret": {"secret": "a long cluster secret"}, "open": {"secret_required": False}}.items():
        with cluster(tmp_path / name, (1, 1), **options) as made:
            made.nodes[1].put("k", 1)
            made.same_state()


@needs_root
def test_a_node_does_not_believe_the_answer_of_another_account(monkeypatch):
    give_away(monkeypatch, "listen")
    with socket.create_server(("127.0.0.1", 0)) as server, pytest.raises(exdbsql.ClusterError, match="another account"):
        ask_who_is_there(f"127.0.0.1:{server.getsockname()[1]}", with_definitions=True)


def test_a_generated_password_stands_for_the_account(nameless, serve, tmp_path, monkeypatch):
    service, password = serve("auto", tls=False), account_password()
    assert account_password_file().stat().st_mode & 0o777 == 0o600
    logins = {"exdb": "exdb", "exdb:wrong": "28P01", "ann": "28P01", f"ann:{password}": "28P01", "ann:sesame": "ann"}
    assert {login: outcome(login, service) for login in logins} == logins
    psycopg.connect(f"postgresql://exdb:{password}@{service.address}/test").close()
    monkeypatch.setenv("HOME", str(tmp_path / "of another account"))
    assert outcome("exdb", service) == "28P01"


def test_a_generated_password_protects_the_cluster_port(nameless, tmp_path):
    with cluster(tmp_path / "nodes", (1, 1)) as made:
        addr = made.nodes_list[0].addr
        assert len(exdbsql.discover(addr)) == 2
        account_password_file().unlink()
        with pytest.raises(exdbsql.ClusterError, match="different cluster secret"):
            exdbsql.discover(addr)


def test_a_password_file_that_others_can_read_is_refused(nameless):
    account_password()
    account_password_file().chmod(0o644)
    with pytest.raises(exdbsql.OperationalError, match="open to another account"):
        account_password()
