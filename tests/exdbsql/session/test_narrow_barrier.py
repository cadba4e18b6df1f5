"""A lease holder's statement waits only for the unapplied entries that it could see, and pipelines share barriers."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from unittest.mock import patch

import psycopg
import pytest

import exdbsql
from exdbsql.cluster.replica.unapplied import MAX_ENTRY_BYTES
from waiting import DEADLINE_S, eventually

from .test_current_reads import LAGGING, connect, served

SCHEMA = """
CREATE TABLE noise (id serial PRIMARY KEY, note text);
CREATE TABLE a (id integer PRIMARY KEY);
CREATE TABLE b (id integer PRIMARY KEY);
INSERT INTO b VALUES (1);
CREATE VIEW inner_view AS SELECT id FROM a;
CREATE VIEW outer_view AS SELECT id FROM inner_view;
CREATE VIEW checked AS SELECT id FROM b WHERE id - 1 IN (SELECT id FROM a) WITH CHECK OPTION;
CREATE ROLE ann;
CREATE TABLE guarded (id integer PRIMARY KEY);
INSERT INTO guarded VALUES (1);
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY listed ON guarded USING (id IN (SELECT id FROM a) AND current_user = 'ann');
GRANT SELECT ON guarded, a TO ann;
CREATE TABLE tree (id integer PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE branch PARTITION OF tree FOR VALUES FROM (0) TO (10) PARTITION BY RANGE (id);
CREATE TABLE leaf PARTITION OF branch FOR VALUES FROM (0) TO (10);
CREATE TABLE to_tree (id integer REFERENCES tree);
CREATE TABLE child (id integer PRIMARY KEY, a integer REFERENCES a);
CREATE TABLE parts (id integer) PARTITION BY LIST (id);
CREATE TABLE part PARTITION OF parts DEFAULT;
ALTER TABLE part ADD FOREIGN KEY (id) REFERENCES a;
CREATE TABLE late (a integer REFERENCES a DEFERRABLE INITIALLY DEFERRED);
CREATE TABLE parent (id integer PRIMARY KEY, v integer);
INSERT INTO parent VALUES (1, 0);
CREATE TABLE holder (parent integer REFERENCES parent);
CREATE TABLE top (id integer PRIMARY KEY);
CREATE TABLE middle (id integer PRIMARY KEY REFERENCES top ON DELETE CASCADE);
CREATE TABLE bottom (id integer REFERENCES middle);
INSERT INTO top VALUES (1);
INSERT INTO middle VALUES (1);
CREATE FUNCTION stable_count() RETURNS bigint STABLE LANGUAGE plpgsql AS $$
    DECLARE n bigint; BEGIN SELECT count(*) INTO n FROM b; SELECT count(*) INTO n FROM a; RETURN n; END $$;
CREATE FUNCTION sql_count() RETURNS bigint STABLE LANGUAGE sql AS 'SELECT count(*) FROM a';
CREATE FUNCTION add_count(bigint, integer) RETURNS bigint LANGUAGE sql AS 'SELECT $1 + count(*) FROM a';
CREATE AGGREGATE counted(integer) (sfunc = add_count, stype = bigint, initcond = '0');
CREATE PROCEDURE get_count(INOUT n bigint) LANGUAGE plpgsql AS $$ BEGIN n := stable_count(); END $$;
CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.n := stable_count(); RETURN NEW; END $$;
CREATE TABLE filled (n bigint);
CREATE TRIGGER fill BEFORE INSERT ON filled FOR EACH ROW EXECUTE FUNCTION fill();
CREATE TABLE defaulted (n bigint DEFAULT stable_count(), m bigint CHECK (m <= stable_count()));
CREATE DOMAIN bounded AS bigint CHECK (VALUE <= stable_count());
CREATE TABLE usual (id serial, u uuid DEFAULT gen_random_uuid(), at timestamptz DEFAULT now());
CREATE FUNCTION check_a() RETURNS trigger STABLE LANGUAGE plpgsql AS $$
    BEGIN ASSERT EXISTS (TABLE a); RETURN NEW; END $$;
CREATE TABLE watched (id integer);
CREATE CONSTRAINT TRIGGER check_a AFTER INSERT ON watched INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION check_a();
CREATE SEQUENCE s;
CREATE TABLE emptied AS SELECT 1 AS id;
"""
WRITE_A, WRITE_NOISE = "INSERT INTO a VALUES (1)", "INSERT INTO noise (note) VALUES ('')"
ONE = [(1,)]


class Lagging:
    """A node that holds a lease, receives entries, and applies them only when a reader or a lock waits for them."""

    def __init__(self, made, writer):
        self.made, self.writer, self.barriers = made, writer, 0
        self.node = made.node(LAGGING)
        self.replica = self.node._runtime.replica
        self.is_held = False
        locks = made.databases[LAGGING].locks.cluster
        reads, begin, apply_to = self.node.reads, self.node.reads.begin, self.replica.applier.apply_to

        def counted_begin(**options):
            self.barriers, self.is_held = self.barriers + 1, False
            return begin(**options)

        def uncounted_acquire(*arguments, acquire=locks.acquire):
            if self.replica.core.applied < self.replica.core.read_index():
                self.is_held = False  # A grant waits for these entries, but is no barrier.
            return acquire(*arguments)

        reads.begin, locks.acquire = counted_begin, uncounted_acquire
        self.replica.applier.apply_to = lambda last: None if self.is_held else apply_to(last)

    def catch_up(self):
        self.is_held = False
        eventually(lambda: self.replica.core.applied >= self.made.node(0)._runtime.replica.core.log.last_index)

    @contextmanager
    def lease(self, is_valid=True):
        lease = self.replica.core.lease
        with patch.object(type(lease), "advance", lambda self: False):
            self.node.reads.begin(by_lease=False).wait()  # No earlier call of `advance` is running now.
            lease.until_ms, self.barriers = 2**62 if is_valid else -1, 0
            try:
                yield
            finally:
                lease.drop()
                self.is_held = False

    def commit(self, change):
        """Commit on the leader, and keep the entries unapplied here."""
        self.catch_up()
        self.is_held = True
        for sql in change.split(";"):
            self.writer.execute(sql)
        self.receive()

    def receive(self):
        last = self.made.node(0)._runtime.replica.core.log.last_index
        eventually(lambda: self.replica.core.read_index() >= last > self.replica.core.applied)

    def after(self, change, use):
        """Return the outcome of `use`, and whether it has waited for the change."""
        with self.lease():
            self.commit(change)
            return use(), self.barriers > 0


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with served(tmp_path_factory.mktemp("nodes")) as made, closing(made.connect(0)) as writer:
        with connect(made) as con:
            con.execute(SCHEMA)
        writer.execute("SET read_consistency = linearizable")
        yield Lagging(made, writer)


@pytest.fixture
def lagging(cluster):
    yield cluster
    for table in ("late", "a", "tree", "holder", "bottom"):
        cluster.writer.execute(f"DELETE FROM {table}")
    cluster.catch_up()


@pytest.fixture
def con(lagging):
    with closing(connect(lagging.made)) as con:
        con.execute("SET sequence_allocation = blocks")
        yield con


def outcome(con, sql, **options):
    """The rows, the row count or the SQLSTATE of the last of some statements."""

    def run():
        try:
            for one in sql.split(" ; "):
                cursor = con.execute(one, **options)
        except psycopg.Error as error:
            return error.sqlstate
        return cursor.fetchall() if cursor.description else cursor.rowcount

    return run


KNOWN_TABLES = {
    "table": (WRITE_A, "TABLE a", ONE),
    "second table of a commit": (f"BEGIN;{WRITE_NOISE};{WRITE_A};COMMIT", "TABLE a", ONE),
    "commit with a notification": (f"BEGIN;{WRITE_A};NOTIFY news;COMMIT", "TABLE a", ONE),
    "earlier commit": (f"{WRITE_A};{WRITE_NOISE}", "TABLE a", ONE),
    "commit with locks": (f"SET row_locks = wait;{WRITE_A};RESET row_locks", "TABLE a", ONE),
    "subquery": (WRITE_A, "SELECT id FROM b WHERE EXISTS (TABLE a)", ONE),
    "view": (WRITE_A, "TABLE outer_view", ONE),
    "check option": (WRITE_A, "INSERT INTO checked VALUES (2)", 1),
    "policy": (WRITE_A, "TABLE guarded", ONE),
    "partition": ("INSERT INTO leaf VALUES (1)", "TABLE tree", ONE),
    "parent": (WRITE_A, "INSERT INTO child VALUES (1, 1)", 1),
    "parent in a CTE": (WRITE_A, "WITH new AS (INSERT INTO child VALUES (1, 1) RETURNING a) TABLE new", ONE),
    "parent of a partition": (WRITE_A, "INSERT INTO parts VALUES (1)", 1),
    "partitioned parent": ("INSERT INTO leaf VALUES (1)", "INSERT INTO to_tree VALUES (1)", 1),
    "child of a deleted row": ("INSERT INTO holder VALUES (1)", "DELETE FROM parent", "23503"),
    "child of a changed key": ("INSERT INTO holder VALUES (1)", "UPDATE parent SET id = 2", "23503"),
    "child in MERGE": (
        "INSERT INTO holder VALUES (1)",
        "MERGE INTO parent USING b ON b.id = parent.id WHEN MATCHED THEN DELETE",
        "23503",
    ),
    "TRUNCATE": ("TRUNCATE emptied", "TABLE emptied", []),
    "unique key": (WRITE_A, "INSERT INTO a VALUES (1) ON CONFLICT DO NOTHING", 0),
}
UNKNOWN_TABLES = {
    "cascade": ("INSERT INTO bottom VALUES (1)", "DELETE FROM top", "23503"),
    "trigger": (WRITE_A, "INSERT INTO filled VALUES (0) RETURNING n", ONE),
    "default": (WRITE_A, "INSERT INTO defaulted (m) VALUES (NULL) RETURNING n", ONE),
    "check": (WRITE_A, "INSERT INTO defaulted VALUES (0, 1)", 1),
    "domain": (WRITE_A, "SELECT 1::bounded", ONE),
    "function": (WRITE_A, "SELECT stable_count()", ONE),
    "SQL function": (WRITE_A, "SELECT sql_count()", ONE),
    "aggregate": (WRITE_A, "SELECT counted(id) FROM b", ONE),
    "window aggregate": (WRITE_A, "SELECT counted(id) OVER () FROM b", ONE),
    "built-in function": (WRITE_A, "SELECT (table_digest('a') = table_digest('b'))::integer", ONE),
    "CALL": (WRITE_A, "CALL get_count(NULL)", ONE),
    "DO": (WRITE_A, "DO $$ BEGIN ASSERT stable_count() = 1; END $$", -1),
    "cursor": (WRITE_A, "DECLARE c CURSOR FOR TABLE a ; FETCH ALL c", ONE),
    "EXECUTE": (WRITE_A, "PREPARE p AS TABLE a ; EXECUTE p", ONE),
    "SELECT INTO": (WRITE_A, "SELECT id INTO TEMPORARY copied FROM a", 1),
    "catalog": ("SELECT lo_create(7)", "SELECT count(*) FROM pg_largeobject_metadata", ONE),
    "large object": ("SELECT lo_from_bytea(8, 'x')", "SELECT length(lo_get(8))", ONE),
    "sequence": ("SELECT nextval('s')", "SELECT is_called::integer FROM s", ONE),
    "node-local table": (WRITE_NOISE, "SELECT count(*) + 1 FROM l, b", ONE),
    "exported snapshot": (WRITE_NOISE, "SELECT count(pg_export_snapshot())", ONE),
}
UNKNOWN_ENTRIES = {
    "definition": ("CREATE TABLE fresh (id integer)", "TABLE fresh", []),
    "setval": ("SELECT setval('s', 5000)", "SELECT (nextval('s') > 5000)::integer", ONE),
    "large commit": (f"INSERT INTO noise (note) VALUES (repeat('x', {MAX_ENTRY_BYTES}))", "TABLE b", ONE),
}
CASES = KNOWN_TABLES | UNKNOWN_TABLES | UNKNOWN_ENTRIES


@pytest.mark.sampled
@pytest.mark.parametrize("name", CASES)
def test_a_statement_waits_for_what_it_could_see(lagging, con, name):
    change, sql, expected = CASES[name]
    con.execute("SET ROLE ann; BEGIN" if name == "policy" else "BEGIN")
    assert lagging.after(change, outcome(con, sql)) == (expected, True)


@pytest.mark.parametrize("name", KNOWN_TABLES)
def test_it_passes_the_commits_to_other_tables(lagging, con, name):
    con.execute("SET ROLE ann; BEGIN" if name == "policy" else "BEGIN")
    assert not lagging.after(WRITE_NOISE, outcome(con, KNOWN_TABLES[name][1]))[1]


@pytest.mark.parametrize(
    ("change", "sql", "expected"),
    [
        ("INSERT INTO holder VALUES (1)", "UPDATE parent SET v = 1", 1),
        ("INSERT INTO holder VALUES (1)", "INSERT INTO parent VALUES (2, 0)", 1),
        ("SELECT nextval('s') FROM generate_series(1, 5000)", "TABLE b", ONE),
        (WRITE_NOISE, "INSERT INTO usual DEFAULT VALUES", 1),
        ("NOTIFY news", "TABLE b", ONE),
        (f"BEGIN;{WRITE_NOISE};NOTIFY news;COMMIT", "TABLE b", ONE),
        (WRITE_NOISE, "SELECT count(now()::date::text || current_setting('TimeZone') || random()) FROM b", ONE),
        (f"BEGIN;{WRITE_NOISE};INSERT INTO l VALUES (1);COMMIT", "TABLE b", ONE),
    ],
)
def test_more_that_does_not_wait(lagging, con, change, sql, expected):
    con.execute("SELECT nextval('usual_id_seq')")  # The node gets a block of values.
    con.execute("BEGIN")
    assert lagging.after(change, outcome(con, sql)) == (expected, False)


@pytest.mark.parametrize("prepare", [False, True])
def test_planned_and_unplanned_statements_with_autocommit(lagging, con, prepare):
    for number in (1, 2):
        read = outcome(con, f"SELECT count(*) FROM a WHERE id <= {number}", prepare=prepare)
        assert lagging.after(WRITE_NOISE, read) == ([(number - 1,)], False)
        assert lagging.after(f"INSERT INTO a VALUES ({number})", read) == ([(number,)], True)


def test_a_plan_follows_a_new_foreign_key(lagging, con):
    con.execute("CREATE TABLE old (id integer PRIMARY KEY); INSERT INTO old VALUES (1)")
    con.execute("BEGIN")
    assert lagging.after(WRITE_NOISE, outcome(con, "DELETE FROM old", prepare=True)) == (1, False)
    con.rollback()
    con.execute("CREATE TABLE new (id integer REFERENCES old)")
    con.execute("BEGIN")
    assert lagging.after("INSERT INTO new VALUES (1)", outcome(con, "DELETE FROM old")) == ("23503", True)


def test_privileges(lagging, con):
    con.execute("GRANT SELECT ON b TO ann; SET ROLE ann")
    assert lagging.after("REVOKE SELECT ON b FROM ann", outcome(con, "TABLE b")) == ("42501", True)


def test_copy(lagging, con):
    def copy():
        with con.cursor().copy("COPY a TO STDOUT") as stream:
            return [*stream.rows()]

    assert lagging.after(WRITE_A, copy) == ([("1",)], True)


@pytest.mark.parametrize("isolation", ["REPEATABLE READ", "SERIALIZABLE"])
def test_a_snapshot_for_several_statements_waits_for_all_tables(lagging, con, isolation):
    con.execute(f"BEGIN ISOLATION LEVEL {isolation}")
    assert lagging.after(WRITE_A, outcome(con, "TABLE b ; TABLE a")) == (ONE, True)


def test_linearizable_always_waits(lagging, con):
    con.execute("SET read_consistency = linearizable")
    assert lagging.after(WRITE_NOISE, outcome(con, "TABLE b")) == (ONE, True)


def test_without_a_lease_no_entry_is_passed(lagging, con):
    with lagging.lease(is_valid=False):
        lagging.commit(WRITE_NOISE)
        assert (outcome(con, "TABLE b")(), lagging.barriers) == (ONE, 1)


def test_a_deferred_check_sees_what_the_last_statement_could(lagging, con):
    con.execute("BEGIN; INSERT INTO late VALUES (1)")
    assert lagging.after(WRITE_A, outcome(con, "TABLE b ; COMMIT")) == (-1, True)


def test_so_does_a_deferred_trigger(lagging, con):
    con.execute("BEGIN; INSERT INTO watched VALUES (1)")
    assert lagging.after(WRITE_A, outcome(con, "TABLE b ; COMMIT")) == (-1, True)


@pytest.mark.parametrize("sql", ["SELECT 1", "TABLE b"])
def test_a_listener_gets_the_notifications_of_earlier_commits(lagging, con, sql):
    heard = []
    con.add_notify_handler(lambda one: heard.append(one.channel))
    con.execute("LISTEN news")
    assert lagging.after(WRITE_NOISE, outcome(con, sql)) == (ONE, False)
    assert lagging.after("NOTIFY news", outcome(con, sql)) == (ONE, True)
    assert heard == ["news"]


def test_the_commits_of_the_same_node_count(lagging, con):
    with ThreadPoolExecutor(1) as pool, closing(lagging.made.connect(LAGGING)) as other, lagging.lease():
        lagging.is_held = True
        commit = pool.submit(other.execute, WRITE_A)
        eventually(lambda: lagging.writer.execute("TABLE a").fetchall() == ONE)
        lagging.receive()
        assert outcome(con, "TABLE a")() == ONE
        commit.result(DEADLINE_S)


@pytest.mark.parametrize("is_remote", [False, True], ids=["embedded", "remote"])
def test_the_native_driver(lagging, is_remote):
    made = lagging.made
    with closing(exdbsql.connect(f"exdb://{made.service.address}/") if is_remote else made.connect(LAGGING)) as con:
        con.autocommit = True
        con.execute("SET read_consistency = current")
        assert lagging.after(WRITE_NOISE, lambda: con.execute("TABLE a").fetchall()) == ([], False)
        assert lagging.after(WRITE_A, lambda: con.execute("TABLE a").fetchall()) == (ONE, True)
        con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        assert not lagging.after(WRITE_NOISE, lambda: con.executemany("INSERT INTO child VALUES (?, 1)", [(1,)]))[1]
        assert lagging.after(
            "INSERT INTO a VALUES (2)", lambda: con.executemany("INSERT INTO child VALUES (?, 2)", [(2,)])
        )[1]


def test_a_function_of_the_program_may_read_any_table(lagging):
    with closing(lagging.made.connect(LAGGING)) as con, closing(lagging.made.connect(LAGGING)) as inner:
        con.create_function("program_count", [], "integer", lambda: len(inner.execute("TABLE a").fetchall()))
        con.execute("SET read_consistency = current")
        assert lagging.after(WRITE_A, lambda: con.execute("SELECT program_count()").fetchall()) == (ONE, True)


@pytest.mark.parametrize(
    ("change", "read", "barriers"),
    [
        (WRITE_NOISE, "SELECT count(*) + 1 INTO n FROM a", 0),
        (WRITE_A, "SELECT count(*) INTO n FROM a", 1),
        (WRITE_A, "n := stable_count()", 1),
    ],
)
def test_the_statements_of_a_routine(lagging, change, read, barriers):
    with closing(lagging.made.connect(LAGGING)) as con, lagging.lease():
        con.create_function("meanwhile", [], "integer", lambda: lagging.commit(change))
        con.execute("SET read_consistency = current")
        con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
        con.execute(f"DO $$ DECLARE n bigint; BEGIN PERFORM meanwhile(); {read}; ASSERT n = 1; END $$")
        assert lagging.barriers == barriers


# Pipelines


def message(kind, body=b""):
    return kind + struct.pack("!i", len(body) + 4) + body


def query(sql):
    return message(b"Q", sql.encode() + b"\0")


def extended(sql):
    return message(b"P", b"\0" + sql.encode() + bytes(3)) + message(b"B", bytes(8)) + message(b"E", bytes(5))


SYNC = message(b"S")


class Client:
    """Sends all messages of a pipeline in one segment."""

    def __init__(self, con, stack):
        self._socket = stack.enter_context(socket.socket(fileno=socket.dup(con.fileno())))
        self._socket.settimeout(DEADLINE_S)
        self._input = stack.enter_context(self._socket.makefile("rb"))
        self.send = self._socket.sendall

    def values(self, syncs):
        """The values of the one-column rows before so many ReadyForQuery messages."""
        found = []
        while syncs:
            kind, length = struct.unpack("!ci", self._input.read(5))
            body = self._input.read(length - 4)
            assert kind != b"E", body
            if kind == b"D":
                found.append(body[6:].decode())
            syncs -= kind == b"Z"
        return found


@pytest.fixture
def client(con):
    with ExitStack() as stack:
        yield Client(con, stack)


LOOP = "DO $$ BEGIN FOR i IN 1..5 LOOP PERFORM FROM a; {} END LOOP; END $$"
PIPELINES = {
    "one Sync": (extended("TABLE a") * 5 + SYNC, 1, 1),
    "many Syncs": ((extended("TABLE a") + SYNC) * 5, 5, 1),
    "many Queries": (query("TABLE a") * 5, 5, 1),
    "one Query": (query("TABLE a;" * 5), 1, 1),
    "routine": (query(LOOP.format("") + ";" + "TABLE a;" * 5), 1, 1),
    "sleep": (query("TABLE a;" * 3 + "SELECT WHERE pg_sleep(0) IS NULL;" + "TABLE a;" * 2), 1, 2),
    "sleep in a routine": (query(LOOP.format("PERFORM pg_sleep(0);") + ";" + "TABLE a;" * 5), 1, 6),
    "sleep in an expression": (query(LOOP.format("ASSERT pg_sleep(0) IS NOT NULL;") + ";" + "TABLE a;" * 5), 1, 6),
    "advisory lock": (query("SELECT WHERE NOT pg_try_advisory_xact_lock(1);" + "TABLE a;" * 5), 1, 2),
}


@pytest.mark.parametrize("mode", ["current", "linearizable"])
@pytest.mark.parametrize("name", PIPELINES)
def test_one_barrier_serves_the_messages_that_have_arrived(lagging, con, client, name, mode):
    messages, syncs, barriers = PIPELINES[name]
    client.send(query(f"SET read_consistency = {mode}"))
    client.values(1)
    with lagging.lease(is_valid=False):
        lagging.commit(WRITE_A)
        client.send(messages)
        assert (client.values(syncs), lagging.barriers) == (["1"] * 5, barriers)


def test_a_barrier_does_not_serve_later_messages(lagging, client):
    with lagging.lease(is_valid=False):
        later = extended("TABLE a") + SYNC
        client.send(extended("TABLE a") + SYNC + later[:-12])
        assert client.values(1) == []
        lagging.commit(WRITE_A)
        client.send(later[-12:])
        assert client.values(1) == ["1"]


def test_a_lock_wait_ends_a_barrier(lagging, client):
    """The lock is node-local, so its grant says nothing about the log."""
    with connect(lagging.made) as holder, lagging.lease(is_valid=False):
        holder.execute("INSERT INTO l VALUES (1)")
        holder.execute("BEGIN; SELECT FROM l FOR UPDATE")
        client.send(query("SELECT id + 1 FROM l FOR UPDATE") + query("TABLE a"))
        eventually(lambda: holder.execute("SELECT FROM pg_locks WHERE NOT granted").rowcount)
        lagging.commit(WRITE_A)
        holder.execute("ROLLBACK")
        assert client.values(2) == ["2", "1"]
        holder.execute("DELETE FROM l")


def test_a_sleep_ends_the_barrier_of_a_nested_utility_statement(lagging, client):
    body = "LOCK b IN ACCESS SHARE MODE; ASSERT pg_sleep(0) IS NOT NULL; PERFORM FROM a;"
    with lagging.lease(is_valid=False):
        client.send(query(f"DO $$ BEGIN {body} END $$"))
        assert (client.values(1), lagging.barriers) == ([], 2)


def test_a_wait_for_a_table_lock_ends_the_barrier_of_its_statement(lagging, client):
    client.send(query("SET read_consistency = linearizable"))
    client.values(1)
    with connect(lagging.made) as holder, lagging.lease(is_valid=False):
        holder.execute("SET read_consistency = local; BEGIN; LOCK l")
        client.send(query("SELECT count(*) FROM a WHERE NOT EXISTS (TABLE l)"))
        eventually(lambda: holder.execute("SELECT FROM pg_locks WHERE NOT granted").rowcount)
        lagging.commit(WRITE_A)
        holder.execute("ROLLBACK")
        assert client.values(1) == ["1"]


@pytest.mark.parametrize("end", ["COMMIT", "ROLLBACK"])
def test_each_transaction_of_a_linearizable_procedure_has_a_barrier(lagging, client, end):
    client.send(query("SET read_consistency = linearizable"))
    client.values(1)
    with lagging.lease(is_valid=False):
        client.send(query(LOOP.format(f"{end};")))
        assert (client.values(1), lagging.barriers) == ([], 1 + 5)
