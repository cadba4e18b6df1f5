"""A session must not reach a later database with the name of its own."""

import pytest

import exdbsql
from waiting import eventually


@pytest.mark.parametrize("removal", ["DROP DATABASE shop", "ALTER DATABASE shop RENAME TO store"])
def test_sessions_on_other_nodes_end(nodes, removal):
    admin, bystander = nodes[0].connect(), nodes[1].connect()
    admin.autocommit = True
    admin.execute("CREATE DATABASE shop")
    eventually(lambda: "shop" in nodes[1].dictionary.databases)
    idle, in_transaction = nodes[1].connect("shop"), nodes[1].connect("shop")
    in_transaction.execute("CREATE TABLE t (a integer)")
    admin.execute(removal)
    admin.execute("CREATE DATABASE shop")
    eventually(lambda: not nodes[1].sessions_in("shop"))
    for call in (lambda: idle.execute("SELECT 1"), in_transaction.commit):
        with pytest.raises(exdbsql.InterfaceError, match="closed"):
            call()
    assert not nodes[1].engine.snapshots.holders
    assert bystander.execute("SELECT 1").fetchall() == [(1,)]
