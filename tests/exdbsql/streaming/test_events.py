"""The LSNs of changes, transient rows and logical messages, alone and in a cluster."""

import json
import random
from contextlib import nullcontext

import pytest

import exdbsql
from exdbsql.engine.history.weights import LogWeights
from exdbsql.engine.txn.system import stream_events
from exdbsql.engine.upgrade.levels import use_level
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES
from exdbsql.streaming import changes

from ..durable import crashed, opened
from ..real_nodes import nodes
from .test_slots import CREATE, run

OUTBOX = "CREATE TABLE o (k int PRIMARY KEY, u int UNIQUE)"
EMIT = "SELECT pg_logical_emit_message"
LAG = "SELECT pg_current_wal_lsn() - restart_lsn FROM pg_replication_slots"


def numbered(con, verb="get", slot="s", options=""):
    """The LSN and the object of each message. The LSNs must rise."""
    changes = f"pg_logical_slot_{verb}_changes('{slot}', NULL, NULL, 'format-version', '2'{options})"
    rows = [(lsn, json.loads(data)) for lsn, data in run(con, f"SELECT lsn - '0/0', data FROM {changes}")]
    assert [lsn for lsn, _ in rows] == sorted(dict(rows))
    return rows


def values(change, field):
    return tuple(one["value"] for one in change.get(field, ()))


def brief(con, **options):
    """Each message as its action, and its key or content."""
    return " ".join(
        one["action"] + str([*values(one, "columns"), *values(one, "identity"), one.get("content", "")][0])
        for _, one in numbered(con, **options)
    )


@pytest.fixture
def outbox(database):
    run(con := database.connect(), f"{OUTBOX}; INSERT INTO o VALUES (9, 9); {CREATE}")
    yield con
    assert not any(database.engine.tables_by_id[one].count() for one in EVENT_TABLES)


BRIEF = "INSERT INTO o VALUES (1, 1); DELETE FROM o WHERE k = 1"
AGAIN = "DELETE FROM o; INSERT INTO o VALUES (9, 9)"
REWRITE = "ALTER TABLE o ADD r float DEFAULT random()"
TRANSACTIONS = {
    AGAIN: "D9 I9",
    f"{AGAIN}; {AGAIN}": "D9 I9 D9 I9",
    f"{AGAIN}; UPDATE o SET k = 1": "D9 I1",
    f"UPDATE o SET u = 1; SAVEPOINT a; {AGAIN}; ROLLBACK TO a": "U9",
    f"{AGAIN}; ALTER TABLE o ADD z int": "D9 I9",
    f"{AGAIN}; {REWRITE}": "D9 I9",
    "UPDATE o SET k = 1; INSERT INTO o VALUES (9)": "U1 I9",
    "DELETE FROM o; INSERT INTO o VALUES (1); UPDATE o SET k = 9": "D9 I9",
    f"UPDATE o SET k = 1; {REWRITE}": "U1",
    f"UPDATE o SET k = 1; {REWRITE}; UPDATE o SET k = 2; DELETE FROM o": "D9",
    "UPDATE o SET k = 1; ALTER TABLE o ALTER k TYPE int USING k + 1; DELETE FROM o": "D9",
    "ALTER TABLE o ALTER k TYPE int USING k + 1": "U10",
    BRIEF: "I1 D1",
    f"{BRIEF}; {BRIEF}; INSERT INTO o VALUES (1)": "I1 D1 I1 D1 I1",
    "INSERT INTO o VALUES (3), (2), (1); DELETE FROM o WHERE k IN (1, 3)": "I2 I3 D3 I1 D1",
    f"{BRIEF}; {EMIT}(true, 'p', 'a'); {BRIEF.replace('1', '2')}; {BRIEF}": "I1 D1 Ma I2 D2 I1 D1",
    f"INSERT INTO o VALUES (2); {BRIEF}; INSERT INTO o VALUES (3)": "I2 I1 D1 I3",
    f"UPDATE o SET k = 1; DELETE FROM o; {BRIEF}": "D9 I1 D1",
    "UPDATE o SET k = 1; ALTER TABLE o ADD z int; DELETE FROM o": "D9",
    "UPDATE o SET k = 1; CREATE INDEX ON o (u)": "U1",
    "UPDATE o SET k = 1; ALTER TABLE o ADD z int DEFAULT 3, DROP u": "U1",
    "UPDATE o SET k = 1; ALTER TABLE o ADD z int; UPDATE o SET k = 2": "U2",
    "UPDATE o SET k = 1; ALTER TABLE o ADD z int; UPDATE o SET k = 9": "U9",
    "UPDATE o SET k = 1; ALTER TABLE o ADD z int; DELETE FROM o; INSERT INTO o VALUES (1)": "D9 I1",
    f"{BRIEF}; UPDATE o SET u = 1; ALTER TABLE o RENAME CONSTRAINT o_u_key TO z": "D9 I1 D1 I9",
    f"INSERT INTO o VALUES (2); SAVEPOINT a; {BRIEF}; {EMIT}(true, 'p', 'a'); ROLLBACK TO a": "I2",
    f"INSERT INTO o VALUES (2); SAVEPOINT a; {BRIEF}; ROLLBACK TO a; {EMIT}(true, 'p', 'a')": "I2 Ma",
    "INSERT INTO o VALUES (1); SAVEPOINT a; DELETE FROM o; ROLLBACK TO a": "I1",
    "INSERT INTO o VALUES (1); UPDATE o SET k = 2 WHERE k = 1": "I2",
    "UPDATE o SET u = 1; DELETE FROM o": "D9",
    "UPDATE o SET k = 1; DELETE FROM o": "D9",
    f"INSERT INTO o VALUES (2); {BRIEF}; UPDATE o SET u = 1 WHERE k = 2": "I1 D1 I2",
    f"{BRIEF}; UPDATE o SET u = 1": "D9 I1 D1 I9",
    f"{BRIEF}; UPDATE o SET u = 2": "U9 I1 D1",
    f"{BRIEF}; TRUNCATE o": "T I1 D1",
    f"{BRIEF}; DROP TABLE o": "I1 D1",
    "UPDATE o SET u = 1; ALTER TABLE o ADD r float DEFAULT random(); DELETE FROM o": "D9",
    "CREATE TABLE n (k int PRIMARY KEY); INSERT INTO n VALUES (1); DELETE FROM n; ALTER TABLE n RENAME TO m": "I1 D1",
    f"CREATE TEMP TABLE n (k int); INSERT INTO n VALUES (5); DELETE FROM n; {BRIEF}": "I1 D1",
    f"{EMIT}(true, 'p', 'a'); {BRIEF}; {EMIT}(true, 'p', 'b'); INSERT INTO o VALUES (2)": "Ma I1 D1 Mb I2",
    f"SET TRANSACTION READ ONLY; {EMIT}(true, 'p', g::text::bytea) FROM generate_series(1, 2) g": "M1 M2",
}


@pytest.mark.sampled
@pytest.mark.parametrize("script", TRANSACTIONS)
def test_a_transaction(outbox, script):
    run(outbox, f"BEGIN; {script}; COMMIT")
    assert brief(outbox) == f"B {TRANSACTIONS[script]} C"


@pytest.mark.parametrize(
    ("script", "sent"),
    [
        ("UPDATE o SET k = k + 1", [(9, 10), (8, 9), (7, 8)]),
        ("DELETE FROM o WHERE k = 9; UPDATE o SET k = 9 WHERE k = 7", [(9,), (7, 9)]),
        ("UPDATE o SET k = 15 - k WHERE k < 9", [(7,), (8, 7), (8,)]),
    ],
)
def test_an_update_waits_for_its_new_key(outbox, script, sent):
    run(outbox, "INSERT INTO o VALUES (7), (8)")
    numbered(outbox)
    run(outbox, f"BEGIN; {script}; COMMIT")
    assert [values(one, "identity") + values(one, "columns")[:1] for _, one in numbered(outbox)[1:-1]] == sent


def test_spilled_rows_that_are_inserted_again_survive_a_crash(tmp_path):
    load = "INSERT INTO o SELECT generate_series(1, 1500)"
    with opened(tmp_path / "data") as database:
        run(con := database.connect(), f"{OUTBOX} WITH (storage = 'disk'); {load}; {CREATE}; CHECKPOINT")
        database.engine.placement.spill_bytes = 10_000
        with database.engine.history.writer.lock:  # Only the log has this commit.
            run(con, f"BEGIN; DELETE FROM o; {load}; COMMIT")
            copy = crashed(tmp_path / "data")
        before = numbered(con, "peek")
    assert "".join(one["action"] for _, one in before) == f"B{'D' * 1500}{'I' * 1500}C"
    with opened(copy) as database:
        assert numbered(database.connect()) == before


def test_a_reinserted_row_is_an_update_below_level_6(database, outbox):
    """A node of 0.5.0 must give the changes the same LSNs."""
    use_level(database.engine, 5)
    run(outbox, f"BEGIN; {AGAIN}; COMMIT")
    assert brief(outbox) == "B U9 C"


def test_a_transient_row_has_the_columns_of_its_time(outbox):
    alter = "ALTER TABLE o DROP u, ADD w text"
    run(outbox, f"BEGIN; {BRIEF}; SAVEPOINT a; {alter}; ROLLBACK TO a; {alter}; {BRIEF}; COMMIT")
    inserted = [one["columns"][1] for _, one in numbered(outbox) if one["action"] == "I"]
    assert [(one["name"], one["value"]) for one in inserted] == [("u", 1), ("w", "1")]


def test_a_message_outside_a_transaction_survives_a_rollback(outbox):
    [(lsn,)] = run(outbox, f"BEGIN; {EMIT}(true, 'p', 'a'); {EMIT}(false, 'p', 'b') - '0/0'")
    run(outbox, "ROLLBACK")
    assert numbered(outbox) == [(lsn, {"action": "M", "transactional": False, "prefix": "p", "content": "b"})]


def test_a_commit_fails_if_another_has_taken_the_value_of_its_transient_row(database, outbox):
    for value, outcome in (2, nullcontext()), (1, pytest.raises(exdbsql.ConflictError)):
        run(outbox, f"BEGIN; {BRIEF}")
        run(database.connect(), f"INSERT INTO o VALUES ({value + 10}, {value})")
        with outcome:
            run(outbox, "COMMIT")
    assert brief(outbox) == "B I12 C B I1 D1 C B I11 C"
    run(outbox, f"DELETE FROM o; BEGIN; CREATE INDEX ON o (u, k); {BRIEF}")
    run(database.connect(), "INSERT INTO o VALUES (2, 1)")
    with pytest.raises(exdbsql.ConflictError):
        run(outbox, "COMMIT")


def test_only_a_slot_of_the_database_causes_events(database, outbox, monkeypatch):
    run(outbox, "CREATE DATABASE d")
    with monkeypatch.context() as patch:
        patch.delattr(stream_events, "EventState")
        run(other := database.connect("d"), f"{OUTBOX}; BEGIN; {BRIEF}; {EMIT}(true, 'p', 'a'); COMMIT")
    run(other, f"""{CREATE.replace("'s'", "'d'")}; BEGIN; {BRIEF}; {EMIT}(true, 'p', 'b'); COMMIT""")
    assert (brief(outbox), brief(other, slot="d")) == ("", "B I1 D1 Mb C")


@pytest.mark.slow
@pytest.mark.parametrize("few", [0, 2**20])
@pytest.mark.parametrize("rule", ["UNIQUE (u)", "EXCLUDE (u WITH =)"])
def test_random_transactions_keep_a_subscribers_constraints(database, monkeypatch, few, rule):
    monkeypatch.setattr(changes, "SMALL_BYTES", few)
    con, chance, copy = database.connect(), random.Random(few), {}
    run(con, f"CREATE TABLE o (k int PRIMARY KEY, u int, tag serial, {rule}); {CREATE}")
    for _ in range(25):
        run(con, "BEGIN")
        new_keys, fresh = set(range(5)) - copy.keys(), set()
        for _ in range(12):
            k, n = chance.randrange(5), chance.randrange(5)
            insert, delete = f"INSERT INTO o VALUES ({k}, {n})", f"DELETE FROM o WHERE k = {k}"
            sql = chance.choice([insert, delete, f"UPDATE o SET {chance.choice('ku')} = {n} WHERE k = {k}"])
            try:
                tags = run(con, f"SAVEPOINT a; {sql} RETURNING tag")
                fresh.update(tags if sql is insert and k in new_keys else ())
            except exdbsql.IntegrityError:
                run(con, "ROLLBACK TO a")
        run(con, "COMMIT")
        for _, change in numbered(con):
            for key in values(change, "identity"):
                del copy[key]
            if row := values(change, "columns"):
                assert not any(row[0] == other[0] or row[1] == other[1] for other in copy.values())
                copy[row[0]] = row
                fresh.discard(row[2:])
        assert sorted(copy.values()) == run(con, "SELECT * FROM o ORDER BY k") and not fresh


def test_a_filter_does_not_change_the_lsns(outbox):
    run(outbox, "CREATE TABLE p (k int); BEGIN; INSERT INTO p VALUES (1), (2); INSERT INTO o VALUES (1); COMMIT")
    every = numbered(outbox, "peek")
    assert numbered(outbox, options=", 'add-tables', '*.o'") == [one for one in every if one[1].get("table") != "p"]


def test_a_position_inside_a_transaction_resends_it(outbox):
    run(outbox, "INSERT INTO o SELECT generate_series(10, 1500); UPDATE o SET u = k")
    every = numbered(outbox, "peek")
    run(outbox, f"SELECT pg_replication_slot_advance('s', '0/0'::pg_lsn + {every[-2][0] + 1})")
    assert numbered(outbox) == every[-1494:]


def check_lag(con, rows):
    run(con, f"CREATE TABLE w AS SELECT repeat(md5(g::text), 30) FROM generate_series(1, {rows}) g")
    assert 900 * rows < run(con, LAG)[0][0] < 1200 * rows
    assert len(numbered(con)) == rows + 2 and run(con, LAG)[0][0] < 1000


def test_the_lag_counts_bytes(outbox):
    check_lag(outbox, 1200)


def test_events_and_lsns_survive_a_crash(tmp_path):
    with opened(tmp_path / "data") as database:
        run(con := database.connect(), f"{OUTBOX}; {CREATE}; INSERT INTO o SELECT generate_series(10, 500); CHECKPOINT")
        with database.engine.history.writer.lock:  # Only the log has these commits.
            run(con, f"BEGIN; {BRIEF}; COMMIT; {EMIT}(true, 'p', 'a'); {EMIT}(false, 'p', 'b')")
            run(con, "UPDATE o SET k = -k WHERE k > 200")
            for ddl in "", "ALTER TABLE o ADD z int;":
                run(con, f"BEGIN; DELETE FROM o WHERE k = 11; INSERT INTO o VALUES (11); {ddl} COMMIT")
            copy = crashed(tmp_path / "data")
        before = numbered(con, "peek")
    with opened(copy) as database:
        run(con := database.connect(), "DELETE FROM o WHERE k = 10")
        assert numbered(con)[:-3] == before and len(before) == 493 + 4 + 3 + 1 + 302 + 4 + 4


def test_old_sums_of_weights_are_lower_bounds():
    weights = LogWeights()
    for index in range(1, 10_000):
        weights.weigh(index, 256)
    sums = list(map(weights.through, range(10_000)))
    assert sums == sorted(sums) and all(map(int.__le__, sums, range(10_000))) and sums[-2000] == 8000


@pytest.mark.slow
@pytest.mark.parametrize("mode", [0, exdbsql.EARLY_DATA_SEND])
def test_all_voters_send_the_same(tmp_path, mode):
    schema = f"{OUTBOX}; CREATE TABLE p (k int PRIMARY KEY); CREATE LOCAL TABLE l (k int PRIMARY KEY)"
    with nodes(tmp_path, (1, 1, 1), schema, is_disk=True, mode_mask=mode) as cluster:
        run(con := cluster.connect(0), f"INSERT INTO o VALUES (9, 9); {CREATE}")
        check_lag(con, 6000)
        run(own := cluster.connect(0), "SET replication_slot_scope = node;" + CREATE.replace("'s'", "'n'"))
        cluster.databases[0].engine.placement.spill_bytes = 200_000
        local, load = "INSERT INTO l VALUES (1), (2); DELETE FROM l", "INSERT INTO p SELECT generate_series"
        for script in (
            f"INSERT INTO p VALUES (0); UPDATE o SET u = 8; {local}",
            f"{BRIEF}; {local}; ALTER TABLE o ADD x text; NOTIFY c; {EMIT}(true, 'p', 'a'); {EMIT}(false, 'p', 'b')",
            "DELETE FROM p; INSERT INTO p VALUES (0)",
            f"SAVEPOINT a; {load}(1, 200); ROLLBACK TO a; {load}(300, 1, -1)",
            "INSERT INTO o SELECT g, g, repeat('x', 500) FROM generate_series(2009, 10, -1) g; DELETE FROM o WHERE k > 9",
        ):
            run(con, f"BEGIN; {script}; COMMIT")
        run(own, f"{EMIT}(true, 'p', 'n')")
        sent = numbered(con, "peek")
        assert len(sent) == 4 + 6 + 4 + 302 + 4002
        for node in range(3):
            cluster.crash(node)
            cluster.start(node)
            cluster.ready()
            assert numbered(cluster.connect(node), "peek") == sent
            assert not any(cluster.databases[node].engine.tables_by_id[one].count() for one in EVENT_TABLES)
        assert brief(cluster.connect(0), slot="n") == "B I1 D1 I2 D2 C " * 2 + "B Mn C"
        with pytest.raises(exdbsql.ClusterError, match="detached"):
            run(cluster.connect(2), f"ALTER CLUSTER DETACH; {EMIT}(true, 'p', 'a')")


def test_each_node_local_change_has_its_own_lsn_under_the_rules_of_an_older_log(tmp_path):
    """An upgraded site keeps those rules while it is offline."""
    with nodes(tmp_path, (1,), f"CREATE LOCAL TABLE l (k int PRIMARY KEY); {OUTBOX}", is_disk=True) as cluster:
        features = cluster.databases[0].engine.features
        features.rules = features.rules._replace(weighs_commits=False)
        run(con := cluster.connect(0), CREATE.replace("'s'", "'c'"))
        run(con, f"SET replication_slot_scope = node; {CREATE}")
        run(con, "INSERT INTO l VALUES (1), (2)")
        run(con, "INSERT INTO o SELECT generate_series(1, 1000)")
        run(con, "INSERT INTO l VALUES (3)")
        assert brief(con) == "B I1 I2 C B I3 C"
        shared = run(
            con, "SELECT lsn - '0/0' FROM pg_logical_slot_peek_changes('c', NULL, NULL, 'format-version', '2')"
        )
        assert shared == sorted(shared) and (len(shared), len(set(shared))) == (1002, 2)


def test_a_slot_of_the_cluster_refuses_a_publication_that_it_cannot_serve(tmp_path):
    def changes(slot):
        options = "'proto_version', '1', 'publication_names', 'p'"
        return con.execute(
            f"SELECT FROM pg_logical_slot_peek_binary_changes('{slot}', NULL, NULL, {options})"
        ).fetchall()

    with nodes(tmp_path, (1,), is_disk=True) as made:
        con = made.connect(0)
        con.execute("CREATE PUBLICATION p FOR TABLE t, x")
        for scope in ("cluster", "node"):
            con.execute(f"SET replication_slot_scope = {scope}")
            con.execute(f"SELECT pg_create_logical_replication_slot('{scope}', 'pgoutput')")
        con.execute("INSERT INTO t VALUES (1)")
        con.execute("INSERT INTO x VALUES ('a', 1)")
        assert len(changes("node")) == 4
        with pytest.raises(exdbsql.OperationalError, match=r'(?s)table "x".*replication_slot_scope') as raised:
            changes("cluster")
        assert raised.value.sqlstate == "55000"
        con.execute("ALTER PUBLICATION p DROP TABLE x")
        assert len(changes("cluster")) == 4
