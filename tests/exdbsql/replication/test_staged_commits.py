"""Transactions that travel in parts (R17), on real nodes."""

import itertools
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from functools import partial

import pytest
from tiny_batches import stage_above

from exdbsql import open_database
from exdbsql.cluster.host.work_watch import WorkWatch
from exdbsql.cluster.replica.replica import ReplicaConfig
from exdbsql.engine.durability import checkpoints
from exdbsql.engine.mvcc.memory.staged_rows import StagedRows
from exdbsql.engine.mvcc.staged_batch import StagedBatch
from exdbsql.engine.placement import settings
from exdbsql.engine.placement.placement import Placement
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.integrity.foreign_key_checks import subject_of
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.replication import replicator
from exdbsql.replication.large import peer_builds, preparations, stage_sender, staged_rows
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.jobs import Job
from exdbsql.schema.threads.preemption import give_way
from job_patches import replace_bulk_pause
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

ROWS = 1500
SERIES = f"SELECT i, 'name ' || i FROM generate_series(1, {ROWS}) AS i"
LOAD = f"INSERT INTO t {SERIES}"


@pytest.fixture
def made(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=8))
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=10_000))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        for database in made.databases.values():
            database.engine.is_debug = False
        yield made


def everywhere(made, query):
    results = made.on_all(
        lambda con: con.execute("SET read_consistency = linearizable") and con.execute(query).fetchone()
    )
    (result,) = set(results.values())
    return result


def count(made, table="t"):
    return everywhere(made, f"SELECT count(*), table_digest('{table}') FROM {table}")[0]


def stage_counts(made):
    return {len(database.replication.log.stages.by_id) for database in made.databases.values()}


@contextmanager
def paused_load(made, monkeypatch, con, text=LOAD):
    """Run a load until its stage is open. It continues after the block."""
    resume, parts = threading.Event(), staged_rows.OutgoingRows.parts

    def pausing(rows):
        rest = parts(rows)
        yield from itertools.islice(rest, 2)
        while not resume.wait(0.005):
            give_way()
        yield from rest

    monkeypatch.setattr(staged_rows.OutgoingRows, "parts", pausing)
    with ThreadPoolExecutor() as threads:
        try:
            load = threads.submit(con.execute, text)
            eventually(lambda: stage_counts(made) == {1})
            yield load
        finally:
            resume.set()


@pytest.mark.slow
@pytest.mark.parametrize("listed", [0, 2 * ROWS])
def test_ddl_and_several_tables_commit_as_one(made, monkeypatch, listed):
    monkeypatch.setattr("exdbsql.engine.mvcc.spill.spilled_writes.LISTED_KEYS", listed)
    con = made.connect(1)
    for text in (
        "BEGIN",
        "CREATE TABLE child (id integer REFERENCES t, name text)",
        "CREATE UNIQUE INDEX ON child (upper(name))",
        LOAD,
        f"INSERT INTO child {SERIES}",
        "INSERT INTO l VALUES (1)",
        "COMMIT",
    ):
        con.execute(text)
    assert count(made) == count(made, "child") == ROWS
    assert everywhere(made, "SELECT id FROM child WHERE upper(name) = 'NAME 7'") == (7,)
    assert con.execute("SELECT * FROM l").fetchall() == [(1,)]
    assert {database.engine.stats()["certification_keys"] for database in made.databases.values()} == {listed}
    for text in ("BEGIN", "TRUNCATE t, child", f"{LOAD} WHERE i > 10", "COMMIT", "UPDATE t SET id = -id"):
        con.execute(text)
    assert everywhere(made, "SELECT count(*), max(id) FROM t") == (ROWS - 10, -11)
    assert stage_counts(made) == {0}


@pytest.mark.rocksdb
@pytest.mark.parametrize("has_folder", [True, False])
def test_nodes_without_room_for_the_copies_use_temporary_files(tmp_path, monkeypatch, has_folder):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    monkeypatch.setattr("exdbsql.open_database", partial(open_database, db_segment_size=500_000))
    stage_above(monkeypatch, 10)
    monkeypatch.setattr("exdbsql.replication.large.stages.FEW_BYTES", 0)
    monkeypatch.setattr("exdbsql.replication.large.stages._EXPANSION", 30)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path if has_folder else tmp_path / "missing"))
    with nodes(tmp_path, ranks=(1, 1)) as made:
        made.connect(0).execute(f"{LOAD} ORDER BY -i")
        assert count(made) == ROWS
        assert everywhere(made, "SELECT id FROM t LIMIT 1") == (1 if has_folder else ROWS,)
        for database in made.databases.values():
            assert (database.engine.disk.is_open, database.engine.table("t").is_on_disk) == (has_folder, False)


@pytest.mark.rocksdb
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_the_backfill_of_a_node_local_table_is_prepared(tmp_path, monkeypatch, storage):
    stage_above(monkeypatch, 10)
    prepared, apply, ingest = [], StagedRows.apply, StagedBatch.open_generation
    with nodes(tmp_path, ranks=(1, 1)) as made:
        con = made.connect(0)
        con.execute(f"CREATE DISTRIBUTED TABLE e (id int PRIMARY KEY, name text UNIQUE) WITH (storage = {storage})")
        con.execute(f"INSERT INTO e {SERIES}")
        con.execute("SCATTER e TO ALL")
        with monkeypatch.context() as patch:
            patch.setattr(StagedRows, "apply", lambda *given: prepared.append(True) or apply(*given))
            patch.setattr(
                StagedBatch, "open_generation", lambda one, *given: prepared.append(one.files[0]) or ingest(one, *given)
            )
            patch.delattr("exdbsql.engine.mvcc.base.reservations.Reservations.take")
            for text in ("BEGIN", "ALTER TABLE e ADD n int", "UPDATE e SET n = 1", "DELETE FROM e WHERE id > 1000"):
                con.execute(text)
            con.execute("COMMIT")
        assert list(map(bool, prepared)) == [True]
        assert everywhere(made, "SELECT n FROM e WHERE false UNION SELECT 0") == (0,)  # All have the column.
        con.execute("SCATTER e TO ALL")
        assert everywhere(made, "SELECT count(*), sum(n) FROM e") == (1000, 1000)


@pytest.mark.parametrize(("limit", "log"), [(511, 24), (512, 64)])
def test_a_node_with_little_memory_keeps_a_short_log(tmp_path, monkeypatch, limit, log):
    monkeypatch.setattr("exdbsql.open_database", partial(open_database, db_segment_size=limit << 20))
    with nodes(tmp_path, ranks=(1,)) as made:
        assert made.node(0)._runtime.replica.config.compact_bytes == log << 20


@pytest.mark.slow
def test_rows_that_an_outdated_preparation_has_rejected_do_not_decide_the_entry(made, monkeypatch):
    con, rest = made.connect(0), staged_rows.OutgoingRows.rest

    def with_rejected(rows, write_set):
        ((store, writes),) = rows.tables.items()
        (reference,) = made.databases[0].engine.links.outgoing[store]
        writes.rejected[subject_of(reference)] = dict(writes.items())
        return rest(rows, write_set)

    con.execute("CREATE TABLE c (id int PRIMARY KEY, t int)")
    con.execute("INSERT INTO c SELECT generate_series(1, 600), 7")
    con.execute("ALTER TABLE c ADD FOREIGN KEY (t) REFERENCES t DEFERRABLE NOT VALID")
    monkeypatch.setattr(staged_rows.OutgoingRows, "rest", with_rejected)
    monkeypatch.setattr("exdbsql.engine.txn.certifying.certification._is_undisturbed", lambda *_: False)
    con.execute("UPDATE c SET id = -id")
    assert everywhere(made, "SELECT max(id) FROM c") == (-1,)


def test_only_real_conflicts_abort_the_commits_in_flight_beside_a_load(made, monkeypatch):
    made.connect(0).execute("INSERT INTO t VALUES (7, 'old')")
    assert count(made) == 1
    engine, commands = made.databases[1].engine, []
    with paused_load(made, monkeypatch, made.connect(0), f"{LOAD} WHERE i NOT IN (7, 8)") as load:
        for key in (7, 8, 9):
            transaction = engine.begin()
            transaction.write(engine.table("t"), {key: (key, "short")})
            commands.append(transaction_command(bytes(16), engine.prepare_commit(transaction)))
    load.result()
    updated, inserted, duplicate = map(made.node(1).submit, commands)
    assert (updated, inserted, duplicate.sqlstate) == (None, None, "40001")
    assert count(made) == ROWS


@pytest.mark.parametrize(
    ("setup", "rows"),
    [
        ("SELECT", 1),
        pytest.param("SELECT", ROWS // 2, marks=pytest.mark.slow),
        pytest.param("CREATE UNIQUE INDEX ON t (upper(name))", 1, marks=pytest.mark.slow),
    ],
)
@pytest.mark.parametrize("locks", ["wait", pytest.param("optimistic", marks=pytest.mark.slow)])
def test_a_commit_survives_a_large_one_that_overtakes(made, monkeypatch, setup, rows, locks):
    monkeypatch.setattr("exdbsql.engine.mvcc.spill.spilled_writes.LISTED_KEYS", 0)
    con, other, third = map(made.connect, range(3))
    for text in (setup, LOAD):
        con.execute(text)
    assert count(made) == ROWS
    update, parts = "UPDATE t SET name = -id WHERE id % 2 =", staged_rows.OutgoingRows.parts
    other.execute(f"SET row_locks = {locks}")
    for text in (
        "BEGIN ISOLATION LEVEL REPEATABLE READ",
        "INSERT INTO l VALUES (1)",
        f"{update} 0 AND id <= {2 * rows}",
    ):
        other.execute(text)
    third.execute("SET row_locks = wait")
    submit, free_rows = made.node(1).submit, []

    def overtaken(*given, **options):
        pause.close()
        free_rows.append(third.execute("SELECT id FROM t WHERE id = 2 FOR UPDATE SKIP LOCKED").fetchall())
        return submit(*given, **options)

    with ExitStack() as pause:
        pause.enter_context(paused_load(made, monkeypatch, con, f"{update} 1"))
        monkeypatch.setattr(staged_rows.OutgoingRows, "parts", parts)
        monkeypatch.setattr(made.node(1), "submit", overtaken)
        other.execute("COMMIT")
    assert len(free_rows) == 2
    assert locks != "wait" or free_rows == [[], []]
    assert everywhere(made, "SELECT count(*) FROM t WHERE name LIKE '-%'") == (ROWS // 2 + rows,)
    assert other.execute("TABLE l").fetchall() == [(1,)]


@pytest.mark.slow
@pytest.mark.parametrize("is_before_check", [True, False])
@pytest.mark.parametrize("rival", ["CREATE UNIQUE INDEX ON child (parent)", "DELETE FROM t"])
def test_constraints_hold_against_a_commit_that_overtakes(made, monkeypatch, rival, is_before_check):
    con, other = made.connect(0), made.connect(1)
    con.execute("INSERT INTO t VALUES (1)")
    con.execute("CREATE TABLE child (id integer, parent integer REFERENCES t)")
    database = made.databases[0]
    transaction = database.engine.begin()  # It takes no locks.
    spill_table(transaction, child := database.engine.table("child"))
    transaction.write(child, {key: (key, 1) for key in range(10)})
    owner, name = (database.engine, "prepare_commit") if is_before_check else (replicator, "staged_command")
    step = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *given: (other.execute(rival), count(made), step(*given))[-1])
    with pytest.raises(Error) as caught:
        database.commit(transaction)
    assert caught.value.sqlstate == ("23505" if "INDEX" in rival else "23503")
    assert count(made, "child") == 0


def test_a_commit_that_rebuilds_a_table_conflicts_with_a_load_that_overtakes(made):
    engine = made.databases[1].engine
    transaction = engine.begin()  # It takes no locks.
    transaction.write(engine.table("t"), {7: (7, "short")})
    transaction.execute_ddl(*parse_ddl("ALTER TABLE t ADD extra integer DEFAULT 1"))
    command = transaction_command(bytes(16), engine.prepare_commit(transaction))
    made.connect(0).execute(LOAD)
    assert made.node(1).submit(command).sqlstate == "40001"
    assert everywhere(made, "SELECT * FROM t WHERE id = 7") == (7, "name 7")


def test_a_cancelled_commit_is_discarded(made, monkeypatch):
    con, other = made.connect(0), made.connect(0)
    with paused_load(made, monkeypatch, con) as load:
        made.connect(1).execute("INSERT INTO t VALUES (0, 'beside')")
        ((pid, phase),) = other.execute("SELECT pid, phase FROM exdb_ddl_progress()")
        assert phase == "sending rows"
        other.execute(f"SELECT pg_cancel_backend({pid})")
        assert load.exception(DEADLINE_S).sqlstate == "57014"
    eventually(lambda: stage_counts(made) == {0})
    assert count(made) == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_wiped", [False, True])
def test_parts_survive_the_loss_of_the_leader(made, monkeypatch, is_wiped):
    lost = made.node(0).status().leader
    con, other = made.connect((lost + 1) % 3), made.connect((lost + 2) % 3)
    con.execute("SET row_locks = optimistic")
    with paused_load(made, monkeypatch, con) as load:
        for number in range(20):
            other.execute(f"INSERT INTO t VALUES ({-number}, 'beside')")
        before = set((made.folder / str(lost)).rglob("*.checkpoint"))
        with monkeypatch.context() as patch:
            patch.setattr(checkpoints.Checkpoints, "is_due", property(lambda one: not one.is_under_way))
            eventually(lambda: not any(path.exists() for path in before))
        made.crash(lost)
        if is_wiped:
            shutil.rmtree(made.folder / str(lost))
        made.start(lost)
        made.ready()
        assert before and stage_counts(made) == {1}
    load.result()
    assert count(made) == ROWS + 20


@pytest.mark.slow
@pytest.mark.parametrize("returns", [False, True])
def test_the_stage_of_a_dead_origin_is_discarded(made, monkeypatch, returns):
    made.databases[0].replication._stages.shorten(b"token", b"never applied")
    eventually(lambda: stage_counts(made) == {1})
    made.crash(0)
    if returns:
        made.start(0)
    else:
        monkeypatch.setattr(stage_sender, "ABANDONED_S", 0)
    eventually(lambda: stage_counts(made) == {0})


@pytest.mark.slow
@pytest.mark.parametrize("stalls_leader", [True, False])
def test_a_long_apply_keeps_the_leader_and_the_locks(made, monkeypatch, stalls_leader):
    leader, holders = made.node(0).status().leader, [made.connect(one) for one in range(3)]
    for number, holder in enumerate(holders):
        holder.execute(f"SELECT pg_advisory_lock({number})")
    terms, resume, watchdog_tick = set(), threading.Event(), WorkWatch.watchdog_tick

    def counting(watch):
        watchdog_tick(watch)
        if watch._ticks:
            terms.add(watch._ready_loop.replica.core.term)
        if watch._ticks > 35:  # longer than an election timeout
            terms.update(made.node(one).status().term for one in range(3))
            resume.set()

    for node_id, database in made.databases.items():
        if (node_id == leader) is stalls_leader:
            strand, apply = made.node(node_id)._machine.strand, database.engine.apply_write_set
            strand.watchdog_tick = partial(counting, strand.watchdog_tick.__self__)
            database.engine.apply_write_set = lambda *given, apply=apply: resume.wait(DEADLINE_S) and apply(*given)
    holders[leader].execute(LOAD)
    assert count(made) == ROWS
    assert len(terms) == 1
    for number, holder in enumerate(holders):
        assert holder.execute(f"SELECT pg_advisory_unlock({number})").fetchone() == (True,)


def test_a_cluster_in_memory_commits_more_than_one_entry_holds(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.host.node.COMMAND_LIMIT", 5000)
    monkeypatch.setattr(replicator, "ENTRY_BYTES", 2000)
    monkeypatch.setattr(stage_sender, "PART_BYTES", 1000)
    with nodes(tmp_path) as made:
        made.connect(0).execute(LOAD)
        assert count(made) == ROWS


@pytest.mark.rocksdb
def test_a_short_entry_that_finishes_a_move_keeps_the_heartbeats(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=100_000))
    monkeypatch.setattr(Placement, "_move_next", lambda _: DEADLINE_S)  # The thread makes no progress.
    with nodes(tmp_path, ranks=(1,), is_disk=True) as made:
        con, engine, ticked = made.connect(0), made.databases[0].engine, threading.Event()
        move_now, made.node(0)._machine.strand.watchdog_tick = engine.placement.move_now, ticked.set
        seen = []
        engine.placement.move_now = lambda one: (ticked.clear(), seen.append(ticked.wait(DEADLINE_S)), move_now(one))
        for key in range(20):
            con.execute(f"INSERT INTO t VALUES ({key}, '{key}' || repeat('x', 10000))")
        assert seen == [True] and engine.table("t").is_on_disk


@pytest.mark.slow
@pytest.mark.parametrize(("name", "clashes"), [("other", False), ("Name 7", True)])
def test_certification_reads_the_claims_of_the_parts_only_after_a_clash(made, monkeypatch, name, clashes):
    con, other, reads = made.connect(0), made.connect(1), []
    con.execute("CREATE UNIQUE INDEX ON t (upper(name))")
    assert count(made) == 0
    rival = partial(other.execute, f"INSERT INTO t VALUES (0, '{name}')")
    command, read = replicator.staged_command, staged_rows._claims_in
    monkeypatch.setattr(replicator, "staged_command", lambda *given: (rival(), command(*given))[-1])
    monkeypatch.setattr(staged_rows, "_claims_in", lambda *given: reads.append(1) or read(*given))
    with pytest.raises(Error, match="duplicate") if clashes else nullcontext():
        con.execute(LOAD)
    assert (count(made), len(reads)) == ((1, 3) if clashes else (ROWS + 1, 0))


@pytest.mark.slow
@pytest.mark.parametrize("text", ["UPDATE t SET name = id", "CREATE INDEX ON t (upper(name))"])
@pytest.mark.parametrize("is_site", [True, False])
def test_a_node_without_the_plan_takes_local_commits_while_it_prepares_an_entry(tmp_path, monkeypatch, text, is_site):
    monkeypatch.setattr(peer_builds, "ATTEMPTS", 0)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", spill=10_000))
    with nodes(tmp_path, ranks=(1, 0), is_disk=True, start=False) as made, ThreadPoolExecutor() as threads:
        made.start(0)
        site = made.start(1, hub_only=is_site)
        made.ready()
        con, local, pause, numbers = made.connect(0), made.connect(1), Job.pause, itertools.count()
        con.execute(LOAD)
        assert count(made) == ROWS

        has_stages, pids, query = [], set(), "SELECT pid FROM exdb_ddl_progress()"

        def commit_locally(job, *cost):
            if job.scheduler is site.engine.jobs:
                pids.update(threads.submit(lambda: local.execute(query).fetchall()).result(DEADLINE_S))
                has_stages.append(site.replication.log.has_stages())
                threads.submit(local.execute, f"INSERT INTO l VALUES ({next(numbers)})").result(DEADLINE_S)
            pause(job, *cost)

        replace_bulk_pause(monkeypatch, commit_locally)
        con.execute(text)
        assert count(made) == ROWS
        assert local.execute("SELECT count(*) > 0 FROM l").fetchone() == (True,)
        assert not site.engine.online_builds and pids == {(None,)}
        assert set(has_stages) == {text.startswith("UPDATE")}


@pytest.mark.slow
@pytest.mark.parametrize("text", ["UPDATE t SET name = id", "CREATE INDEX ON t (upper(name))"])
def test_an_entry_waits_for_a_late_preparation_outside_the_commit_lock(made, monkeypatch, text):
    """That preparation continues even if its origin is silent or lost."""
    con, local, late = made.connect(0), made.connect(1), made.databases[1].engine
    con.execute(LOAD)
    assert count(made) == ROWS
    is_held, is_free, threads = threading.Event(), threading.Event(), set()
    pause, poll = Job.pause, peer_builds.Announcement.poll

    def hold(job, *cost):
        if job.scheduler is late.jobs:
            threads.add(threading.current_thread().name)
            is_held.set()
            assert is_free.wait(DEADLINE_S)
        pause(job, *cost)

    def poll_until_held(announcement):
        return [one for one in poll(announcement) if one[0] != 1 or not is_held.is_set()]

    monkeypatch.setattr(peer_builds, "SILENCE_S", DEADLINE_S)
    replace_bulk_pause(monkeypatch, hold)
    monkeypatch.setattr(peer_builds.Announcement, "poll", poll_until_held)
    monkeypatch.setattr(peer_builds.Announcement, "end", lambda *_: None)
    try:
        con.execute(text)
        eventually(lambda: any(builds.is_awaited for builds in list(late.online_builds.values())))
        local.execute("INSERT INTO l VALUES (1)")
        monkeypatch.setattr(peer_builds, "KEPT_S", 0)
        made.databases[1].replication._builds.peer_lost(0)
    finally:
        is_free.set()
    assert count(made) == ROWS
    assert threads == {"exdbsql-build"}
    eventually(lambda: not made.databases[1].replication._builds._preparations)


def test_a_closing_node_begins_no_preparation(database, monkeypatch):
    begun = []
    monkeypatch.setattr(preparations, "prepare_bulk", lambda *given: begun.append(database.engine.disk.is_closing))
    for is_closing in False, True:
        database.engine.disk.is_closing = is_closing
        with preparations.prepared_entry(database.engine, None, WriteSet(0, ()), None):
            pass
    assert begun == [False]
