"""Transactions that define tables and write rows that only their node has: it ends, and starts again."""

from functools import partial
from pathlib import Path

import pytest

import exdbsql as exdb
from exdbsql.cluster.replica.replica import ReplicaConfig

from ..real_nodes import nodes
from ..replication.test_durable_nodes import wait_synchronised

ROWS = {
    "new": (
        ["CREATE LOCAL TABLE own (id integer PRIMARY KEY, note text UNIQUE)", "INSERT INTO own VALUES (1, 'own')"],
        "own",
    ),
    "altered": (["ALTER TABLE l ADD COLUMN more integer DEFAULT 5", "INSERT INTO l VALUES (1, 6)"], "l"),
    "distributed": (
        [
            "ALTER TABLE x ADD COLUMN more text DEFAULT 'm'",
            "ALTER TABLE x DROP COLUMN v",
            "INSERT INTO x VALUES ('c', 'n')",
        ],
        "x",
    ),
    "fitting": (
        ["UPDATE t SET name = 'two' WHERE id = 2", "ALTER TABLE t ADD UNIQUE (name)", "INSERT INTO l VALUES (1)"],
        "l",
    ),
}
"""By name: the statements of a transaction, and the table to look at."""

AFTER = {
    "new": [(1, "own")],
    "altered": [(1, 6), (100, 5)],
    "distributed": [("a", "m"), ("c", "n")],
    "fitting": [(1,), (100,)],
}


@pytest.mark.parametrize("name", ROWS)
@pytest.mark.parametrize("ends", ["afterwards", "within", "within, and is away for long"])
@pytest.mark.slow
def test_definitions_and_own_rows_of_one_transaction(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, ends: str
) -> None:
    """The node may end behind the commit; or the cluster has that, and the node has not applied it."""
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    statements, table = ROWS[name]

    def refuse(*_: object) -> None:
        raise exdb.OperationalError("the node ends here")

    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO t VALUES (1, 'one'), (2, 'one')")
            con.execute("INSERT INTO l VALUES (100)")
            con.execute("INSERT INTO x VALUES ('a', 1)")
            con.autocommit = False
            for statement in statements:
                con.execute(statement)
            if ends == "afterwards":
                con.commit()
            else:
                monkeypatch.setattr(made.databases[0].replication.log, "apply", refuse)
                with pytest.raises(exdb.Error):
                    con.commit()
        made.crash(0)
        if ends.endswith("long"):
            with made.connect(1) as con:
                con.execute("SET read_consistency = linearizable")
                for number in range(100):
                    con.execute("INSERT INTO t SELECT max(id) + 1, ? FROM t", (f"meanwhile {number}",))
        for _ in range(2):
            made.start(0)
            wait_synchronised(made, 0)
            with made.connect(0) as con:
                assert con.execute(f"SELECT * FROM {table} ORDER BY 1").fetchall() == AFTER[name]
            made.crash(0)


def test_rows_of_a_temporary_table_in_a_commit(tmp_path: Path) -> None:
    """The disk knows nothing of that table, and the next start gets along without."""
    with nodes(tmp_path, is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("CREATE TEMPORARY TABLE mine (id integer PRIMARY KEY)")
            con.autocommit = False
            for table in ("mine", "l", "t (id)"):
                con.execute(f"INSERT INTO {table} VALUES (1)")
            con.commit()
            assert con.execute("SELECT * FROM mine").fetchall() == [(1,)]
        made.crash(0)
        made.start(0)
        wait_synchronised(made, 0)
        with made.connect(0) as con:
            assert con.execute("SELECT l.id, t.id FROM l, t").fetchall() == [(1, 1)]
