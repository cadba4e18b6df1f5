"""The rows of system tables travel in the parts of a large commit like any others."""

from ..real_nodes import nodes


def test_large_objects_and_update_counts_reach_all_nodes(tmp_path):
    with nodes(tmp_path, (1, 1), is_disk=True) as cluster:
        con, other = cluster.connect(0), cluster.connect(1)
        cluster.databases[0].engine.placement.spill_bytes = 50_000
        con.execute("CREATE TABLE exdb_update_counts AS SELECT generate_series(1, 2000) AS n")
        versions = "SELECT xmin::text FROM exdb_update_counts ORDER BY n"
        before = con.execute(versions).fetchall()
        con.execute("UPDATE exdb_update_counts SET n = n")
        con.execute("SELECT lo_from_bytea(7, repeat('x', 500000)::bytea)")
        other.execute("SET read_consistency = current")
        assert other.execute("SELECT length(lo_get(7))").fetchall() == [(500000,)]
        assert other.execute(versions).fetchall() == con.execute(versions).fetchall() != before
