"""Routines beside other sessions, in a standalone database and with one session on each of three nodes."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import chain, product

import pytest

import exdbsql
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes

SCHEMA = """
CREATE TABLE c (id integer PRIMARY KEY, n integer NOT NULL)
INSERT INTO c VALUES (1, 0), (2, 0), (3, 0)
CREATE TABLE item (id serial PRIMARY KEY, n integer)
CREATE TABLE log (n integer)
"""
COUNTED = "BEGIN UPDATE c SET n = n + 1 WHERE id = 3; RETURN NEW; END"


def has_queued_request(database):
    """Whether a request waits in a lock table of this node. A session also lists one that is still on its way."""
    found = database.locks.local.listing()
    if database.locks.cluster is not None:
        listener = database.locks.cluster._listener
        if (server := listener.runtime.locks.service.server) is not None:
            found += listener.call("listing locks", lambda call: call.settle(server.table.listing()))
    return not all(one.granted for one in found)


class Sessions:
    """Three sessions with the settings of PostgreSQL's clients."""

    def __init__(self, databases, pool):
        self.databases, self.pool = databases, pool
        self.all = self.one, self.two, self.three = [database.connect() for database in databases]
        for con in self.all:
            con.autocommit = True
        self.set("row_locks = wait", "default_transaction_isolation = 'read committed'", "read_consistency = current")
        self.set("sequence_allocation = ordered")
        self.run(self.one, *SCHEMA.strip().splitlines())

    def set(self, *settings):
        for con in self.all:
            self.run(con, *(f"SET {setting}" for setting in settings))

    def become_optimistic(self):
        self.set("row_locks = optimistic", "default_transaction_isolation = 'repeatable read'")

    def run(self, con, *statements):
        for sql in statements:
            cursor = con.execute(sql)
        return cursor.fetchall() if cursor.description else None

    def define(self, head, body):
        self.one.execute(f"CREATE {head} LANGUAGE plpgsql AS $body$ {body} $body$")

    def trigger(self, when, body):
        name = f"f{abs(hash((when, body)))}"
        self.define(f"FUNCTION {name}() RETURNS trigger", body)
        self.one.execute(f"CREATE TRIGGER {name} {when} FOR EACH ROW EXECUTE FUNCTION {name}()")

    def blocked(self, con, sql):
        """Start a statement that must wait. Returns a function that gives its rows."""
        future = self.pool.submit(self.run, con, sql)
        eventually(lambda: future.done() or any(map(has_queued_request, self.databases)), "it waits")
        if future.done():
            pytest.fail(f"it has not waited: {future.result()}")
        return lambda: future.result(DEADLINE_S)

    def together(self, work):
        futures = [self.pool.submit(work, con) for con in self.all]
        return [future.result(4 * DEADLINE_S) for future in futures]

    def repeat(self, times, *statements):
        return [*chain(*self.together(lambda con: [self.run(con, *statements) for _ in range(times)]))]


@pytest.fixture(params=["standalone", pytest.param("cluster", marks=pytest.mark.slow)])
def s(request, database, tmp_path):
    with ExitStack() as stack:
        databases = [database] * 3
        if request.param == "cluster":
            databases = [*stack.enter_context(nodes(tmp_path, (1, 1, 1))).databases.values()]
        pool = ThreadPoolExecutor()
        stack.callback(pool.shutdown, wait=False)
        sessions = Sessions(databases, pool)
        yield sessions
        for con in sessions.all:
            con.close()


def state_of(call, *arguments):
    with pytest.raises(exdbsql.Error) as caught:
        call(*arguments)
    return caught.value.sqlstate


def test_a_counter_in_a_trigger(s):
    s.trigger("AFTER INSERT ON item", COUNTED)
    s.trigger("BEFORE UPDATE ON item", COUNTED)
    modes = [*product(("wait", "optimistic"), ("serializable", "repeatable read")), ("wait", "read committed")]
    for locks, level in modes:
        s.set(f"row_locks = {locks}", f"default_transaction_isolation = '{level}'")
        s.repeat(
            5, "INSERT INTO item (n) VALUES (0)", "UPDATE item SET n = n + 1 WHERE id = (SELECT min(id) FROM item)"
        )
    s.repeat(5, "BEGIN", "INSERT INTO item (n) VALUES (1)", "COMMIT")
    total = 15 * len(modes)
    assert s.run(s.two, "SELECT count(*), sum(n) FROM item") == [(total + 15, total + 15)]
    assert s.run(s.two, "SELECT n FROM c WHERE id = 3") == [(2 * total + 15,)]


def test_idioms_under_contention(s):
    store = "UPDATE c SET n = v + 1 WHERE id = {}; RETURN v; END"
    s.define(
        "FUNCTION locking() RETURNS integer",
        "DECLARE v integer; BEGIN SELECT n INTO v FROM c WHERE id = 1 FOR UPDATE;" + store.format(1),
    )
    s.define(
        "FUNCTION advised() RETURNS integer",
        "DECLARE v integer; BEGIN PERFORM pg_advisory_xact_lock(1); v := (SELECT n FROM c WHERE id = 2);"
        + store.format(2),
    )
    s.define(
        "FUNCTION merged(k integer) RETURNS void",
        """BEGIN LOOP UPDATE c SET n = n + 1 WHERE id = k; EXIT WHEN found;
        BEGIN INSERT INTO c VALUES (k, 1); RETURN; EXCEPTION WHEN unique_violation THEN END; END LOOP; END""",
    )
    s.define(
        "FUNCTION job() RETURNS integer",
        """DECLARE v integer; BEGIN WITH next AS (SELECT id FROM item WHERE n = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
        UPDATE item SET n = n + 1 FROM next WHERE item.id = next.id RETURNING item.id INTO v; RETURN v; END""",
    )
    for function in ("locking", "advised"):
        assert sorted(s.repeat(20, f"SELECT {function}()")) == [[(n,)] for n in range(60)]
    s.together(lambda con: [s.run(con, f"SELECT merged({k})") for k in range(10, 30)])
    assert s.run(s.one, "SELECT n FROM c WHERE id >= 10") == [(3,)] * 20
    s.run(s.one, "INSERT INTO item (n) SELECT 0 FROM generate_series(1, 60)")
    jobs = s.together(lambda con: [*iter(lambda: s.run(con, "SELECT * FROM job()")[0][0], None)])
    assert sorted(chain(*jobs)) == [*range(1, 61)]


def test_the_calling_statement_keeps_its_snapshot(s):
    body = "BEGIN PERFORM pg_advisory_xact_lock(1); RETURN (SELECT sum(n) FROM c); END"
    s.define("FUNCTION latest() RETURNS integer", body)
    s.define("FUNCTION kept(k integer) RETURNS integer STABLE", "BEGIN RETURN (SELECT n FROM c WHERE id = k); END")
    s.run(s.one, "BEGIN", "SELECT pg_advisory_xact_lock(1)", "UPDATE c SET n = 1")
    answer = s.blocked(s.two, "SELECT latest(), kept(k), (SELECT n FROM c WHERE id = k) FROM generate_series(1, 2) k")
    s.run(s.one, "COMMIT")
    assert answer() == [(3, 0, 0)] * 2


def test_a_row_that_changes_while_a_routine_waits_is_not_lost(s):
    body = """BEGIN RAISE NOTICE 'from %', x; PERFORM pg_notify('c', x::text), pg_advisory_lock(5); INSERT INTO log VALUES (x);
        PERFORM set_config('my.calls', current_setting('my.calls') || 'x', false);
        UPDATE c SET n = n + 1 WHERE id = 2; RETURN x + 1; END"""
    s.define("FUNCTION f(x integer) RETURNS integer", body)
    s.run(s.two, "LISTEN c", "SET my.calls = ''")
    s.run(s.one, "BEGIN", "UPDATE c SET n = 10")
    answer = s.blocked(s.two, "UPDATE c SET n = f(n) WHERE id = 1 RETURNING n")
    s.run(s.one, "COMMIT")
    assert answer() == [(11,)]
    assert s.two.take_notices() == ["NOTICE: from 10"]
    assert [one.payload for one in s.two.notifies(timeout=DEADLINE_S, stop_after=1)] == ["10"]
    assert s.run(s.two, "SELECT log.n, c.n, current_setting('my.calls') FROM log, c WHERE id = 2") == [(10, 11, "x")]
    assert s.run(s.two, "SELECT pg_advisory_unlock(5), pg_advisory_unlock(5)") == [(True, False)]


@pytest.mark.parametrize("timing", ["BEFORE", "AFTER"])
def test_a_row_is_locked_before_its_trigger_locks_others(s, timing):
    s.trigger(f"{timing} UPDATE ON item", COUNTED)
    s.run(s.one, "INSERT INTO item VALUES (1, 0)", "BEGIN", "SELECT * FROM item FOR UPDATE")
    answer = s.blocked(s.two, "UPDATE item SET n = n + 1 RETURNING n")
    s.run(s.one, "UPDATE item SET n = n + 1", "COMMIT")
    assert (answer(), s.run(s.one, "SELECT n FROM c WHERE id = 3")) == ([(2,)], [(2,)])


def test_a_trigger_does_not_reject_a_stale_row(s):
    s.trigger("BEFORE UPDATE ON c", "BEGIN IF NEW.n < 0 THEN RAISE 'overdrawn'; END IF; RETURN NEW; END")
    s.run(s.one, "BEGIN", "UPDATE c SET n = 5 WHERE id = 1")
    answer = s.blocked(s.two, "UPDATE c SET n = n - 1 WHERE id = 1 RETURNING n")
    s.run(s.one, "COMMIT")
    assert answer() == [(4,)]


def test_a_nested_wait_takes_no_sequence_value_of_an_earlier_statement(s):
    s.run(s.one, "BEGIN", "UPDATE c SET n = 1 WHERE id = 1")
    s.run(s.two, "BEGIN")
    body = "INSERT INTO item (n) VALUES (0); UPDATE c SET n = nextval('item_id_seq') WHERE id = 1; INSERT INTO item (n) VALUES (0)"
    answer = s.blocked(s.two, f"DO $$ BEGIN {body}; END $$")
    s.run(s.one, "COMMIT")
    answer()
    assert s.run(s.two, "SELECT id FROM item UNION ALL SELECT n FROM c WHERE id = 1 ORDER BY 1") == [(1,), (2,), (3,)]


def test_lock_errors_can_be_caught(s):
    s.run(s.one, "BEGIN", "UPDATE c SET n = 1 WHERE id = 1")
    for statement in ("PERFORM FROM c FOR UPDATE NOWAIT", "SET lock_timeout = 20; UPDATE c SET n = 7"):
        handler = "EXCEPTION WHEN lock_not_available THEN INSERT INTO log VALUES (1)"
        s.run(s.two, "BEGIN", f"DO $$ BEGIN UPDATE c SET n = 2 WHERE id = 2; {statement}; {handler}; END $$")
        assert s.run(s.three, "SELECT n FROM c WHERE id = 2 FOR UPDATE") == [(0,)]
        s.run(s.two, "COMMIT")
    assert s.run(s.two, "SELECT count(*) FROM log") == [(2,)]


def test_a_deadlock_is_detected(s):
    s.run(s.one, "BEGIN", "UPDATE c SET n = 1 WHERE id = 1")
    answer = s.blocked(s.two, "DO $$ BEGIN UPDATE c SET n = 2 WHERE id = 2; UPDATE c SET n = 2 WHERE id = 1; END $$")
    assert state_of(s.run, s.one, "DO $$ BEGIN UPDATE c SET n = 1 WHERE id = 2; END $$") == "40P01"
    answer()
    assert s.run(s.two, "SELECT sum(n) FROM c") == [(4,)]


def test_a_loop_sees_other_commits(s):
    s.define("FUNCTION ready() RETURNS boolean STABLE", "BEGIN RETURN (SELECT n > 1 FROM c WHERE id = 1); END")
    body = """PERFORM pg_advisory_lock(1); WHILE (SELECT n FROM c WHERE id = 1) = 0 LOOP PERFORM pg_sleep(0.001); END LOOP;
        PERFORM pg_advisory_lock(2); WHILE NOT ready() LOOP END LOOP"""
    polling = s.pool.submit(s.run, s.two, f"DO $$ BEGIN {body}; END $$")
    for step in (1, 2):
        eventually(lambda step=step: len(s.two.session.coordination.advisory) == step, "it polls")
        s.run(s.one, f"UPDATE c SET n = {step}")
    polling.result(DEADLINE_S)


@pytest.mark.parametrize("commit", ["", "COMMIT;"])
def test_a_procedure_runs_again_only_before_it_has_committed(s, commit):
    s.set("default_transaction_isolation = 'repeatable read'")
    s.define(
        "PROCEDURE p()", f"BEGIN INSERT INTO log VALUES (1); RAISE NOTICE 'once'; {commit} UPDATE c SET n = n + 1; END"
    )
    s.run(s.one, "BEGIN", "UPDATE c SET n = 1")
    answer = s.blocked(s.two, "CALL p()")
    s.run(s.one, "COMMIT")
    assert state_of(answer) == "40001" if commit else answer() is None
    assert s.two.take_notices() == ["NOTICE: once"]
    assert s.run(s.two, "SELECT count(*), (SELECT max(n) FROM c) FROM log") == [(1, 1 if commit else 2)]


def test_nested_reads_are_serializable(s):
    s.set("default_transaction_isolation = serializable")
    body = "BEGIN IF (SELECT sum(n) FROM c) = 0 THEN UPDATE c SET n = 1 WHERE id = k; END IF; END"
    s.define("FUNCTION f(k integer) RETURNS void", body)
    s.run(s.one, "BEGIN", "SELECT f(1)")
    s.run(s.two, "SELECT f(2)")
    assert state_of(s.run, s.one, "COMMIT") == "40001"


def test_one_trigger_writes_all_kinds_of_table(s):
    s.run(
        s.one,
        "CREATE LOCAL TABLE here (n integer PRIMARY KEY)",
        "CREATE DISTRIBUTED TABLE spread (n integer PRIMARY KEY)",
    )
    s.trigger(
        "AFTER INSERT ON here", "BEGIN INSERT INTO spread VALUES (NEW.n); UPDATE c SET n = 1 / NEW.n; RETURN NEW; END"
    )
    assert state_of(s.run, s.one, "INSERT INTO here VALUES (1), (0)") == "22012"
    s.run(s.one, "INSERT INTO here VALUES (-1)")
    assert s.run(s.one, "SELECT * FROM here, spread") == [(-1, -1)]
    assert s.run(s.two, "SELECT sum(n) FROM c") == [(-3,)]


@pytest.mark.slow
def test_random_transfers_keep_their_books(s):
    """The outer statement, its routine and a trigger all write, on different snapshots."""
    s.trigger("AFTER UPDATE ON c", "BEGIN INSERT INTO log VALUES (NEW.n - OLD.n); RETURN NEW; END")
    body = """BEGIN UPDATE c SET n = n - 1 WHERE id = k;
        BEGIN UPDATE c SET n = n + 9 WHERE id = k; RAISE 'undo'; EXCEPTION WHEN raise_exception THEN END; RETURN 1; END"""
    s.define("FUNCTION take(k integer) RETURNS integer", body)

    def transfer(con):
        choice, done = random.Random(3 + s.all.index(con)), 0
        for _ in range(25):
            source, target = choice.sample((1, 2, 3), 2)
            sql = f"UPDATE c SET n = n + take({source}) WHERE id = {target}"
            try:
                s.run(con, *choice.choice([[sql], ["BEGIN", sql, "COMMIT"], [f"DO $$ BEGIN {sql}; END $$"]]))
                done += 1
            except exdbsql.OperationalError as error:
                assert error.sqlstate == "40P01"
                s.run(con, "ROLLBACK")
        return done

    done = sum(s.together(transfer))
    assert s.run(s.one, "SELECT count(*), sum(abs(n)), (SELECT sum(n) FROM c) FROM log") == [(2 * done, 2 * done, 0)]


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize(
    "sql",
    [
        "DO $$ BEGIN PERFORM bump(generate_series(1, 100)); END $$",
        "DO $$ BEGIN PERFORM bump(generate_series(1, 100)); COMMIT; END $$",
        "SELECT count(bump(k)) FROM generate_series(1, 100) k",
    ],
)
def test_a_long_loop_loses_no_update(s, sql, is_committed):
    """In a cluster, its later locks are postponed. The other transaction ends before or after they are requested."""
    body = """BEGIN UPDATE item SET n = n + 1 WHERE id = k; RAISE NOTICE 'once';
        IF k = 100 THEN PERFORM pg_advisory_xact_lock(1); END IF; RETURN 0; END"""
    s.define("FUNCTION bump(k integer) RETURNS integer", body)
    s.run(
        s.one,
        "INSERT INTO item (n) SELECT 0 FROM generate_series(1, 100)",
        "BEGIN",
        "UPDATE item SET n = 5 WHERE id = 90",
    )
    s.run(s.one, f"SELECT pg_advisory_xact_lock({2 - is_committed})")
    answer = s.blocked(s.two, sql)
    s.run(s.one, "COMMIT")
    answer()
    assert (s.run(s.one, "SELECT sum(n) FROM item"), len(s.two.take_notices())) == ([(105,)], 100)


def test_ddl_of_others_does_not_replace_the_tables_of_the_calling_statement(s):
    body = "BEGIN PERFORM pg_advisory_xact_lock(1); INSERT INTO own_log VALUES (1); RETURN 1; END"
    s.define("FUNCTION f() RETURNS integer", body)
    s.run(s.one, "SELECT pg_advisory_lock(1)")
    s.run(s.two, "BEGIN", "CREATE TABLE own (n integer)", "CREATE TABLE own_log (n integer)")
    answer = s.blocked(s.two, "INSERT INTO own SELECT f()")
    s.run(s.one, "CREATE TABLE other (n integer)", "SELECT pg_advisory_unlock(1)")
    answer()
    assert s.run(s.two, "COMMIT", "SELECT * FROM own, own_log") == [(1, 1)]


def test_a_deferred_trigger_has_its_effects_once(s):
    body = "BEGIN RAISE NOTICE 'once'; PERFORM pg_notify('c', NEW.id::text);" + COUNTED[5:]
    s.define("FUNCTION f() RETURNS trigger", body)
    s.run(
        s.one, "CREATE CONSTRAINT TRIGGER g AFTER INSERT ON item INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f()"
    )
    s.repeat(10, "BEGIN", "INSERT INTO item (n) VALUES (0)", "COMMIT")
    assert [len(con.take_notices()) for con in s.all] == [10] * 3
    assert s.run(s.one, "SELECT n FROM c WHERE id = 3") == [(30,)]


@pytest.mark.parametrize("clause", ["FOR UPDATE", "FOR UPDATE SKIP LOCKED"])
def test_select_into_locks_only_its_row(s, clause):
    body = f"DECLARE v integer; BEGIN SELECT id INTO v FROM c WHERE n = 0 ORDER BY id {clause}; RETURN v; END"
    s.define("FUNCTION take() RETURNS integer", body)
    assert s.run(s.one, "BEGIN", "SELECT take()") == [(1,)]
    assert s.run(s.two, "SELECT id FROM c ORDER BY id FOR UPDATE SKIP LOCKED") == [(2,), (3,)]
    if "SKIP" in clause:
        assert s.run(s.two, "SELECT take()") == [(2,)]
    else:
        taken = s.blocked(s.two, "SELECT take()")
        s.run(s.one, "UPDATE c SET n = 1 WHERE id = 1", "COMMIT")
        assert taken() == [(2,)]


def test_select_into_by_key_locks_its_row(s):
    s.run(s.one, "BEGIN", "DO $$ DECLARE v integer; BEGIN SELECT n INTO v FROM c WHERE id = 2 FOR UPDATE; END $$")
    s.run(s.one, "DO $$ DECLARE v integer; BEGIN SELECT n INTO v FROM c WHERE id = 3 FOR UPDATE SKIP LOCKED; END $$")
    assert s.run(s.two, "SELECT id FROM c FOR UPDATE SKIP LOCKED") == [(1,)]


def test_a_waiting_call_follows_the_ddl_that_it_has_waited_for(s):
    one, two = s.one, s.two
    s.run(one, "INSERT INTO item (n) SELECT generate_series(1, 5)")
    body = "INSERT INTO log VALUES ($1); DELETE FROM item WHERE id = ref"
    s.run(one, f"CREATE FUNCTION remove(ref int) RETURNS void BEGIN ATOMIC {body}; END")
    changes = [
        ["ALTER TABLE item ADD ref serial"],
        ["ALTER TABLE item RENAME id TO number"],
        ["ALTER TABLE item RENAME TO thing", "ALTER FUNCTION remove RENAME TO erase"],
    ]
    for at, statements in enumerate(changes, 1):
        s.run(one, "BEGIN", *statements)
        finish = s.blocked(two, f"SELECT remove({at} * n) FROM generate_series(1, -1, -2) n")
        s.run(one, "COMMIT")
        finish()
    assert s.run(one, "SELECT n FROM thing ORDER BY n") == [(4,), (5,)]
    assert s.run(one, "SELECT count(*) FROM log") == [(6,)]


def test_a_waiting_call_follows_a_renamed_label(s):
    s.run(s.one, "CREATE TYPE e AS ENUM ('a', 'b')", "CREATE TABLE moods (m e)", "INSERT INTO moods VALUES ('a')")
    body = "DECLARE y e; BEGIN INSERT INTO moods VALUES (x); SELECT m INTO y FROM moods; RETURN concat(x, x = y); END"
    s.define("FUNCTION f(x e) RETURNS text", body)
    s.run(s.one, "BEGIN", "ALTER TYPE e RENAME VALUE 'a' TO 'z'")
    finish = s.blocked(s.two, "SELECT f('a')")
    s.run(s.one, "COMMIT")
    assert finish() == [("zt",)]
    assert s.run(s.one, "SELECT m::text FROM moods") == [("z",), ("z",)]


def test_a_variable_follows_a_label_that_was_renamed_before(s):
    rename = "ALTER TYPE e RENAME VALUE '{}' TO '{}'".format
    s.run(s.one, "CREATE TYPE e AS ENUM ('first', 'b')", rename("first", "a"))
    swap = "; ".join(map(rename, "abz", "zab"))
    s.define("FUNCTION f() RETURNS text", f"DECLARE x e := 'a'; BEGIN {swap}; RETURN x::text; END")
    assert s.run(s.one, "SELECT f()") == [("b",)]


@pytest.mark.parametrize(
    ("labels", "later"),
    [("'b', 'a'", "NULL"), ("'b', 'c'", "NULL"), ("'c', 'b'", "ALTER TYPE e RENAME VALUE 'c' TO 'z'")],
)
@pytest.mark.parametrize("removal", ["ALTER TYPE e RENAME TO former", "DROP TYPE e"])
def test_a_variable_keeps_its_label_when_another_type_takes_the_name(s, removal, labels, later):
    s.run(s.one, "CREATE TYPE e AS ENUM ('a', 'b')")
    migration = f"{removal}; CREATE TYPE e AS ENUM ({labels}); {later}"
    s.define(
        "FUNCTION f() RETURNS text",
        f"DECLARE x e := 'a'; l e[] := '{{a}}'; BEGIN {migration}; RETURN concat(x, l); END",
    )
    assert s.run(s.one, "SELECT f()") == [("a{a}",)]


@pytest.mark.parametrize("later", [[], ["ALTER TYPE e RENAME VALUE 'x' TO 'y'"]])
def test_a_temporary_table_keeps_its_labels_when_the_type_is_created_again(s, later):
    s.run(s.one, "CREATE TYPE e AS ENUM ('a', 'b')", "CREATE TEMP TABLE u AS SELECT unnest('{a,b}'::e[]) AS m")
    s.run(s.two, "DROP TYPE e", "CREATE TYPE e AS ENUM ('x', 'a')", *later, "CREATE TABLE moods (m e)")
    assert s.run(s.one, "INSERT INTO moods SELECT m FROM u WHERE m::text = 'a' RETURNING m::text") == [("a",)]
    with pytest.raises(exdbsql.DataError, match='enum e: "b"'):
        s.run(s.one, "INSERT INTO moods TABLE u")


def test_a_temporary_table_with_an_old_label_meets_a_permanent_one(s):
    s.run(s.one, "CREATE TYPE e AS ENUM ('a', 'b')", "CREATE TABLE moods (m e)", "INSERT INTO moods VALUES ('a')")
    s.run(s.one, "CREATE TEMP TABLE u AS TABLE moods")
    s.run(s.two, "ALTER TYPE e RENAME VALUE 'a' TO 'z'")
    assert s.run(s.one, "INSERT INTO moods TABLE u", "SELECT moods.m::text FROM moods JOIN u USING (m)") == [
        ("z",),
        ("z",),
    ]


def test_a_waiting_call_does_not_mix_two_bodies(s):
    create = "CREATE OR REPLACE PROCEDURE p() BEGIN ATOMIC INSERT INTO log VALUES ({0}); UPDATE c SET n = {0}; END"
    s.run(s.one, create.format(1), "BEGIN", "ALTER TABLE c ADD m int", create.format(2))
    s.run(s.two, "BEGIN")
    finish = s.blocked(s.two, "CALL p()")
    s.run(s.one, "COMMIT")
    with pytest.raises(exdbsql.ConflictError, match="changed during its call"):
        finish()


def test_a_statement_keeps_the_renamed_function_of_its_triggers(s):
    rename = "IF NEW.n = 1 AND TG_WHEN = 'BEFORE' THEN ALTER FUNCTION f RENAME TO g; END IF"
    s.define("FUNCTION f() RETURNS trigger", f"BEGIN {rename}; INSERT INTO log VALUES (NEW.n); RETURN NEW; END")
    for when in ("before", "after"):
        s.run(s.one, f"CREATE TRIGGER t_{when} {when} INSERT ON item FOR EACH ROW EXECUTE FUNCTION f()")
    assert s.run(s.one, "INSERT INTO item (n) VALUES (1), (2)", "SELECT sum(n) FROM log") == [(6,)]


def test_a_cursor_follows_its_function_and_not_the_name(s):
    s.define("FUNCTION f() RETURNS int", "BEGIN RETURN 1; END")
    s.run(s.one, "BEGIN", "DECLARE k CURSOR FOR SELECT f() FROM c", "ALTER FUNCTION f RENAME TO g")
    assert s.run(s.one, "CREATE FUNCTION f() RETURNS int RETURN 2", "FETCH k") == [(1,)]


def test_a_cached_plan_follows_the_name_to_an_equal_function(s):
    s.define("FUNCTION f() RETURNS int", "BEGIN RETURN 1; END")
    s.run(s.one, "SELECT f()", "ALTER FUNCTION f RENAME TO g", "CREATE OR REPLACE FUNCTION g() RETURNS int RETURN 2")
    s.define("FUNCTION f() RETURNS int", "BEGIN RETURN 1; END")
    assert s.run(s.one, "SELECT f()") == [(1,)]


def test_a_rename_grants_no_execute_to_a_running_statement(s):
    s.define("FUNCTION f() RETURNS int", "BEGIN RETURN 1; END")
    s.run(s.one, "CREATE ROLE ann", "GRANT ALL ON c TO ann", "REVOKE ALL ON FUNCTION f FROM PUBLIC")
    s.become_optimistic()
    s.run(s.one, "SET synchronous_commit = 'all'", "ALTER TABLE c ALTER n SET DEFAULT f()")
    s.two.create_function(
        "meanwhile", [], "integer", lambda: s.pool.submit(s.run, s.one, "ALTER FUNCTION f RENAME TO g").result()
    )
    s.run(s.two, "SET ROLE ann", "BEGIN")
    assert state_of(s.run, s.two, "INSERT INTO c SELECT coalesce(meanwhile(), 4) RETURNING n") == "42501"
    assert s.run(s.one, "SELECT g()") == [(1,)]


def test_a_temporary_trigger_reports_its_dropped_function(s):
    s.define("FUNCTION f() RETURNS trigger", "BEGIN RETURN NEW; END")
    s.run(s.two, "CREATE TEMP TABLE own (n int)", "CREATE TRIGGER t BEFORE INSERT ON own EXECUTE FUNCTION f()")
    s.run(s.one, "DROP FUNCTION f", "CREATE TABLE later AS SELECT 1")
    assert state_of(s.run, s.two, "INSERT INTO own TABLE later") == "42883"
