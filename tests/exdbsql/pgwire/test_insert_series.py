"""The queue of lock requests in a cluster, as pipelined INSERTs and triggers use it."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count

import psycopg
import pytest

from exdbsql.pgwire.insert_series import InsertSeries
from exdbsql.session.locking.statement_locks import StatementLocks
from waiting import eventually

from ..real_nodes import nodes
from ..scheduling.test_executors import serving
from .test_message_flow import STARTUP, SYNC, bind, dial, execute, message, parse, query, replies

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE parent (id int PRIMARY KEY, v int);
CREATE TABLE child (id int PRIMARY KEY CHECK (id > 0), code int UNIQUE, parent int REFERENCES parent);
CREATE TABLE entry (id serial PRIMARY KEY, parent int REFERENCES parent);
"""
INSERT, ROWS = "INSERT INTO child VALUES ($1, $1, $1)", 12
OBSTACLES = [
    ("INSERT INTO child VALUES ({0}, -1)", "E:23505"),
    ("INSERT INTO child VALUES (99, {0})", "E:23505"),
    ("DELETE FROM parent WHERE id = {0}", "E:23503"),
]
NAMES = count()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1), SCHEMA) as made, ExitStack() as stack:
        made.services = [stack.enter_context(serving(made.databases[node])) for node in (0, 1)]
        yield made


def connect(cluster, node):
    return psycopg.connect(
        host="127.0.0.1", port=cluster.services[node].address.port, user="exdb", dbname=f"node{node}", autocommit=True
    )


@pytest.fixture
def holder(cluster):
    with connect(cluster, 0) as con:
        reset(con)
        yield con


def reset(con):
    con.execute("DELETE FROM child; DELETE FROM entry; DELETE FROM parent")
    con.execute(f"INSERT INTO parent SELECT generate_series(1, {ROWS})")


class Client:
    def __init__(self, cluster, socket):
        self.socket, self._replies = socket, replies(socket)
        before = list(cluster.databases[1].sessions())
        self.ask(STARTUP)
        (self.session,) = (one for one in cluster.databases[1].sessions() if one not in before)

    def ask(self, data=b""):
        """The answers before ReadyForQuery, without ParseComplete and BindComplete."""
        self.socket.sendall(data)
        found = []
        while not (reply := next(self._replies)).startswith("Z"):
            found += [] if reply in "12" else [reply]
        return found


@pytest.fixture
def client(cluster):
    with dial(cluster.services[1]) as socket:
        made = Client(cluster, socket)
        yield made
        made._replies.close()


def series(values=range(1, ROWS + 1), sql=INSERT):
    return parse(sql) + b"".join(bind(str(value).encode()) + execute() for value in values)


def servers(cluster):
    return [cluster.node(node)._listener.runtime.locks.service.server for node in (0, 1)]


def is_blocked(cluster):
    return any(server and server.table._waiting for server in servers(cluster))


def change_leader(cluster):
    old = 0 if servers(cluster)[0] else 1
    listener = cluster.node(old)._listener
    listener.call("a test", lambda call: call.settle(listener.runtime.replica.transfer_leadership()))
    eventually(lambda: servers(cluster)[1 - old], "the other node serves locks")


def race(cluster, holder, client, seed):
    """One run meets an open change. The answers must be those of statements that wait one by one."""
    rng = random.Random(seed)
    (change, error), at, commits = OBSTACLES[seed % 3], rng.randint(1, ROWS), seed % 4 < 3
    holder.execute("BEGIN; " + change.format(at))
    before = client.session.coordination.counters.commits
    client.socket.sendall(series() + rng.choice([b"", message("H")]) + SYNC)
    eventually(lambda: is_blocked(cluster) or client.session.coordination.counters.commits > before)
    assert is_blocked(cluster), "the statement has not waited"
    if seed % 5 == 4:
        change_leader(cluster)
    holder.execute("COMMIT" if commits else "ROLLBACK")
    assert client.ask() == (["C"] * (at - 1) + [error] if commits else ["C"] * ROWS), "wrong answers"
    assert holder.execute("SELECT count(parent) FROM child").fetchone() == (0 if commits else ROWS,)


@pytest.mark.parametrize("seed", [*range(12), 14, 19])
def test_a_run_meets_an_open_change(cluster, holder, client, monkeypatch, seed):
    monkeypatch.setattr("exdbsql.cluster.locks.server.GRACE_S", 30)
    race(cluster, holder, client, seed)


@pytest.mark.parametrize(
    ("seed", "check"), list(enumerate(["rows._verify_keys", "rows._verify_values", "references._verify_parents"]))
)
def test_a_missing_check_is_detected(cluster, holder, client, monkeypatch, seed, check):
    monkeypatch.setattr(f"exdbsql.engine.txn.writes.{check}", lambda *_: None)
    with pytest.raises(AssertionError, match="wrong answers"):
        race(cluster, holder, client, seed)


@pytest.mark.parametrize("seed", range(3))
def test_an_unsettled_queue_is_detected(cluster, holder, client, monkeypatch, seed):
    monkeypatch.setattr(StatementLocks, "_settle", lambda *_: None)
    with pytest.raises(AssertionError, match="has not waited"):
        race(cluster, holder, client, seed)
    holder.execute("ROLLBACK")


def test_the_runs_share_their_requests(cluster, holder, client):
    client.ask(series([1], "INSERT INTO entry (parent) VALUES ($1)") + SYNC)
    before = client.session.coordination.grants
    assert client.ask(series() + SYNC) == ["C"] * ROWS
    assert client.session.coordination.grants == before + 1
    client.ask(series([1] * ROWS, "INSERT INTO entry (parent) VALUES (nullif($1, 1))") + SYNC)
    (following,) = holder.execute("SELECT nextval('entry_id_seq')").fetchone()
    keys = holder.execute("SELECT id FROM entry WHERE parent IS NULL ORDER BY id").fetchall()
    assert keys == [(key,) for key in range(following - ROWS, following)]
    assert client.session.coordination.grants == before + 2


@pytest.mark.parametrize(
    ("setting", "error"), [("lock_timeout", "E:55P03"), ("statement_timeout", "E:57014"), (None, "E:57014")]
)
def test_an_ended_wait_fails_its_own_run(cluster, holder, client, setting, error):
    holder.execute("BEGIN; INSERT INTO child VALUES (5)")
    client.ask(query(f"BEGIN; SET {setting or 'application_name'} = 1000; SAVEPOINT s"))
    client.socket.sendall(series() + SYNC)
    if setting is None:
        eventually(lambda: is_blocked(cluster))
        client.session.cancel()
    assert client.ask() == ["C"] * 4 + [error]
    eventually(lambda: not is_blocked(cluster), "the leader learns that the wait has ended")
    holder.execute("SELECT FROM parent FOR UPDATE")
    assert client.ask(query("ROLLBACK TO s; SELECT count(*) FROM child; COMMIT")) == ["C", "T", "D:0", "C", "C"]


@pytest.mark.parametrize(("value", "error"), [("x", "E:22P02"), (0, "E:23514"), (1, "E:23505"), (50, "E:23503")])
@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
def test_a_later_error_waits_for_the_earlier_runs(cluster, holder, client, value, error, end):
    holder.execute("BEGIN; INSERT INTO child VALUES (2)")
    client.socket.sendall(series([1, 2, value, 4]) + SYNC)
    eventually(lambda: is_blocked(cluster))
    holder.execute(end)
    assert client.ask() == (["C", "E:23505"] if end == "COMMIT" else ["C", "C", error])
    assert client.ask(series([5, 6]) + SYNC) == ["C", "C"]


def test_a_large_answer_waits_for_its_locks(cluster, holder, client):
    holder.execute("BEGIN; INSERT INTO child VALUES (1)")
    sql = "INSERT INTO child VALUES ($1), ($1 + 10) RETURNING repeat('x', 40000)"
    client.socket.sendall(series([1, 2], sql) + SYNC)
    eventually(lambda: is_blocked(cluster))
    holder.execute("COMMIT")
    assert client.ask() == ["E:23505"]


def test_the_runs_after_a_wait_draw_later_values(cluster, holder, client):
    holder.execute("BEGIN; SELECT FROM parent WHERE id = 2 FOR UPDATE")
    client.socket.sendall(series([1, 1, 1, 1, 2, 1, 1], "INSERT INTO entry (parent) VALUES ($1)") + SYNC)
    eventually(lambda: is_blocked(cluster))
    holder.execute("INSERT INTO entry (parent) VALUES (9); COMMIT")
    assert client.ask() == ["C"] * 7
    assert holder.execute("SELECT array_agg(parent ORDER BY id) FROM entry").fetchone() == ([1, 1, 1, 1, 2, 9, 1, 1],)


@pytest.mark.parametrize("value", ["nextval('entry_id_seq')", "extract(epoch FROM clock_timestamp())"])
def test_a_trigger_computes_after_the_wait_of_its_insert(cluster, holder, value):
    name = f"stamped{next(NAMES)}"
    holder.execute(f"""
        CREATE TABLE {name} (stamp numeric);
        CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN INSERT INTO child VALUES (1, 1, 1); NEW.stamp := {value}; RETURN NEW; END $$;
        CREATE TRIGGER stamp BEFORE INSERT ON {name} FOR EACH ROW EXECUTE FUNCTION {name}()""")
    with connect(cluster, 1) as con, ThreadPoolExecutor() as pool:
        with holder.transaction():
            holder.execute("SELECT FROM parent FOR UPDATE")
            waiter = pool.submit(con.execute, f"INSERT INTO {name} VALUES (0) RETURNING stamp")
            eventually(lambda: is_blocked(cluster))
            earlier = holder.execute(f"SELECT {value}").fetchone()
        assert waiter.result().fetchone() > earlier


@pytest.mark.parametrize("source", ["VALUES ($1, $1, nullif($1, 1))", "SELECT $1, $1, nullif($1, 1) WHERE $1 > 0"])
def test_the_runs_follow_a_rewrite_of_their_parent(cluster, holder, client, monkeypatch, source):
    """The first run stores NULL. The rewrite follows it, and gets its lock unless that run has locked ahead."""
    end, outcomes, locks_ahead = InsertSeries.end_run, [], source.startswith("VALUES")

    def end_before_ddl(runs, ahead):
        end(runs, ahead)
        if not outcomes:
            try:
                outcomes.append(holder.execute("ALTER TABLE parent ALTER v TYPE int USING 1").statusmessage)
                eventually(lambda: cluster.databases[1].engine.head[1] == cluster.databases[0].engine.head[1])
            except psycopg.errors.LockNotAvailable:
                outcomes.append(None)

    holder.execute(f"SET lock_timeout = {100 if locks_ahead else 0}")
    monkeypatch.setattr(InsertSeries, "end_run", end_before_ddl)
    assert [one[0] for one in client.ask(series(sql=f"INSERT INTO child {source}") + SYNC)] == ["C"] * ROWS
    assert outcomes == [None if locks_ahead else "ALTER TABLE"]
    assert holder.execute("SELECT count(*), count(parent) FROM child").fetchone() == (ROWS, ROWS - 1)
