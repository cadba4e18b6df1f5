"""Real nodes repair a flipped bit by themselves (R20)."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256

import pytest

import exdbsql
from exdbsql.backup.salvage import salvage
from exdbsql.engine.disk import ticker
from exdbsql.engine.disk.errors import damaged
from exdbsql.engine.durability import checkpoint_schedules
from exdbsql.engine.log.padding import unpadded_size
from exdbsql.engine.mvcc.damaged_stores import uses_damaged_file
from exdbsql.engine.placement import settings
from waiting import eventually

from ..real_nodes import nodes

pytestmark = pytest.mark.slow

ROWS = 2500
COLUMNS = "(id integer PRIMARY KEY, data bytea, n integer)"
SCHEMA = f"""
CREATE TABLE t {COLUMNS} WITH (storage = disk);
CREATE TABLE m {COLUMNS} WITH (storage = memory);
CREATE LOCAL TABLE l {COLUMNS} WITH (storage = memory);
CREATE DISTRIBUTED TABLE x {COLUMNS} WITH (storage = memory);
CREATE LOCAL TABLE numbered (id serial PRIMARY KEY) WITH (storage = memory);
"""


class Cluster:
    """Three durable nodes. `victim` gets the damage."""

    def __init__(self, made):
        self.made, self.leader = made, made.node(0).status().leader
        self.victim, self.other = (one for one in range(3) if one != self.leader)

    @property
    def folder(self):
        return self.made.folder / str(self.victim) / f"node-{self.victim}"

    @property
    def database(self):
        return self.made.databases[self.victim]

    def run(self, *statements, on=None):
        """Run statements, and return the last value."""
        with self.made.connect(self.victim if on is None else on) as con:
            con.execute("SET read_consistency = linearizable")
            for statement in statements:
                cursor = con.execute(statement)
            return cursor.description and (cursor.fetchone() or [None])[0]

    def fill(self, table, last=ROWS, first=1):
        rows = f"SELECT g, sha256(('{table}' || g)::bytea), 0 FROM generate_series({first}, {last}) g"
        self.run(f"INSERT INTO {table} {rows}")

    def checkpoint(self):
        """Restart the victim from a checkpoint, with empty caches."""
        self.run("SELECT count(*) FROM m")
        self.database.storage._checkpoints.is_due_at_close = lambda: True
        self.stop()
        self.start()
        self.made.ready()

    def stop(self):
        self.made.crash(self.victim)

    def start(self):
        self.made.start(self.victim).engine.is_debug = False  # its checks would read every block

    def flip(self, pattern, row=None, needle=None):
        needle = needle or sha256(row.encode()).digest()[8:20]
        path = max(path for path in self.folder.glob(pattern) if needle in path.read_bytes())
        with path.open("r+b") as file:
            file.seek(file.read().index(needle))
            file.write(bytes([needle[0] ^ 1]))

    def files(self):
        return {path: path.read_bytes() for path in self.folder.glob("0*") if path.is_file()}

    def assert_repaired(self, caplog):
        eventually(lambda: f"node {self.victim} is repaired" in caplog.text or self.made.errors)
        assert not self.made.errors
        for restarts in (True, False):
            self.made.ready()
            eventually(lambda: not self.database.engine.disk.damage)
            assert len({self.run("SELECT table_digest('t') || table_digest('m')", on=one) for one in range(3)}) == 1
            if restarts:
                self.stop()
                self.start()
        assert caplog.text.count("is repaired") == 1 and not self.made.errors


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("auto", cache=4 << 20))
    monkeypatch.setattr(ticker, "TICK_S", 0.02)
    monkeypatch.setattr(checkpoint_schedules.DiskSchedule, "is_due", lambda self: False)
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=True) as made:
        cluster = Cluster(made)
        for database in made.databases.values():
            database.engine.is_debug = False
        for table in "tmlx":
            cluster.fill(table)
        cluster.checkpoint()
        yield cluster


def test_a_leader_that_meets_damage_in_a_snapshot(cluster, caplog):
    made = cluster.made
    peers = [made.node(one)._runtime.replica for one in (cluster.leader, cluster.other)]  # either may lead by now
    for peer in peers:
        peer.tick = lambda now_ms, peer=peer, tick=peer.tick: (tick(now_ms), peer.transfer_leadership(cluster.victim))
    eventually(lambda: made.node(cluster.victim).status().leader == cluster.victim)
    for peer in peers:
        del peer.tick
    cluster.flip("0*.tables/*.sst", "t1000")
    made.crash(cluster.other)
    shutil.rmtree(made.folder / str(cluster.other) / f"node-{cluster.other}")
    made.start(cluster.other)
    cluster.assert_repaired(caplog)


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE t SET n = 1 WHERE id = 1000",
        "UPDATE t SET n = 1",
        "CREATE UNIQUE INDEX ON t (data)",
        "ALTER TABLE t ADD COLUMN more integer; UPDATE t SET more = 1 WHERE id = 1000",
    ],
)
def test_an_entry_that_meets_damage(cluster, caplog, statement):
    cluster.flip("0*.tables/*.sst", "t1000")
    cluster.run("BEGIN", "UPDATE m SET n = 1 WHERE id = 1", *statement.split(";"), "COMMIT", on=cluster.leader)
    cluster.assert_repaired(caplog)
    assert cluster.run("SELECT sum(n) FROM m") == 1 and cluster.run("SELECT count(*) FROM l") == ROWS


@pytest.mark.parametrize("step", ["certify", "publish"])
def test_the_local_rows_of_such_an_entry_commit_with_it(cluster, caplog, step):
    engine = cluster.database.engine

    def fail(*_):
        vars(engine).pop("_certify", None)
        raise damaged("000009.sst")

    setattr(*((engine, "_certify") if step == "certify" else (engine.tables["t"], "apply")), fail)
    cluster.run("BEGIN", "UPDATE t SET n = 7 WHERE id = 1", "UPDATE l SET n = 7 WHERE id = 1", "COMMIT")
    cluster.assert_repaired(caplog)
    assert cluster.run("SELECT sum(n) FROM t") == cluster.run("SELECT sum(n) FROM l") == 7


def test_stale_plans_do_not_keep_a_replaced_file(cluster):
    disk = cluster.database.engine.disk
    with cluster.made.connect(cluster.victim) as idle:
        idle.execute("SELECT sum(n) FROM t").fetchall()
        cluster.run("ALTER TABLE t ADD COLUMN more integer")
        disk.damaged_files.report(path := disk.files / disk.rocks.files()[0].name, "a table file is damaged")
        eventually(lambda: not path.exists())


def test_damage_that_has_lost_no_data_needs_no_snapshot(cluster, monkeypatch):
    disk, core = cluster.database.engine.disk, cluster.made.node(cluster.victim)._runtime.replica.core
    requests, switch_to = [], disk.switch_to

    def switch_after_a_tick(successor):
        eventually(lambda: core.health.storage == "damaged")
        switch_to(successor)

    monkeypatch.setattr(core.repair, "_ask", requests.append)
    monkeypatch.setattr(disk, "switch_to", switch_after_a_tick)
    disk.damaged_files.report(disk.files / disk.rocks.files()[0].name, "a table file is damaged")
    eventually(lambda: not disk.damage)
    assert requests == []


START_DAMAGE = {
    "table file": lambda cluster: cluster.flip("0*.tables/*.sst", "t1000"),
    "missing file": lambda cluster: next(cluster.folder.glob("0*.tables/*.sst")).unlink(),
    "checkpoint": lambda cluster: cluster.flip("*.checkpoint", "m1000"),
    "log": lambda cluster: cluster.flip("*.wal", "t1000"),
}


@pytest.mark.parametrize("damage", START_DAMAGE)
def test_damage_at_the_start(cluster, caplog, damage):
    first = cluster.run("INSERT INTO numbered DEFAULT VALUES RETURNING id")
    cluster.run("UPDATE t SET n = 1 WHERE id = 1000", "ALTER TABLE m ADD COLUMN more integer")
    cluster.run("BEGIN", "UPDATE m SET n = 1 WHERE id = 1", "UPDATE l SET n = 1 WHERE id < 3", "COMMIT")
    cluster.run("UPDATE l SET n = 5 WHERE id = 1", "UPDATE x SET n = 5 WHERE id = 1")
    cluster.stop()
    START_DAMAGE[damage](cluster)
    cluster.run("UPDATE t SET n = 2 WHERE id = 1", on=cluster.leader)
    cluster.start()
    cluster.assert_repaired(caplog)
    assert [cluster.run(f"SELECT count(*) + sum(n) - {ROWS} FROM {table}") for table in "tmlx"] == [3, 1, 6, 5]
    assert cluster.run("INSERT INTO numbered DEFAULT VALUES RETURNING id") == first + 1


@pytest.mark.parametrize("damage", START_DAMAGE)
def test_a_node_without_peers_keeps_its_files_and_waits(cluster, caplog, damage):
    cluster.run("UPDATE t SET n = 1 WHERE id = 1000", "UPDATE l SET n = 1 WHERE id = 1")
    for node_id in (cluster.victim, cluster.other, cluster.leader):
        cluster.made.crash(node_id)
    START_DAMAGE[damage](cluster)
    files = cluster.files()
    cluster.start()
    eventually(lambda: "a sound leader to repair" in cluster.made.node(cluster.victim).status().waiting_for)
    with cluster.made.connect(cluster.victim) as con:
        assert con.execute("SHOW CLUSTER").fetchall()
        cluster.database.replication._start_timeout_s = 0
        for statement in (
            "SELECT count(*) FROM l",
            "SELECT count(*) FROM m",
            "COPY l TO STDOUT",
            "ALTER CLUSTER DETACH",
        ):
            with pytest.raises(exdbsql.Error, match="damaged|corrupt"):
                con.execute(statement)
    cluster.stop()
    assert all(cluster.files()[path].startswith(data) for path, data in files.items())
    for node_id in range(3):
        cluster.made.start(node_id)
    cluster.assert_repaired(caplog)
    assert cluster.run("SELECT sum(n) FROM l") == 1


def lose_log(folder, kept):
    """Keep this part of the last segment, or delete it."""
    path = max(folder.glob("*.wal"))
    if kept is None:
        path.unlink()
    else:
        path.write_bytes(path.read_bytes()[: int(unpadded_size(path) * kept)])


@pytest.mark.parametrize("kept", [0.5, 0, None])
def test_a_member_recovers_its_lost_log_from_the_others(cluster, caplog, kept):
    for key in range(1, 11):
        cluster.run(f"UPDATE m SET n = 1 WHERE id = {key}")
    cluster.stop()
    lose_log(cluster.folder, kept)
    cluster.start()
    cluster.assert_repaired(caplog)
    assert [cluster.run(f"SELECT count(*) + sum(n) - {ROWS} FROM {table}") for table in "mlx"] == [10, 0, 0]
    assert list(cluster.folder.parent.glob("discarded-damaged-rows-*.sql"))


@pytest.mark.parametrize("kept", [0, None])
def test_a_member_recovers_without_any_saved_entry(tmp_path, kept):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as made:
        made.connect(0).execute("INSERT INTO t VALUES (1)")
        made.crash(2)
        lose_log(tmp_path / "2/node-2", kept)
        for _ in range(2):
            assert not made.start(2).engine.disk.damage
            made.ready()
            assert made.connect(2).execute("SELECT id FROM t").fetchall() == [(1,)]
            made.crash(2)
        assert not made.errors


def test_the_only_voter_needs_a_salvage_of_its_shortened_log(tmp_path):
    with nodes(tmp_path, (1,), is_disk=True) as made:
        for key in range(50):
            made.connect(0).execute("INSERT INTO t VALUES (?)", [key])
        made.crash(0)
        lose_log(tmp_path / "0/node-0", 0.8)
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)are lost.*exdbsql salvage"):
            made.start(0)
    saved = salvage(tmp_path / "0", tmp_path / "saved")
    assert 0 < saved.backup.rows < 50 and "lacks all later commits" in saved.losses[0]


def test_local_rows_behind_their_skipped_ddl_need_an_operator(cluster):
    cluster.run("ALTER TABLE l ALTER COLUMN n TYPE bigint", "UPDATE l SET n = 1 WHERE id = 1")
    cluster.stop()
    START_DAMAGE["checkpoint"](cluster)
    files = cluster.files()
    cluster.start()
    eventually(lambda: cluster.made.errors)
    assert "the node-local table l has been altered" in str(cluster.made.errors[cluster.victim])
    assert all(cluster.files()[path].startswith(data) for path, data in files.items())


@pytest.mark.parametrize("place", ["read", "replay", "dots", "checkpoint", "log"])
def test_lost_distributed_rows_are_no_deletions_and_come_back(cluster, caplog, place):
    table, total = "x", ROWS
    if place in ("read", "replay", "dots"):
        cluster.run(f"CREATE DISTRIBUTED TABLE d {COLUMNS} WITH (storage = disk)")
        cluster.fill(table := "d")
    cluster.run(f"SCATTER {table} TO ALL", f"DELETE FROM {table} WHERE id = 1", f"SCATTER {table} TO ALL")
    cluster.checkpoint()
    for total in (ROWS + 1, ROWS + 2):
        cluster.fill(table, total, total)
    if place == "replay":
        cluster.run("UPDATE d SET n = 0 WHERE id = 1000")
    cluster.run(f"SCATTER {table} TO ALL")
    cluster.stop()
    if place == "dots":
        path = max(cluster.folder.glob("0*.tables/*.sst"))
        data = path.read_bytes()
        at = data.index(sha256(b"d%d" % ROWS).digest()[8:20]) + 9000
        cluster.flip("0*.tables/*.sst", needle=data[at : at + 40])
    else:
        pattern = {"checkpoint": "*.checkpoint", "log": "*.wal"}.get(place, "0*.tables/*.sst")
        cluster.flip(pattern, f"{table}{ROWS + 1 if place == 'log' else 1000}")
    cluster.start()
    if place in ("read", "dots"):
        uses_damaged_file(cluster.database.engine.tables["d"], reads_all=True)
    cluster.assert_repaired(caplog)
    lost = total - 1 - cluster.run(f"SELECT count(*) FROM {table}")
    assert lost in {"dots": [0], "log": [1], "checkpoint": range(1, 2001)}.get(place, range(1, 200))
    assert place == "dots" or any(cluster.folder.parent.glob("discarded-damaged-rows-*"))
    cluster.fill(table, 0, 0)
    cluster.run(f"SCATTER {table} TO ALL", f"GATHER {table} FROM ALL")
    assert [cluster.run(f"SELECT count(*) FROM {table}", on=one) for one in range(3)] == [total] * 3
    assert len({cluster.run(f"SELECT table_digest('{table}')", on=one) for one in range(3)}) == 1


@pytest.mark.parametrize("damage", ["table file", "checkpoint", "log"])
def test_a_prepared_exchange_outlasts_the_repair(cluster, caplog, damage):
    cluster.run("UPDATE t SET n = 1 WHERE id = 1000")
    cluster.run("INSERT INTO x VALUES (0, '', 9)", on=cluster.leader)
    verdicts = []
    cluster.made.node(cluster.victim)._runtime.coordinator.verdict = lambda name, commit: verdicts.append(commit)
    with ThreadPoolExecutor() as pool:
        pool.submit(cluster.run, "SCATTER x TO ALL", on=cluster.leader)
        eventually(lambda: verdicts == [True])
        assert cluster.run("SELECT sum(n) FROM x") == 0
        cluster.stop()
    START_DAMAGE[damage](cluster)
    cluster.start()
    cluster.assert_repaired(caplog)
    assert cluster.run("SELECT sum(n) FROM x") == 9
