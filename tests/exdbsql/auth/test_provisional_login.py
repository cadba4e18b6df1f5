"""A login with the initial password is checked again when the node has joined its cluster."""

from contextlib import closing

import psycopg
import pytest

import exdbsql
from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.common.address import Address
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.server.service import SqlService

from ..real_nodes import nodes


@pytest.fixture
def early(database, serve, monkeypatch):
    """A connection to a node that has yet to join."""
    monkeypatch.setattr(type(database), "is_joining", True)
    port = serve(tls=False, initial_verifier=make_verifier("first")).address.port
    target = f"host=127.0.0.1 port={port} user=exdb password=first dbname={database.name}"
    with closing(psycopg.connect(target, autocommit=True)) as connection:
        assert connection.execute("SELECT 1").fetchall() == [(1,)]
        yield connection


@pytest.mark.parametrize(
    "sql", ["SELECT * FROM t", "DROP TABLE t", "TRUNCATE t", "COPY t TO STDOUT", "COPY t FROM STDIN", "CREATE USER eve"]
)
def test_a_replaced_password_fails_waiting_and_later_statements(database, admin, early, monkeypatch, sql):
    def join(_):
        monkeypatch.undo()
        admin.execute("ALTER ROLE exdb PASSWORD 'second'")
        admin.execute("SELECT * FROM t")

    monkeypatch.setattr(type(database), "wait_ready", join)
    with pytest.raises(psycopg.errors.InvalidAuthorizationSpecification):
        early.execute(sql)
    with pytest.raises(psycopg.OperationalError):
        early.execute("SELECT * FROM t")


def test_a_confirmed_session_survives_a_change_of_password(early, monkeypatch):
    monkeypatch.undo()
    early.execute("ALTER ROLE exdb PASSWORD 'second'")
    assert early.execute("SELECT current_user").fetchall() == [("exdb",)]


def test_a_node_that_joins_learns_the_current_password(tmp_path):
    with nodes(tmp_path, (2, 1), "CREATE TABLE t (a text)") as cluster:
        cluster.connect(0).execute("ALTER ROLE exdb PASSWORD 'second'")
        cluster.crash(1)
        policy = AuthPolicy("password", make_verifier("first"))
        service = SqlService(cluster.open(1), Address("127.0.0.1", 0), workers=2, auth=policy)
        service.start()
        try:
            with closing(exdbsql.connect(f"exdb://exdb:first@{service.address}")) as stale:
                cluster.listen(1)
                with pytest.raises(exdbsql.OperationalError, match="while the node was behind"):
                    stale.execute("SELECT * FROM t")
            with closing(exdbsql.connect(f"exdb://exdb:second@{service.address}")) as current:
                assert current.execute("SELECT * FROM t").fetchall() == []
        finally:
            service.stop()
