"""Random losses of the store, restarts and steps of the clock."""

import random
import shutil
from contextlib import suppress

import pytest
from long_runs import soak_after

import exdbsql
from exdbsql.archive import archiver

from .test_holes import cut, mount

COUNT = "SELECT count(*) FROM t"


def harm(archive, rng, number):
    """Replace the store with a damaged copy, an empty folder or an earlier state."""
    copy = archive.folder / f"store{number}"
    with suppress(shutil.Error):  # The node may be renaming a file.
        shutil.copytree(archive.path, copy)
    objects = sorted(path for path in copy.rglob("*") if path.is_file())
    match rng.choice(["delete", "cut", "empty", "earlier"]):
        case "delete" if objects:
            objects[int(rng.random() * len(objects))].unlink()
        case "cut" if objects:
            cut(objects[int(rng.random() * len(objects))])
        case "earlier":
            copy = rng.choice(sorted(archive.folder.glob("store*")))
        case _:
            shutil.rmtree(copy)
            copy.mkdir()
    mount(archive, copy)


@pytest.mark.slow
@pytest.mark.parametrize("seed", soak_after(4, range(100)))
def test_the_end_is_restored_and_no_time_gives_wrong_rows(archive, clock, monkeypatch, seed):
    monkeypatch.setattr(archiver, "ABSENCE_S", 0)
    rng, moments, error_s, has_losses = random.Random(seed), {}, 0, seed % 2
    (first := archive.folder / "store").mkdir()
    mount(archive, first)
    clock.offset_s = -100 * 86400
    con = archive.connect()
    archive.write(con, "CREATE TABLE t (id int PRIMARY KEY)")
    for rows in range(1, 25):
        clock.offset_s += rng.choice([5, 600, 9000])
        if rng.random() < (0.5 if error_s else 0.1) or rows == 24:
            wanted_s = 0 if error_s or rows == 24 else rng.choice([-30, -1, 1, 30]) * 86400 * 3
            clock.offset_s, error_s = clock.offset_s + wanted_s - error_s, wanted_s
        if restarts := rng.random() < 0.15:
            con.close()
            assert archive.restored(COUNT) == [rows - 1]
        if has_losses and rng.random() < 0.2:
            harm(archive, rng, rows)
        con = archive.connect() if restarts else con
        archive.write(con, f"INSERT INTO t VALUES ({rows})")
        if not error_s and rows < 24:
            moments[rows] = clock.now()
    assert has_losses or not archive.status(con).failures
    con.close()
    assert archive.restored(COUNT) == [24]
    for rows in rng.sample(sorted(moments), 5):
        if has_losses:
            with suppress(exdbsql.OperationalError, exdbsql.InvalidParameterError):  # The moment may be lost.
                assert archive.restored(COUNT, to=moments[rows]) == [rows]
        else:
            assert [rows] in archive.choices(COUNT, to=moments[rows])
