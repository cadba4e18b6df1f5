"""A node notices what its store has lost, and protects later commits."""

import shutil
from collections import Counter

import pytest

from exdbsql.archive import archiver
from exdbsql.backup import stores
from exdbsql.metrics.prometheus import exposition
from exdbsql.monitoring.status import database_status
from waiting import eventually

from ..real_nodes import nodes
from .test_cluster_archive import ALL, archiving, everywhere
from .test_standalone_archive import CREATE, INSERT, PUT, down


def cut(path):
    path.write_bytes(path.read_bytes()[:-3])


HARMS = {
    "emptied": lambda archive: archive.path.rename(archive.folder / "lost"),
    "no first": lambda archive: archive.objects()[0].unlink(),
    "no last": lambda archive: archive.objects()[-1].unlink(),
    "no backup": lambda archive: archive.objects("backups")[0].unlink(),
    "cut first": lambda archive: cut(archive.objects()[0]),
    "cut last": lambda archive: cut(archive.objects()[-1]),
    "cut backup": lambda archive: cut(archive.objects("backups")[0]),
}


@pytest.mark.sampled
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("harm", HARMS)
def test_a_hole_is_reported_and_followed_by_a_backup(archive, monkeypatch, caplog, harm, restarts):
    monkeypatch.setattr(archiver, "REVIEW_S", 600 if restarts else 0.01)
    monkeypatch.setattr(archiver, "ABSENCE_S", 0)
    con = archive.connect()
    archive.write(con, CREATE, INSERT, INSERT)
    if restarts:
        con.close()
    HARMS[harm](archive)
    with archive.connect() if restarts else con as con:
        eventually(lambda: archive.status(con).gap_end and not archive.status(con).is_failing)
        assert con.execute("SELECT failed_count > 0 FROM pg_stat_archiver").fetchone() == (True,)
        assert b"archive_gaps_total 1" in exposition(database_status(con._session._database))
        assert "has a hole" in caplog.text
        archive.write(con, INSERT)
        assert len(archive.restored()) == 3


def test_closing_finds_a_hole(archive):
    with archive.connect() as con:
        archive.write(con, CREATE, INSERT, INSERT)
        archive.objects()[0].unlink()
    assert archive.restored() == [1, 2]


@pytest.mark.sampled
@pytest.mark.parametrize("absence", ["short", "read-only", "long"])
def test_an_absent_mount(archive, monkeypatch, absence):
    monkeypatch.setattr(archiver, "ABSENCE_S", 600 if absence == "short" else 0)
    (remote := archive.folder / "remote").mkdir()
    (local := archive.folder / "local").mkdir()
    mount(archive, remote)
    with archive.connect() as con:
        archive.write(con, CREATE, INSERT)
        monkeypatch.setattr(stores.ObjectStore, "put", down if absence == "read-only" else PUT)
        mount(archive, local)
        con.execute("INSERT INTO t VALUES (2)")
        eventually(lambda: archive.status(con).gap_end if absence == "long" else archive.status(con).failures > 2)
        mount(archive, remote)
        eventually(lambda: absence == "long" or "hole" not in (archive.status(con).last_error or ""))
        monkeypatch.setattr(stores.ObjectStore, "put", PUT)
        con.execute("INSERT INTO t VALUES (3)")
    assert archive.restored() == [1, 2, 3]
    assert ("has a gap" in archive.run("verify").stderr) == any(local.iterdir()) == (absence == "long")


def mount(archive, folder):
    (link := archive.folder / "link").symlink_to(folder)
    link.replace(archive.path)


@pytest.mark.sampled
@pytest.mark.parametrize("later", [0, 1])
def test_a_copy_of_the_archive_needs_a_backup_only_if_it_is_stale(archive, later):
    with archive.connect() as con:
        archive.write(con, CREATE)
        copy = shutil.copytree(archive.path, archive.folder / "moved")
        archive.write(con, *[INSERT] * later)
    archive.path = copy
    with archive.connect() as con:
        archive.write(con, INSERT)
        assert archive.status(con).failures == later
    assert len(archive.restored()) == len(archive.objects("backups")) == later + 1


def test_an_old_directory_that_finds_the_same_hole_leaves_the_timeline(archive):
    with archive.connect() as con:
        archive.write(con, CREATE, INSERT)
    shutil.copytree(archive.folder / "db", archive.folder / "old")
    with archive.connect() as con:
        archive.write(con, INSERT)
        timeline = archive.status(con).timeline
        archive.path.rename(archive.folder / "lost")
    with archive.connect("old") as con:
        archive.write(con, INSERT, INSERT, INSERT)
    assert len(archive.restored(timeline=timeline)) == 2


def test_an_upload_costs_one_more_request(archive, monkeypatch):
    monkeypatch.setattr(archiver, "REVIEW_S", 600)
    archive.connect().close()
    with archive.connect() as con:
        archive.write(con, "CREATE TABLE t (id int PRIMARY KEY)")
        calls = Counter()
        for name in ("size", "_children", "stream", "put"):
            method = getattr(stores._Folder, name)
            monkeypatch.setattr(stores._Folder, name, lambda *a, n=name, m=method, **k: calls.update([n]) or m(*a, **k))
        archive.write(con, *(f"INSERT INTO t VALUES ({n})" for n in range(5)))
        assert calls == {"size": 5, "put": 5}


@pytest.mark.parametrize(("name", "backups"), [("archive-position", 1), ("archive-chain", 2)])
def test_an_outdated_state_file_is_no_hole(archive, name, backups):
    """A crash can leave the first behind, and a period under release 0.4.0 the second."""
    archive.connect().close()
    former = (path := archive.folder / "db/history" / name).read_bytes()
    with archive.connect() as con:
        archive.write(con, CREATE)
    path.write_bytes(former)
    with archive.connect() as con:
        archive.write(con, INSERT)
        assert not archive.status(con).failures
    assert (archive.restored(), len(archive.objects("backups"))) == ([1], backups)


def test_each_key_alone_restores_its_period(archive):
    moments = []
    for n in range(3):
        key = pytest.importorskip("pyrage").x25519.Identity.generate()
        (identity := archive.folder / f"key{n}").write_text(str(key))
        recipients = [str(key.to_public())] * (n < 2)
        archive.connect(recipients=recipients).close()
        with archive.connect(recipients=recipients) as con:
            archive.write(con, INSERT if n else CREATE)
            moments.append({"to": con.execute("SELECT clock_timestamp()").fetchone()[0], "identity": identity})
            archive.write(con, f"CREATE TABLE t{n} ()")
        assert len(archive.restored(identity=identity)) == n == len(archive.objects("backups")) - 1
    assert [len(archive.restored(**moment)) for moment in moments] == [0, 1, 2]
    since = moments[2]["to"].isoformat()
    assert len(archive.history("--since", since)) == 1


def test_the_history_after_a_gap_needs_no_former_key(archive):
    with archive.connect(recipients=[str(pytest.importorskip("pyrage").x25519.Identity.generate().to_public())]) as con:
        archive.write(con, CREATE, INSERT, INSERT)
    archive.objects()[0].unlink()
    with archive.connect() as con:
        eventually(lambda: archive.status(con).gap_end)
        (since,) = con.execute("SELECT clock_timestamp()").fetchone()
        archive.write(con, INSERT)
    assert len(archive.history("--since", since.isoformat())) == 1


@pytest.mark.slow
def test_each_node_of_a_cluster_checks_its_chain(archive, tmp_path):
    with nodes(tmp_path / "old") as old:
        cons = [archiving(archive, old, node) for node in range(2)]
        everywhere(archive, old, cons, "INSERT INTO l VALUES (1)", "INSERT INTO t VALUES (1)")
        for node in range(2):
            cut(archive.objects(node=node)[-1])
        everywhere(archive, old, cons, "INSERT INTO t VALUES (2)", "INSERT INTO l VALUES (2)")
        assert [archive.status(con).gaps for con in cons] == [1, 1]
    assert archive.restored(ALL) == [([1, 2], [1, 2])]
