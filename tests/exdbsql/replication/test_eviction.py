"""Eviction between durable nodes with real connections."""

import pytest

from waiting import eventually

from ..real_nodes import nodes


@pytest.mark.slow
def test_a_site_evicts_across_restarts_and_without_a_quorum(tmp_path):
    with nodes(tmp_path, (1, 1, 0), is_disk=True) as made:
        for life in range(3):
            with made.connect(2) as site:
                site.execute("BEGIN")
                site.execute(f"INSERT INTO t VALUES ({life})")  # recovery replays such a commit from both logs
                site.execute(f"INSERT INTO x SELECT '{life}-' || g, g FROM generate_series(1, 10) g")
                site.execute("COMMIT")
                site.execute("SCATTER x TO 0")
                if life == 2:
                    made.crash(1)
                    eventually(lambda: not made.node(2)._runtime.status.ready)
                site.execute("EVICT x WHERE (v > 1) RECEIVED BY 0")
            made.crash(2)
            for node in {1, 2} - made.databases.keys():
                made.start(node)
            made.ready()
        with made.connect(0) as hub, made.connect(2) as site:
            assert hub.gather(["x"], [2]).total == hub.scatter(["x"], [2]).total == 0
            assert [con.execute("SELECT count(*) FROM x").fetchone() for con in (hub, site)] == [(30,), (3,)]
        assert len(made.databases[2].engine.tables["x"].distributed.items()) == 3


@pytest.mark.slow
def test_reinserts_into_a_partition_are_reported_after_crashes_and_an_offline_start(tmp_path):
    with nodes(tmp_path, (1, 0), is_disk=True) as made:
        with made.connect(1) as site:
            site.execute("SET exdbsql.default_strict_conflicts = off")
            site.execute("CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY, v int) PARTITION BY LIST (id)")
            site.execute("CREATE TABLE p1 PARTITION OF p DEFAULT")
            site.execute("INSERT INTO p VALUES (1, 500), (2, 500)")
            site.execute("SCATTER p TO 0")
            site.execute("EVICT p RECEIVED BY 0")
            site.execute("WITH replicated AS (INSERT INTO t VALUES (1)) INSERT INTO p VALUES (1, 7)")
        made.crash(1)
        made.crash(0)
        made.start(1)
        with made.connect(1) as site:
            site.execute("INSERT INTO p VALUES (2, 7)")
        made.start(0)
        made.ready()
        with made.connect(0) as hub:
            hub.gather(["p"], [1])
            (warning,) = hub.take_notices()
            assert "replaced 2 rows of table p1 on node 0" in warning
            assert hub.execute("SELECT rule FROM exdb_conflicts").fetchall() == [("reinsert",)] * 2


@pytest.mark.slow
def test_a_filter_confirms_no_row_that_matches_it_only_as_a_numeric(tmp_path):
    with nodes(tmp_path, (1, 0)) as made:
        hub, send = made.connect(0), "SCATTER x WHERE (v / 10 > 1) TO 1"
        for text in ("INSERT INTO x VALUES ('a', 15)", send, "ALTER TABLE x ALTER v TYPE numeric"):
            hub.execute(text)
        assert hub.evict(["x"], [1], cascade=True).kept == {"x": 1}
        hub.execute(send)
        assert made.connect(1).execute("SELECT v FROM x").fetchall() == [(15,)]
