"""A node never repeats the hidden ID of a DISTRIBUTED row, even if its clock shows the same time at each start."""

from types import SimpleNamespace

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.durability.image import OWN, image, load
from exdbsql.engine.mvcc import row_ids

from ..real_nodes import nodes


@pytest.fixture
def made(tmp_path, monkeypatch):
    monkeypatch.setattr(row_ids, "time", SimpleNamespace(time=lambda: 0))
    with nodes(tmp_path, (1, 0), "CREATE DISTRIBUTED TABLE t (v int)", is_disk=True) as made:
        yield made


def test_a_restart_replaces_no_shipped_row(made):
    for value in range(3):
        made.connect(1).execute("INSERT INTO t VALUES (?)", (value,))
        made.connect(0).execute("GATHER t FROM 1")
        made.crash(1)
        made.start(1)
        made.ready()
    assert made.connect(0).execute("SELECT v FROM t ORDER BY v").fetchall() == [(0,), (1,), (2,)]


def test_an_image_remembers_ids_without_rows(made):
    made.connect(1).execute("CREATE DISTRIBUTED TABLE other (v int)")
    engine = made.databases[1].engine
    used = [next(engine.row_ids.unused) for _ in range(10)]
    with engine.commit_lock:
        chunks = list(image(engine, OWN))
    for node_id in (0, 1):
        restarted = Database(engine.dictionary)
        restarted.enter_cluster(node_id, 1)
        load(restarted, chunks)
        assert (next(restarted.row_ids.unused) > used[-1]) == (node_id == 1)
