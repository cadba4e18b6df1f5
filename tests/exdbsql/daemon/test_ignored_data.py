"""A server refuses a configuration under which it would ignore its data."""

import shutil
from contextlib import closing
from itertools import product

import pytest

import exdbsql
from exdbsql.cluster.core.ready import Marker
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.daemon.config import check_config
from exdbsql.daemon.node import open_configured

MEMORY, DISK, STANDALONE = False, True, None
FORMS = list(product((MEMORY, DISK), (STANDALONE, 0, 1)))


@pytest.fixture
def state(tmp_path):
    return tmp_path / "state"


def configure(state, is_disk, node_id, **keys):
    (state.parent / "schema.sql").touch()
    values = {"database": {"name": "exdb", "schema": "schema.sql", "is_disk": is_disk, "state_dir": str(state)} | keys}
    if node_id is not None:
        values["cluster"] = {"nodeId": node_id, "nodes": [{"addr": f"127.0.0.1:{5600 + n}"} for n in range(3)]}
    return check_config(values, state.parent / "node.toml")


def start(*arguments, **keys):
    open_configured(configure(*arguments, **keys)).close()


def restore(state, is_disk, node_id):
    backup, cluster = state.parent / "backup", configure(state, is_disk, node_id).cluster
    if not backup.exists():
        with closing(exdbsql.connect()) as con:
            con.backup(backup)
    params = cluster and cluster.parameters()
    exdbsql.restore(backup, state, exdbsql.load_dictionary("-- empty\n"), params, is_disk=is_disk, token="t")


def join(state, node_id):
    """Leave the files of a durable member."""
    start(state, DISK, node_id)
    MembershipFile(state, node_id).write(Marker(1, (), 1))


def refusal(state, *arguments, **keys):
    before = sorted(state.parent.rglob("*"))
    with pytest.raises(exdbsql.OperationalError) as raised:
        start(state, *arguments, **keys)
    assert raised.value.sqlstate == "55000"
    assert sorted(state.parent.rglob("*")) == before
    return raised.value.message


@pytest.mark.parametrize("stored", FORMS)
def test_restored_data_opens_only_under_its_own_settings(state, stored):
    restore(state, *stored)
    for is_disk, node_id in set(FORMS) - {stored}:
        setting = "is_disk" if node_id == stored[1] else "[cluster]" if None in (node_id, stored[1]) else "nodeId"
        assert setting in refusal(state, is_disk, node_id)
    start(state, *stored)


@pytest.mark.parametrize("has_joined", [False, True])
def test_a_durable_node_needs_is_disk(state, has_joined):
    join(state, 0) if has_joined else start(state, DISK, 0)
    assert "is_disk" in refusal(state, MEMORY, 0)


def test_another_id_needs_evidence_that_the_directory_is_shared(state):
    join(state, 0)
    assert "nodeId" in refusal(state, DISK, 1)
    with open_configured(configure(state, DISK, 0)):
        start(state, DISK, 1)
    shutil.rmtree(state / "node-1")
    (state / "node-1").mkdir()
    join(state, 1)
    start(state, DISK, 2)


def test_what_holds_no_database_blocks_no_start(state):
    start(state, DISK, 0)  # it has never joined
    MembershipFile(state, 2).write(Marker(1, (), 1))  # an in-memory node
    start(state, DISK, 1)
    start(state, MEMORY, 2)


def test_a_member_and_a_standalone_database_may_share_a_directory(state):
    start(state, DISK, STANDALONE)
    MembershipFile(state, 0).write(Marker(1, (), 1))
    start(state, DISK, 0)
    start(state, DISK, STANDALONE)


@pytest.mark.parametrize("node_id", [STANDALONE, 0])
def test_state_dir_must_not_name_the_directory_of_a_node(state, node_id):
    join(state, 0)
    assert "state_dir" in refusal(state, DISK, node_id, state_dir=str(state / "node-0"))


def test_the_default_directory_is_checked(state, monkeypatch):
    monkeypatch.setattr("platformdirs.user_state_path", lambda name: state)
    state.mkdir()
    join(state / "exdb", 0)
    start(state, MEMORY, STANDALONE, state_dir=None)
    start(state, DISK, STANDALONE, state_dir=None, name="other")
    assert "is_disk" in refusal(state, MEMORY, 0, state_dir=None)
    assert "is_disk" in refusal(state, MEMORY, STANDALONE, state_dir=None, name="other")
