"""The padded logs, replication slots and archives of the releases continue without a gap."""

import json
from contextlib import closing

import frozen
import level_2_database as level_2
import level_3_database as level_3
import level_4_database as level_4
import pytest
import released
from long_runs import soak

import exdbsql
import loopback
from exdbsql.engine.log.padding import BYTE

pytestmark = pytest.mark.slow

TABLE = "CREATE TABLE t (n integer PRIMARY KEY, body text DEFAULT repeat('x', 1000))"
SLOT = "SELECT pg_create_logical_replication_slot('{}', 'wal2json')"
CHANGES = """SELECT lsn::text, data
    FROM pg_logical_slot_{}_changes('{}', NULL, NULL, 'format-version', '2', 'add-tables', 'public.t')"""
WRITE_AND_CRASH = """
import json, os
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
*_, last = map(con.execute, sys.argv[2:])
print(json.dumps(last.fetchall()), flush=True)
os._exit(0)
"""


def changes(connection, verb, slot):
    return connection.execute(CHANGES.format(verb, slot)).fetchall()


def keys(messages):
    return [one["columns"][0]["value"] for _, data in messages if (one := json.loads(data))["action"] == "I"]


def commits(messages):
    return [lsn for lsn, data in messages if json.loads(data)["action"] == "C"]


INSERTS = [f"INSERT INTO t VALUES ({n})" for n in range(60)]
CRASHED = frozen.Program(
    "crashed-slot",
    "0.4.0",
    WRITE_AND_CRASH,
    *(TABLE, SLOT.format("s"), *INSERTS[:10], CHANGES.format("get", "s"), *INSERTS[10:], CHANGES.format("peek", "s")),
)


def test_a_crashed_standalone_database(tmp_path):
    folder, sent = CRASHED.unpack(tmp_path), json.loads(CRASHED.output)
    assert any(path.read_bytes().endswith(BYTE * 512) for path in folder.rglob("*") if path.is_file())
    assert not exdbsql.verify(folder).warnings
    with exdbsql.connect(folder) as con:
        con.execute("INSERT INTO t VALUES (60)")
    with exdbsql.connect(folder) as con:
        assert con.execute("SELECT count(*) FROM t").fetchall() == [(61,)]
        assert commits(changes(con, "peek", "s"))[:-1] == commits(sent)
        con.execute("SELECT pg_replication_slot_advance('s', ?::pg_lsn)", [commits(sent)[19]])
        assert keys(changes(con, "get", "s")) == list(range(30, 61))


class Followed(released.MixedCluster):
    """Each node archives. The slot `read` is consumed after each commit, and `kept` never."""

    rows = 0

    def begin(self, is_disk):
        self.initialize(loopback.free_ports(6).start, TABLE, is_disk)
        self.archive, self.is_disk = self.folder / "archive", is_disk
        for path in self.folder.glob("node*.toml"):
            path.write_text(f"{path.read_text()}\n[archive]\nurl = '{self.archive}'\n")
        self.start_all()
        self.wait_for(0, lambda: len(list(self.archive.glob("backups/*/*.backup"))) >= 3)
        self.query(0, SLOT.format("read"), SLOT.format("kept"))

    def write_and_read(self):
        """Each node reads the commit of another, and all give each commit the same LSN."""
        for node in self.nodes:
            self.query((node + 1) % 3, f"INSERT INTO t VALUES ({self.rows}), ({self.rows + 1})")
            with self.connect_consistent(node) as con:
                assert keys(changes(con, "get", "read")) == [self.rows, self.rows + 1]
            self.rows += 2
        ends = []
        for node in self.nodes:
            with self.connect_consistent(node) as con:
                messages = changes(con, "peek", "kept")
            assert keys(messages) == list(range(self.rows))
            ends.append(commits(messages))
        assert ends[0] == ends[1] == ends[2]
        return ends[0]

    def restart_and_read(self, node, stop):
        stop(node)
        self.upgraded ^= {node}
        backups = self.backups_of(node)
        self.start(node)
        if not self.is_disk:  # Its new series needs a backup, which a node that stops no longer takes.
            self.wait_for(node, lambda: self.backups_of(node) - backups)
        for one in self.nodes:
            self.wait_ready(one)
        return self.write_and_read()

    def backups_of(self, node):
        return set(self.archive.glob(f"backups/*.{node}.*/*.backup"))

    def close(self):
        self.stop()


def restored_rows(folder):
    with exdbsql.connect(folder) as con:
        return con.execute("SELECT count(*) FROM t").fetchone()[0]


@pytest.mark.timeout(300)
@pytest.mark.parametrize("is_disk", [True, soak(False)])
def test_a_rolling_upgrade_a_downgrade_and_the_activation(tmp_path, is_disk):
    with closing(Followed(tmp_path / "cluster")) as cluster:
        cluster.begin(is_disk)
        cluster.query(0, *level_2.FIRST, *level_3.FIRST, *level_4.FIRST)
        cluster.query(0, *level_2.SECOND, *level_3.SECOND, *level_4.SECOND)
        first = cluster.write_and_read()
        for node, stop in enumerate((cluster.kill, cluster.terminate, cluster.terminate)):
            cluster.restart_and_read(node, stop)

        cluster.query(0, "BEGIN", "INSERT INTO shift DEFAULT VALUES", "DELETE FROM shift WHERE day IS NULL", "COMMIT")
        released.run(released.CLI, "backup", cluster.address(0), cluster.folder / "backup")
        saved_rows = cluster.rows
        assert cluster.status(0)["cluster"]["feature_level"] == 5
        cluster.restart_and_read(0, cluster.terminate)
        for source in ("backup", "archive"):
            released.run("exdbsql.restore(*sys.argv[1:])", cluster.folder / source, tmp_path / source)
            assert restored_rows(tmp_path / source) >= saved_rows
        before = cluster.restart_and_read(0, cluster.kill)

        cluster.query(0, "ALTER CLUSTER UPGRADE")
        after = cluster.write_and_read()
        assert after[: len(first)] == first and after[: len(before)] == before
        positions = [[int(half, 16) for half in lsn.split("/")] for lsn in after]
        assert positions == sorted(positions)
    exdbsql.restore(cluster.archive, tmp_path / "restored")
    assert restored_rows(tmp_path / "restored") == cluster.rows
