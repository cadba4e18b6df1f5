"""Backups and dumps that lack other nodes' rows are taken, and replace complete ones, only when asked."""

import pytest

import exdbsql
from exdbsql.shell.execution.dump import write_dump

from ..real_nodes import nodes


def test_a_detached_node_needs_both_options(tmp_path):
    path = tmp_path / "b"
    with nodes(tmp_path) as cluster:
        con = cluster.connect(1)
        con.detach()
        for options, advice in (
            ({}, "detached.*--allow-stale --one-node"),
            ({"all_nodes": False}, "detached.*--allow-stale,"),
            ({"allow_stale": True}, "detached.*--one-node"),
        ):
            with pytest.raises(exdbsql.ClusterError, match=f"(?s){advice}"):
                con.backup(path, **options)
        assert not path.exists()
        info = con.backup(path, all_nodes=False, allow_stale=True)
        assert (info.nodes, info.missing_nodes, info.is_current) == ((1,), (0,), False)
        script = []
        for options, advice in (
            ({}, "--allow-stale --one-node"),
            ({"one_node": True}, "--allow-stale"),
            ({"allow_stale": True}, "--one-node"),
        ):
            with pytest.raises(exdbsql.Error, match=advice):
                write_dump(con, script.append, lambda *_: None, **options)
        assert script == []
        assert write_dump(con, script.append, lambda *_: None, one_node=True, allow_stale=True) and script


def test_a_detached_node_without_node_local_tables_is_only_stale(tmp_path):
    with nodes(tmp_path, schema="CREATE TABLE r (k int)") as cluster:
        con = cluster.connect(1)
        con.detach()
        with pytest.raises(exdbsql.NoQuorumError, match="--allow-stale,"):
            con.backup(tmp_path / "b")
        assert con.backup(tmp_path / "b", allow_stale=True).missing_nodes == ()


def test_the_rows_of_a_node_are_replaced_only_when_asked(tmp_path):
    with nodes(tmp_path) as cluster:
        first, second = cluster.connect(0), cluster.connect(1)
        first.backup(path := tmp_path / "b")
        good = path.read_bytes()
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)rows of node 1, which the new.*--replace"):
            first.backup(path, all_nodes=False)
        assert path.read_bytes() == good
        first.backup(path, all_nodes=False, replace=True)
        assert first.backup(path, all_nodes=False).nodes == (0,)
        with pytest.raises(exdbsql.OperationalError, match="rows of node 0"):
            second.backup(path, all_nodes=False)
        assert second.backup(path).nodes == (0, 1)
