"""Roles reach the log only when every member supports them."""

from dataclasses import replace

import pytest

import exdbsql as exdb
from exdbsql.cluster.host.admission import Admission
from waiting import eventually

from ..real_nodes import nodes


@pytest.fixture
def old_nodes(monkeypatch):
    old, own_hello = {1}, Admission.own_hello

    def hello(*arguments):
        made = own_hello(*arguments)
        return replace(made, level=0, known_levels=()) if made.node_id in old else made

    monkeypatch.setattr(Admission, "own_hello", hello)
    return old


def test_only_statements_without_effect_run_beside_an_old_member(tmp_path, old_nodes):
    with nodes(tmp_path, (2, 1), "CREATE TABLE t (a text)") as cluster:
        con = cluster.connect(0)
        con.execute("ALTER TABLE t OWNER TO postgres")
        for sql in ("CREATE ROLE a", "GRANT ALL ON t TO PUBLIC", "ALTER TABLE t ALTER a SET DEFAULT current_user"):
            with pytest.raises(exdb.NotSupportedError, match="feature level 1"):
                con.execute(sql)


def test_the_roles_of_a_schema_wait_for_an_old_member(tmp_path, old_nodes):
    table = "CREATE TABLE t (a text)"
    with nodes(tmp_path, (1, 1), f"{table}; CREATE ROLE a", start=False, is_disk=True) as cluster:
        cluster.start(0)
        cluster.start(1, table)
        eventually(lambda: "supports the roles" in str(cluster.node(0).cluster_state()), "node 0 waits")
        assert cluster.databases[0].engine.applied_position == 0
        cluster.crash(1)
        old_nodes.clear()
        cluster.start(1, table)
        eventually(lambda: "a" in cluster.databases[1].dictionary.access.roles, "the role arrives")
