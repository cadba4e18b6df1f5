"""DDL on a large table: its builds run beside commits on every node, can be cancelled, and leave nothing behind (R15)."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest

import exdbsql
from exdbsql import api
from exdbsql.common.address import Address
from exdbsql.engine.builds import builder
from exdbsql.engine.ddl import altered_rows, online_builds
from exdbsql.engine.mvcc.builds.build import Build
from exdbsql.replication.large import peer_builds, preparations
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.preemption import give_way
from exdbsql.server.service import SqlService
from exdbsql.shell.connection.targets import link_to
from exdbsql.shell.execution import progress
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

ROWS = 300
SCHEMA = "CREATE TABLE other (id serial PRIMARY KEY)"
LARGE = (
    "DROP TABLE IF EXISTS large",
    "CREATE TABLE large (id integer PRIMARY KEY, n integer, name text UNIQUE)",
    f"INSERT INTO large SELECT i, i, 'name ' || i FROM generate_series(1, {ROWS}) AS i",
)
CHANGES = (
    "CREATE INDEX ON large (n)",
    "CREATE UNIQUE INDEX ON large (upper(name)) WHERE n > 0",
    "ALTER TABLE large ADD c integer UNIQUE",
    "ALTER TABLE large ADD c float8 DEFAULT random()",
    "ALTER TABLE large ADD c serial UNIQUE",
    "ALTER TABLE large ALTER n TYPE text",
    "ALTER TABLE large ALTER id TYPE bigint",
    "ALTER TABLE large ALTER n TYPE integer USING n + 1",
    "ALTER TABLE large ALTER n SET NOT NULL, ADD CHECK (n > 0), ADD UNIQUE (n)",
)


class Gate:
    """Holds builds between two steps, and counts the rows of first passes."""

    def __init__(self, monkeypatch):
        self.is_open = threading.Event()
        self.is_open.set()
        self.holds = lambda: True
        self.held = set()
        self.unprepared = self.started = 0
        begin_pass, run_pass = Build.begin_pass, builder.OnlineBuilder._run_pass

        def counting(build, *, follows=True):
            is_first = build._journal is None
            begin_pass(build, follows=follows)
            if is_first and build.total > ROWS // 2:
                self.started += 1
                self.unprepared += not follows

        def holding(running, kept):
            between_steps = running._between_steps

            def wait():
                between_steps()
                while self.holds() and not self.is_open.wait(0.005):
                    self.held.add(threading.get_ident())
                    give_way()
                    between_steps()

            running._between_steps = wait
            try:
                run_pass(running, kept)
            finally:
                running._between_steps = between_steps

        monkeypatch.setattr(Build, "begin_pass", counting)
        monkeypatch.setattr(builder.OnlineBuilder, "_run_pass", holding)

    def hold_members(self):
        self.holds = lambda: threading.current_thread().name == "exdbsql-build"
        self.is_open.clear()


@pytest.fixture
def gate(monkeypatch):
    for module in (online_builds, altered_rows):
        monkeypatch.setattr(module, "FEW_ROWS", 10)
    monkeypatch.setattr(preparations, "ENTRY_BYTES", 0)
    monkeypatch.setattr(peer_builds, "SILENCE_S", DEADLINE_S)
    made = Gate(monkeypatch)
    yield made
    made.is_open.set()


@pytest.fixture
def pool(gate):
    with ThreadPoolExecutor() as made:
        yield made
        gate.is_open.set()


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1, 1), SCHEMA) as made:
        yield made


def connect(made, node_id):
    con = made.connect(node_id)
    con.execute("SET synchronous_commit = 'all'")
    con.execute("SET row_locks = wait")
    con.execute("SET default_transaction_isolation = 'read committed'")
    return con


@pytest.fixture
def cons(three):
    made = [connect(three, node_id) for node_id in range(3)]
    for statement in LARGE:
        made[0].execute(statement)
    yield made
    for con in made:
        con.close()


def rows_of(con):
    con.session.engine.tables["large"].check()
    return con.execute("SELECT * FROM large ORDER BY id").fetchall()


def nothing_is_left(con):
    engine, replication = con.session.engine, con.session.coordination.database.replication
    kept = replication is not None and (replication._builds._preparations or len(replication.log._parts))
    return not (kept or engine.online_builds or engine.tables["large"]._journals)


def phases(con):
    return [row[0] for row in con.execute("SELECT phase FROM exdb_ddl_progress()").fetchall()]


def in_block(con, statement):
    con.execute("BEGIN")
    con.execute(statement)
    con.execute("COMMIT")


@pytest.mark.parametrize("statement", CHANGES)
def test_all_nodes_build_before_the_entry_while_others_commit(cons, gate, pool, statement):
    origin = cons[1]
    gate.hold_members()
    running = pool.submit(in_block, origin, statement) if len(statement) % 2 else pool.submit(origin.execute, statement)
    eventually(lambda: len(gate.held) == 2 or running.done())
    gate.unprepared = 0  # the statement itself may check an index, under no lock
    for con in (cons[0], cons[2]):
        con.execute("INSERT INTO other DEFAULT VALUES")
    assert not running.done()
    gate.is_open.set()
    running.result(DEADLINE_S)
    assert gate.unprepared == 0
    assert rows_of(cons[0]) == rows_of(origin) == rows_of(cons[2]) and len(rows_of(origin)) == ROWS
    eventually(lambda: all(map(nothing_is_left, cons)))


def test_a_member_shows_its_builds_to_monitoring_roles(cons, gate, pool):
    query = "SELECT pid, phase, rows_total FROM exdb_ddl_progress()"
    gate.hold_members()
    running = pool.submit(cons[0].execute, "CREATE INDEX i ON large (n)")
    eventually(lambda: len(gate.held) == 2)
    assert cons[1].execute(query).fetchall() == [(None, "building index i", ROWS)]
    cons[1].execute("SET ROLE pg_read_all_data")
    assert cons[1].execute(query).fetchall() == []
    gate.is_open.set()
    running.result(DEADLINE_S)
    eventually(lambda: not phases(cons[2]))


def test_each_node_builds_an_index_once(cons, gate):
    in_block(cons[0], "CREATE UNIQUE INDEX ON large (n)")
    assert gate.started == 3


def test_concurrently_admits_writers(cons, gate, pool):
    gate.is_open.clear()
    running = pool.submit(cons[0].execute, "CREATE UNIQUE INDEX CONCURRENTLY i ON large (n)")
    eventually(lambda: gate.held)
    cons[1].execute("UPDATE large SET n = -n WHERE id <= 20")
    cons[2].execute("DELETE FROM large WHERE id = 1")
    gate.is_open.set()
    running.result(DEADLINE_S)
    assert gate.unprepared == 0
    for con in cons:
        assert len(rows_of(con)) == ROWS - 1
        assert con.execute("SELECT id FROM large WHERE n < -18 ORDER BY n").fetchall() == [(20,), (19,)]


def test_a_duplicate_that_arrives_meanwhile_fails_the_index(cons, gate, pool):
    gate.hold_members()
    running = pool.submit(cons[0].execute, "CREATE UNIQUE INDEX CONCURRENTLY i ON large (n)")
    eventually(lambda: gate.held)
    cons[1].execute("INSERT INTO large VALUES (0, 5)")
    assert running.exception(DEADLINE_S).sqlstate == "23505"
    eventually(lambda: all(map(nothing_is_left, cons)))
    assert not any("i" in con.session.engine.dictionary.indexes for con in cons)


@pytest.mark.parametrize("run", [lambda con, statement: con.execute(statement), in_block])
def test_a_cancelled_rewrite_leaves_nothing_on_any_node(cons, three, gate, pool, run):
    before = rows_of(cons[0])
    gate.hold_members()
    running = pool.submit(run, cons[0], "ALTER TABLE large ALTER n TYPE text")
    with three.connect(0) as watcher:
        eventually(lambda: phases(watcher) == ["waiting for node 1"])
        cons[0].cancel()
        assert running.exception(DEADLINE_S).sqlstate == "57014"
        assert phases(watcher) == []
    eventually(lambda: all(map(nothing_is_left, cons)))
    cons[1].execute("UPDATE large SET n = n WHERE id = 1")
    assert all(rows_of(con) == before for con in cons)


def test_members_give_up_when_the_origin_dies_and_a_lost_member_is_not_awaited(tmp_path, gate, pool):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, is_disk=True) as made:
        cons = [connect(made, node_id) for node_id in range(3)]
        for statement in LARGE:
            cons[0].execute(statement)
        gate.hold_members()
        running = pool.submit(cons[2].execute, "ALTER TABLE large ADD c integer UNIQUE")
        eventually(lambda: len(gate.held) == 2)
        made.crash(2)
        assert isinstance(running.exception(DEADLINE_S), Error)
        eventually(lambda: all(map(nothing_is_left, cons[:2])))
        gate.is_open.set()
        eventually(lambda: made.node(0).status().leader in (0, 1))
        made.connect(0).execute("ALTER TABLE large ADD c float8 DEFAULT random()")
        made.start(2)
        made.ready()
        restarted = made.connect(2)
        eventually(lambda: rows_of(restarted) == rows_of(cons[0]))


@pytest.fixture
def alone(database, gate):
    with database.connect() as con:
        con.autocommit = True
        for statement in LARGE:
            con.execute(statement)
        yield con


@pytest.mark.parametrize("statement", ["CREATE INDEX i ON large (n)", "ALTER TABLE large ADD c integer UNIQUE"])
def test_statement_timeout(alone, gate, statement):
    before = alone.session.engine.dictionary
    alone.execute("SET statement_timeout = 50")
    gate.is_open.clear()
    with pytest.raises(Error, match="statement timeout") as caught:
        alone.execute(statement)
    assert caught.value.sqlstate == "57014"
    assert alone.session.engine.dictionary is before and nothing_is_left(alone)


def test_a_rollback_ends_the_builds(alone):
    alone.execute("BEGIN")
    alone.execute("CREATE INDEX i ON large (n)")
    assert alone.session.engine.tables["large"]._journals
    alone.execute("ROLLBACK")
    assert nothing_is_left(alone)


def test_an_optimistic_type_change_follows_writers(alone, database, gate, pool):
    gate.is_open.clear()
    running = pool.submit(alone.execute, "ALTER TABLE large ALTER n TYPE text")
    eventually(lambda: gate.held)
    with database.connect() as writer:
        writer.execute("UPDATE large SET n = -n WHERE id = 1")
        writer.execute("DELETE FROM large WHERE id = 2")
        writer.execute("INSERT INTO large VALUES (0, 77)")
    gate.is_open.set()
    running.result(DEADLINE_S)
    assert rows_of(alone)[:3] == [(0, "77", None), (1, "-1", "name 1"), (3, "3", "name 3")]
    assert gate.unprepared == 0


def test_the_shell_shows_the_progress_and_other_roles_do_not_see_it(alone, database, gate, pool, monkeypatch):
    reports = []

    @contextmanager
    def bar(label, delay):
        yield lambda done, total: reports.append((label, total))

    monkeypatch.setattr(progress, "progress_bar", bar)
    alone.execute("CREATE ROLE guest")
    service = SqlService(database, Address("127.0.0.1", 0))
    service.start()
    gate.is_open.clear()
    try:
        with closing(link_to(str(service.address))) as link:
            link.open()
            running = pool.submit(progress.run_with_progress, link, "CREATE INDEX i ON large (n)")
            eventually(lambda: ("building index i", ROWS) in reports)
            alone.execute("SET ROLE guest")
            assert phases(alone) == []
            gate.is_open.set()
            running.result(DEADLINE_S)
    finally:
        gate.is_open.set()
        service.stop()


def test_work_mem_does_not_limit_ddl(alone):
    alone.execute("SET work_mem = '64kB'")
    alone.execute("DELETE FROM large WHERE id > 2")
    alone.execute("ALTER TABLE large ALTER n TYPE text USING repeat('x', 3000000 + n)")
    assert alone.execute("SELECT max(length(n)) FROM large").fetchone() == (3000002,)


@pytest.mark.parametrize("checkpoints", [0, 1, 2, "last"])
def test_values_that_were_written_ahead_survive_a_restart(tmp_path, gate, monkeypatch, checkpoints):
    def open_durable(folder):
        return exdbsql.open_database("durable", exdbsql.load_dictionary(SCHEMA), is_disk=True, state_dir=folder)

    write_values, left = preparations._write_values, iter(range(0 if checkpoints == "last" else checkpoints))

    def with_last_checkpoint(*arguments):
        write_values(*arguments)
        database.storage.write_checkpoint()

    monkeypatch.setattr(
        preparations, "sleep", lambda _: next(left, None) is None or database.storage.write_checkpoint()
    )
    if checkpoints == "last":
        monkeypatch.setattr(preparations, "_write_values", with_last_checkpoint)
    monkeypatch.setattr(api, "_runtime", None)
    exdbsql.init_runtime(is_disk=True)
    with open_durable(tmp_path / "open") as database, database.connect() as con:
        con.autocommit = True
        for statement in (*LARGE, "ALTER TABLE large ADD c uuid DEFAULT gen_random_uuid()"):
            con.execute(statement)
        rows = rows_of(con)
        shutil.copytree(tmp_path / "open", tmp_path / "crashed")
    with open_durable(tmp_path / "crashed") as database, database.connect() as con:
        assert rows_of(con) == rows


def test_an_enum_change_of_many_small_tables_runs_beside_commits_until_it_is_cancelled(gate, cons, pool):
    con, other = cons[:2]
    con.execute("CREATE TYPE mood AS ENUM ('sad')")
    for number in range(3):
        con.execute(f"CREATE TABLE small{number} AS SELECT 'sad'::mood FROM generate_series(1, 8)")
    gate.is_open.clear()
    change = pool.submit(con.execute, "ALTER TYPE mood RENAME VALUE 'sad' TO 'glad'")
    eventually(lambda: gate.held)
    other.execute("INSERT INTO other DEFAULT VALUES")
    con.cancel()
    assert change.exception(DEADLINE_S).sqlstate == "57014"
    assert other.execute("SELECT DISTINCT mood::text FROM small0").fetchall() == [("sad",)]


def test_members_need_not_know_of_dropped_parts(cons, gate, pool, monkeypatch):
    """A member forgets the position of such parts when it starts from a snapshot."""
    log = cons[0].session.coordination.database.replication.log
    monkeypatch.setattr(log._parts, "position", log.position + 1)
    try:
        pool.submit(cons[0].execute, "CREATE INDEX ON large (n)").result(DEADLINE_S)
    finally:
        cons[0].cancel()
    assert (gate.started, gate.unprepared) == (3, 0)


def test_the_arrival_of_an_entry_starts_a_preparation_that_waits_for_its_position(cons, gate, monkeypatch):
    log, poll = cons[0].session.coordination.database.replication.log, peer_builds.Announcement.poll
    engines = [con.session.engine for con in cons[1:]]
    eventually(lambda: not any(one.online_builds for one in engines))
    monkeypatch.setattr(log, "position_for", lambda _: log.position + 1)
    monkeypatch.setattr(
        peer_builds.Announcement, "poll", lambda own: [] if all(one.online_builds for one in engines) else poll(own)
    )
    cons[0].execute("CREATE INDEX ON large (n)")
    assert (gate.started, gate.unprepared) == (3, 0)
