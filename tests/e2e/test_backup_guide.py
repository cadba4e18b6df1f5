"""Follows the backup section of docs/guide/failures.md with real processes, and tries the commands' other cases."""

import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import released

import exdbsql
import forked
import loopback
from documents import BLOCK, ROOT, session, words_of
from exdbsql.daemon.initialize import SAMPLE_SCHEMA, InitPlan, write_cluster
from local_cluster import EXDBSQL, running
from waiting import eventually

pytestmark = pytest.mark.slow
NODES = range(3)
TABLES = ("sites", "readings", "observations", "scratch")
DIGESTS = "SELECT " + ", ".join(f"table_digest('{table}')" for table in TABLES)


def run(folder, line, code=0):
    done = forked.run(words_of(line), cwd=folder, timeout=90)
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def guide(address):
    text = (ROOT / "docs/guide/failures.md").read_text(encoding="utf-8")
    section = text.split("## Back up and restore")[1].split("\n## ")[0].replace("127.0.0.1:5500", address)
    return [text.replace("$ ", "").splitlines() for language, text in BLOCK.findall(section) if language == "shell"]


def cluster_id(cluster):
    with cluster.connect(0) as con:
        return dict(con.execute("SHOW CLUSTER").fetchall())["cluster id"]


def digests(con):
    con.session.cluster.catch_up()
    return con.execute(DIGESTS).fetchone()


def write(cluster, history, stop):
    """Commit on each node in turn, and record the digests of all nodes after each commit."""
    with ExitStack() as stack:
        cons = [stack.enter_context(cluster.connect(node)) for node in NODES]
        while not stop.is_set():
            step = len(history)
            con = cons[step % 3]
            con.execute("BEGIN")
            con.execute("INSERT INTO sites VALUES (?, ?, 'DE')", [step, f"site {step}"])
            con.execute("UPDATE readings SET celsius = celsius + 1 WHERE site = ?", [step])
            con.execute("INSERT INTO observations VALUES (?, ?)", [step, step % 3])
            con.execute("DELETE FROM observations WHERE id = ?", [step - 6])
            con.execute("INSERT INTO scratch VALUES (?)", [step])
            con.execute("COMMIT")
            history.append(list(map(digests, cons)))


@pytest.mark.parametrize("is_disk", ["false", "true"])
def test_a_destroyed_cluster_returns_to_the_snapshot(tmp_path, is_disk):
    folder, base = tmp_path / "mycluster", loopback.free_ports(6).start
    for path in write_cluster(folder, InitPlan(sql_port=base, cluster_port=base + 3, is_disk=False))[:3]:
        path.write_text(path.read_text().replace("is_disk = false", f"is_disk = {is_disk}"))
    back_up, (restore, *serve), (compare,) = guide(f"127.0.0.1:{base}")
    history, stop = [], threading.Event()
    with running(folder, popen=forked.Popen) as cluster, ThreadPoolExecutor() as pool:
        with cluster.connect(0) as con:
            con.execute("INSERT INTO readings SELECT i, now(), random() FROM generate_series(1, 2500) i")
        old_id, writer = cluster_id(cluster), pool.submit(write, cluster, history, stop)
        try:
            eventually(lambda: len(history) > 9 or writer.done())
            earliest = len(history)
            printed = "".join(run(tmp_path, line) for line in back_up)
            latest = len(history) + 1
            eventually(lambda: len(history) > latest or writer.done())
        finally:
            stop.set()
            writer.result()
        assert "never overwrites" in run(tmp_path, restore, code=1)
        for node in NODES:
            cluster.kill(node)
            assert "is intact" in run(folder, f"exdbsql verify state{node}")
            shutil.rmtree(folder / f"state{node}")

    assert "warning" not in run(tmp_path, restore)
    with session(tmp_path) as terminal, ExitStack() as stack:
        for line in serve:
            terminal.command(line)
        assert f"readings\treplicated\t{terminal.command(compare).strip()}\n" in printed
        cons = [stack.enter_context(cluster.connect(node)) for node in NODES]
        (commits,) = cons[0].execute("SELECT count(*) FROM sites").fetchone()
        assert earliest <= commits <= latest
        assert list(map(digests, cons)) == history[commits - 1]
        assert cluster_id(cluster) != old_id
        cons[1].execute("INSERT INTO sites VALUES (-1, 'new', 'FR')")
        eventually(lambda: len(cons[2].active_nodes()) == 3)
        cons[2].gather(nodes=[0, 1])
        assert cons[2].execute("SELECT count(*) FROM observations").fetchone() == (6,)


def test_scheduled_backups_restore_separate_machines(cluster_folder):
    with (cluster_folder / "node1.toml").open("a") as file:
        file.write('[backup]\ndirectory = "saved"\ninterval = "1s"\nkeep = 1\n')
    with running(cluster_folder, popen=forked.Popen) as cluster, cluster.connect(2) as con:
        con.execute("INSERT INTO scratch VALUES (2)")
        seen = set(cluster_folder.glob("saved/*.backup"))
        wanted = len(seen) + 2
        eventually(lambda: seen.update(cluster_folder.glob("saved/*.backup")) or len(seen) >= wanted)
    (path,) = cluster_folder.glob("saved/*.backup")
    for node in NODES:
        shutil.rmtree(cluster_folder / f"state{node}")
        command = f"exdbsql restore {path} -c node{node}.toml"
        assert "--token" in run(cluster_folder, command, code=2)
        run(cluster_folder, f"{command} --token monday")
    with running(cluster_folder, popen=forked.Popen) as cluster, cluster.connect(2) as con:
        assert con.execute("SELECT id FROM scratch").fetchall() == [(2,)]


def test_a_cluster_that_has_grown_needs_one_list_of_nodes(cluster_folder):
    with running(cluster_folder, popen=forked.Popen) as cluster, cluster.connect(2) as con:
        eventually(lambda: len(con.active_nodes()) == 3)
        con.backup(cluster_folder / "b", all_nodes=True)
    for node in NODES:
        shutil.rmtree(cluster_folder / f"state{node}")
    first = cluster_folder / "node0.toml"
    first.write_text(re.sub(r".*addr.*\n]", "]", first.read_text()))  # as if node 2 had been added later
    command = "exdbsql restore b -c node0.toml"
    assert "copy the list `nodes`" in run(cluster_folder, f"{command} -c node1.toml -c node2.toml", code=2)
    assert not list(cluster_folder.glob("state?"))
    assert "node 2 is not a member of the new cluster" in run(cluster_folder, f"{command} --token monday")


def test_a_hub_is_restored_with_its_sites(tmp_path):
    with exdbsql.connect(tmp_path / "old") as con:
        con.backup(tmp_path / "b")
    run(tmp_path, "exdbsql init chain --sites north")
    printed = run(tmp_path, "exdbsql restore b -c chain/hub/node.toml -c chain/north/node.toml")
    assert re.findall(r"site (\d) until you run ALTER CLUSTER JOIN", printed) == ["1"]
    assert len(list(tmp_path.glob("chain/*/state/node-?"))) == 2


def test_beside_the_release(tmp_path):
    released.run(
        "c = exdbsql.connect(sys.argv[1]); c.execute('CREATE TABLE a (b int)'); c.commit()", tmp_path / "alone"
    )
    assert "is intact" in run(tmp_path, "exdbsql verify alone")
    cluster = released.MixedCluster(tmp_path / "cluster")
    cluster.initialize(loopback.free_ports(6).start, SAMPLE_SCHEMA, is_disk=True)
    cluster.upgraded = {0}
    try:
        cluster.start_all()
        with cluster.connect(1) as old, cluster.connect(0) as new:
            old.execute("INSERT INTO sites VALUES (1, 'a', 'DE')")
            eventually(lambda: len(new.active_nodes()) == 3)
            assert new.backup(tmp_path / "b", all_nodes=True).rows == 1
    finally:
        cluster.stop()
    assert "node-1 is intact" in run(cluster.folder, "exdbsql verify state1")


def test_mistakes_create_nothing(tmp_path):
    (port,) = loopback.free_ports(1)
    for line, code, message in (
        ("backup ./mistyped b", 2, "not the directory of a standalone database"),
        (f"backup 127.0.0.1:{port} b", 2, "no node answers"),
        ("restore b", 2, "either DIR or --config"),
        ("restore b new", 1, "No such file"),
        ("verify .", 1, "contains no database"),
    ):
        assert message in run(tmp_path, f"exdbsql {line}", code)
    assert list(tmp_path.iterdir()) == []


def test_a_dump_loads_into_a_cluster(cluster, tmp_path):
    with cluster.connect(1) as con:
        con.execute("SET synchronous_commit = all")
        con.execute("CREATE DATABASE source")
        con.execute("CREATE DATABASE target")
    source, target = (f"exdb://{cluster.address(node)}/{name}" for node, name in ((1, "source"), (2, "target")))
    script = """
        BEGIN;
        CREATE DISTRIBUTED TABLE parent (id serial PRIMARY KEY, name text);
        CREATE DISTRIBUTED TABLE child (parent integer REFERENCES parent);
        CREATE UNIQUE INDEX ON parent (lower(name));
        CREATE TABLE shared AS SELECT generate_series(1, 3000) AS n;
        COMMIT;
        INSERT INTO parent (name) VALUES ('a');
        INSERT INTO child SELECT id FROM parent
    """
    path = str(tmp_path / "dump.sql")
    for arguments in (["shell", source, "-c", script], ["dump", source, "-f", path], ["shell", target, "-f", path]):
        done = forked.run([EXDBSQL, *arguments])
        assert done.returncode == 0, done.stderr
    query = "SELECT table_digest('parent'), table_digest('child'), table_digest('shared')"
    with exdbsql.connect(source) as original, exdbsql.connect(target) as copy:
        for sql in (query, "SHOW TABLES", "SHOW INDEXES"):
            assert copy.execute(sql).fetchall() == original.execute(sql).fetchall()
