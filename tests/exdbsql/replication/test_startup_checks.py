"""Opening a node with an id that is in use, a permissive quorum callback, or an older copy of its data."""

import shutil
from functools import partial

import pytest

import exdbsql
from exdbsql.cluster.host import runtime

from ..real_nodes import SCHEMA, free_addresses, nodes


def open_checked(made, node_id, addresses, folder):
    params = made.params(node_id, nodes=[exdbsql.ClusterNodeParams(addr, 1) for addr in addresses])
    dictionary = exdbsql.load_dictionary(SCHEMA)
    return exdbsql.open_database("checked", dictionary, params, is_disk=True, state_dir=folder, check_node_id=True)


@pytest.mark.parametrize("secret", [None, "s" * 32])
def test_check_node_id_refuses_only_the_id_of_a_running_node(tmp_path, secret):
    with nodes(tmp_path, is_disk=True, secret=secret) as made:
        elsewhere = [made.addresses[0], *free_addresses(1)]
        for addresses in (made.addresses, elsewhere):
            with pytest.raises(exdbsql.DuplicateNodeIdError, match=made.addresses[1]):
                open_checked(made, 1, addresses, tmp_path / "new")
        assert not (tmp_path / "new").exists()
        open_checked(made, 2, [*made.addresses, elsewhere[1]], tmp_path / "new").close()
        made.crash(1)
        made.databases[1] = open_checked(made, 1, made.addresses, tmp_path / "1")
        made.listen(1)
        made.ready()


@pytest.mark.parametrize("is_disk", [False, True])
def test_a_node_joins_if_the_callback_accepts_every_set(tmp_path, is_disk):
    with nodes(tmp_path, (1, 1, 1), start=False, is_disk=is_disk, quorumCallback=lambda ids: True) as made:
        made.start(0)
        made.ready()
        made.connect(0).execute("INSERT INTO t VALUES (1, 'one')")
        made.start(1)
        made.ready()
        assert made.connect(1).execute("SELECT id FROM t").fetchall() == [(1,)]


def test_an_older_copy_recovers_from_a_snapshot_and_keeps_its_local_rows(tmp_path, monkeypatch):
    monkeypatch.setattr(runtime, "ReplicaConfig", partial(runtime.ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as made:
        made.connect(1).execute("INSERT INTO l VALUES (7)")
        made.crash(1)
        data = tmp_path / "1" / "node-1"
        shutil.copytree(data, tmp_path / "copy")
        made.start(1)
        made.ready()
        made.crash(1)
        with made.connect(0) as con:
            for key in range(60):
                con.execute("INSERT INTO t (id) VALUES (?)", (key,))
        shutil.rmtree(data)
        shutil.copytree(tmp_path / "copy", data)
        for is_older in (True, False):
            made.open(1)
            con = made.connect(1)
            assert ("older copy" in str(con.execute("SHOW CLUSTER").fetchall())) is is_older
            made.listen(1)
            made.ready()
            assert con.execute("SELECT count(*), min(l.id) FROM t, l").fetchall() == [(60, 7)]
            made.crash(1)
