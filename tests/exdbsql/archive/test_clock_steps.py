"""Restores, listings, backups and the retention after steps of the clock."""

from datetime import UTC, datetime, timedelta

import pytest

import exdbsql
from exdbsql.archive import retention
from exdbsql.archive.layout import Base, Point, Series, list_series
from exdbsql.backup.stores import open_store
from exdbsql.engine.history.recorder import History
from waiting import eventually

from ..real_nodes import nodes
from .conftest import Clock
from .test_cluster_archive import ALL, archiving, everywhere
from .test_holes import cut

HOUR, DAY = 3600, 86400
CREATE = "CREATE TABLE t (id int PRIMARY KEY)"


def inserts(*keys):
    return [f"INSERT INTO t VALUES ({key})" for key in keys]


def record_as_level_4(monkeypatch):
    """Release 0.4.0 gave a commit no weights, and never an earlier time than that of the preceding one."""

    def without_weights(history, mark, head, size):
        head[2] = mark.time_us
        return mark

    monkeypatch.setattr(History, "_weighed", without_weights)


def await_backup(archive, con, clock):
    eventually(lambda: abs((archive.status(con).last_backup or 0) - clock() / 1e6) < 600)


@pytest.mark.sampled
@pytest.mark.parametrize("ahead", [1, 40])
@pytest.mark.parametrize("has_level_5", [False, True])
def test_a_clock_that_was_ahead(archive, clock, monkeypatch, has_level_5, ahead):
    if not has_level_5:
        record_as_level_4(monkeypatch)
    with archive.connect() as con:
        archive.write(con, CREATE)
        earlier = clock.now()
        archive.write(con, *inserts(1))
        with clock.stepped(2 * HOUR):
            archive.write(con, *inserts(2), *["UPDATE t SET id = id"] * (ahead - 1))
        archive.write(con, *inserts(3))
        later = clock.now()
        archive.write(con, *inserts(4))
        clock.offset_s += 3 * HOUR
        archive.write(con, *inserts(5))
        caught_up = clock.now()
        archive.write(con, *inserts(6))
    assert (archive.restored(to=earlier), archive.restored(to=caught_up)) == ([], [1, 2, 3, 4, 5])
    assert archive.choices(to=later) == ([[1], [1, 2, 3]] if has_level_5 else [[1], [1, 2], [1, 2, 3, 4]])
    assert len(archive.history("--since", earlier, "--until", later)) == 1 + has_level_5
    listed = archive.run("history", "--until", later)
    assert (listed.exit_code, "stepped back" in listed.stderr) == (0, True)
    assert exdbsql.verify(archive.path).warnings == []


@pytest.mark.sampled
@pytest.mark.parametrize("has_level_5", [False, True])
def test_a_clock_that_was_behind(archive, clock, monkeypatch, has_level_5):
    if not has_level_5:
        record_as_level_4(monkeypatch)
    with archive.connect() as con:
        archive.write(con, CREATE, *inserts(1))
        moment = clock.now()
        with clock.stepped(-2 * HOUR):
            archive.write(con, *inserts(2))
        clock.offset_s += 5
        archive.write(con, *inserts(3))
    assert archive.choices(to=moment) == [[1], [1, 2]]


@pytest.mark.parametrize("is_still_behind", [False, True])
def test_a_backup_that_hides_a_step_gives_no_later_rows(archive, clock, is_still_behind):
    clock.offset_s = -DAY
    with archive.connect() as con:
        archive.write(con, CREATE, *inserts(1))
        moment = clock.now()
        clock.offset_s += 60
        with clock.stepped(-2 * HOUR):
            archive.write(con, *inserts(2))
    archive.path.rename(archive.folder / "lost")
    archive.path.mkdir()
    with clock.stepped(-2 * HOUR * is_still_behind):
        con = archive.connect()
        eventually(lambda: archive.status(con).gap_end)
    with con:
        clock.offset_s += 60
        archive.write(con, *inserts(3))
        later = clock.now()
        archive.write(con, *inserts(4))
    with pytest.raises(exdbsql.OperationalError, match="may contain later commits"):
        archive.restored(to=moment)
    assert archive.restored(to=later) == [1, 2, 3]


def test_a_backup_after_a_pause_restores_the_pause(archive, clock):
    clock.offset_s = -3 * DAY
    with archive.connect() as con:
        archive.write(con, CREATE, *inserts(1))
        clock.offset_s += 2 * DAY
        await_backup(archive, con, clock)
    cut(archive.objects("backups")[0])
    assert archive.restored(to=clock.now() - timedelta(days=1)) == [1]


def test_a_clock_that_is_still_ahead(archive, clock):
    with archive.connect() as con:
        archive.write(con, CREATE)
        clock.offset_s = 2 * HOUR
        archive.write(con, *inserts(1))
    assert archive.choices(to=datetime.now(UTC)) == [[], [1]]


def test_a_step_after_the_last_commit(archive, clock):
    with archive.connect() as con:
        archive.write(con, CREATE)
        with clock.stepped(2 * HOUR):
            archive.write(con, *inserts(1))
    assert archive.choices(to=clock.now()) == [[], [1]]


@pytest.mark.slow
def test_backups_and_retention_continue_after_a_clock_was_a_month_ahead(archive, clock):
    def live(days, key):
        clock.offset_s += days * DAY
        with archive.connect() as con:
            await_backup(archive, con, clock)
            archive.write(con, "CREATE TABLE IF NOT EXISTS t (id int PRIMARY KEY)", *inserts(key))
        return len(archive.objects("backups"))

    assert [live(days, key) for key, days in enumerate([0, 1, 1, 1, 30, -30])] == [1, 2, 3, 4, 5, 6]
    assert [live(1, key) for key in range(6, 15)][-1] == 8
    assert archive.restored(to=clock.now() - timedelta(hours=36)) == list(range(13))
    assert exdbsql.verify(archive.path).warnings == []


@pytest.mark.parametrize(
    ("days", "oldest"),
    [
        ([0, 1, 2, 3, 4, 5], 2),
        ([0, 1, 2, 3, 33], 0),
        ([0, 1, 2, 3, 4.5], 0),
        ([0, 1, 2, 32, 2.1, 32.1, 2.2, 32.2, 2.3], 0),
        ([0, 1, 2, -30, 2.1], 0),
        ([0, 1, 2, 3, -30], 0),
        ([0, 30, 1, 2, 3, 4], 1),
        ([0, 10, 20, 30, 40, 50], 10),
    ],
)
def test_a_retention_of_three_days(tmp_path, days, oldest):
    store, day_us = open_store(tmp_path), DAY * 10**6
    series, times = Series(store, "s" + "0" * 16, 0, "0" * 8), [int((day + 100) * day_us) for day in days]
    for n, taken_us in enumerate(times):
        store.put(series.backup_name(Base(Point(max(times[: n + 1]), 0, n), taken_us)), [])
        for name in retention.expired(series, retention.horizon(series, taken_us, 3 * day_us, day_us), taken_us):
            store.delete(name)
    assert [base.taken_us for base in list_series(store)[0].bases] == times[days.index(oldest) :]


@pytest.mark.slow
@pytest.mark.parametrize(("stepping", "hours"), [([0], 2), ([0, 1], 2), ([0], -2)])
def test_the_clocks_of_a_cluster(archive, tmp_path, clock, stepping, hours):
    with nodes(tmp_path / "old") as old:
        cons, wrong = [archiving(archive, old, node) for node in range(2)], Clock()
        for node in stepping:
            old.databases[node].engine.clock_us = wrong
        everywhere(archive, old, cons, *inserts(1))
        within = datetime.now(UTC)
        with wrong.stepped(hours * HOUR):
            everywhere(archive, old, cons, *inserts(2))
        clock.offset_s = wrong.offset_s = 5
        everywhere(archive, old, cons, *inserts(3), "INSERT INTO l VALUES (3)")
        moment = clock.now()
        everywhere(archive, old, cons, *inserts(4), "INSERT INTO l VALUES (4)")
    assert archive.choices(ALL, to=moment, allow_partial=True)[-1] == [([1, 2, 3], [3])]
    assert archive.choices(ALL, to=within, allow_partial=True)[0] == [([1], [])]
    if stepping == [0]:
        assert archive.restored(ALL, to=moment, node=1) == [([1, 2, 3], [])]


@pytest.mark.slow
@pytest.mark.parametrize("has_level_5", [False, True])
def test_catching_up_after_a_local_commit_is_no_step(archive, tmp_path, clock, monkeypatch, has_level_5):
    if not has_level_5:
        record_as_level_4(monkeypatch)
    clock.offset_s = -30
    with nodes(tmp_path / "old", (1, 0), is_disk=True) as old:
        everywhere(archive, old, [archiving(archive, old, node) for node in range(2)], *inserts(1))
        old.crash(1)
        con = old.connect(0)
        for _ in range(70):
            con.execute("UPDATE t SET id = id")
        old.crash(0)
        apart, clock.offset_s = clock.now(), -20
        old.start(1)
        old.connect(1).execute("INSERT INTO l VALUES (1)")
        old.start(0)
        old.ready()
        cons = [archiving(archive, old, node) for node in (1, 0)]
        joined, clock.offset_s = clock.now(), -10
        everywhere(archive, old, cons, *inserts(2), "INSERT INTO l VALUES (2)")
    assert archive.restored(ALL, to=joined, node=1) == [([1], [1])]
    choices = archive.choices(ALL, to=apart, node=1, allow_partial=not has_level_5)
    assert (choices[0], len(choices) == 1) == ([([1], [])], has_level_5)
