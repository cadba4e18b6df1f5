"""Detach and attach: the sum of ranks, local work meanwhile, and nothing that an attach would destroy silently."""

import shutil
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql.client.remote_session import connect_remote
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.common.address import Address
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.replication.detached.discarded_rows import write_script
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.types import codec
from exdbsql.server.service import SqlService
from tests.row_writes import writing
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes


def rows(con: exdb.Connection, sql: str) -> list[tuple[Any, ...]]:
    return con.execute(sql).fetchall()


def facts(con: exdb.Connection) -> dict[str, str]:
    return dict(rows(con, "SHOW CLUSTER"))


def test_two_nodes_of_rank_1_a_crash_stops_the_other_and_a_detach_does_not(tmp_path: Path) -> None:
    """Rank 1 is not a quorum of a total of 2, but is a quorum of a total of 1."""
    with nodes(tmp_path / "detach") as made:
        a, b = made.connect(0), made.connect(1)
        b.detach()
        a.execute("INSERT INTO t VALUES (1, 'alone, 1 of 1')")
        assert rows(a, "SHOW QUORUM")[-1][2:4] == (1, 1)
        assert [row[3] for row in rows(b, "SHOW NODES")] == ["unknown"], "it runs, and is not offline"
    with nodes(tmp_path / "crash") as made:
        a = made.connect(0)
        made.crash(1)
        eventually(lambda: facts(a)["can write to replicated tables"] == "no")
        with pytest.raises(exdb.NoQuorumError, match="1 of 2"):
            a.execute("INSERT INTO t VALUES (1, 'alone, 1 of 2')")
        assert rows(a, "SHOW QUORUM")[-1][2:4] == (2, 1)
        assert facts(a)["state"] == "without quorum"


def test_a_detached_node_works_alone_and_comes_back_with_its_own_rows(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO t VALUES (1, 'common')")
        a.execute("CREATE LOCAL TABLE made (id integer PRIMARY KEY, note text)")
        a.execute("CREATE DISTRIBUTED TABLE shared (id integer PRIMARY KEY)")
        eventually(lambda: len(rows(b, "SHOW TABLES")) == 5)
        b.execute("INSERT INTO made VALUES (7, 'mine')")
        b.execute("INSERT INTO shared VALUES (8)")
        b.detach()
        b.detach()
        assert facts(b)["state"] == "detached"
        assert rows(b, "SELECT * FROM t") == [(1, "common")]
        a.execute("INSERT INTO t VALUES (2, 'meanwhile')")
        b.execute("UPDATE t SET name = 'changed' WHERE id = 1")
        b.execute("UPDATE t SET name = 'common' WHERE id = 1")
        with pytest.raises(exdb.DdlNotSupportedError, match="detached"):
            b.execute("CREATE TABLE no (id integer)")
        assert b.attach() == [], "what was changed and changed back is no change"
        assert rows(b, "SELECT id, name FROM t ORDER BY id") == [(1, "common"), (2, "meanwhile")]
        assert rows(b, "SELECT * FROM made") == [(7, "mine")]
        assert rows(b, "SELECT * FROM shared") == [(8,)]
        assert b.scatter(["shared"]).travelled == {("shared", 1, 0): 1}
        b.execute("INSERT INTO t VALUES (3, 'together again')")
        assert [node.node_id for node in a.active_nodes()] == [0, 1]
        with pytest.raises(exdb.ClusterError, match="already attached"):
            b.attach()


def test_own_rows_of_altered_tables_are_what_they_were_after_an_attach(tmp_path: Path) -> None:
    """The log is applied from its beginning, where the tables had other columns: values in added ones became the default again, and
    rows under a renamed column were given up."""
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        for table in ("x", "l"):
            for action in ("ADD COLUMN w integer DEFAULT 7", "ADD COLUMN u integer", "RENAME COLUMN u TO renamed"):
                a.execute(f"ALTER TABLE {table} {action}")
        named = "SELECT count(*) FROM information_schema.columns WHERE column_name = 'renamed'"
        eventually(lambda: rows(b, named) == [(2,)])
        b.execute("INSERT INTO x (id, w, renamed) VALUES ('own', 5, 6)")
        b.execute("INSERT INTO l (id, w, renamed) VALUES (1, 5, 6)")
        b.scatter(["x"])
        b.detach()
        b.execute("UPDATE x SET v = 1 WHERE id = 'own'")
        a.execute("ALTER TABLE l RENAME COLUMN renamed TO again")
        b.attach()
        assert rows(b, "SELECT id, w, again FROM l") == [(1, 5, 6)]
        assert rows(b, "SELECT id, v, w, renamed FROM x") == [("own", 1, 5, 6)]
        b.execute("UPDATE x SET v = 2 WHERE id = 'own'")
        assert a.gather(["x"]).total == 1
        assert rows(a, "SELECT id, v, w, renamed FROM x") == [("own", 2, 5, 6)]


def test_who_changes_a_table_while_its_rows_are_put_by_uses_no_dot_twice() -> None:
    """R10: others know the dots that it had given before."""
    engine = Database(Dictionary().with_all(parse_ddl("CREATE DISTRIBUTED TABLE x (id text PRIMARY KEY, v integer)")))
    engine.enter_cluster(1, incarnation=5)

    def put(*added: tuple[str, int]) -> None:
        transaction = engine.begin()
        writing(transaction).insert_many(engine.tables["x"], list(added))
        writing(transaction).end_statement()
        transaction.commit()

    put(("before", 1), ("twice", 1))
    former, kept = engine.origin, KeptTables(engine)
    kept.set_aside()
    assert not engine.tables["x"].rows_at()
    put(("meanwhile", 2), ("twice", 2))
    kept.bring_back(upcoming=0)
    assert engine.tables["x"].count() == 2, "the log has not come so far"
    kept.bring_back(upcoming=1)
    store = engine.tables["x"]
    assert store.distributed is not None
    assert sorted(store.rows_at().values()) == [("before", 1), ("meanwhile", 2), ("twice", 2)]
    assert engine.origin != former
    assert store.distributed.vector == {former: 2, engine.origin: 2}
    assert store.distributed.storage.by_key["before"] == (former, 1)


def test_local_changes_are_listed_then_saved_and_given_up(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        a.executemany("INSERT INTO t VALUES (?, ?)", [(1, "one"), (2, "two"), (3, "it's three")])
        eventually(lambda: len(rows(b, "SELECT * FROM t")) == 3)
        b.execute("ALTER CLUSTER DETACH")
        b.execute("UPDATE t SET name = NULL WHERE id = 1")
        b.execute("DELETE FROM t WHERE id = 3")
        b.execute("INSERT INTO t VALUES (4, 'new; -- \"line\"\n''two''')")
        b.execute("INSERT INTO l VALUES (1)")
        with pytest.raises(exdb.ClusterError, match="would lose 3 local changes") as caught:
            b.execute("ALTER CLUSTER ATTACH")
        assert sorted((caught.value.detail or "").splitlines()) == [
            "t: changed row (id)=(1)",
            "t: deleted row (id)=(3)",
            "t: inserted row (id)=(4)",
        ]
        assert len(rows(b, "SELECT * FROM t")) == 3, "refused: nothing has changed"
        b.session.execute("ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES")
        assert rows(b, "SELECT * FROM t ORDER BY id") == [(1, "one"), (2, "two"), (3, "it's three")]
        (saved,) = (tmp_path / "1").glob("discarded-local-changes-*.sql")
        assert saved.stat().st_mode & 0o777 == 0o600
        for line in saved.read_text().split(";\n"):
            if line.strip():
                a.execute(line)
        again = [(1, None), (2, "two"), (4, "new; -- \"line\"\n'two'")]
        assert rows(a, "SELECT * FROM t ORDER BY id") == again
        eventually(lambda: rows(b, "SELECT * FROM t ORDER BY id") == again)
        assert rows(b, "SELECT * FROM l") == [(1,)]


REFERRING = """
CREATE TABLE parent (id integer PRIMARY KEY, name text UNIQUE, boss integer REFERENCES parent);
CREATE TABLE child (id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY, parent integer REFERENCES parent, twice integer GENERATED ALWAYS AS (2 * parent) STORED);
"""


def test_what_was_saved_can_be_run_again_whatever_refers_to_what(tmp_path: Path) -> None:
    with nodes(tmp_path, schema=REFERRING) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO parent VALUES (1, 'one', NULL), (2, 'two', 1), (3, 'three', 2)")
        a.execute("INSERT INTO child (parent) VALUES (1), (3), (3)")
        eventually(lambda: len(rows(b, "SELECT * FROM child")) == 3)
        b.detach()
        b.execute("INSERT INTO parent VALUES (9, 'nine', NULL)")
        b.execute("INSERT INTO parent VALUES (8, 'eight', 9)")
        b.execute(
            "UPDATE child SET parent = 8 WHERE id = 2"
        )  # its parent is made before that, and the former one goes after it
        b.execute("DELETE FROM child WHERE id = 3")
        b.execute("DELETE FROM parent WHERE id = 3")
        b.execute("UPDATE parent SET name = 'three' WHERE id = 2")  # free behind that
        b.execute("INSERT INTO parent VALUES (7, 'two', 8)")
        b.execute("INSERT INTO child (id, parent) OVERRIDING SYSTEM VALUE VALUES (50, 7)")
        queries = ("SELECT * FROM parent ORDER BY id", "SELECT * FROM child ORDER BY id")
        wanted = [rows(b, query) for query in queries]
        (saved,) = b.attach(on_local_changes="discard")
        for line in Path(saved).read_text().split(";\n"):
            if line.strip():
                a.execute(line)
        assert [rows(a, query) for query in queries] == wanted


def test_what_was_saved_can_be_run_line_by_line(tmp_path: Path) -> None:
    """Tables refer to each other, and a row without a key has a value that nothing can be compared with."""
    schema = """
    CREATE TABLE z (id integer PRIMARY KEY); CREATE TABLE a (id integer PRIMARY KEY, z integer REFERENCES z);
    CREATE TABLE loose (note json, n integer)
    """
    with nodes(tmp_path, schema=schema) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO z VALUES (1)")
        a.execute("INSERT INTO loose VALUES ('{}', 1), ('[\"it''s\"]', NULL)")
        a.execute("INSERT INTO a VALUES (1, 1)")
        eventually(lambda: rows(b, "SELECT * FROM a") == [(1, 1)])
        b.detach()
        for change in ("INSERT INTO z VALUES (2)", "UPDATE a SET z = 2, id = 2", "DELETE FROM z WHERE id = 1"):
            b.execute(change)
        b.execute("DELETE FROM loose WHERE n IS NULL")
        (saved,) = b.attach(on_local_changes="discard")
        for line in Path(saved).read_text().splitlines()[1:]:
            a.execute(line)
        assert rows(a, "SELECT * FROM a") == [(2, 2)] and rows(a, "SELECT * FROM z") == [(2,)]
        assert rows(a, "SELECT n FROM loose") == [(1,)]


def test_any_text_that_a_table_can_hold_can_be_saved(tmp_path: Path) -> None:
    """Else its node could not come back."""
    saved = write_script(tmp_path, "rows", ["half a pair: \ud800"])
    assert saved.read_text("utf-8", "surrogatepass").endswith("\nhalf a pair: \ud800\n")


def test_the_only_copy_is_not_lost_by_leaving_without_quorum(tmp_path: Path) -> None:
    """The node that left unseen has the state still, and its mate that forgot everything gets it back."""
    with nodes(tmp_path) as made:
        a = made.connect(0)
        a.execute("INSERT INTO t VALUES (1, 'kept')")
        made.crash(1)
        eventually(lambda: facts(a)["state"] == "without quorum")
        a.detach()
        a.execute("INSERT INTO t VALUES (2, 'local')")
        made.start(1)
        (saved,) = a.attach(on_local_changes="discard")
        assert "local" in Path(saved).read_text()
        made.ready()
        assert rows(a, "SELECT * FROM t") == rows(made.connect(1), "SELECT * FROM t") == [(1, "kept")]


def test_an_attach_that_fails_says_where_the_local_changes_are(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a = made.connect(0)
        made.crash(1)
        eventually(lambda: facts(a)["state"] == "without quorum")
        a.detach()
        a.execute("INSERT INTO t VALUES (2, 'local')")
        replication = made.databases[0].replication
        assert replication is not None
        replication._start_timeout_s = 0.5
        with pytest.raises(exdb.NoQuorumError) as caught:
            a.attach(on_local_changes="discard")
        (saved,) = (tmp_path / "0").glob("discarded-local-changes-*.sql")
        assert f"the discarded data is saved in {saved}" in str(caught.value.detail)


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_an_attach_waits_for_rows_that_take_longer_than_its_timeout(tmp_path, monkeypatch, is_disk):
    with nodes(tmp_path, is_disk=is_disk) as made:
        a, b = made.connect(0), made.connect(1)
        b.detach()
        for key in range(20):
            a.execute("INSERT INTO t VALUES (?, 'new')", (key,))
        replication = made.databases[1].replication
        replication._start_timeout_s, apply = 2, replication.log._apply
        monkeypatch.setattr(replication.log, "_apply", lambda *entry: time.sleep(0.2) or apply(*entry))
        b.attach()
        assert rows(b, "SELECT count(*) FROM t") == [(20,)]


def test_the_wait_of_an_attach_can_be_cancelled(tmp_path):
    with nodes(tmp_path) as made, ThreadPoolExecutor() as pool:
        b = made.connect(1)
        b.detach()
        made.crash(0)
        attach = pool.submit(b.attach)
        eventually(lambda: b.cancel() or attach.done())
        assert attach.exception().sqlstate == "57014"
        assert "keeps trying" in attach.exception().hint


def test_the_last_member_may_leave_and_come_back(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1,)) as made:
        a = made.connect(0)
        a.execute("INSERT INTO t VALUES (1, 'kept')")
        a.detach()
        a.attach()
        a.execute("INSERT INTO t VALUES (2, 'new')")
        assert rows(a, "SELECT count(*) FROM t") == [(2,)]


def test_all_leave_and_come_back_in_the_same_order(tmp_path: Path) -> None:
    """Those who are back first are a quorum of the common list, and must not found another cluster beside that of the last one."""
    with nodes(tmp_path, ranks=(1, 1, 1)) as made:
        cons = [made.connect(i) for i in range(3)]
        cons[0].execute("INSERT INTO t VALUES (1, 'kept')")
        last = made.node(2)
        detach = last.detach
        last.detach = lambda: detach(0.1)  # nobody is there who could see it off
        for con in cons:
            con.detach()
        attaching = [threading.Thread(target=con.attach, daemon=True) for con in cons[:2]]
        for thread in attaching:
            thread.start()
        for con in (made.connect(0), made.connect(1)):
            eventually(lambda con=con: facts(con)["waits for"].startswith("the cluster that it left"))
        cons[2].attach()
        for thread in attaching:
            thread.join(DEADLINE_S)
        made.ready()
        assert [rows(con, "SELECT name FROM t") for con in cons] == [[("kept",)]] * 3


def test_rows_of_a_cluster_that_is_no_more_are_not_given_up_silently(tmp_path: Path) -> None:
    """The node was seen off, and its mate then lost everything and began anew."""
    with nodes(tmp_path) as made:
        a, b = made.connect(0), made.connect(1)
        a.execute("INSERT INTO t VALUES (1, 'kept')")
        a.detach()
        eventually(lambda: rows(b, "SHOW QUORUM")[-1][2:4] == (1, 1), "its mate has written down that it is alone")
        made.crash(1)
        made.start(1)
        made.ready(1)
        with pytest.raises(exdb.ClusterError, match="not the one that this node left"):
            a.attach()
        assert rows(a, "SELECT * FROM t") == [(1, "kept")]
        assert [member.node_id for member in made.node(1).status().members] == [1]
        made.connect(1).execute("CREATE TABLE has_quorum (id integer)")
        (saved,) = a.attach(on_local_changes="discard")
        assert "kept" in Path(saved).read_text()
        assert rows(a, "SELECT * FROM t") == []


@pytest.mark.parametrize("is_listed", [True, False])
def test_a_durable_node_remembers_after_a_restart_which_cluster_it_left(tmp_path, is_listed):
    with nodes(tmp_path, is_disk=True) as made:
        made.connect(0).execute("INSERT INTO t VALUES (1, 'kept')")
        made.connect(0).detach()
        for node_id in (0, 1):
            made.crash(node_id)
        shutil.rmtree(tmp_path / "1")
        addresses = [made.addresses[0] if is_listed else "", made.addresses[1]]
        made.start(1, nodes=[exdb.ClusterNodeParams(address, rank) for rank, address in enumerate(addresses)])
        made.ready(1)
        for is_restart in (False, True):
            if is_restart:
                made.crash(0)
            made.start(0, mode_mask=exdb.START_DETACHED)
            con = made.connect(0)
            with pytest.raises(exdb.ClusterError, match="not the one that this node left"):
                con.attach()
            assert rows(con, "SELECT * FROM t") == [(1, "kept")]
        (saved,) = con.attach(on_local_changes="discard")
        assert "kept" in Path(saved).read_text()


@pytest.mark.parametrize("by_attach", [True, False])
def test_rows_are_saved_before_the_membership_file_names_another_cluster(tmp_path, monkeypatch, by_attach):
    def write(self, marker, real=MembershipFile.write, **options):
        if self.path.parent == tmp_path / "0":
            saved_at_writes.append(len(list(tmp_path.rglob("discarded-*.sql"))))
        real(self, marker, **options)

    with nodes(tmp_path, is_disk=True) as made:
        made.connect(0).execute("INSERT INTO t VALUES (1, 'kept')")
        made.connect(0).detach()
        for node_id in (0, 1):
            made.crash(node_id)
        shutil.rmtree(tmp_path / "1")
        made.start(1, nodes=[exdb.ClusterNodeParams(address, rank) for rank, address in enumerate(made.addresses)])
        made.ready(1)
        saved_at_writes = []
        monkeypatch.setattr(MembershipFile, "write", write)
        made.start(0, mode_mask=exdb.START_DETACHED if by_attach else 0)
        if by_attach:
            made.connect(0).attach(on_local_changes="discard")
        made.ready(0)
        assert set(saved_at_writes) == {1}
        (saved,) = tmp_path.rglob("discarded-*.sql")
        assert "kept" in saved.read_text()


def test_another_cluster_is_refused_and_costs_nothing(tmp_path: Path) -> None:
    with nodes(tmp_path / "one") as one, nodes(tmp_path / "two") as two:
        stray, other = one.connect(1), two.connect(0)
        stray.execute("INSERT INTO t VALUES (1, 'first cluster')")
        other.execute("INSERT INTO t VALUES (1, 'second cluster')")
        two.connect(1).detach()
        two.crash(1)
        stray.detach()
        one.crash(0)  # else it may reach the stray, whose address it has in its list, before the other cluster does
        strange = one.params(
            1, nodes=[exdb.ClusterNodeParams(two.addresses[0]), exdb.ClusterNodeParams(one.addresses[1])]
        )
        with pytest.raises(exdb.ClusterError, match="not the one that this node left"):
            stray.attach(strange)
        assert facts(stray)["state"] == "detached"
        assert rows(stray, "SELECT name FROM t") == [("first cluster",)]
        (saved,) = stray.attach(strange, on_local_changes="discard")
        assert "first cluster" in Path(saved).read_text()
        assert rows(stray, "SELECT name FROM t") == [("second cluster",)]


def test_a_node_may_start_detached(tmp_path: Path) -> None:
    with nodes(tmp_path, start=False) as made:
        made.start(1, mode_mask=exdb.START_DETACHED)
        b = made.connect(1)
        assert facts(b)["state"] == "detached"
        assert b.active_nodes() == [exdb.NodeInfo(1, made.addresses[1], 1)]
        b.execute("INSERT INTO t VALUES (1, 'before any network')")
        with pytest.raises(exdb.ClusterError, match="detached"):
            b.barrier()
        made.start(0)
        with pytest.raises(exdb.ClusterError, match="lose 1 local change"):
            b.attach()
        b.execute("DELETE FROM t")
        b.attach()
        b.execute("INSERT INTO t VALUES (1, 'with the network')")
        eventually(lambda: rows(made.connect(0), "SELECT name FROM t") == [("with the network",)])


def test_transactions_over_a_detach_and_an_attach(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        a, b, other = made.connect(0), made.connect(1), made.databases[1].connect()
        other.execute("INSERT INTO t VALUES (1, 'begun before')")
        with pytest.raises(exdb.BusyError):
            other.detach()
        b.detach()
        other.commit()
        assert rows(b, "SELECT * FROM t") == [(1, "begun before")], "it became a local change"
        other.execute("INSERT INTO t VALUES (2, 'begun outside')")
        b.attach(on_local_changes="discard")
        with pytest.raises(exdb.ConflictError):
            other.commit()
        assert rows(b, "SELECT * FROM t") == rows(a, "SELECT * FROM t") == []


def test_wrong_parameters_leave_the_node_detached(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        b = made.connect(1)
        b.detach()
        with pytest.raises(exdb.InvalidParameterError, match="nodeId"):
            b.attach(made.params(0))
        with pytest.raises(exdb.InvalidParameterError, match="params"):
            b.attach("TCP")  # type: ignore[arg-type]
        with pytest.raises(exdb.InvalidParameterError, match="on_local_changes"):
            b.attach(on_local_changes="maybe")
        b.execute("INSERT INTO t VALUES (1, 'still free')")
        b.execute("DELETE FROM t")
        b.attach()


def test_a_stopped_node_gives_nothing_up(tmp_path: Path) -> None:
    """It cannot attach any more; so it does not undo what it changed alone, either."""
    with nodes(tmp_path) as made:
        b = made.connect(1)
        b.detach()
        b.execute("INSERT INTO t VALUES (1, 'alone')")
        b.stop()
        with pytest.raises(exdb.ClusterStoppedError):
            b.attach(on_local_changes="discard")
        assert rows(b, "SELECT name FROM t") == [("alone",)]
        assert facts(b)["can write to replicated tables"] == "on this node alone"
        assert "has stopped" in facts(b)["why"]


def test_the_callback_hears_that_a_node_that_leaves_is_connected_with_nobody(tmp_path: Path) -> None:
    notes: list[tuple[int, int]] = []
    with nodes(tmp_path, (1, 1, 1), start=False) as made:
        made.start(0)
        made.start(1, notifyCallback=lambda code, node: notes.append((code, node.node_id)))
        made.start(2)
        made.ready()
        b = made.connect(1)
        eventually(lambda: sorted(notes) == [(0, 0), (0, 2)])
        b.detach()
        eventually(lambda: notes[2:] == [(1, 0), (1, 2)])
        b.attach()
        eventually(lambda: sorted(notes[4:]) == [(0, 0), (0, 2)])
        made.crash(0)
        made.crash(2)
        eventually(lambda: sorted(notes[6:]) == [(1, 0), (1, 2)])
        b.detach()  # without a quorum: it comes back with what it has, and was told already that they are gone
        assert not made.errors
    assert len(notes) == 8


def test_calls_that_wait_hear_that_their_node_has_left(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        con = made.connect(1)
        for call in ("barrier", "stop"):
            outcomes: list[Exception] = []

            def wait(call: str = call, outcomes: list[Exception] = outcomes) -> None:
                try:
                    getattr(made.connect(1), call)()
                except exdb.ClusterError as error:
                    outcomes.append(error)

            waiting = threading.Thread(target=wait)
            waiting.start()
            eventually(lambda call=call: call in facts(con)["waits for"])
            con.detach()
            waiting.join(DEADLINE_S)
            assert "detach" in str(outcomes[0])
            con.attach()


def test_a_block_goes_on_behind_a_statement_that_leaves_or_joins(tmp_path: Path) -> None:
    """What comes behind it is rolled back with the block, and not committed by itself."""
    with nodes(tmp_path) as made:
        b = made.connect(1)
        for statement in ("ALTER CLUSTER DETACH", "ALTER CLUSTER ATTACH"):
            b.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
            b.execute("SET application_name = 'own'")
            b.execute("SELECT * FROM t")
            b.execute(statement)
            assert rows(b, "SHOW transaction_isolation") == [("serializable",)]
            assert rows(b, "SHOW application_name") == [("own",)]
            b.execute("INSERT INTO t VALUES (1, 'undone')")
            b.execute("ROLLBACK")
            assert rows(b, "SELECT * FROM t") == []
        b.execute("BEGIN")
        b.execute("SAVEPOINT a")
        with pytest.raises(exdb.BusyError, match="transaction with savepoints"):
            b.detach()


def test_an_attach_that_was_refused_leaves_the_parameters_as_they_were(tmp_path: Path) -> None:
    with nodes(tmp_path) as made, socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        b, usual = made.connect(1), made.addresses[1]
        b.detach()
        made.addresses[1] = f"127.0.0.1:{taken.getsockname()[1]}"
        with pytest.raises(exdb.ClusterError, match="in use"):
            b.attach(made.params(1))
        b.attach()
        assert [node.addr for node in b.active_nodes() if node.node_id == 1] == [usual]


def test_an_attach_may_bring_other_parameters(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    """All of them, not only those of the network: the window, what bounds a synchronisation, and the modes."""
    window, other = exdb.ClusterWindow(length=1), exdb.ClusterWindow(length=1, timeout=7)
    with nodes(tmp_path, window=window) as made:
        b = made.connect(1)
        replication = made.databases[1].replication
        assert replication is not None
        b.detach()
        modes = exdb.EARLY_DATA_SEND | exdb.DEBUG_OUTPUT
        b.attach(made.params(1, window=other, sync_msg_objects=7, sync_msg_size=900, mode_mask=modes))
        assert b.window == other
        before = made.connect(0).info().bytes_recv
        b.execute("BEGIN")
        b.executemany("INSERT INTO t VALUES (?, ?)", [(i, "x" * 20) for i in range(1000)])
        eventually(lambda: made.connect(0).info().bytes_recv - before > 20_000, "the rows leave before the commit")
        b.execute("COMMIT")
        chunks = [codec.unpack(chunk) for chunk in replication.log.snapshot()]
        assert max(len(chunk[3]) for chunk in chunks if chunk[0] == "rows") <= 7
        assert "exdbsql.cluster" in capfd.readouterr().err, "and it is traced"
        b.detach()
        b.attach(made.params(1, window=None))
        assert b.window == other, "one that does not say anything of the window leaves it as it was set"
        b.execute("BEGIN")
        before = made.connect(0).info().bytes_recv
        b.executemany("INSERT INTO t VALUES (?, ?)", [(i, "x" * 20) for i in range(2000, 3000)])
        assert made.connect(0).info().bytes_recv - before < 20_000, "all of it leaves with the commit again"
        b.execute("ROLLBACK")
        capfd.readouterr()
        b.detach()
        assert "exdbsql.cluster" not in capfd.readouterr().err, "and it is traced no more"


@pytest.mark.slow
def test_calls_that_need_the_cluster_say_that_the_node_is_detached(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        b = made.connect(1)
        for _ in range(20):
            b.detach()
            with pytest.raises(exdb.ClusterError, match="node 1 is detached") as caught:
                b.barrier()
            assert not isinstance(caught.value, exdb.ClusterStoppedError)
            assert (facts(b)["state"], facts(b)["waits for"]) == ("detached", "nothing")
            b.attach()
        b.detach()
        with pytest.raises(exdb.ClusterError, match="node 1 is detached"):  # and no word on what became of it
            b.transaction_status("1-1f-1")
        assert facts(b)["can write to replicated tables"] == "on this node alone"
        assert "detached" in facts(b)["why"] and "detached" in rows(b, "SHOW QUORUM")[-1][4]


def test_the_same_over_the_network(tmp_path: Path) -> None:
    with nodes(tmp_path) as made:
        service = SqlService(made.databases[1], Address("127.0.0.1", 0), workers=2)
        service.start()
        try:
            con = exdb.Connection(connect_remote(f"exdb://{service.address}/"))
            con.autocommit = True
            con.detach()
            con.execute("INSERT INTO t VALUES (1, 'local')")
            with pytest.raises(exdb.ClusterError, match="would lose 1 local change") as caught:
                con.attach()
            assert caught.value.detail == "t: inserted row (id)=(1)"
            (saved,) = con.attach(on_local_changes="discard")
            assert "local" in Path(saved).read_text()
            con.execute("ALTER CLUSTER DETACH")
            con.execute("INSERT INTO t VALUES (1, 'local')")
            result = con.session.execute("ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES")
            assert "discarded-local-changes" in result.notices[0]
            with pytest.raises(exdb.ClusterError, match="nothing to recover from"):
                con.force_recovery()
            con.close()
        finally:
            service.stop()


def test_every_type_of_value_is_saved_so_that_it_can_be_made_again(tmp_path: Path) -> None:
    columns = {
        "b": ("boolean", "true"),
        "n": ("numeric(12, 3)", "-1234.500"),
        "d": ("double precision", "0.1"),
        "f": ("real", "2.5"),
        "s": ("varchar(20)", "'it''s'"),
        "y": ("bytea", r"'\\x00ff27'"),
        "da": ("date", "'2024-02-29'"),
        "ti": ("time", "'12:34:56.789'"),
        "ts": ("timestamp", "'2024-02-29 12:34:56'"),
        "tz": ("timestamptz", "'2024-02-29 12:34:56+02'"),
        "u": ("uuid", "'00000000-0000-0000-0000-000000000001'"),
        "i": ("interval", "'1 mon 2 days 03:00:00'"),
        "j": ("jsonb", "'{\"a\": [1, null]}'"),
        "a": ("integer[]", "'{1,NULL,3}'"),
        "z": ("text", "NULL"),
    }
    schema = f"CREATE TABLE t ({', '.join(f'{name} {kind}' for name, (kind, _) in columns.items())});"
    with nodes(tmp_path, (1,), schema) as made:
        con = made.connect(0)
        con.detach()
        con.execute(f"INSERT INTO t VALUES ({', '.join(value for _, value in columns.values())})")
        before = rows(con, "SELECT * FROM t")
        (saved,) = con.attach(on_local_changes="discard")
        assert rows(con, "SELECT * FROM t") == []
        con.execute(Path(saved).read_text().splitlines()[1])
        assert rows(con, "SELECT * FROM t") == before
