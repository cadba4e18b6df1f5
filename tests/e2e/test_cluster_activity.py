"""With ``activity_scope = cluster``, psycopg finds and signals the sessions of three durable servers."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psycopg
import pytest
from psycopg import errors

from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.pgwire.frontend import CANCEL_REQUEST
from forked import Popen
from waiting import DEADLINE_S, eventually

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY, name text UNIQUE, n int);
CREATE LOCAL TABLE own (id int PRIMARY KEY, n int);
"""
SETUP = """
INSERT INTO t SELECT g, g::text, 0 FROM generate_series(1, 9) g; CREATE ROLE ann LOGIN; CREATE ROLE bob LOGIN;
CREATE ROLE boss LOGIN IN ROLE ann; CREATE ROLE watcher LOGIN IN ROLE pg_read_all_stats;
CREATE ROLE signaller LOGIN IN ROLE pg_signal_backend; CREATE ROLE near LOGIN; ALTER ROLE near SET activity_scope = node;
CREATE DATABASE other
"""
SAME = " AND ".join(
    f"held.{column} IS NOT DISTINCT FROM wanted.{column}"
    for column in [
        "locktype",
        "database",
        "relation",
        "page",
        "tuple",
        "virtualxid",
        "transactionid",
        "classid",
        "objid",
        "objsubid",
    ]
)
BY_LOCKS = f"""
SELECT waiter.pid, holder.pid FROM pg_locks wanted JOIN pg_stat_activity waiter ON waiter.pid = wanted.pid
JOIN pg_locks held ON {SAME} AND held.pid <> wanted.pid JOIN pg_stat_activity holder ON holder.pid = held.pid
WHERE NOT wanted.granted
"""
BY_FUNCTION = """
SELECT waiter.pid, holder.pid FROM pg_stat_activity waiter
JOIN pg_stat_activity holder ON holder.pid = ANY (pg_blocking_pids(waiter.pid))
"""
SLEEP = "SELECT pg_sleep(100)"


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    made = LocalCluster.create(tmp_path_factory.mktemp("activity") / "cluster", schema=SCHEMA)
    made.popen = Popen
    made.environment["EXDBSQL_SQL_ACTIVITY_SCOPE"] = "cluster"
    with made:
        with psycopg.connect(made.url(0), autocommit=True) as con:
            con.execute("SET synchronous_commit = 'all'")
            for sql in SETUP.split(";"):
                con.execute(sql)
            eventually(lambda: all(map(sees_all, made.urls)))
        yield made


def sees_all(url):
    with psycopg.connect(url) as con:
        warnings = []
        con.add_notice_handler(warnings.append)
        con.execute("TABLE pg_locks")
        return not warnings


class Clients:
    """Connections whose statements may run in the background. They are cancelled at the end."""

    def __init__(self, servers, stack):
        self.servers, self._stack, self._opened, self.warnings = servers, stack, [], []
        self._pool = stack.enter_context(ThreadPoolExecutor(8))

    def __call__(self, node, *statements, **options):
        con = psycopg.connect(self.servers.url(node), autocommit=True, **options)
        con.add_notice_handler(lambda notice: self.warnings.append((notice.severity, notice.message_primary)))
        con.pid = con.info.backend_pid
        self._opened.append(con)
        for sql in statements:
            con.execute(sql)
        return con

    def start(self, con, sql, state="wait_event_type = 'Lock'"):
        """Begin a statement, and wait until its row of pg_stat_activity satisfies `state`."""
        running = self._pool.submit(con.execute, sql)
        with self(con.pid // 1_000_000, "SET activity_scope = node") as watcher:
            query = f"SELECT FROM pg_stat_activity WHERE pid = %s AND query = %s AND state = 'active' AND {state}"
            eventually(lambda: watcher.execute(query, [con.pid, sql]).rowcount)
        return running

    def close(self):
        with psycopg.connect(self.servers.url(0), autocommit=True) as admin:
            pids = [con.pid for con in self._opened]
            admin.execute("SELECT pg_terminate_backend(pid, 30000) FROM unnest(%s::int[]) pid", [pids])
        self._pool.shutdown()
        for con in self._opened:
            con.close()


@pytest.fixture
def connect(servers):
    with ExitStack() as stack:
        clients = Clients(servers, stack)
        stack.callback(clients.close)
        yield clients


def rows(con, sql, *parameters):
    return sorted(con.execute(sql, parameters or None).fetchall())


def value(con, sql, *parameters):
    return con.execute(sql, parameters or None).fetchone()[0]


def test_the_views_have_each_session_once(connect):
    cons = [connect(node, application_name="mine", dbname=("other", "postgres")[node % 2]) for node in range(3)]
    assert [value(con, "SELECT pg_backend_pid() / 1000000") for con in cons] == [0, 1, 2]
    expected = [(con.pid, value(con, "SELECT current_database()"), False) for con in cons]
    query = (
        "SELECT pid, datname, ssl FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE application_name = 'mine'"
    )
    assert [rows(con, query) for con in cons] == [expected] * 3
    idle, details = cons[2].pid, "SELECT * FROM pg_stat_get_activity(%s)"
    assert rows(cons[0], details, idle) == rows(connect(2), details, idle) != []
    assert value(cons[0], "SELECT pg_stat_get_backend_activity(%s)", idle) == query
    assert connect.warnings == []


def test_the_scope_node_covers_one_node(connect):
    far, near = connect(1), connect(0, user="near")
    assert rows(near, "SELECT DISTINCT pid / 1000000 FROM pg_stat_activity") == [(0,)]
    assert not value(connect(0, "SET activity_scope = node"), "SELECT pg_terminate_backend(%s)", far.pid)
    assert connect.warnings == [("WARNING", f"PID {far.pid} is not a session of this node")]
    with pytest.raises(errors.InvalidParameterValue):
        far.execute("SET activity_scope = world")


@pytest.mark.parametrize(
    ("held", "wanted", "beside"),
    [
        ("UPDATE t SET n = 1 WHERE id = 1", "UPDATE t SET n = 2 WHERE id = 1", "UPDATE t SET n = 3 WHERE id = 9"),
        ("UPDATE t SET n = 1 WHERE id IN (3, 4)", "DELETE FROM t WHERE id < 6", "UPDATE t SET n = 3 WHERE id = 9"),
        ("SELECT FROM t FOR KEY SHARE; UPDATE t SET n = 1", "SELECT FROM t WHERE id = 1 FOR UPDATE", "TABLE t"),
        ("INSERT INTO t VALUES (20, 'x')", "INSERT INTO t VALUES (21, 'x')", "INSERT INTO t VALUES (22, 'y')"),
        ("LOCK t", "TABLE t", "TABLE own"),
        ("TABLE t", "ALTER TABLE t ADD c int", "TABLE own"),
        ("ALTER TABLE t ADD c int", "TABLE t", "TABLE own"),
        ("CREATE TABLE a ()", "CREATE TABLE a ()", "CREATE TABLE b ()"),
        ("SELECT pg_advisory_xact_lock(1)", "SELECT pg_advisory_lock(1)", "SELECT pg_advisory_lock(2)"),
    ],
)
def test_the_usual_queries_find_the_holder(connect, held, wanted, beside):
    for first in range(3):  # The leader has each part once.
        holder, waiter, other = (connect((first + step) % 3, "BEGIN") for step in range(3))
        holder.execute(held)
        other.execute(beside)
        running = connect.start(waiter, wanted)
        for node in range(3):
            with connect(node) as admin:
                eventually(lambda: rows(admin, BY_FUNCTION) == [(waiter.pid, holder.pid)])  # noqa: B023 - called in this round
                assert rows(admin, BY_LOCKS) == [(waiter.pid, holder.pid)]
                assert not rows(admin, "SELECT l::text FROM pg_locks l GROUP BY 1 HAVING count(*) > 1")
        assert value(other, "SELECT pg_terminate_backend(%s, 30000)", holder.pid)
        running.result(DEADLINE_S)
        for con in waiter, other:
            con.execute("ROLLBACK; SELECT pg_advisory_unlock_all()")
    assert connect.warnings == []


def test_each_waiter_of_a_row_is_paired_with_its_holder_only(connect):
    update = "UPDATE t SET n = 1 WHERE id = 1"
    holder, admin, waiters = connect(0, "BEGIN", update), connect(0), [connect(1, "BEGIN"), connect(2, "BEGIN")]
    for waiter in waiters:
        connect.start(waiter, update)
    eventually(lambda: rows(admin, BY_LOCKS) == [(waiter.pid, holder.pid) for waiter in waiters])
    held = "SELECT relation::regclass::text, page IS NULL FROM pg_locks WHERE pid = %s AND locktype = 'tuple'"
    assert rows(connect(1), held, holder.pid) == [("t", False)] * 2


def test_a_request_that_queues_waits_for_the_one_ahead(connect):
    reader, ddl, late, admin = connect(0, "BEGIN", "TABLE t"), connect(1, "BEGIN"), connect(2), connect(0)
    connect.start(ddl, "LOCK t")
    eventually(lambda: rows(admin, BY_FUNCTION) == [(ddl.pid, reader.pid)])
    late.execute("SELECT pg_advisory_xact_lock(7)")  # The leader's reply follows its recall of the weak locks.
    connect.start(late, "TABLE t")
    eventually(lambda: rows(admin, BY_FUNCTION) == [(ddl.pid, reader.pid), (late.pid, ddl.pid)])


@pytest.mark.parametrize("sql", ["LOCK own", "INSERT INTO own VALUES (1)"])
def test_the_locks_of_a_local_table_conflict_within_a_node(connect, sql):
    holder, _, waiter, admin = connect(1, "BEGIN", sql), connect(2, "BEGIN", sql), connect(1, "BEGIN"), connect(0)
    connect.start(waiter, sql)
    assert rows(admin, BY_LOCKS) == rows(admin, BY_FUNCTION) == [(waiter.pid, holder.pid)]


def test_each_statement_of_a_query_or_a_pipeline_asks_again(connect):
    con, count = connect(0), "SELECT count(*) FROM pg_locks WHERE objid = 8"
    statements = [count, "SELECT 1 FROM pg_advisory_lock(8)", count, "SELECT pg_advisory_unlock(8)::int", count]
    cursor = con.execute(";".join(statements))
    assert [(cursor.fetchone()[0], cursor.nextset())[0] for _ in statements] == [0, 1, 1, 1, 0]
    with con.pipeline():
        cursors = [con.execute(sql) for sql in statements]
    assert [one.fetchone()[0] for one in cursors] == [0, 1, 1, 1, 0]


def test_progress_views_cover_the_other_nodes(connect):
    copier, admin = connect(1), connect(0)
    with copier.cursor().copy("COPY own FROM STDIN"):
        assert rows(admin, "SELECT pid, relid::regclass::text FROM pg_stat_progress_copy") == [(copier.pid, "own")]
        assert rows(connect(0, user="ann"), "TABLE pg_stat_progress_copy") == []


def test_a_routine_that_polls_sees_changes(connect):
    holder, poller = connect(1, "SELECT pg_advisory_lock(5)"), connect(0)
    loop = "DO $$BEGIN WHILE EXISTS (SELECT FROM pg_locks WHERE objid = 5) LOOP PERFORM pg_sleep(0.01); END LOOP; END$$"
    running = connect.start(poller, loop, "true")
    holder.execute("SELECT pg_sleep(0.1), pg_advisory_unlock(5)")
    running.result(DEADLINE_S)


@pytest.mark.parametrize(
    ("user", "sees", "signals"),
    [
        ("bob", [], []),
        ("ann", ["ann"], ["ann"]),
        ("boss", ["ann"], ["ann"]),
        ("watcher", ["ann", "exdb"], []),
        ("signaller", [], ["ann"]),
        ("exdb", ["ann", "exdb"], ["ann", "exdb"]),
    ],
)
def test_the_privileges_are_those_of_one_node(connect, user, sees, signals):
    for node in 0, 1:
        for reader in connect(0, user=user), connect(0, f"SET ROLE {user}"):
            for role in "ann", "exdb":
                target = connect(node, "SELECT 'secret'", user=role)
                shown = rows(reader, "SELECT usename, state, query FROM pg_stat_activity WHERE pid = %s", target.pid)
                details = ("idle", "SELECT 'secret'") if role in sees else (None, "<insufficient privilege>")
                assert shown == [(role, *details)]
                for function in "pg_cancel_backend", "pg_terminate_backend":
                    if role in signals:
                        assert value(reader, f"SELECT {function}(%s)", target.pid)
                    else:
                        with pytest.raises(errors.InsufficientPrivilege, match=f'of role "{role}"'):
                            reader.execute(f"SELECT {function}(%s)", [target.pid])
                        assert value(target, "SELECT 1")


def test_signals_reach_another_node(connect):
    target, admin = connect(2), connect(0)
    for call, error in (
        ("cancel_backend(%s", errors.QueryCanceled),
        ("terminate_backend(%s, 30000", errors.AdminShutdown),
    ):
        running = connect.start(target, SLEEP, "true")
        assert value(admin, f"SELECT pg_{call})", target.pid)
        assert isinstance(running.exception(DEADLINE_S), error)
    pids = [target.pid, 7_000_001, 2**31 - 1, 0, -1]
    assert [value(admin, "SELECT pg_cancel_backend(%s)", pid) for pid in pids] == [False] * len(pids)
    assert connect.warnings == [("WARNING", f"PID {pid} is not a session of a voter") for pid in pids]


def test_a_test_runner_can_empty_and_drop_a_database(connect):
    admin = connect(0, "SET synchronous_commit = 'all'", "CREATE DATABASE doomed")
    cons = [connect(node, dbname="doomed") for node in range(3)]
    end = "SELECT pid, pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE datname = 'doomed'"
    assert rows(admin, end) == [(con.pid, True) for con in cons]
    connect(1, dbname="doomed")
    admin.execute("DROP DATABASE doomed WITH (FORCE)")


def open_by_hand(servers, node):
    """A socket that has logged in, and its pid and secret key. libpq does not reveal the key."""
    link = dial(servers, node)
    body = struct.pack("!i", 3 << 16) + b"user\0exdb\0\0"
    link.sendall(struct.pack("!i", len(body) + 4) + body)
    greeting = receive_until(link, b"Z\0\0\0\5I")
    return link, greeting.partition(b"K\0\0\0\x0c")[2][:8]


def dial(servers, node):
    host, port = servers.address(node).split(":")
    return socket.create_connection((host, int(port)), DEADLINE_S)


def receive_until(link, end):
    data = b""
    while not data.endswith(end):
        part = link.recv(4096)
        assert part
        data += part
    return data


def send_cancel_request(servers, node, key):
    with dial(servers, node) as link:
        link.sendall(struct.pack("!ii", 8 + len(key), CANCEL_REQUEST) + key)
        assert link.recv(1) == b""


@pytest.mark.parametrize("through", [0, 1, 2])
def test_a_cancel_request_works_through_any_node(servers, connect, through):
    (link, key), admin = open_by_hand(servers, 1), connect(1, "SELECT pg_advisory_lock(3)")
    waits = "SELECT FROM pg_locks WHERE NOT granted"
    with link:
        for sent, reply in (key, b"C57014"), (key[:7] + bytes([key[7] ^ 1]), b"SELECT 1"):
            sql = b"SET activity_scope = node; SELECT pg_advisory_lock(3)\0"
            link.sendall(b"Q" + struct.pack("!i", len(sql) + 4) + sql)
            eventually(lambda: admin.execute(waits).rowcount)
            for wrong in key[:4], key + b"x", b"\xff" * 8, bytes(8):
                send_cancel_request(servers, through, wrong)
            send_cancel_request(servers, through, sent)
            if sent != key:
                admin.execute("SELECT pg_advisory_unlock(3)")
            assert reply in receive_until(link, b"Z\0\0\0\5I")


def test_a_paused_node_is_left_out_with_one_warning(servers, connect):
    leader = int(dict(rows(connect(0), "SHOW CLUSTER"))["leader"].split()[-1])
    paused, awake = (leader + 1) % 3, (leader + 2) % 3
    cons = {node: connect(node, application_name="mine") for node in range(3)}
    admin = connect(awake, "SET read_consistency = local")
    servers.pause(paused)
    try:
        query = """SELECT pid, pg_blocking_pids(pid), pg_cancel_backend(%s), EXISTS (TABLE pg_locks)
            FROM pg_stat_activity WHERE application_name = 'mine'"""
        assert rows(admin, query, cons[paused].pid) == [(cons[n].pid, [], False, True) for n in cons if n != paused]
        ((severity, text),) = connect.warnings
        assert severity == "WARNING" and text.startswith(f"the sessions of node {paused} are left out: ")
        send_cancel_request(servers, awake, cons[paused].pid.to_bytes(4) + bytes(4))
    finally:
        servers.resume(paused)
    eventually(lambda: all(map(sees_all, servers.urls)))
