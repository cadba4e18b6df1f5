"""A node's memory budget, and the choice of the statement that fails."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import psycopg
import pytest

import exdbsql as exdb
from exdbsql.daemon.config import load_config
from exdbsql.daemon.node import open_configured
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.threads.cancellation import Cancellation
from exdbsql.session.limits import memory_budget, watchdog
from exdbsql.session.limits.process_memory import IS_MEASURABLE
from exdbsql.session.limits.watchdog import DeleteTooLarge, NodeOutOfMemory, StatementTooLarge, Watchdog
from waiting import eventually

pytestmark = pytest.mark.skipif(not IS_MEASURABLE, reason="needs /proc")

MB = 2**20


def write_config(folder, keys):
    (folder / "schema.sql").write_text("CREATE TABLE t (id integer PRIMARY KEY, s text)")
    path = folder / "node.toml"
    path.write_text(
        f'[database]\nis_disk = false\nname = "exdb"\nschema = "schema.sql"\n{keys}\n[sql]\nlisten = "127.0.0.1:0"\n'
    )
    return path


@pytest.mark.parametrize(
    ("keys", "rows", "statements"),
    [
        ("", None, None),
        ("db_segment_size = 1000", 1000, 2000),
        ('memory = "1000MB"', 500 * MB, 250 * MB),
        ('memory = "1000MB"\ndb_segment_size = 1000', 1000, 250 * MB),
    ],
)
def test_the_limits_follow_from_the_configuration(tmp_path, keys, rows, statements):
    with open_configured(load_config(write_config(tmp_path, keys))) as database:
        assert database.engine.memory.limit == rows
        assert database.watch.default_work_memory(rows) == statements


@pytest.mark.rocksdb
def test_a_node_without_sessions_returns_free_memory(tmp_path, monkeypatch):
    with open_configured(load_config(write_config(tmp_path, 'memory = "1000MB"'))) as database:
        eventually(lambda: not database.watch.is_running)
        calls = []
        monkeypatch.setattr(memory_budget, "resident_bytes", lambda: 900 * MB)
        monkeypatch.setattr(memory_budget, "release_free_memory", lambda: calls.append(1))
        database.engine.disk.new_space().write([(b"key", b"value")])
        eventually(lambda: calls)


def test_a_wrong_share_names_its_key(tmp_path):
    with pytest.raises(exdb.InterfaceError, match="database.memory: expected a percentage"):
        load_config(write_config(tmp_path, 'memory = "lots"'))


def test_a_full_node_refuses_growth_and_recovers(tmp_path, monkeypatch):
    size = [0]
    monkeypatch.setattr(memory_budget, "resident_bytes", lambda: size[0] * MB)
    monkeypatch.setattr(watchdog, "resident_bytes", lambda: size[0] * MB)
    with open_configured(load_config(write_config(tmp_path, 'memory = "1000MB"'))) as database:
        session = database.connect()
        session.autocommit = True

        def fails(sql):
            with pytest.raises(exdb.OperationalError, match="used up the memory") as caught:
                session.execute(sql)
            return caught.value.sqlstate == "53200"

        def reach(megabytes, allowed):
            size[0] = megabytes
            eventually(lambda: database.engine.memory.allowed_growth == allowed)

        large = "INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(10, 3000) n"
        reach(850, MB)
        assert fails(large) and fails("SELECT length(repeat('x', 100000000))")
        session.execute("INSERT INTO t VALUES (1, 'a'), (2, 'b')")
        reach(960, 0)
        assert fails("INSERT INTO t VALUES (3, 'c')")
        session.execute("DELETE FROM t WHERE id = 1")
        reach(500, None)
        session.execute(large)
        assert session.execute("SELECT count(*) FROM t").fetchone() == (2992,)


class Statement(Cancellation):
    """Records why it is cancelled."""

    reason = None

    def cancel(self, reason, started):
        self.reason = reason


@pytest.mark.parametrize(
    ("used", "base", "expected"),
    [
        ([0, 5, 150], 100, [None, None, StatementTooLarge]),
        ([30, 50, 40], 100, [None, StatementTooLarge, None]),
        ([120, 0, 130], 100, [StatementTooLarge, None, StatementTooLarge]),
        ([30, 30, 30], 100, [None, None, None]),
        ([0, 20, 10], 890, [None, NodeOutOfMemory, NodeOutOfMemory]),
    ],
)
def test_only_the_statements_that_took_the_memory_fail(monkeypatch, used, base, expected):
    monkeypatch.setattr(watchdog, "page_faults", lambda thread=None: sum(used) if thread is None else used[thread])
    watch, statements = Watchdog(), [Statement() for _ in used]
    watch.budget = memory_budget.MemoryBudget(Engine(Dictionary()), 1000 * MB)
    watch._seen = {one: watchdog._Seen(1, 0.0, base * MB, thread) for thread, one in enumerate(statements)}
    watch._limit_memory(dict.fromkeys(statements, 100 * MB), (base + sum(used)) * MB)
    assert [one.reason for one in statements] == expected


@pytest.mark.parametrize(
    ("command", "resident", "expected"),
    [
        ("UPDATE", 990, NodeOutOfMemory),
        ("DELETE", 990, None),
        ("DELETE", 1010, DeleteTooLarge),
        ("TRUNCATE", 1200, None),
    ],
)
def test_statements_that_make_room_get_more_memory(monkeypatch, command, resident, expected):
    monkeypatch.setattr(watchdog, "page_faults", lambda thread=None: 0)
    watch, statement = Watchdog(), Statement()
    statement.command, watch.budget = command, memory_budget.MemoryBudget(Engine(Dictionary()), 1000 * MB)
    watch._seen = {statement: watchdog._Seen(1, 0.0, (resident - 50) * MB)}
    watch._limit_memory({statement: 100 * MB}, resident * MB)
    assert statement.reason is expected


@pytest.mark.parametrize(("growth", "expected"), [(15, None), (17, StatementTooLarge)])
def test_a_tiny_work_mem_allows_some_growth(monkeypatch, growth, expected):
    monkeypatch.setattr(watchdog, "page_faults", lambda thread=None: 0)
    watch, statement = Watchdog(), Statement()
    statement.thread, statement.started = 1, 1.0
    for resident in (100, 100 + growth):
        monkeypatch.setattr(watchdog, "resident_bytes", lambda resident=resident: resident * MB)
        watch._look([(statement, watchdog.Limits(memory_bytes=64 * 1024))])
    assert statement.reason is expected


def test_the_watchdog_knows_the_command_that_removes_rows(database, monkeypatch):
    session, commands, write = database.open_session(), [], Transaction.write

    def record(*arguments):
        commands.append(session.cancellation.command)
        write(*arguments)

    session.run("CREATE TABLE many AS SELECT n FROM generate_series(1, 1000) n")
    session.commit()
    monkeypatch.setattr(Transaction, "write", record)
    session.run("DELETE FROM many WHERE n > 500")
    session.run("TRUNCATE many")
    assert (commands, session.cancellation.command) == (["DELETE", "TRUNCATE"], "")


@pytest.mark.parametrize(
    ("samples", "allowed"),
    [
        ([(850, 400), (850, 100)], 300),
        ([(850, 400), (850, 100), (860, 350)], 50),
        ([(850, 400), (850, 100), (860, 400)], 1),
        ([(850, 400), (790, 100), (820, 100)], 240),
        ([(850, 400), (300, 100), (850, 100)], 1),
        ([(850, 400), (990, 100)], 300),
        ([(850, 400), (1010, 100)], 1),
        ([(850, 400), (990, 350)], 1),
        ([(850, 400), (990, 400)], 0),
    ],
)
def test_a_full_node_reuses_the_memory_of_removed_rows(monkeypatch, samples, allowed):
    engine = SimpleNamespace(memory=SimpleNamespace(forget_scans=lambda: None))
    budget = memory_budget.MemoryBudget(engine, 1000 * MB)
    budget._collection._rest_until = float("inf")
    for resident, rows in samples:
        monkeypatch.setattr(memory_budget, "resident_bytes", lambda resident=resident: resident * MB)
        engine.memory.used = rows * MB
        budget.enforce()
    assert engine.memory.allowed_growth == allowed * MB
    if samples[-1][0] > 900:
        assert budget.is_scarce(samples[-1][0] * MB, "INSERT") == (allowed <= 1)


def test_a_full_node_collects_after_a_failed_statement_without_its_rest(monkeypatch):
    size, engine = [850 * MB], SimpleNamespace(memory=SimpleNamespace(used=0))
    monkeypatch.setattr(memory_budget, "resident_bytes", lambda: size[-1])
    monkeypatch.setattr(memory_budget, "_UNWIND_S", 0)
    budget = memory_budget.MemoryBudget(engine, 1000 * MB)
    budget._collection._rest_until, budget._collect = float("inf"), lambda: size.append(500 * MB)
    assert budget.enforce() == 850 * MB
    budget.release_soon()
    assert budget.enforce() == 500 * MB


def test_free_memory_is_returned_between_two_collections(monkeypatch):
    size, engine = [850 * MB], SimpleNamespace(memory=SimpleNamespace(used=0))
    monkeypatch.setattr(memory_budget, "resident_bytes", lambda: size[-1])
    monkeypatch.setattr(memory_budget, "release_free_memory", lambda: size.append(500 * MB))
    budget = memory_budget.MemoryBudget(engine, 1000 * MB)
    budget._collection._rest_until = float("inf")
    assert (budget.enforce(), engine.memory.allowed_growth) == (500 * MB, None)


@pytest.mark.slow
def test_a_node_stays_within_its_memory(tmp_path):
    command = [sys.executable, "-m", "exdbsql", "serve", "-c", write_config(tmp_path, 'memory = "400MB"')]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            address = next(line for line in node.stdout if "serves SQL at" in line).split()[-1]

            def connect():
                return psycopg.connect(f"postgresql://exdb@{address}/exdb", autocommit=True)

            def outcome(sql):
                with connect() as client:
                    try:
                        return client.execute(sql).statusmessage
                    except psycopg.Error as error:
                        return error.sqlstate

            assert outcome("INSERT INTO t SELECT n, md5(n::text) FROM generate_series(1, 20000) n") == "INSERT 0 20000"
            pairs = "FROM t a, t b"
            large = [
                f"SELECT * {pairs} ORDER BY 1",
                f"SELECT string_agg(a.s, ',') {pairs}",
                f"SET work_mem = '1TB'; SELECT DISTINCT a.id, b.id {pairs}",
                f"CREATE TABLE u AS SELECT a.id {pairs}",
                f"BEGIN; DECLARE c CURSOR FOR SELECT * {pairs}; FETCH ALL FROM c",
            ]
            with connect() as stalled, ThreadPoolExecutor(len(large) + 1) as pool:
                stalled.pgconn.send_query(f"SELECT * {pairs}".encode())
                assert list(pool.map(outcome, ["SELECT pg_sleep(2)", *large])) == ["SELECT 1"] + ["53200"] * len(large)
                stalled.close()
            assert outcome("SELECT repeat(s, 200) FROM t") == "SELECT 20000"  # larger than the statement limit
            peak_kb = int(Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0])
            assert peak_kb < 480 * 1024  # a loaded machine delays the watchdog
        finally:
            node.terminate()
