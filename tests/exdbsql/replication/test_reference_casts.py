"""A foreign key from char(n) to text on durable nodes, with tables on disk."""

import pytest

import exdbsql

from ..real_nodes import nodes


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["REPLICATED", "DISTRIBUTED"])
def test_the_key_holds_after_crashes_and_an_offline_start(tmp_path, kind):
    with nodes(tmp_path, (1, 0), is_disk=True) as made:
        with made.connect(1) as site:
            site.execute(f"CREATE {kind} TABLE p (id text PRIMARY KEY) WITH (storage = disk)")
            site.execute(f"CREATE {kind} TABLE c (id char(8) PRIMARY KEY REFERENCES p) WITH (storage = disk)")
            site.execute("INSERT INTO p SELECT generate_series(0, 50)")
            site.execute("INSERT INTO c SELECT generate_series(1, 50)")
            if kind == "DISTRIBUTED":
                site.execute("SCATTER p, c TO 0")
                site.execute("EVICT p RECEIVED BY 0")
                assert site.execute("SELECT count(*) FROM p").fetchone() == (50,)
        made.crash(1)
        made.crash(0)
        made.start(1)
        if kind == "DISTRIBUTED":
            assert_referenced(made, 1)
        made.start(0)
        made.ready()
        for node in (0, 1):
            assert_referenced(made, node)


def assert_referenced(made, node):
    with made.connect(node) as connection, pytest.raises(exdbsql.IntegrityError, match="still referenced"):
        connection.execute("DELETE FROM p WHERE id = '3'")
