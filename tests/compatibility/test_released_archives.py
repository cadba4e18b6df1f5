"""Archives that release 0.4.0 has written, or reads."""

from datetime import datetime

import frozen
import pytest
import released

import exdbsql
import loopback
from exdbsql.archive import clock_steps
from exdbsql.backup.stores import ObjectStore
from waiting import eventually

pytestmark = pytest.mark.slow

OPEN = """
con = exdbsql.connect(sys.argv[1] + "/db", archive=sys.argv[1] + "/archive")
con.autocommit = True
con.execute("CREATE TABLE IF NOT EXISTS t (id serial PRIMARY KEY)")
con.execute(insert := "INSERT INTO t DEFAULT VALUES")
"""
STEP = """
engine, clock = con.session.engine, con.session.engine.clock_us
for error_us in (7200 * 10**6, 0, 0):
    engine.clock_us = lambda: clock() + error_us
    con.execute(insert)
print(con.execute("SELECT now()").fetchone()[0])
con.execute(insert)
"""
CLOSED = frozen.Program("archive", "0.4.0", f"{OPEN}con.close()")
STEPPED = frozen.Program("archive-with-clock-step", "0.4.0", f"{OPEN}{STEP}con.close()")


def test_a_clock_step_is_named(tmp_path, monkeypatch):
    """The step shows while the time of its commits lies in the future."""
    now_us = int(datetime.fromisoformat(STEPPED.output.strip()).timestamp() * 10**6)
    monkeypatch.setattr(clock_steps, "wall_clock_us", lambda: now_us)
    archive = STEPPED.unpack(tmp_path) / "archive"
    with pytest.raises(exdbsql.InvalidParameterError, match=r"clock stepped back .* 4 commits .* --before \d+"):
        exdbsql.restore(archive, tmp_path / "copy", to=STEPPED.output)
    assert exdbsql.restore(archive, tmp_path / "copy").rows == 5


def test_a_backup_follows_the_upgrade(tmp_path):
    """The release leaves no record of its chain, which may have a hole."""
    folder = CLOSED.unpack(tmp_path)
    max((folder / "archive").glob("commits/*/*/*/*")).unlink()
    exdbsql.connect(folder / "db", archive=folder / "archive").close()
    assert exdbsql.restore(folder / "archive", tmp_path / "copy").rows == 1


def test_a_series_of_the_release_continues_without_conditional_writes(tmp_path, monkeypatch):
    monkeypatch.setattr(ObjectStore, "has_conditional_writes", lambda store: False)
    folder = CLOSED.unpack(tmp_path)
    with exdbsql.connect(folder / "db", archive=folder / "archive") as con:
        con.execute("INSERT INTO t DEFAULT VALUES")
        con.commit()
    assert len(list((folder / "archive").glob("backups/*/*.after-*"))) == 1
    assert exdbsql.restore(folder / "archive", tmp_path / "copy").rows == 2


def test_the_release_restores_what_a_new_node_beside_it_has_archived(tmp_path):
    cluster, archive = released.MixedCluster(tmp_path / "cluster"), tmp_path / "archive"
    cluster.upgraded = {0}
    cluster.initialize(loopback.free_ports(6).start, "CREATE TABLE t (n int)", is_disk=True)
    with (cluster.folder / "node0.toml").open("a") as file:
        file.write(f"\n[archive]\nurl = '{archive}'\n")
    try:
        cluster.start_all()
        eventually(lambda: any(archive.glob("backups/*/*.backup")))
        (lost := next(archive.glob("backups/*/*.backup"))).write_bytes(b"")
        with cluster.connect(0) as con:
            con.execute("INSERT INTO t VALUES (1)")
            con.commit()
            eventually(lambda: set(archive.glob("backups/*/*.backup")) - {lost})
            con.execute("INSERT INTO t VALUES (2)")
        assert cluster.terminate(0) == 0
    finally:
        cluster.stop()
    code = "print(exdbsql.restore(*sys.argv[1:]).rows)"
    assert released.run(code, archive, tmp_path / "copy", commit=cluster.commit) == "2\n"
