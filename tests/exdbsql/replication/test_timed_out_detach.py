"""A node whose removal times out has saved entries that it has not applied. Its detached changes may not fit them."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from exdbsql.cluster.core.persistence import Persistence
from waiting import eventually

from ..real_nodes import nodes

SCHEMA = "CREATE TABLE p (id int PRIMARY KEY, a text, u int UNIQUE)"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ddl", "as_released"),
    [("ALTER TABLE p ADD b int", False), ("ALTER TABLE p ADD b int", True), ("ALTER TABLE p DROP a", True)],
)
def test_a_restart_applies_the_changes_to_no_later_rows(tmp_path, monkeypatch, ddl, as_released):
    if as_released:  # 0.5.0 saves the commit index while it leaves.
        monkeypatch.setattr(Persistence, "left_at", property(lambda _: None, lambda *_: None), raising=False)
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=True) as made, ThreadPoolExecutor() as pool:
        node = 1 if made.node(0).status().leader == 2 else 2
        member, leaver, asked = made.connect(0), made.connect(node), []
        monkeypatch.setattr(type(made.node(node)._runtime.replica.core.membership), "leave", lambda _: asked.append(1))
        detaching = pool.submit(leaver.detach)
        eventually(lambda: asked)
        member.execute("INSERT INTO p VALUES (1, 'cluster', 7)")
        member.execute(ddl)
        detaching.result()
        leaver.execute("INSERT INTO p VALUES (2, 'detached', 7)")
        made.crash(node)
        made.start(node)
        con = made.connect(node)
        if not as_released:
            assert con.execute("TABLE p").fetchall() == [(2, "detached", 7)]
            assert not [*tmp_path.glob("*/discarded-*.sql")]
            con.attach(on_local_changes="discard")
        assert con.execute("SELECT id, u FROM p").fetchall() == [(1, 7)]
        (script,) = tmp_path.glob("*/discarded-local-changes-*.sql")
        assert "'detached'" in script.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_a_node_that_has_given_up_its_log_attaches_again(tmp_path, monkeypatch, restarts):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=True) as made, ThreadPoolExecutor() as pool:
        node = 1 if made.node(0).status().leader == 2 else 2
        runtime, con, asked = made.node(node)._runtime, made.connect(node), []
        monkeypatch.setattr(runtime.replica.core.membership, "leave", lambda: asked.append(1))
        runtime._disk_writer._has_unapplied_snapshot = True
        detaching = pool.submit(con.detach)
        eventually(lambda: asked)
        made.connect(0).execute("INSERT INTO p VALUES (1, 'cluster', 7)")
        detaching.result()
        con.execute("INSERT INTO p VALUES (2, 'detached', 7)")
        if restarts:
            made.crash(node)
            made.start(node)
            con = made.connect(node)
        assert made.databases[node].replication.storage.is_alone
        assert con.execute("SELECT id FROM p").fetchall() == [(2,)]
        con.attach(on_local_changes="discard")
        con.execute("INSERT INTO p VALUES (3, 'member', 8)")
        made.crash(node)
        made.start(node)
        assert made.connect(node).execute("SELECT id FROM p ORDER BY id").fetchall() == [(1,), (3,)]
        assert any("'detached'" in script.read_text() for script in tmp_path.glob("*/discarded-*.sql"))
