"""The padded logs, replication slots and archives of release 0.4.0 continue without a gap."""

import json
from contextlib import closing

import level_4_database as level_4
import pytest
import released
from long_runs import soak

import exdbsql
import loopback
from exdbsql.engine.log.padding import BYTE

pytestmark = pytest.mark.slow

COMMIT = released.LEVEL_4_COMMIT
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


def test_a_crashed_standalone_database(tmp_path):
    inserts = [f"INSERT INTO t VALUES ({n})" for n in range(60)]
    script = TABLE, SLOT.format("s"), *inserts[:10], CHANGES.format("get", "s"), *inserts[10:]
    sent = json.loads(released.run(WRITE_AND_CRASH, tmp_path, *script, CHANGES.format("peek", "s"), commit=COMMIT))
    assert any(path.read_bytes().endswith(BYTE * 512) for path in tmp_path.rglob("*") if path.is_file())
    assert not exdbsql.verify(tmp_path).warnings
    with exdbsql.connect(tmp_path) as con:
        con.execute("INSERT INTO t VALUES (60)")
    with exdbsql.connect(tmp_path) as con:
        assert con.execute("SELECT count(*) FROM t").fetchall() == [(61,)]
        assert commits(changes(con, "peek", "s"))[:-1] == commits(sent)
        con.execute("SELECT pg_replication_slot_advance('s', ?::pg_lsn)", [commits(sent)[19]])
        assert keys(changes(con, "get", "s")) == list(range(30, 61))


class Followed(released.MixedCluster):
    """Each node archives. The slot `read` is consumed after each commit, and `kept` never."""

    commit = COMMIT
    rows = 0

    def begin(self, is_disk):
        self.initialize(loopback.free_ports(6).start, TABLE, is_disk)
        self.archive = self.folder / "archive"
        for path in self.folder.glob("node*.toml"):
            path.write_text(f"{path.read_text()}\n[archive]\nurl = '{self.archive}'\n")
        self.start_all()
        self.wait_for(0, lambda: len(list(self.archive.glob("backups/*/*.backup"))) >= 3)
        self.run(0, SLOT.format("read"), SLOT.format("kept"))

    def run(self, node, *statements):
        with self.connect_consistent(node) as con:
            for statement in statements:
                con.execute(statement)

    def write_and_read(self):
        """Each node reads the commit of another, and all give each commit the same LSN."""
        for node in self.nodes:
            self.run((node + 1) % 3, f"INSERT INTO t VALUES ({self.rows}), ({self.rows + 1})")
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

    def change_version(self, node, stop):
        stop(node)
        self.upgraded ^= {node}
        self.start(node)
        for one in self.nodes:
            self.wait_ready(one)
        return self.write_and_read()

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
        first = cluster.write_and_read()
        for node, stop in enumerate((cluster.kill, cluster.terminate, cluster.terminate)):
            cluster.change_version(node, stop)

        for statements in level_4.statements(COMMIT):  # The release accepts them, so they activate nothing.
            cluster.run(0, "SET exdbsql.check_new_expressions = off", *statements)  # One check reads the time zone.
        cluster.run(0, "BEGIN", "INSERT INTO shift DEFAULT VALUES", "DELETE FROM shift WHERE day IS NULL", "COMMIT")
        cluster.cli("backup", cluster.address(0), "backup")
        saved_rows = cluster.rows
        assert cluster.status(0)["cluster"]["feature_level"] == 4
        cluster.change_version(0, cluster.terminate)
        for source in ("backup", "archive"):
            released.run("exdbsql.restore(*sys.argv[1:])", cluster.folder / source, tmp_path / source, commit=COMMIT)
            assert restored_rows(tmp_path / source) >= saved_rows
        before = cluster.change_version(0, cluster.kill)

        cluster.run(0, "ALTER CLUSTER UPGRADE")
        after = cluster.write_and_read()
        assert after[: len(first)] == first and after[: len(before)] == before
        positions = [[int(half, 16) for half in lsn.split("/")] for lsn in after]
        assert positions == sorted(positions)
    exdbsql.restore(cluster.archive, tmp_path / "restored")
    assert restored_rows(tmp_path / "restored") == cluster.rows


def test_an_archive_that_only_the_release_has_written(tmp_path):
    first, second = level_4.statements(COMMIT)
    with closing(Followed(tmp_path / "cluster")) as cluster:
        cluster.begin(is_disk=True)
        cluster.run(0, *first, *second, "INSERT INTO t VALUES (1)")
        with cluster.connect(0) as con:
            [(moment,)] = con.execute("SELECT clock_timestamp()")
        cluster.run(0, "INSERT INTO t VALUES (2)")
    for rows, end in ((1, moment), (2, None)):
        exdbsql.restore(cluster.archive, folder := tmp_path / str(rows), to=end)
        assert restored_rows(folder) == rows
        with exdbsql.connect(folder) as con:
            level_4.check(con, COMMIT)
