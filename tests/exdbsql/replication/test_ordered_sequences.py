"""With ``sequence_allocation = ordered``, three nodes count like one database (R13)."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from itertools import product

import pytest

import exdbsql
from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.server import LockServer
from exdbsql.session.transactions.consistency import Consistency
from waiting import eventually

from ..real_nodes import nodes

SETTINGS = ("sequence_allocation = ordered", "row_locks = wait", "read_consistency = current")
REQUESTS = (messages.ACQUIRE, messages.ACQUIRE_ALL, messages.DRAW, messages.GIVE_BACK)
NAMES = (f"ordered_{number}" for number in itertools.count())


def connect(made, node):
    con = made.connect(node)
    for setting in SETTINGS:
        con.execute(f"SET {setting}")
    return con


def run(con, sql, *parameters):
    """The first column of the result."""
    cursor = con.execute(sql, parameters)
    return [row[0] for row in cursor.fetchall()] if cursor.description else None


def everywhere(cons, sql):
    """Run DDL, and wait until all nodes have it."""
    cons[0].execute("SET synchronous_commit = 'all'")
    run(cons[0], sql)
    cons[0].execute("RESET synchronous_commit")


def in_turn(cons, sql="SELECT nextval('s')"):
    return [value for con in cons for value in run(con, sql)]


def leader_of(made):
    eventually(lambda: any(made.node(one).status().role == "leader" for one in made.databases), "a node leads")
    return next(one for one in made.databases if made.node(one).status().role == "leader")


def cluster(folder, count=3, **options):
    return nodes(folder, (1,) * count, **options)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("nodes")) as made:
        yield made


@pytest.fixture
def cons(shared):
    """A connection to each node, in a new schema with a sequence s and a table item. The leader's is the last."""
    leader, schema = leader_of(shared), next(NAMES)
    made = [connect(shared, (leader + step) % 3) for step in (1, 2, 3)]
    everywhere(made, f"CREATE SCHEMA {schema}")
    for con in made:
        run(con, f"SET search_path = {schema}")
    everywhere(made, "CREATE SEQUENCE s")
    everywhere(made, "CREATE TABLE item (id serial PRIMARY KEY, name text)")
    yield made
    for con in made:
        con.close()


@pytest.fixture
def requests(monkeypatch):
    """The kinds of the requests that the leader has answered."""
    kinds, receive = [], LockServer.receive

    def counting(server, node_id, message):
        kinds.extend([message[0]] * (message[0] in REQUESTS))
        receive(server, node_id, message)

    monkeypatch.setattr(LockServer, "receive", counting)
    return kinds


def test_nodes_count_in_turn_and_agree_on_the_last_value(cons):
    assert in_turn(cons, "SELECT last_value || ' ' || is_called FROM s") == ["1 false"] * 3
    assert in_turn(cons * 15) == list(range(1, 46))
    assert in_turn(cons * 2, "INSERT INTO item (name) VALUES ('a') RETURNING id") == [1, 2, 3, 4, 5, 6]
    assert in_turn(cons, "SELECT last_value FROM s") == [45] * 3
    listed = "SELECT last_value FROM pg_sequences WHERE schemaname = current_schema AND sequencename = 'item_id_seq'"
    assert in_turn(cons, listed) == [6] * 3


@pytest.mark.parametrize(
    ("row_locks", "isolation"),
    [("wait", "READ COMMITTED"), *product(["wait", "optimistic"], ["REPEATABLE READ", "SERIALIZABLE"])],
)
def test_open_transactions_count_in_turn(cons, isolation, row_locks):
    for con in cons:
        run(con, f"SET row_locks = {row_locks}")
        run(con, f"BEGIN ISOLATION LEVEL {isolation}")
    assert in_turn(cons * 2, "INSERT INTO item (name) VALUES ('a') RETURNING id") == [1, 2, 3, 4, 5, 6]
    assert in_turn(cons, "SELECT currval('item_id_seq')") == [4, 5, 6]
    cons[0].rollback()
    cons[1].commit()
    assert run(cons[1], "INSERT INTO item (name) VALUES ('a') RETURNING id") == [7]
    assert run(cons[1], "SELECT id FROM item ORDER BY id") == [2, 5, 7]


@pytest.mark.parametrize(
    ("sql", "trips"),
    [
        ("INSERT INTO child (item, code) VALUES (1, ?)", 2),
        ("INSERT INTO child (item, code) VALUES (1, ?), (1, NULL), (NULL, NULL) RETURNING id", 2),
        ("INSERT INTO child (item, code) VALUES (1, ?) ON CONFLICT (code) DO NOTHING", 3),
    ],
)
def test_an_insert_draws_once_and_batches_its_locks(cons, requests, sql, trips):
    run(cons[0], "INSERT INTO item DEFAULT VALUES")
    columns = "item int REFERENCES item, code int UNIQUE, token uuid UNIQUE DEFAULT gen_random_uuid()"
    everywhere(cons, f"CREATE TABLE child (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, {columns})")
    for code, con in enumerate(cons):
        run(con, "BEGIN")
        run(con, "SELECT 1 FROM child, item")
        requests.clear()
        run(con, sql, code)
        assert requests.count(messages.DRAW) == 1 and messages.GIVE_BACK not in requests
        con.commit()
    eventually(lambda: not cons[0].session.coordination.contested, "the DDL's table locks have ended")
    requests.clear()
    run(cons[0], sql, 10)
    assert (requests[0], len(requests)) == (messages.DRAW, trips)
    assert run(cons[1], "SELECT max(id) = count(*) FROM child") == [True]


@pytest.mark.parametrize("key", ["PRIMARY KEY", ""])
def test_a_draw_locks_the_primary_key_and_a_failed_insert_takes_one_value(cons, requests, key):
    everywhere(cons, f"CREATE TABLE note (id serial {key}, code int UNIQUE)")
    con, sql = cons[0], "INSERT INTO note (code) VALUES (?) RETURNING id"
    assert [run(con, sql, code) for code in (1, 2)] == [[1], [2]]
    eventually(lambda: not con.session.coordination.contested, "the DDL's table locks have ended")
    requests.clear()
    assert [run(con, sql, code) for code in (3, None)] == [[3], [4]]
    assert requests == [messages.DRAW, messages.ACQUIRE, messages.DRAW]  # Only the code 3 needs a request.
    with pytest.raises(exdbsql.IntegrityError):
        run(con, sql, 3)
    assert run(con, sql, 6) == [6]
    assert run(cons[1], "SELECT id FROM note ORDER BY id") == [1, 2, 3, 4, 6]


@pytest.mark.parametrize(("where", "asked"), [("", 0), ("WHERE n = 0", 1)])
def test_an_update_of_a_selected_row_asks_the_leader_only_if_it_can_free_a_value(cons, requests, where, asked):
    everywhere(cons, "CREATE TABLE stock (id int PRIMARY KEY, code int, n int)")
    everywhere(cons, f"CREATE UNIQUE INDEX ON stock (code) {where}")
    one, two, _ = cons
    update = "UPDATE stock SET n = n + 1 WHERE id = 1"
    run(one, "INSERT INTO stock VALUES (1, 1, 1)")
    run(one, update)
    eventually(lambda: not one.session.coordination.contested, "the DDL's table locks have ended")
    run(one, "BEGIN")
    run(one, "SELECT n FROM stock WHERE id = 1 FOR UPDATE")
    requests.clear()
    run(one, update)
    assert len(requests) == asked
    with pytest.raises(exdbsql.OperationalError, match="could not obtain lock"):
        run(two, "SELECT n FROM stock FOR SHARE NOWAIT")
    one.commit()
    assert run(two, "SELECT n FROM stock") == [3]


@pytest.mark.parametrize(("parent", "asked"), [(1, 1), (2, 0)])
def test_a_deferred_reference_to_a_locked_row_needs_no_request(cons, requests, parent, asked):
    everywhere(cons, "CREATE TABLE part (item int REFERENCES item DEFERRABLE INITIALLY DEFERRED)")
    one = cons[0]
    run(one, "INSERT INTO item DEFAULT VALUES")
    eventually(lambda: not one.session.coordination.contested, "the DDL's table locks have ended")
    run(one, "BEGIN")
    run(one, "INSERT INTO item DEFAULT VALUES")
    run(one, "INSERT INTO part VALUES (?)", parent)
    requests.clear()
    one.commit()
    assert len(requests) == asked


@pytest.mark.parametrize(("level", "runs"), [("read committed", 1), ("repeatable read", 2)])
def test_the_locks_that_came_with_a_value_are_held(cons, level, runs):
    """Under REPEATABLE READ, PostgreSQL fails the upsert with 40001. Here it is retried, and takes another value."""
    one, two, _ = cons
    run(two, f"SET default_transaction_isolation = '{level}'")
    everywhere(cons, "ALTER TABLE item ADD UNIQUE (name)")
    run(one, "BEGIN")
    assert run(one, "INSERT INTO item (name) VALUES ('a') RETURNING id") == [1]
    run(two, "SET lock_timeout = 30")
    for sql in ("INSERT INTO item VALUES (1, 'b')", "INSERT INTO item (name) VALUES ('a')"):
        with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
            run(two, sql)
    run(two, "RESET lock_timeout")
    with ThreadPoolExecutor(1) as pool:
        waiter = pool.submit(run, two, "INSERT INTO item (name) VALUES ('a') ON CONFLICT DO NOTHING")
        eventually(lambda: two.session.coordination.awaited, "the second insert waits")
        one.commit()
        waiter.result()
    assert run(one, "SELECT nextval('item_id_seq')") == [3 + runs]


BULK = {
    "values": lambda con: run(con, "INSERT INTO item (name) VALUES " + ", ".join(["(lower('A'))"] * 300)),
    "literals": lambda con: run(con, "INSERT INTO item (name) VALUES " + ", ".join(f"('{n}')" for n in range(300))),
    "select": lambda con: run(con, "INSERT INTO item (name) SELECT n FROM generate_series(1, 600) n WHERE n % 2 = 0"),
    "query": lambda con: run(con, "SELECT nextval('item_id_seq') FROM generate_series(1, 300)"),
    "executemany": lambda con: con.executemany("INSERT INTO item (name) VALUES (?)", [("a",)] * 300),
    "create": lambda con: run(con, "CREATE TABLE made AS SELECT nextval('item_id_seq') FROM generate_series(1, 300)"),
}


@pytest.mark.parametrize("kind", BULK)
def test_a_bulk_statement_draws_exactly_its_values_at_once(cons, requests, kind):
    BULK[kind](cons[0])
    assert (requests.count(messages.DRAW), requests.count(messages.GIVE_BACK)) == (1, 0)
    assert run(cons[1], "SELECT nextval('item_id_seq')") == [301]


@pytest.mark.parametrize("kind", ["literals", "select", "executemany"])
def test_the_values_of_many_rows_come_with_their_locks(cons, requests, kind):
    one, two, _ = cons
    eventually(lambda: not one.session.coordination.contested, "the DDL's table locks have ended")
    run(one, "BEGIN")
    requests.clear()
    BULK[kind](one)
    assert requests == [messages.DRAW]
    run(two, "SET lock_timeout = 30")
    for key in 1, 300:
        with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
            run(two, "INSERT INTO item VALUES (?)", key)
    run(two, "RESET lock_timeout")
    one.rollback()
    assert run(two, "INSERT INTO item VALUES (300) RETURNING id") == [300]


def test_many_rows_wait_for_the_holder_of_one_of_their_keys(cons):
    one, two, _ = cons
    run(one, "BEGIN")
    run(one, "INSERT INTO item VALUES (150)")
    run(two, "SET lock_timeout = 30")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        BULK["select"](two)


@pytest.mark.parametrize("rows", [1, 3])
def test_undoing_a_draw_keeps_an_earlier_lock_on_its_key(cons, rows):
    one, two, _ = cons
    for sql in "BEGIN", "INSERT INTO item VALUES (1)", "SAVEPOINT s":
        run(one, sql)
    with pytest.raises(exdbsql.IntegrityError):
        run(one, "INSERT INTO item (name) SELECT 'a' FROM generate_series(1, ?)", rows)
    run(one, "ROLLBACK TO s")
    run(two, "SET lock_timeout = '5s'")
    run(two, "INSERT INTO item VALUES (2)")
    run(two, "SET lock_timeout = 100")
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        run(two, "INSERT INTO item VALUES (1)")


@pytest.mark.parametrize("rows", ["('a')", "('a'), ('b')"])
@pytest.mark.parametrize("clause", ["ON CONFLICT DO NOTHING", ""])
def test_the_key_of_a_skipped_row_is_not_locked(cons, rows, clause):
    one, two, _ = cons
    run(one, "INSERT INTO item VALUES (1, 'old')")
    if not clause:
        run(one, "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
        everywhere(cons, "CREATE TRIGGER skip BEFORE INSERT ON item FOR EACH ROW EXECUTE FUNCTION skip()")
    run(one, "BEGIN")
    run(one, f"INSERT INTO item (name) VALUES {rows} {clause}")
    run(two, "SET lock_timeout = '5s'")
    assert run(two, "UPDATE item SET name = 'new' WHERE id = 1 RETURNING id") == [1]


def test_a_value_that_is_given_back_is_not_locked(cons, requests):
    one, two, _ = cons
    run(one, "BEGIN")
    run(one, "INSERT INTO item SELECT CASE WHEN n > 0 THEN nextval('item_id_seq') END FROM generate_series(1, 5) n")
    assert messages.GIVE_BACK in requests
    run(two, "SET lock_timeout = '5s'")
    assert run(two, "INSERT INTO item DEFAULT VALUES RETURNING id") == [6]


def test_draws_bring_no_more_locks_than_a_transaction_may_keep(cons, requests):
    one, locks = cons[0], cons[0].session.coordination
    eventually(lambda: not locks.contested, "the DDL's table locks have ended")
    locks._most_keys = 7
    run(one, "BEGIN")
    requests.clear()
    for _ in range(3):
        run(one, "INSERT INTO item (name) SELECT 'a' FROM generate_series(1, 3)")
    assert requests == [messages.DRAW] * 3 + [messages.ACQUIRE]


def test_a_long_insert_draws_exactly_the_values_of_each_batch(cons, requests):
    run(cons[0], "INSERT INTO item (name) SELECT 'a' FROM generate_series(1, 2100)")
    assert requests.count(messages.DRAW) <= 6  # A batch may span two of the leader's reservations.
    assert messages.GIVE_BACK not in requests
    assert run(cons[1], "SELECT nextval('item_id_seq')") == [2101]


def test_a_statement_gives_back_what_it_guessed_too_many(cons, requests):
    sql = "SELECT max(CASE WHEN n % 2 = 0 THEN nextval('s') END) FROM generate_series(1, 600) n"
    assert run(cons[0], sql) == [300]
    assert len(requests) < 20
    with pytest.raises(exdbsql.DataError):
        run(cons[1], "SELECT sum(nextval('s') / (5 - n)) FROM generate_series(1, 9) n")
    assert run(cons[2], "SELECT nextval('s')") == [306]


def test_concurrent_statements_leave_no_gap(cons):
    def insert(con):
        for size in range(1, 25):
            run(con, "INSERT INTO item (name) SELECT 'a' FROM generate_series(1, ?)", size)
            run(con, "INSERT INTO item (name) VALUES ('b'), ('c')")

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(insert, cons))
    assert run(cons[0], "SELECT id FROM item ORDER BY id") == list(range(1, 3 * (300 + 48) + 1))


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        (["SELECT setval('s', 10)"], [11, 12, 13]),
        (["SELECT setval('s', 2, false)"], [2, 3, 4]),
        (["SELECT setval('s', 10)", "ALTER SEQUENCE s INCREMENT 5"], [15, 20, 25]),
        (["SELECT setval('s', 10, false)", "ALTER SEQUENCE s INCREMENT 5"], [10, 15, 20]),
        (["ALTER SEQUENCE s INCREMENT 5"], [8, 13, 18]),
        (["ALTER SEQUENCE s INCREMENT 5", "ALTER SEQUENCE s INCREMENT 2"], [5, 7, 9]),
        (["ALTER SEQUENCE s INCREMENT -1 MINVALUE -5"], [2, 1, 0]),
        (["ALTER SEQUENCE s MAXVALUE 4 CYCLE"], [4, 1, 2]),
        (["ALTER SEQUENCE s RESTART"], [1, 2, 3]),
        (["ALTER SEQUENCE s START 50", "ALTER SEQUENCE s OWNED BY item.id"], [4, 5, 6]),
        (["ALTER SEQUENCE s OWNED BY item.id", "TRUNCATE item RESTART IDENTITY"], [1, 2, 3]),
        (["ALTER SEQUENCE s OWNED BY item.id", "ALTER TABLE item RENAME TO thing"], [4, 5, 6]),
        (["BEGIN", "ALTER SEQUENCE s RESTART 70", "ROLLBACK"], [4, 5, 6]),
        (["BEGIN", "ALTER SEQUENCE s RESTART 70", "SELECT nextval('s')", "COMMIT"], [71, 72, 73]),
    ],
)
def test_changes_apply_on_all_nodes_at_once(cons, statements, expected):
    assert in_turn(cons) == [1, 2, 3]
    for sql in statements:
        run(cons[0], sql)
    assert in_turn(cons[::-1]) == expected
    assert in_turn(cons, "SELECT last_value FROM s") == expected[-1:] * 3


def test_the_end_of_a_sequence(cons):
    everywhere(cons, "CREATE SEQUENCE top START 9223372036854775806")
    everywhere(cons, "CREATE SEQUENCE bottom INCREMENT -1 START -9223372036854775807")
    for name, values in (("top", [2**63 - 2, 2**63 - 1]), ("bottom", [1 - 2**63, -(2**63)])):
        assert in_turn(cons[:2], f"SELECT nextval('{name}')") == values
        with pytest.raises(exdbsql.DataError, match=f'reached m..imum value of sequence "{name}"'):
            run(cons[0], f"SELECT nextval('{name}')")
        assert run(cons[1], f"SELECT last_value FROM {name}") == values[1:]


def test_blocks_beside_ordered_values(cons):
    assert run(cons[0], "SELECT nextval('s')") == [1]
    run(cons[1], "SET sequence_allocation = blocks")
    assert in_turn(cons * 2) == [2, 33, 3, 4, 34, 5]
    assert run(cons[0], "SELECT last_value FROM s")[0] >= 34
    everywhere(cons, "ALTER SEQUENCE s INCREMENT 2")
    later = in_turn(cons * 40)
    assert len(set(later)) == len(later) and min(later) > 34


@pytest.mark.parametrize(
    "definition",
    [
        "LOCAL TABLE kept (id serial)",
        "DISTRIBUTED TABLE kept (id serial PRIMARY KEY)",
        "LOCAL TABLE kept (id int DEFAULT nextval('s'))",
    ],
)
def test_node_local_tables_use_ranges(cons, definition):
    everywhere(cons, f"CREATE {definition}")
    keys = in_turn(cons[:2] * 2, "INSERT INTO kept DEFAULT VALUES RETURNING id")
    assert keys in ([1, 500_001, 2, 500_002], [1, 1_000_001, 2, 1_000_002])


def test_blocks_stay(cons):
    everywhere(cons, "CREATE TABLE kept (id int GENERATED BY DEFAULT AS IDENTITY (CACHE 20))")
    assert in_turn(cons[:2] * 2, "INSERT INTO kept DEFAULT VALUES RETURNING id") == [1, 33, 2, 34]


def test_setval_and_restart_end_the_blocks_before_the_next_statement(cons):
    everywhere(cons, "ALTER SEQUENCE s CACHE 50")
    for start in range(1000, 11_000, 1000):
        changer = cons[start // 1000 % 3]
        run(changer, f"SELECT setval('s', {start}, false)" if start % 2000 else f"ALTER SEQUENCE s RESTART {start}")
        assert in_turn(cons) == [start, start + 50, start + 100]
    run(cons[0], "SELECT setval('s', 7, false)")
    assert in_turn(cons, "SELECT last_value || ' ' || is_called FROM s") == ["7 false"] * 3


def test_renaming_a_table_keeps_the_blocks(cons):
    for con in cons:
        run(con, "SET sequence_allocation = blocks")
    assert in_turn(cons, "INSERT INTO item DEFAULT VALUES RETURNING id") == [1, 33, 65]
    everywhere(cons, "ALTER TABLE item RENAME TO thing")
    assert in_turn(cons, "INSERT INTO thing DEFAULT VALUES RETURNING id") == [2, 34, 66]


@pytest.mark.slow
def test_a_leader_that_stops_skips_nothing_and_a_lone_node_refuses(tmp_path):
    with cluster(tmp_path) as made:
        cons = {node: connect(made, node) for node in range(3)}
        everywhere(cons, "CREATE SEQUENCE s")
        assert in_turn(cons.values()) == [1, 2, 3]
        leader = leader_of(made)
        del cons[leader]
        made.crash(leader)
        assert in_turn(cons.values()) == [4, 5]
        (other, _), (_, con) = cons.items()
        run(con, "CREATE LOCAL TABLE kept (id serial)")
        run(con, "RESET read_consistency")
        assert run(con, "INSERT INTO kept DEFAULT VALUES RETURNING id") == [1]
        made.crash(other)
        with pytest.raises(exdbsql.NoQuorumError):
            eventually(lambda: not run(con, "SELECT nextval('s')"), "the node has no quorum")
        with pytest.raises(exdbsql.NoQuorumError, match="read_consistency = local"):
            run(con, "SELECT last_value FROM s")
        run(con, "SET read_consistency = local")
        assert run(con, "SELECT last_value FROM s")[0] >= 5
        assert run(con, "INSERT INTO kept DEFAULT VALUES RETURNING id") == [2]


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 3])
def test_a_stopped_cluster_skips_nothing(tmp_path, count):
    with cluster(tmp_path, count, is_disk=True) as made:
        cons = [connect(made, node % count) for node in range(3)]
        everywhere(cons, "CREATE SEQUENCE s")
        assert in_turn(cons) == [1, 2, 3]
        if count > 1:
            made.on_all(lambda con: con.stop())
        for node in range(count):
            made.crash(node)
        for node in range(count):
            made.start(node)
        made.ready()
        assert in_turn(connect(made, node % count) for node in range(3)) == [4, 5, 6]


def audit(cons, trigger="TRIGGER audit AFTER UPDATE ON source", rows=500):
    """Make each update of a new table insert a row into item."""
    body = "BEGIN INSERT INTO item (name) VALUES (NEW.n); RETURN NULL; END"
    everywhere(cons, f"CREATE TABLE source AS SELECT generate_series(1, {rows}) AS n")
    everywhere(cons, f"CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ {body} $$")
    everywhere(cons, f"CREATE {trigger} FOR EACH ROW EXECUTE FUNCTION audit()")


@pytest.mark.parametrize(
    ("trigger", "sql"),
    [
        ("TRIGGER audit AFTER UPDATE ON source", "UPDATE source SET n = n"),
        ("CONSTRAINT TRIGGER audit AFTER UPDATE ON source INITIALLY DEFERRED", "UPDATE source SET n = n"),
        (None, "DO $$ BEGIN FOR i IN 1..500 LOOP INSERT INTO item (name) VALUES (i); END LOOP; END $$"),
    ],
)
def test_the_inserts_of_routines_share_draws(cons, requests, trigger, sql):
    if trigger is not None:
        audit(cons, trigger)
    requests.clear()
    run(cons[0], sql)
    assert len(requests) < (30 if trigger else 500 + 30)  # The loop locks each row before it continues.
    assert run(cons[0], "SELECT lastval()") == [500]
    assert run(cons[1], "SELECT id FROM item WHERE name = id::text ORDER BY id") == [*range(1, 501)]
    assert in_turn(cons, "INSERT INTO item DEFAULT VALUES RETURNING id") == [501, 502, 503]


@pytest.mark.parametrize("allocation", ["ordered", "blocks"])
def test_a_routine_with_failing_inserts_takes_no_value_twice(cons, allocation):
    """The fifth row has a duplicate name. The last row times out."""
    everywhere(cons, "CREATE TABLE named (id integer PRIMARY KEY, name integer UNIQUE, value serial)")
    run(cons[0], f"SET sequence_allocation = {allocation}")
    run(cons[1], "BEGIN")
    run(cons[1], "INSERT INTO named VALUES (100, 100, 0)")
    body = """FOR i IN 1..100 LOOP
        BEGIN IF i = 100 THEN SET LOCAL lock_timeout = 1; END IF;
        INSERT INTO named VALUES (i, CASE i WHEN 5 THEN 4 ELSE i END);
        EXCEPTION WHEN unique_violation OR lock_not_available THEN END; END LOOP"""
    for sql in ("BEGIN ISOLATION LEVEL READ COMMITTED", f"DO $$ BEGIN {body}; END $$", "COMMIT"):
        run(cons[0], sql)
    run(cons[1], "ROLLBACK")
    assert run(cons[0], "SELECT value FROM named ORDER BY id") == [1, 2, 3, 4, *range(6, 100)]


def test_deferred_triggers_wait_for_a_busy_lock(cons):
    audit(cons, "CONSTRAINT TRIGGER audit AFTER UPDATE ON source INITIALLY DEFERRED", 100)
    run(cons[1], "BEGIN")
    run(cons[1], "INSERT INTO item VALUES (90, 'other')")
    run(cons[0], "BEGIN")
    run(cons[0], "UPDATE source SET n = n")
    with ThreadPoolExecutor() as pool:
        commit = pool.submit(run, cons[0], "COMMIT")
        try:
            eventually(lambda: run(cons[2], "SELECT last_value >= 90 FROM item_id_seq") == [True], "the triggers draw")
            assert not commit.done()
        finally:
            run(cons[1], "ROLLBACK")
        commit.result()
    assert run(cons[2], "SELECT id FROM item WHERE name = id::text ORDER BY id") == [*range(1, 101)]


def test_only_the_statements_of_a_routine_that_read_catch_up(cons, monkeypatch):
    checks, check = [], Consistency.before_snapshot
    monkeypatch.setattr(Consistency, "before_snapshot", lambda *given, **named: checks.append(check(*given, **named)))
    loop = "DO $$ BEGIN FOR i IN 1..200 LOOP INSERT INTO item (name) VALUES ({}); END LOOP; END $$"
    run(cons[0], "BEGIN ISOLATION LEVEL READ COMMITTED")
    run(cons[0], loop.format("i"))
    assert len(checks) < 20
    run(cons[0], loop.format("(SELECT 1 FROM item WHERE id = i)"))
    assert len(checks) > 100


@pytest.mark.parametrize(
    ("change", "state"), [("DELETE FROM item WHERE id = 2", "23503"), ("INSERT INTO child VALUES (100, 1)", "23505")]
)
def test_the_locks_of_a_routines_inserts_reveal_other_commits(shared, cons, change, state):
    everywhere(cons, "INSERT INTO item VALUES (1), (2)")
    everywhere(cons, "CREATE TABLE child (id integer PRIMARY KEY, item integer REFERENCES item)")
    databases = shared.databases.values()
    body = "FOR i IN 1..100 LOOP INSERT INTO child VALUES (i, 1 + i / 100); END LOOP"
    run(cons[1], "BEGIN")
    run(cons[1], change)
    with ThreadPoolExecutor() as pool:
        loop = pool.submit(run, cons[0], f"DO $$ BEGIN {body}; END $$")
        try:
            eventually(lambda: loop.done() or any(not one.granted for db in databases for one in db.locks.listing()))
        finally:
            run(cons[1], "COMMIT")
        assert loop.exception().sqlstate == state
