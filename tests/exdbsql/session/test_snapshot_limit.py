"""A node that is short of memory ends the session whose snapshot keeps many old rows."""

from contextlib import closing

import psycopg
import pytest

import exdbsql as exdb
from exdbsql.session.limits import snapshot_limit
from exdbsql.session.limits.snapshot_limit import SnapshotLimit
from waiting import eventually

MB = 2**20
OLD = ["BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT count(*) FROM big"]


class Node:
    """It has 8 MB, and a table of 2 MB."""

    def __init__(self, service, monkeypatch):
        self.service, self.engine, self.resident = service, service.database.engine, 7 * MB
        monkeypatch.setattr(snapshot_limit, "GRACE_S", 0)
        monkeypatch.setattr(snapshot_limit, "resident_bytes", lambda: self.resident)
        self.writer = self.connect("embedded")
        self.writer.execute("CREATE TABLE big AS SELECT g AS id, '' AS body FROM generate_series(1, 8000) g")

    def connect(self, protocol, *statements):
        if protocol == "embedded":
            connection = self.service.database.connect()
        else:
            driver = exdb if protocol == "exdb" else psycopg
            connection = driver.connect(f"{protocol}://exdb@{self.service.address}/test")
        connection.autocommit = True
        for sql in statements:
            connection.execute(sql)
        return connection

    def change(self, where="true"):
        self.writer.execute(f"UPDATE big SET body = 'new' WHERE {where}")

    def enforce(self):
        steps = SnapshotLimit(self.engine, 8 * MB)._steps()
        eventually(lambda: next(steps, None) is None)


@pytest.fixture
def node(service, monkeypatch):
    made = Node(service, monkeypatch)
    with closing(made.writer):
        yield made


@pytest.mark.memory_store
@pytest.mark.parametrize("protocol", ["embedded", "exdb", "postgresql"])
@pytest.mark.parametrize("opening", [OLD, ["BEGIN", "DECLARE c CURSOR FOR SELECT * FROM big", "FETCH 1 FROM c"]])
def test_only_the_oldest_session_ends(node, protocol, opening):
    with closing(node.connect(protocol, *opening)) as oldest:
        node.change()
        with closing(node.connect(protocol, *opening)) as younger:
            node.change("id = 1")
            node.enforce()
            assert younger.execute("SELECT count(*) FROM big WHERE body = 'new'").fetchall() == [(8000,)]
        with pytest.raises((exdb.OperationalError, psycopg.Error), match="snapshot too old") as caught:
            oldest.execute("SELECT 1")
    assert caught.value.sqlstate == "72000"


@pytest.mark.parametrize(("resident", "where"), [(5 * MB, "true"), (8 * MB, "id < 1000")])
def test_a_snapshot_stays_unless_it_makes_memory_scarce(node, resident, where):
    with closing(node.connect("embedded", *OLD)) as old:
        node.resident = resident
        node.change(where)
        node.enforce()
        assert old.execute("SELECT count(*) FROM big WHERE body = ''").fetchall() == [(8000,)]


def test_a_snapshot_of_the_node_itself_costs_no_client_its_session(node):
    internal = node.engine.begin(read_only=True)
    node.change("id = 1")
    with closing(node.connect("embedded", *OLD)) as client:
        node.change()
        node.enforce()
        assert client.execute("SELECT count(*) FROM big WHERE body = ''").fetchall() == [(7999,)]
    internal.end()


@pytest.mark.memory_store
def test_a_stalled_backup_ends(node, tmp_path):
    def stall(*progress):
        node.change()
        node.enforce()

    with closing(node.connect("exdb")) as connection, pytest.raises(exdb.OperationalError) as caught:
        connection.backup(tmp_path / "backup", progress=stall)
    assert caught.value.sqlstate == "72000"
    assert not (tmp_path / "backup").exists()
    assert len(node.engine.snapshots) == 0
