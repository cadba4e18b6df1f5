"""DROP DATABASE and RENAME regard the sessions of all voters, and end those that they cannot regard."""

import pytest

import exdbsql
from exdbsql.session import databases
from waiting import eventually

from ..real_nodes import nodes

REMOVALS = ["DROP DATABASE shop", "ALTER DATABASE shop RENAME TO store"]
SITE = 3


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1, 1, 0)) as made:
        made.connect(0).execute("CREATE ROLE ann LOGIN CREATEDB")
        yield made


@pytest.fixture
def admin(cluster):
    with cluster.connect(0) as con:
        con.execute("SET synchronous_commit = all")
        con.execute("CREATE DATABASE shop OWNER ann")
        eventually(lambda: all(one.dictionary.has_database("shop") for one in cluster.databases.values()))
        yield con
        con.execute("RESET ROLE")
        for name in ("shop", "store"):
            con.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")


@pytest.mark.parametrize("removal", REMOVALS)
def test_a_session_on_another_voter_prevents_it(cluster, admin, removal, monkeypatch):
    with cluster.databases[2].connect("shop") as user, monkeypatch.context() as patch:
        patch.setattr(databases, "CLOSE_WAIT_S", 0)
        with pytest.raises(exdbsql.OperationalError) as caught:
            admin.execute(removal)
        assert (caught.value.sqlstate, "on node 2" in caught.value.detail) == ("55006", True)
        assert user.execute("SELECT current_database()").fetchall() == [("shop",)]
    admin.execute(removal)


def test_force_ends_the_sessions_of_all_voters_or_none(cluster, admin):
    users = [cluster.databases[node].connect("shop") for node in (1, 2)]
    admin.execute("SET ROLE ann")
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied to end a session"):
        admin.execute("DROP DATABASE shop WITH (FORCE)")
    assert [user.transaction_state for user in users] == ["idle"] * 2
    admin.execute("RESET ROLE")
    admin.execute("DROP DATABASE shop WITH (FORCE)")
    assert [user.transaction_state for user in users] == ["disconnected"] * 2


@pytest.mark.parametrize("removal", REMOVALS)
def test_sessions_on_a_node_without_a_vote_end(cluster, admin, removal):
    site = cluster.databases[SITE]
    bystander, idle, in_transaction = site.connect(), site.connect("shop"), site.connect("shop")
    in_transaction.execute("CREATE TABLE t (a integer)")
    admin.execute(removal)
    admin.execute("CREATE DATABASE shop")
    eventually(lambda: not site.sessions_in("shop"))
    for call in (lambda: idle.execute("SELECT 1"), in_transaction.commit):
        with pytest.raises(exdbsql.InterfaceError, match="closed"):
            call()
    eventually(lambda: not site.engine.snapshots.holders)
    assert bystander.execute("SELECT 1").fetchall() == [(1,)]
    bystander.close()


def test_an_offline_voter_prevents_nothing(tmp_path):
    with nodes(tmp_path, (2, 1)) as made, made.connect(0) as con:
        con.execute("CREATE DATABASE shop")
        made.crash(1)
        con.execute("DROP DATABASE shop")
        assert not made.databases[0].dictionary.has_database("shop")
