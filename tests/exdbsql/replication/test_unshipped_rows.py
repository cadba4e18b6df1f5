"""A hub drops a DISTRIBUTED table of which a durable site has unshipped rows."""

import json

import pytest

from exdbsql.metrics import prometheus
from exdbsql.monitoring.status import database_status
from exdbsql.replication.detached import unshipped_rows
from waiting import eventually

from .. import real_nodes
from .random_migrations import run


@pytest.fixture(params=["at once", "in a thread"])
def pair(tmp_path, request, monkeypatch):
    if request.param == "in a thread":
        monkeypatch.setattr(unshipped_rows, "FEW_BYTES", 0)
    with real_nodes.nodes(tmp_path, (1, 0), is_disk=True) as nodes:
        yield nodes


def files(nodes, node_id):
    (status,) = nodes.connect(node_id).execute("SELECT exdb_status()::text").fetchone()
    return [nodes.folder / str(node_id) / name for name in json.loads(status)["discarded_files"]]


def wait_for_site(nodes):
    hub, site = (nodes.databases[one].engine for one in (0, 1))
    eventually(lambda: site.dictionary.version == hub.dictionary.version, "the site applies the DDL")
    with site.commit_lock:
        site.await_saved_drops(site.unsaved_drops)


def restart_site(nodes):
    nodes.crash(1)
    nodes.start(1)
    nodes.ready()
    wait_for_site(nodes)


def test_only_unshipped_rows_are_saved_and_only_once(pair):
    hub, site = pair.connect(0), pair.connect(1)
    run(hub, "INSERT INTO x VALUES ('of the hub', 0); SCATTER x TO 1; SHOW UNSHIPPED")
    run(site, "INSERT INTO x VALUES ('shipped', 1); SCATTER x TO 0; INSERT INTO x VALUES ('late', 2); SHOW UNSHIPPED")
    eventually(lambda: all(any(map(len, pair.node(one).exchange.announced().values())) for one in (0, 1)), "vectors")
    run(hub, "DROP TABLE x; CREATE DISTRIBUTED TABLE x (id text PRIMARY KEY, v integer)")
    wait_for_site(pair)
    restart_site(pair)
    (saved,) = files(pair, 1)
    hub.execute(saved.read_text())
    assert hub.execute("TABLE x").fetchall() == [("late", 2)] and not files(pair, 0)
    assert b"exdbsql_discarded_files 1" in prometheus.exposition(database_status(pair.databases[1]))
    saved.unlink()
    restart_site(pair)
    assert not files(pair, 1)


def test_an_absent_site_saves_the_rows_of_a_dropped_database(pair):
    def create():
        pair.connect(0).execute("CREATE DATABASE shop")
        con = pair.databases[0].connect(database="shop")
        run(con, "CREATE TYPE mood AS ENUM ('ok'); CREATE DISTRIBUTED TABLE r (id int, m mood[]); COMMIT")
        return con

    create().close()
    wait_for_site(pair)
    run(pair.databases[1].connect(database="shop"), "INSERT INTO r VALUES (1, '{ok}'); COMMIT")
    pair.crash(1)
    pair.connect(0).execute("DROP DATABASE shop")
    pair.start(1)
    wait_for_site(pair)
    (saved,) = files(pair, 1)
    con = create()
    con.execute(saved.read_text())
    assert con.execute("SELECT r::text FROM r").fetchall() == [("(1,{ok})",)]


def test_a_site_that_cannot_save_stops_and_saves_after_its_restart(pair):
    pair.connect(1).execute("INSERT INTO x VALUES ('late', 2)")
    obstacle = pair.folder / "1" / "handled-drops-1.tmp"
    obstacle.mkdir()
    pair.connect(0).execute("DROP TABLE x")
    eventually(lambda: 1 in pair.errors, "the site stops")
    obstacle.rmdir()
    restart_site(pair)
    (saved,) = files(pair, 1)
    assert "'late'" in saved.read_text()


def test_a_row_outside_an_index_survives_restarts(pair):
    pair.connect(1).execute("INSERT INTO x VALUES ('n/a', 1)")
    pair.connect(0).execute("CREATE INDEX ON x (v, (id::int))")
    for _ in range(2):
        wait_for_site(pair)
        run(pair.connect(1), "UPDATE x SET v = v + 1; SCATTER x TO 0")
        pair.crash(0)
        pair.start(0)
        restart_site(pair)
        for node_id in (0, 1):
            assert pair.connect(node_id).execute("SELECT id FROM x WHERE v IN (2, 3)").fetchall() == [("n/a",)]
    pair.connect(1).execute("EVICT x RECEIVED BY 0")
    assert pair.connect(1).execute("TABLE x").fetchall() == []
