"""A conflict policy between a hub and a site, in a second database and with a row filter."""

from waiting import eventually

from ..real_nodes import nodes

LOSERS = "SELECT losing_row ->> 'body', losing_node FROM exdb_conflicts ORDER BY key"


def test_the_newest_changes_win_and_the_losers_survive_a_restart(tmp_path):
    with nodes(tmp_path, (1, 0), "", is_disk=True) as made:

        def connect(node_id):
            made.ready(node_id)
            con = made.databases[node_id].connect("other")
            con.autocommit = True
            return con

        def write(con, seconds, sql):
            con.session.engine.clock_us = lambda: 2**50 + seconds * 10**6
            con.execute(sql)

        made.connect(0).execute("CREATE DATABASE other")
        hub = connect(0)
        hub.execute("CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, body text)")
        hub.execute("ALTER TABLE t SET (on_conflict = 'newest')")
        eventually(
            lambda: made.databases[1].engine.dictionary.version == hub.session.engine.dictionary.version,
            "the site has the table",
        )
        site = connect(1)
        write(site, 1, "INSERT INTO t VALUES (1, 1, 'first'), (3, 1, 'first')")
        write(hub, 2, "INSERT INTO t VALUES (1, 1, 'second'), (2, 1, 'second'), (3, 2, 'second')")
        write(site, 3, "INSERT INTO t VALUES (2, 1, 'third')")
        for _ in range(2):
            hub.execute("SCATTER t WHERE (site = 1) TO 1")
            hub.execute("GATHER t FROM 1")
        made.crash(1)
        made.start(1)
        site = connect(1)
        assert site.execute("SELECT body FROM t ORDER BY id").fetchall() == [("second",), ("third",)]
        assert hub.execute("SELECT body FROM t ORDER BY id").fetchall() == [("second",), ("third",), ("second",)]
        assert site.execute(LOSERS).fetchall() == [("first", 1), ("second", 0)]
        assert hub.execute(LOSERS).fetchall() == [("first", 1)]
        assert made.connect(0).execute(LOSERS).fetchall() == []
