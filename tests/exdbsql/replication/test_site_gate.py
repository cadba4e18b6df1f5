"""What a running confined site can and cannot do to its hub (R21)."""

import msgpack
import pytest

import exdbsql
from exdbsql.cluster.transport import frames
from exdbsql.cluster.transport.wire import SITE_FRAME_LIMIT
from exdbsql.replication import replicator
from exdbsql.replication.event_keys import split_event_key
from exdbsql.replication.ranges.grants import RANGES, RangeRequest, upcoming_of
from exdbsql.replication.site_commands import SiteCommands
from waiting import DEADLINE_S, eventually

from ..confined_chain import confined_chain

pytestmark = pytest.mark.slow

SCHEMA = """
CREATE TABLE item (id serial PRIMARY KEY, name text);
CREATE DISTRIBUTED TABLE sale (id serial PRIMARY KEY, note text);
CREATE LOCAL TABLE memo (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY);
"""
SETUP = [
    "GRANT ALL ON sale TO sites",
    "GRANT SELECT ON item TO sites",
    "INSERT INTO item (name) VALUES ('tea')",
    "CREATE TYPE mood AS ENUM ('a')",
]
HUB, SITE = 0, 1
SELL = "INSERT INTO sale DEFAULT VALUES"
FORBIDDEN = """
INSERT INTO item (name) VALUES ('x'); UPDATE item SET name = ''; TRUNCATE item; SELECT * FROM item FOR UPDATE;
LOCK item; CREATE TABLE t (a int); DROP TABLE memo; CREATE ROLE r; GRANT ALL ON item TO site1; CREATE DATABASE d;
SELECT nextval('item_id_seq'); SELECT setval('sale_id_seq', 5); SELECT pg_advisory_lock(1); SELECT lo_create(0);
ALTER CLUSTER STOP; ALTER CLUSTER UPGRADE; ALTER CLUSTER NODE 1 RANK 1;
ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 0; ALTER CLUSTER PREFER LEADER 0; ALTER CLUSTER PREFER LEADER NONE;
ALTER CLUSTER REMOVE NODE 0; ALTER CLUSTER ADMIT SITE 1 AS sites; ALTER CLUSTER FORCE RECOVERY
"""
ALLOWED = f"""
{SELL}; INSERT INTO memo DEFAULT VALUES; SELECT * FROM sale FOR UPDATE; LOCK memo; TRUNCATE memo; NOTIFY news;
CREATE TEMP TABLE t AS TABLE item; SELECT xmin FROM item; SELECT pg_current_xact_id();
SELECT nextval('sale_id_seq'); TABLE pg_sequences; TABLE pg_locks; SCATTER sale TO 0; GATHER sale FROM 0
"""


@pytest.fixture
def chain(tmp_path):
    with confined_chain(tmp_path, SCHEMA, setup=SETUP) as made:
        yield made


@pytest.fixture(params=["commands", "results"])
def gets_commands(request, monkeypatch):
    """Below feature level 6, a site gets the commands themselves. Request this fixture before `chain`."""
    if request.param == "commands":
        monkeypatch.setattr("exdbsql.replication.state_machine.SiteLog", lambda engine: None)
    return request.param == "commands"


def in_listener(chain, node, action):
    listener = chain.node(node)._listener
    return listener.call("test", lambda request: request.settle(action(listener.runtime)))


@pytest.mark.parametrize("row_locks", ["wait", "optimistic"])
def test_an_honest_site_refuses_what_its_hub_would(chain, row_locks):
    def is_refused(sql):
        with chain.client(SITE) as con:
            con.execute(f"SET row_locks = {row_locks}")
            con.autocommit = "DATABASE" in sql
            try:
                con.execute(sql)
                con.commit()
            except exdbsql.Error as error:
                assert error.sqlstate == "42501" and "node 1 is a confined site" in error.message, sql
                con.rollback()
                return True
        return False

    assert [sql for sql in FORBIDDEN.split(";") if not is_refused(sql)] == []
    assert [sql for sql in ALLOWED.split(";") if is_refused(sql)] == []
    assert chain.run(SITE, "SET read_consistency = linearizable", "TABLE item") == [(1, "tea")]
    assert dict(chain.run(SITE, "SHOW CLUSTER"))["can write to replicated tables"].startswith("no")
    with pytest.raises(exdbsql.Error, match="confined site"):
        chain.run(HUB, "ALTER CLUSTER NODE 1 RANK 1")


def test_the_hub_ignores_the_commit_of_a_site_with_edited_settings(chain, monkeypatch):
    chain.restart(SITE, confined=False)
    chain.made.ready(SITE)
    node = chain.node(SITE)
    monkeypatch.setattr(node, "submit", lambda command, submit=node.submit, **options: submit(command, 0.2, **options))
    with pytest.raises(exdbsql.CommitOutcomeUnknownError), chain.connect(SITE) as con:
        con.execute("DELETE FROM item")
    chain.run(SITE, SELL, "SCATTER sale TO 0")
    assert chain.run(HUB, "TABLE item") == [(1, "tea")]


def test_the_hub_waits_for_no_site(chain, monkeypatch, tmp_path):
    """The site answers only pings."""
    monkeypatch.setattr(chain.node(SITE)._runtime, "received", lambda node_id, frame: None)
    with chain.connect(HUB) as con:
        for sql in (
            *("SET synchronous_commit = 'all'", "SET row_locks = wait", "UPDATE item SET name = 'x'"),
            *("ALTER TYPE mood ADD VALUE 'b'", "CREATE INDEX ON item (name)", "ALTER TABLE sale ADD v int"),
        ):
            con.execute(sql)
        assert "node 1 is a confined site" in str(con.execute("SELECT * FROM exdb_members()").fetchall())
        assert con.backup(tmp_path / "all", all_nodes=True).nodes == (HUB,)
    hub = chain.node(HUB)
    assert SITE in hub.status().present and not hub._runtime.locks.service.may_hold_locks(SITE)
    hub.barrier(DEADLINE_S)
    hub.stop(DEADLINE_S)


def test_the_backup_of_a_hub_replaces_that_of_a_site_only_when_asked(chain, tmp_path):
    with chain.connect(SITE) as site, chain.connect(HUB) as hub:
        site.backup(path := tmp_path / "backup", all_nodes=False)
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)rows of node 1, which the new.*--replace"):
            hub.backup(path)
        assert hub.backup(path, replace=True).nodes == hub.backup(path).nodes == (HUB,)


def test_notifications_do_not_cross_the_gate(gets_commands, chain, monkeypatch):
    monkeypatch.setattr(replicator, "ENTRY_BYTES", 2000)
    notify, long = "NOTIFY n, 'private row'", "UPDATE item SET name = repeat('x', 3000)"
    with chain.connect(HUB) as at_hub, chain.connect(SITE) as at_site:
        for con in (at_hub, at_site):
            con.execute("LISTEN n")
        for changes in ([], [SELL], ["UPDATE item SET name = 'y'", SELL], [long, SELL]):
            chain.everywhere("SET row_locks = wait", "BEGIN", *changes, notify, "COMMIT")
        chain.everywhere("NOTIFY n")
        chain.run(SITE, "NOTIFY n, 'own'")
        assert [one.payload for one in at_hub.notifies(timeout=0)] == [*["private row"] * 4, ""]
        assert [one.payload for one in at_site.notifies(timeout=0)] == ["own"]
    assert chain.run(SITE, "SELECT length(name) FROM item") == [(3000,)]
    logs = [chain.node(node)._runtime.replica.core.log for node in (HUB, SITE)]
    sent, got = (b"".join(entry.data for entry in log.entries_from(log.base_index + 1)) for log in logs)
    assert (sent.count(b"private row"), got.count(b"private row")) == (4, 0)
    if gets_commands:  # Their sizes count in certification.
        sizes = [[len(entry.data) for entry in log.entries_from(logs[SITE].base_index + 1)] for log in logs]
        assert sizes[HUB] == sizes[SITE]


def test_a_site_cannot_read_the_events_of_the_change_stream(gets_commands, chain, monkeypatch):
    monkeypatch.setattr(replicator, "ENTRY_BYTES", 2000)
    hub, site = (chain.made.databases[node].engine for node in (HUB, SITE))
    hub.placement.spill_bytes = 50_000
    chain.run(HUB, "CREATE UNIQUE INDEX ON item (name)", "SELECT pg_create_logical_replication_slot('s', 'wal2json')")
    for size in 0, 3000, 100_000:
        text = f"'private row' || repeat('x', {size})"
        outbox = f"INSERT INTO item VALUES (0, {text})", "DELETE FROM item WHERE id = 0"
        emit = f"SELECT pg_logical_emit_message(true, 'p', {text})"
        chain.everywhere("BEGIN", *outbox, emit, SELL, "NOTIFY n, 'private row'", "COMMIT")
    assert str(chain.run(HUB, "SELECT pg_logical_slot_get_changes('s', NULL, NULL)")).count("private row") == 6
    chain.everywhere("SELECT 1")
    logs = [chain.node(node)._runtime.replica.core.log for node in (HUB, SITE)]
    sent, got = ([entry.data for entry in log.entries_from(log.base_index + 1)] for log in logs)
    keys = [key for key, _ in map(split_event_key, sent) if key]
    assert len(keys) == 3 and not any(secret in b"".join(got) for secret in (b"private row", *keys))
    assert not gets_commands or site.history.applied() == hub.history.applied()


def test_the_log_carries_no_node_local_rows(chain, monkeypatch):
    """The key and the value are computed, because a site gets the text of definitions."""
    monkeypatch.setattr(replicator, "ENTRY_BYTES", 5000)
    hidden, long = "reverse('neddih-wor')", "UPDATE item SET name = repeat('row-shown', 1000)"
    for kind in ("distributed", "local"):
        table, rows = f"{kind}_rows", f"SELECT {hidden} || n AS k, {hidden} AS v FROM generate_series(1, 3000) n"
        script = f"""
            BEGIN; CREATE {kind} TABLE {table} (k text PRIMARY KEY, v text); INSERT INTO {table} {rows};
            CREATE UNIQUE INDEX ON {table} (lower(k)); ALTER TABLE {table} ALTER v TYPE varchar USING v || k;
            ALTER TABLE {table} ADD g text GENERATED ALWAYS AS (v || k) STORED; COMMIT; SELECT xmin FROM {table};
            BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM {table} WHERE k = {hidden} || 1 FOR UPDATE;
            UPDATE {table} SET k = k || 'x'; UPDATE item SET name = 'y'; COMMIT;
            BEGIN; DELETE FROM {table} WHERE k LIKE '%1x'; {long}; ALTER TABLE {table} ADD n int; COMMIT;
            ALTER TABLE {table} ALTER n TYPE bigint; CREATE {kind} TABLE {table}_copy AS TABLE {table};
            BEGIN; CREATE {kind} TABLE {table}_all (k text PRIMARY KEY, v text) PARTITION BY LIST (k);
            CREATE {kind} TABLE {table}_part (k text PRIMARY KEY, v text); INSERT INTO {table}_part {rows};
            ALTER TABLE {table}_all ATTACH PARTITION {table}_part DEFAULT; COMMIT; TRUNCATE {table}"""
        chain.everywhere(*script.split(";"))
    log, machine = chain.node(HUB)._runtime.replica.core.log, chain.made.databases[HUB].replication.log
    chain.everywhere(f"INSERT INTO sale (note) VALUES ({hidden})")
    sent = b"".join([*(log.entry(at + 1).data for at in range(log.base_index, log.last_index)), *machine.snapshot()])
    chain.stop(SITE)
    stored = b"".join(path.read_bytes() for path in (chain.made.folder / str(SITE)).rglob("*") if path.is_file())
    assert [(b"row-shown" in data, b"row-hidden" in data) for data in (sent, stored)] == [(True, False)] * 2


def test_a_site_cannot_use_up_a_sequence(chain):
    chain.run(SITE, SELL)
    engine, site = chain.made.databases[HUB].engine, chain.node(SITE)
    sale, item = (engine.dictionary.sequences[f"{name}_id_seq"] for name in ("sale", "item"))
    before, everything = upcoming_of(engine.sequences, item), ((1, 2**31 - 2),)
    for serial in range(100, 4100, 100):
        for sequence in (sale, item):
            resets = getattr(engine.sequences.ledgers.get(sequence.id), "resets", 0)
            numbers = sequence.id, site.status().cluster, serial, resets, 2**62, 2**62
            site.ask(msgpack.packb([RANGES, RangeRequest(*numbers, everything, everything, 2**62)]))
    assert upcoming_of(engine.sequences, item) <= before
    with pytest.raises(exdbsql.DataError, match="its share"):
        chain.run(SITE, SELL)
    chain.everywhere("SELECT setval('sale_id_seq', 200000000)")
    assert 200_000_000 < chain.run(SITE, f"{SELL} RETURNING id")[0][0] < 250_000_000
    numbers = [sale.id, 1, 1, 1, 1, 1]
    for wrong in (5, [], ["take", 1, 1], [RANGES, {}], [RANGES, [*numbers, [[1e999, 1]], []]], [RANGES, "12345678"]):
        assert SiteCommands(engine, None).admit(1, msgpack.packb(wrong)) is None


def test_bad_frames_cost_a_site_only_its_connection(chain, caplog):
    for frame, lane, message in (
        ([frames.CONSENSUS, [0]], None, "fields"),
        ([frames.EXCHANGE, [[]] * 300_000], 1, "values at once"),
        ([frames.APPLIED, "x"], None, "malformed"),
        ([frames.CONSENSUS, bytes(300_000)], 0, "limit of 262144"),
        ([frames.EXCHANGE, bytes(SITE_FRAME_LIMIT)], 1, f"limit of {SITE_FRAME_LIMIT}"),
    ):
        old = in_listener(chain, SITE, lambda runtime: runtime._transport._peers[HUB].outgoing[frames.CONTROL])
        in_listener(chain, SITE, lambda runtime, sent=(frame, lane): runtime._transport.send(HUB, *sent))
        eventually(
            lambda old=old: old.closed.done() and len(chain.node(SITE)._runtime._transport._peers[HUB].links()) == 3
        )
        assert message in caplog.text
    chain.run(SITE, "SET read_consistency = linearizable", "TABLE item", SELL, "SCATTER sale TO 0")


def test_a_flood_is_delayed_and_not_lost(chain):
    link = chain.node(SITE)._runtime._transport._peers[HUB].outgoing[frames.CONTROL]
    last = in_listener(chain, SITE, lambda runtime: [link.ping() for _ in range(8000)][-1])
    eventually(lambda: link.last_pong >= last or chain.node(HUB)._runtime.replica.gate.traffic[SITE].left < 0)
    assert chain.node(HUB)._runtime.replica.gate.traffic[SITE].left < 0
    eventually(lambda: link.last_pong >= last)


def test_a_site_detaches_without_leaving_the_members(chain):
    chain.run(SITE, SELL, "ALTER CLUSTER DETACH", SELL)
    chain.run(HUB, "DELETE FROM item")
    assert len(chain.node(HUB).members()) == 2
    assert chain.run(SITE, "ALTER CLUSTER ATTACH", "SCATTER sale TO 0", "TABLE item") == []


def test_a_site_lists_its_conflicts_after_an_attach(chain):
    """No entry of the log tells it the feature level again."""
    chain.everywhere("CREATE DISTRIBUTED TABLE note (id int PRIMARY KEY, v int)", "GRANT ALL ON note TO sites")
    chain.run(SITE, "ALTER CLUSTER DETACH", "INSERT INTO note VALUES (1, 1)", "ALTER CLUSTER ATTACH")
    chain.run(HUB, "INSERT INTO note VALUES (1, 2)")
    chain.run(SITE, "GATHER note FROM 0 ON CONFLICT KEEP SOURCE")
    assert chain.run(SITE, "SELECT losing_row ->> 'v' FROM exdb_conflicts") == [("1",)]


def test_sites_follow_three_voters(tmp_path):
    with confined_chain(tmp_path, SCHEMA, voters=3, sites=2, setup=SETUP) as chain:
        leader = chain.node(0).status().leader
        rest = [node for node in chain.voters if node != leader]
        chain.run(rest[0], "ALTER CLUSTER REMOVE NODE 4")
        chain.stop(leader)
        eventually(lambda: chain.node(3).status().leader in rest and not chain.node(4)._runtime.connected())
        chain.run(3, SELL, f"SCATTER sale TO {rest[0]}, {rest[1]}")
        assert chain.run(rest[1], "SELECT count(*) FROM sale") == [(1,)]
