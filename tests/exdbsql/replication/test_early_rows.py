"""EARLY_DATA_SEND: the rows of a large transaction travel before its commit is decided, and change nothing until then."""

from pathlib import Path
from typing import Any

import pytest

import exdbsql as exdb
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.placement import settings
from exdbsql.replication.large import early_rows, stage_sender
from exdbsql.replication.large.stages import DISCARD, staging_command
from waiting import eventually

from ..real_nodes import Nodes, nodes

ROWS = [(i, f"{i} " + "x" * 200) for i in range(3000)]
BYTES = 200 * len(ROWS)


def received(made: Nodes, node_id: int) -> int:
    return made.connect(node_id).info().bytes_recv


def stages_at(made: Nodes, node_id: int) -> int:
    replication = made.databases[node_id].replication
    assert replication is not None
    return len(replication.log.stages.by_id)


def watch_commits(monkeypatch: pytest.MonkeyPatch, node: Any) -> list[int]:
    """The bytes of each commit that a node puts into the log from now on. (What travels may be more: a follower that is slow to answer is sent
    entries again.)"""
    sizes: list[int] = []
    submit = node.submit

    def watched(command: bytes, **more: Any) -> object:
        sizes.append(len(command))
        return submit(command, **more)

    monkeypatch.setattr(node, "submit", watched)
    return sizes


def rows(con: exdb.Connection, sql: str) -> list[tuple[Any, ...]]:
    return con.execute(sql).fetchall()


@pytest.mark.parametrize("early", [False, True])
def test_the_data_travels_before_the_commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, early: bool) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND if early else 0) as made:
        committed = watch_commits(monkeypatch, made.node(0))
        con, other = made.connect(0), made.connect(1)
        before = received(made, 1)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS)
        if early:
            eventually(lambda: received(made, 1) - before > BYTES and stages_at(made, 1) == 1)
            assert rows(other, "SELECT count(*) FROM t") == [(0,)], "nobody sees it yet"
            assert not any(one.replication.log.expects_long() for one in made.databases.values()), "it may be idle"
        else:
            assert received(made, 1) - before < BYTES
        con.execute("COMMIT")
        eventually(lambda: rows(other, "SELECT count(*) FROM t") == [(len(ROWS),)])
        (size,) = committed
        assert (size < BYTES / 100) == early, "the commit itself is small"
        assert rows(con, "SELECT table_digest('t')") == rows(other, "SELECT table_digest('t')")
        eventually(lambda: stages_at(made, 0) == stages_at(made, 1) == 0)
        eventually(lambda: other.info().rtrans_commit)  # The count follows the publication.
        assert other.info().rtrans_commit == 1, "a part is no transaction"


def test_what_changes_after_it_was_sent_ends_as_the_transaction_left_it(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(0), made.connect(1)
        con.execute("INSERT INTO t VALUES (-1, 'before'), (-2, 'before')")
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("SAVEPOINT s")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[1000:2000])
        con.execute("UPDATE t SET name = 'changed' WHERE id < 500")
        con.execute("ROLLBACK TO s")
        con.execute("UPDATE t SET name = 'again' WHERE id BETWEEN 10 AND 20")
        con.execute("DELETE FROM t WHERE id IN (30, -1)")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[1500:1700])
        con.execute("COMMIT")
        eventually(lambda: rows(other, "SELECT table_digest('t')") == rows(con, "SELECT table_digest('t')"))
        assert rows(other, "SELECT count(*), min(id), max(id) FROM t") == [(1200, -2, 1699)]
        assert rows(other, "SELECT count(*) FROM t WHERE name = 'again'") == [(11,)]
        assert rows(other, "SELECT count(*) FROM t WHERE name = 'changed'") == [(0,)]


def test_a_rollback_and_a_lost_conflict_leave_nothing(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(0), made.connect(1)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        eventually(lambda: stages_at(made, 1) == 1)
        con.execute("ROLLBACK")
        eventually(lambda: stages_at(made, 0) == stages_at(made, 1) == 0)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        other.execute("INSERT INTO t VALUES (7, 'first')")
        with pytest.raises((exdb.ConflictError, exdb.IntegrityError)):
            con.execute("COMMIT")
        for node in (con, other):
            eventually(lambda node=node: rows(node, "SELECT * FROM t") == [(7, "first")])
        eventually(lambda: stages_at(made, 0) == stages_at(made, 1) == 0)
        con.execute("INSERT INTO t VALUES (8, 'second')")


def test_rows_that_are_taken_back_and_commits_outside_of_the_cluster_leave_nothing(tmp_path: Path) -> None:
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con = made.connect(1)
        replication = made.databases[1].replication
        assert replication is not None and replication.early is not None
        con.execute("BEGIN")
        con.execute("SAVEPOINT s")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("ROLLBACK TO s")
        con.execute("INSERT INTO l VALUES (1)")
        con.execute("COMMIT")
        eventually(lambda: stages_at(made, 0) == 0, "nobody asks for these parts any more")
        con.detach()
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:1000])
        con.execute("COMMIT")
        assert rows(con, "SELECT count(*) FROM t") == [(1000,)]
        assert replication.early._sent == {}, "and this node does not remember them"


def test_a_node_that_joins_meanwhile_has_the_parts_too(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 0), start=False, mode_mask=exdb.EARLY_DATA_SEND) as made:
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        con = made.connect(0)
        con.execute("BEGIN")
        con.executemany("INSERT INTO t VALUES (?, ?)", ROWS[:500])
        made.start(2)
        made.ready(2)
        con.execute("COMMIT")
        eventually(lambda: rows(made.connect(2), "SELECT count(*) FROM t") == [(500,)])


LOAD = "INSERT INTO t SELECT g, md5(g::text) FROM generate_series({}, {}) g"
FIRST, SECOND = LOAD.format(1, 1000), LOAD.format(1001, 2000)


def agreed(made, query):
    (result,) = set(
        made.on_all(lambda con: con.execute("SET read_consistency = linearizable") and rows(con, query)[0]).values()
    )
    return result


def commit_and_check(made, con):
    """All nodes get the rows that the transaction sees, and keep no stage."""
    query = "SELECT count(*), table_digest('t') FROM t"
    (expected,) = rows(con, query)
    con.execute("COMMIT")
    assert agreed(made, query) == expected
    eventually(lambda: not any(stages_at(made, node_id) for node_id in made.databases))


@pytest.mark.parametrize(
    ("statements", "resent"),
    [
        ([FIRST, SECOND], 0),
        ([FIRST, SECOND, "UPDATE t SET name = 'changed' WHERE id = 5"], 1),
        ([FIRST, SECOND, "UPDATE t SET id = -id WHERE id = 1500"], 1),
        ([FIRST, "SAVEPOINT s", SECOND, "ROLLBACK TO s"], 0),
        (["CREATE UNIQUE INDEX ON t ((id % 3000))", "COMMIT", "BEGIN", FIRST, SECOND], 0),
        (["DROP TABLE t", "CREATE TABLE t (id int, name text)", FIRST, SECOND], 0),
        ([FIRST, SECOND, "ALTER TABLE t ADD n int DEFAULT 3"], 2),
        ([FIRST, "TRUNCATE t", SECOND], 0),
        ([FIRST, "INSERT INTO l VALUES (1)", "NOTIFY c", SECOND], 0),
    ],
)
def test_a_commit_carries_only_the_parts_that_no_longer_fit(tmp_path, monkeypatch, statements, resent):
    with nodes(tmp_path, is_disk=True, mode_mask=exdb.EARLY_DATA_SEND) as made:
        committed, con = watch_commits(monkeypatch, made.node(0)), made.connect(0)
        for text in "BEGIN", *statements:
            con.execute(text)
        commit_and_check(made, con)
        assert round(committed[-1] / 42_000) == resent


@pytest.mark.parametrize("fault", ["discarded", "refused", "full", "spilled", "below level 6"])
def test_a_transaction_commits_whatever_becomes_of_its_stage(tmp_path, monkeypatch, fault):
    if fault == "spilled":
        monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=1_000_000))
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, replication = made.connect(0), made.databases[0].replication
        if fault == "below level 6":
            monkeypatch.setattr(replication, "_has_level_6", bool)
        con.execute("BEGIN")
        con.execute(FIRST)
        assert stages_at(made, 0) == (fault != "below level 6")
        with monkeypatch.context() as patch:
            if fault == "discarded":
                made.node(1).send_ahead(staging_command(DISCARD, *replication.log.own_stages)).wait()
            elif fault == "refused":
                (refusal := Call()).settle(exdb.NoQuorumError("no leader"))
                patch.setattr(made.node(0), "send_ahead", lambda command: refusal)
            elif fault == "full":
                patch.setattr(early_rows, "MOST_BYTES", 1)
                patch.setattr(made.node(0), "send_ahead", None)
            for first in 1001, 2001, 3001:
                con.execute(LOAD.format(first, first + 999))
        if fault == "spilled":
            con.execute(LOAD.format(4001, 12_000))
            assert con._session.block.transaction.has_spilled
        commit_and_check(made, con)


def test_node_local_and_temporary_rows_stay_on_their_node(tmp_path):
    with nodes(tmp_path, mode_mask=exdb.EARLY_DATA_SEND) as made:
        con = made.connect(0)
        con.execute("BEGIN")
        con.execute("CREATE TEMP TABLE own AS SELECT generate_series(1, 500) AS id")
        con.execute("INSERT INTO own SELECT * FROM own")
        con.execute("INSERT INTO l SELECT DISTINCT * FROM own")
        assert not made.databases[0].replication.log.own_stages


def test_a_stage_is_discarded_when_the_flag_is_cleared(tmp_path):
    with nodes(tmp_path, ranks=(1, 0), mode_mask=exdb.EARLY_DATA_SEND) as made:
        con, other = made.connect(1), made.connect(1)
        con.execute("BEGIN")
        con.execute(FIRST)
        other.detach()
        other.attach(made.params(1, mode_mask=0))
        eventually(lambda: stages_at(made, 0) == stages_at(made, 1) == 0)


@pytest.mark.slow
def test_a_stage_outlasts_its_leader_and_the_restart_of_a_node(tmp_path, monkeypatch):
    monkeypatch.setattr(stage_sender, "PART_BYTES", 5000)
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True, mode_mask=exdb.EARLY_DATA_SEND) as made:
        leader = made.node(0).status().leader
        origin = (leader + 1) % 3
        committed, con = watch_commits(monkeypatch, made.node(origin)), made.connect(origin)
        con.execute("BEGIN")
        con.execute(FIRST)
        made.crash(leader)
        con.execute(SECOND)
        made.start(leader)
        made.ready()
        commit_and_check(made, con)
        assert committed[-1] < 60_000
