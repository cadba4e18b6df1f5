"""Grants and policies decide what a confined site gets and sends, whatever its frames claim."""

from dataclasses import replace

import msgpack
import pytest
import typed_samples
from confined_network import ConfinedNetwork

from exdbsql.cluster.exchange import confinement, coordinator, frames, site_buffers
from exdbsql.engine.distributed import pieces, shipments
from exdbsql.engine.distributed.sites.rights import Right
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import TableShipment
from exdbsql.schema.errors import (
    ClusterError,
    DataError,
    Error,
    IntegrityError,
    NotSupportedError,
    ProgrammingError,
    ProtocolError,
)
from exdbsql.schema.types import codec

OWN = "shop = current_user"
LINES = (
    "CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, t text REFERENCES t)",
    "GRANT ALL ON line TO sites",
    "ALTER TABLE line ENABLE ROW LEVEL SECURITY",
    "CREATE POLICY own ON line USING (EXISTS (SELECT FROM t WHERE t.id = line.t))",
)
QUARANTINE = "ALTER TABLE t SET (on_error = quarantine)"
NEWEST = "ALTER TABLE t SET (on_conflict = newest)"


@pytest.fixture
def chain():
    made = []

    def make(*more, key="id", grant="ALL", policy=OWN, **options):
        statements = (
            f"CREATE DISTRIBUTED TABLE t (id text, shop text, n int CHECK (n < 100), PRIMARY KEY ({key}))",
            f"GRANT {grant} ON t TO sites",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            f"CREATE POLICY own ON t USING ({policy})",
        )
        made.append(net := ConfinedNetwork(*statements, *more, **options))
        net.run(0, "INSERT INTO t VALUES ('a', 'site1', 1), ('b', 'site1', 2), ('secret', 'site2', 3)")
        return net

    yield make
    for net in made:
        net.close()


def ids(net, node, table="t"):
    return [one for (one,) in net.run(node, f"SELECT id FROM {table}")]


def forge(net, site, change):
    """Pass each piece that a site sends through `change`."""
    exchange = net.hosts[site].engine.exchange
    read = exchange.read_changes
    exchange.read_changes = lambda *arguments: (change(piece) for piece in read(*arguments))


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["id", "shop, id"])
@pytest.mark.parametrize("is_pushed", [False, True])
def test_a_site_follows_its_rows_and_hears_of_no_other_key(chain, key, is_pushed):
    net = chain(key=key)
    for sql, expected in [
        ("SELECT 1", ["a", "b"]),
        ("UPDATE t SET n = n + 1", ["a", "b"]),
        ("UPDATE t SET shop = 'site2' WHERE id = 'a'", ["b"]),
        ("DELETE FROM t WHERE id <> 'a'", []),
        ("UPDATE t SET shop = 'site1'", ["a"]),
    ]:
        net.run(0, sql)
        net.scatter(0, 1, 2) if is_pushed else net.gather(1, 0)
        net.sweep()
        assert ids(net, 1) == expected
        assert net.run(1, "TABLE t") == net.run(0, "SELECT * FROM t WHERE shop = 'site1'")
    assert "secret" not in repr(net.heard[1])
    assert any(frame[1] == frames.ASK_KEYS for frame in net.heard[1]) == (key == "id")
    assert not net.gather(1, 0).travelled


def test_a_change_of_a_policy_or_its_inputs_applies_to_old_rows(chain):
    net = chain(
        "CREATE TABLE shown (id text)",
        "GRANT SELECT ON shown TO sites",
        "CREATE FUNCTION lucky(n int) RETURNS bool IMMUTABLE RETURN n = 1",
    )
    for sql, expected, sent in [
        ("SELECT 1", ["a", "b"], 2),
        ("ALTER POLICY own ON t USING (lucky(n) OR id IN (TABLE shown))", ["a"], 0),
        ("INSERT INTO shown VALUES ('secret')", ["a", "secret"], 1),
        ("CREATE OR REPLACE FUNCTION lucky(n int) RETURNS bool IMMUTABLE RETURN n = 2", ["b", "secret"], 1),
        ("REVOKE SELECT ON t FROM sites", [], 0),
        ("GRANT SELECT (id) ON t TO sites", [], 0),
        ("GRANT pg_read_all_data TO sites", ["b", "secret"], 2),
        ("REVOKE pg_read_all_data FROM sites", [], 0),
    ]:
        net.everywhere(sql)
        assert sum(net.gather(1, 0).travelled.values()) == sent
        assert ids(net, 1) == expected


def test_children_follow_their_parents_both_ways(chain):
    net = chain(*LINES)
    net.run(
        1, "INSERT INTO t VALUES ('c', 'site1'), ('gone', 'site1')", "INSERT INTO line VALUES (1, 'c'), (2, 'gone')"
    )
    net.run(1, "DELETE FROM line WHERE id = 2", "DELETE FROM t WHERE id = 'gone'")
    net.hosts[1].do("scatter", ["line", "t"], [0])
    net.scatter(0, 1, 2)
    assert [ids(net, node, "line") for node in range(3)] == [[1], [1], []]
    net.run(0, "UPDATE t SET shop = 'site2' WHERE id = 'c'")
    net.scatter(0, 1, 2)
    assert [ids(net, node, "line") for node in range(3)] == [[1], [], [1]]
    net.evict(2, 0)
    net.run(0, "UPDATE t SET n = 0 WHERE id = 'a'")
    assert not net.gather(2, 0).travelled


def test_the_policies_of_a_partitioned_table_apply_to_its_partitions(chain):
    net = chain(
        "CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY, shop text) PARTITION BY RANGE (id)",
        "CREATE DISTRIBUTED TABLE leaf (shop text, id int PRIMARY KEY)",
        "ALTER TABLE p ATTACH PARTITION leaf FOR VALUES FROM (0) TO (10)",
        "GRANT ALL ON p TO sites",
        "ALTER TABLE p ENABLE ROW LEVEL SECURITY",
        f"CREATE POLICY own ON p USING ({OWN})",
    )
    net.run(0, "INSERT INTO p VALUES (1, 'site1'), (2, 'site2')")
    net.hosts[1].do("gather", ["leaf"], [0])
    assert ids(net, 1, "p") == [1]
    net.run(1, "INSERT INTO p VALUES (3, 'site2')")
    with pytest.raises(ProgrammingError, match="row-level security"):
        net.hosts[1].do("scatter", ["leaf"], [0])
    forge(net, 1, lambda piece: replace(piece, changes=[(11, ("site1", 11), *one[2:]) for one in piece.changes]))
    with pytest.raises(IntegrityError, match="partition constraint"):
        net.hosts[1].do("scatter", ["leaf"], [0])


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("grant", "sql", "words"),
    [
        ("ALL", "INSERT INTO t VALUES ('c', 'site2')", "new row violates"),
        ("ALL", "UPDATE t SET shop = 'site2' WHERE id = 'a'", "new row violates"),
        ("ALL", "INSERT INTO t VALUES ('secret', 'site1')", "target row violates"),
        ("SELECT, INSERT", "UPDATE t SET n = 0 WHERE id = 'a'", "permission denied"),
        ("SELECT, INSERT", "DELETE FROM t WHERE id = 'a'", "permission denied"),
    ],
)
def test_a_forbidden_change_fails_the_exchange_or_waits_in_the_quarantine(chain, grant, sql, words):
    net = chain(grant=grant)
    before = net.run(0, "TABLE t")
    net.gather(1, 0)
    net.run(1, sql, "INSERT INTO t VALUES ('z', 'site1', 0)")
    with pytest.raises(ProgrammingError, match=words):
        net.scatter(1, 0, keep="source")
    assert net.run(0, "TABLE t") == before
    net.everywhere(QUARANTINE)
    net.gather(0, 1)
    assert net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="source").kept == {"t": 1}
    assert net.run(0, "TABLE t") == [*before, ("z", "site1", 0)]
    assert net.run(0, "SELECT node, sqlstate FROM exdb_quarantine") == [(1, "42501")]
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    net.gather(1, 0)
    assert net.run(1, "TABLE t") == net.run(0, "SELECT * FROM t WHERE shop = 'site1'")


def test_a_refused_change_does_not_hold_back_the_owner_of_its_row(chain):
    net = chain(QUARANTINE)
    net.gather(2, 0)
    net.run(1, "INSERT INTO t VALUES ('secret', 'site1')")
    net.run(2, "UPDATE t SET n = 9")
    net.gather(0, 1, 2)
    assert net.run(0, "SELECT shop, n FROM t WHERE id = 'secret'") == [("site2", 9)]


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_a_false_vector_suppresses_no_change(chain, order):
    net = chain()
    net.run(2, "INSERT INTO t VALUES ('c', 'site2')")
    claimed, other = Knowledge({host.engine.origin: 50 for host in net.hosts.values()}), net.hosts[2].engine.origin
    changes = [(None, [], -1, 0), ("c", None, other, 2)]
    forge(net, 1, lambda piece: replace(piece, vector=claimed, changes=changes))
    net.gather(0, *order)
    net.run(2, "INSERT INTO t VALUES ('d', 'site2')")
    net.scatter(2, 0)
    assert ids(net, 0) == ["a", "b", "c", "d", "secret"]


def test_a_clock_far_ahead_does_not_reach_the_hub(chain):
    net = chain(NEWEST)
    hub, site = net.hosts[0].engine, net.hosts[1].engine
    net.run(1, "INSERT INTO t VALUES ('c', 'site1')")
    later = hub.clock_us() + 10**12
    site.clock_us = lambda: later
    net.run(1, "INSERT INTO t VALUES ('d', 'site1')")
    with pytest.raises(DataError, match="ahead of the hub's clock"):
        net.scatter(1, 0)
    net.everywhere(QUARANTINE)
    net.scatter(1, 0)
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    assert ids(net, 0) == ["a", "b", "c", "secret"]
    assert hub.tables["t"].distributed.highest < later - 10**11
    hub.clock_us = site.clock_us
    net.scatter(1, 0)
    assert "d" in ids(net, 0)


@pytest.mark.sampled
@pytest.mark.parametrize("deletes", [False, True])
@pytest.mark.parametrize("first", [0, 10])
@pytest.mark.parametrize("parameter", ["on_conflict = newest", "on_conflict = error"])
def test_a_voter_that_lacks_a_row_is_no_way_around_its_policy(chain, deletes, first, parameter):
    net = chain(f"ALTER TABLE t SET ({parameter})", voters=(0, 10))
    net.run(1, "INSERT INTO t VALUES ('secret', 'site1', 9)", f"DELETE FROM t WHERE {deletes}")
    net.scatter(1, 10)
    net.gather(first, 10 - first)
    net.gather(10 - first, first)
    assert net.run(0, "TABLE t")[2] == net.run(10, "TABLE t")[2] == ("secret", "site2", 3)


def test_a_lagging_voter_does_not_return_what_the_site_has_replaced_and_evicted(chain):
    net = chain(voters=(0, 10))
    net.scatter(0, 1, 10)
    net.run(1, "UPDATE t SET n = 9 WHERE id = 'a'", "DELETE FROM t WHERE id = 'b'")
    net.scatter(1, 0)
    net.evict(1, 0)
    net.gather(1, 10)
    assert ids(net, 1) == []


def test_a_site_resolves_no_conflict_between_voters(chain):
    net = chain(grant="SELECT", voters=(0, 10))
    net.run(10, "INSERT INTO t VALUES ('a', 'site1', 7)")
    net.gather(1, 0, 10)
    net.scatter(1, 0, 10)
    net.gather(0, 10, keep="target")
    net.gather(1, 0)
    assert net.run(1, "SELECT n FROM t") == [(1,), (2,)]


def test_a_site_that_may_not_write_can_give_up_its_change(chain):
    net = chain(grant="SELECT")
    net.gather(1, 0)
    net.run(1, "UPDATE t SET n = 8")
    net.run(0, "UPDATE t SET n = 9")
    net.gather(1, 0, keep="source")
    assert not net.scatter(1, 0).taken
    assert net.run(1, "SELECT DISTINCT n FROM t") == [(9,)]


def test_only_a_relay_brings_the_changes_of_other_nodes(chain):
    net = chain(voters=(0, 10))
    net.gather(1, 0)
    net.scatter(1, 10)
    assert ids(net, 10) == []
    net.admit(1, relays=True)
    net.scatter(1, 10)
    assert ids(net, 10) == ["a", "b"]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("rows", "words"),
    [
        ([("c", "site1", "1")], "does not fit"),
        ([("c", "site1", 1 << 40)], "does not fit"),
        ([("c", "site1")], "does not fit"),
        ([(None, "site1", 1)], "does not fit"),
        ([("c", "site1", 100)], "check constraint"),
        ([("secret", "site1", 1)], "target row"),
        ([("c", "site1", 1), ("d", "site1", 1)], "repeated or unannounced dot"),
    ],
)
def test_the_hub_checks_what_the_site_should_have(chain, rows, words):
    net = chain()
    net.run(1, "INSERT INTO t VALUES ('c', 'site1')")
    forge(net, 1, lambda piece: replace(piece, changes=[("c", row, *piece.changes[0][2:]) for row in rows]))
    with pytest.raises(Error, match=words):
        net.scatter(1, 0)
    assert ids(net, 0) == ["a", "b", "secret"]


def test_checks_and_generated_columns_can_call_functions(chain):
    net = chain(
        "CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END'",
        "CREATE DISTRIBUTED TABLE u (id int CHECK (twice(id) < 9), d int GENERATED ALWAYS AS (twice(id)) STORED)",
        "GRANT INSERT ON u TO sites",
    )
    net.run(1, "INSERT INTO u VALUES (1)")
    net.scatter(1, 0)
    assert net.run(0, "TABLE u") == [(1, 2)]
    net.run(1, "INSERT INTO u VALUES (2)")
    forge(net, 1, lambda piece: replace(piece, changes=[(one[0], (2, 5), *one[2:]) for one in piece.changes]))
    with pytest.raises(DataError, match="generated column"):
        net.scatter(1, 0)


@pytest.mark.slow
def test_values_of_all_types_pass_the_checks(chain):
    net = chain(sites=(1,))
    for con in net.connections.values():
        con.execute("SET exdbsql.default_strict_conflicts = off")  # Both nodes insert the samples.
        typed_samples.create(con, "DISTRIBUTED", with_copies=False)
    columns = "r real, n numeric(5, 2), c char(4), b bpchar, j json, jb jsonb, i interval, at timestamptz, u uuid, q tsquery[]"
    net.everywhere(
        f"CREATE DISTRIBUTED TABLE u ({columns}, PRIMARY KEY (r, n, c))",
        "GRANT ALL ON ALL TABLES IN SCHEMA public TO sites",
    )
    values = "'a', 'b ', '{\"a\":  1}', '\"x\"', '1 mon -2 s', 'infinity', gen_random_uuid(), '{\"a & (b & c)\"}'"
    net.run(1, f"INSERT INTO u VALUES ('NaN', 'NaN', {values}), (0.1, 1.5, {values})")
    net.scatter(1, 0)
    assert net.run(0, "SELECT u::text FROM u") == net.run(1, "SELECT u::text FROM u")
    net.gather(1, 0)
    net.run(1, "DELETE FROM u", *(f"DELETE FROM t_{name}" for name in [*typed_samples.NAMES, "row"]))
    net.scatter(1, 0)
    assert not any([*typed_samples.texts(net.connections[0]).values(), net.run(0, "TABLE u")])


def test_a_policy_that_fails_for_a_row_hides_only_that_row(chain):
    net = chain(policy="CASE WHEN n = 3 THEN id::int > 0 ELSE true END")
    net.gather(1, 0)
    assert ids(net, 1) == ["a", "b"]
    net.everywhere("ALTER POLICY own ON t USING (pg_has_role('nobody', 'member'))")
    net.gather(1, 0)
    assert ids(net, 1) == ["a", "b"]
    net.everywhere("ALTER POLICY own ON t USING (shop = current_setting('app.shop'))")
    with pytest.raises(NotSupportedError, match="needs a session"):
        net.gather(1, 0)


def test_a_site_narrows_its_rows_only_with_a_cheap_filter(chain):
    net = chain()
    net.gather(1, 0, where="n IN (2, 3, -1) AND id <> 'x' AND n < 5.5")
    assert ids(net, 1) == ["b"]
    with pytest.raises(NotSupportedError, match="only compare columns"):
        net.gather(1, 0, where="repeat(id, n) = ''")
    with pytest.raises(NotSupportedError, match="cannot select the rows"):
        net.gather(0, 1, where="n = 1")


def test_a_site_confirms_no_eviction(chain):
    with pytest.raises(ProgrammingError, match="confined site"):
        chain().evict(0, 1)


STEPS = {
    **dict.fromkeys(["ASK_VECTORS", "CONFIRM", "WANT", "CANCEL", "WATCH"], "own"),
    **dict.fromkeys(["VECTORS", "PREPARED", "FAILED", "FINISHED", "LOST", "PROGRESS"], "asked"),
    **dict.fromkeys(["SHIPMENT", "SHIPPED", "KEYS"], "own asked"),
    "ASK_KEYS": "",
    "CHANGED": "own asked foreign",
}


def test_each_step_has_a_verdict_for_a_confined_sender():
    admits = confinement.Confinement(0, None, None).admits
    cases = {"own": ("1-a-1", False), "asked": ("0-a-1", True), "foreign": ("12-a-1", False)}
    steps = {name: vars(frames)[name] for name in frames.__annotations__ if type(vars(frames)[name]) is int}
    assert {
        name: " ".join(one for one in cases if admits(1, step, *cases[one])) for name, step in steps.items()
    } == STEPS


def test_a_withheld_verdict_frees_the_rows_and_makes_the_site_wait(chain):
    net = chain()
    net.gather(1, 0)
    net.run(1, "UPDATE t SET n = 9")
    net.hosts[1].propose_verdict = lambda *arguments: None
    net.hosts[1].begin("scatter", None, [0])
    net.settle()
    net.tick(0, 75)
    net.settle()
    net.run(0, "UPDATE t SET n = 9")
    net.everywhere(NEWEST)
    del net.hosts[1].propose_verdict
    with pytest.raises(ClusterError, match="left exchanges unfinished"):
        net.scatter(1, 0)
    net.tick(0, 100)
    net.scatter(1, 0)


def test_reports_of_progress_do_not_prolong_an_exchange(chain):
    net = chain()
    results = net.hosts[0].begin("gather", None, [1])
    name = net.frames[0, 1].popleft()[2]
    for _ in range(7):
        net.tick(0, 100)
        net.hosts[0].coordinator.received(1, frames.frame(frames.PROGRESS, name, 0, 0, 5))
    assert list(map(type, results)) == [ClusterError]


def test_unfinished_requests_are_few_and_end(chain):
    net = chain()
    hub, known = net.hosts[0].coordinator, frames.vectors_to_wire({"t": {1: 1}})
    for number in range(confinement.MAX_OPERATIONS + 1):
        hub.received(1, frames.frame(frames.WANT, f"1-{number}", known))
    assert [one[1] for one in net.frames[0, 1]] == [frames.ASK_KEYS] * confinement.MAX_OPERATIONS + [frames.FAILED]
    with pytest.raises(ProtocolError, match="begun twice"):
        hub.received(1, frames.frame(frames.WANT, "1-0", known))
    net.tick(0, confinement.FIRST_TICKS)
    assert not hub.tasks


def test_wide_rows_are_sent_in_smaller_frames(chain, monkeypatch):
    monkeypatch.setattr(confinement, "MAX_PIECE_BYTES", 500)
    net = chain()
    net.run(1, "INSERT INTO t SELECT repeat(i::text, 60), 'site1' FROM generate_series(1, 9) i")
    assert net.scatter(1, 0).taken == {("t", 1, 0): 9}
    assert max(len(frame[5]) for frame in net.heard[0] if frame[1] == frames.SHIPMENT) <= 500
    net.run(1, "INSERT INTO t VALUES (repeat('x', 500), 'site1')")
    with pytest.raises(Error, match="cannot send a key of more"):
        net.scatter(1, 0)


def test_a_voter_does_not_decode_an_oversized_frame(chain):
    piece = TableShipment("t", {}, [(key, None, 1, 1) for key in range(confinement.MAX_PIECE_ROWS + 1)])
    with pytest.raises(ProtocolError, match="too many rows"):
        chain().hosts[0].coordinator.received(1, frames.shipment_frame("1-1", piece)[0])


@pytest.mark.sampled
@pytest.mark.parametrize("fetches_first", [False, True])
@pytest.mark.parametrize("is_discarded", [False, True])
def test_the_tombstone_of_another_site_spares_an_unsent_row(chain, fetches_first, is_discarded):
    net = chain(NEWEST, QUARANTINE)
    net.run(2, "INSERT INTO t VALUES ('c', 'site2', 5)")
    net.run(1, "INSERT INTO t VALUES ('c', 'site2', 0)", f"DELETE FROM t WHERE NOT {is_discarded}")
    net.scatter(1, 0)
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    if fetches_first:
        net.gather(2, 0)
    net.scatter(2, 0)
    net.scatter(0, 1, 2)
    assert [net.run(node, "SELECT n FROM t WHERE id = 'c'") for node in range(3)] == [[(5,)], [], [(5,)]]


@pytest.mark.sampled
@pytest.mark.parametrize(("site", "sql"), [(1, "INSERT INTO t VALUES ('c', 'site1', 0)"), (2, "DELETE FROM t")])
def test_a_delivered_row_stays_although_another_voter_lacks_it(chain, site, sql):
    net = chain(NEWEST, QUARANTINE, grant="SELECT, INSERT", voters=(0, 10))
    net.run(2, "INSERT INTO t VALUES ('c', 'site2', 5)")
    net.scatter(2, 0)
    net.run(site, sql)
    net.scatter(site, 10)
    if site == 2:
        net.scatter(site, 0)
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    net.gather(0, 10)
    net.gather(10, 0)
    assert [net.run(node, "SELECT n FROM t WHERE id = 'c'") for node in net.voters] == [[(5,)]] * 2


def test_a_new_row_does_not_satisfy_its_own_check(chain):
    check = "n IN (SELECT n FROM t)"
    net = chain(f"CREATE POLICY known ON t AS RESTRICTIVE FOR INSERT WITH CHECK ({check})")
    net.run(1, "INSERT INTO t VALUES ('c', 'site1', 7)")
    with pytest.raises(ProgrammingError, match="new row violates"):
        net.scatter(1, 0)


def test_a_delete_wins_against_a_site_that_can_only_update(chain):
    net = chain(NEWEST, grant="SELECT, UPDATE")
    net.gather(1, 0)
    net.run(0, "DELETE FROM t WHERE id = 'a'")
    net.run(1, "UPDATE t SET n = 9")
    net.scatter(1, 0)
    net.gather(1, 0)
    assert net.run(1, "TABLE t") == net.run(0, "TABLE t")[:1] == [("b", "site1", 9)]
    assert net.run(0, "SELECT rule FROM exdb_conflicts") == [("policy",)]


def test_a_site_regains_the_version_that_a_lagging_voter_has_replaced(chain):
    net = chain(key="shop, id", voters=(0, 10))
    net.gather(10, 0)
    net.run(10, "UPDATE t SET n = 9 WHERE id = 'a'")
    net.gather(1, 10)
    net.hosts[1].do("evict", {"t": lambda row: row[0] == "b"}, [10])
    net.gather(1, 0)
    net.gather(1, 10)
    assert net.run(1, "SELECT n FROM t") == [(9,)]


def test_any_error_of_one_row_holds_back_only_that_row(chain):
    net = chain(QUARANTINE, policy="pg_has_role(shop, 'member')")
    net.run(1, "INSERT INTO t VALUES ('c', 'nobody'), ('d', 'site1')")
    assert net.scatter(1, 0).quarantined == {("t", 0): 1}
    assert "d" in ids(net, 0)


def test_a_row_that_reaches_the_hub_during_a_delivery_stays_on_its_site(chain):
    net = chain(*LINES)
    net.gather(1, 0)
    net.run(0, "UPDATE t SET n = 9")
    net.run(1, "INSERT INTO line VALUES (1, 'a')")
    hub, site = net.hosts[0].engine.exchange, net.hosts[1].engine.exchange
    pieces = filter(None, hub.deliver(1, site.vectors(["t", "line"]), {}, site.read_keys))
    assert next(pieces).table == "t"
    net.scatter(1, 0)
    assert [change for piece in pieces if piece.table == "line" for change in piece.changes] == []


def test_a_child_that_the_site_has_written_returns_with_its_parent(chain):
    net = chain(*LINES)
    net.gather(1, 0)
    net.run(1, "INSERT INTO line VALUES (1, 'a')")
    net.scatter(1, 0)
    for shop, lines in [("site2", []), ("site1", [1])] * 2:
        net.run(0, f"UPDATE t SET shop = '{shop}' WHERE id = 'a'")
        net.gather(1, 0)
        assert ids(net, 1, "line") == lines
    net.evict(1, 0)
    net.run(0, "UPDATE t SET n = 0 WHERE id = 'b'")
    net.gather(1, 0)
    assert ids(net, 1, "line") == []


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("options", "grant", "relays"),
    [("", "SELECT, UPDATE", False), ("", "SELECT, UPDATE", True), ("WITH (counters = 'n')", "ALL", False)],
)
def test_an_old_tombstone_on_a_lagging_voter_does_not_beat_an_update(chain, options, grant, relays):
    table = f"CREATE DISTRIBUTED TABLE u (id int PRIMARY KEY, n int NOT NULL) {options}"
    net = chain(table, f"GRANT {grant} ON u TO sites", voters=(0, 10))
    net.admit(1, relays=relays)
    net.run(0, "INSERT INTO u VALUES (1, 1)", "DELETE FROM u")
    net.gather(10, 0)
    net.run(10, "INSERT INTO u VALUES (1, 50)")
    net.gather(1, 10)
    net.run(1, "UPDATE u SET n = n - 1")
    with pytest.raises(Error, match=r"permission denied|being changed"):
        net.scatter(1, 0, 10)
    net.everywhere("ALTER TABLE u SET (on_error = quarantine)")
    assert net.scatter(1, 0, 10).quarantined == {("u", 0): 1}
    assert net.hosts[0].do("resolve_quarantined", {"u": None}, None, keep=None).kept == {"u": 1}
    net.gather(0, 1, 10)
    assert net.run(0, "TABLE u") == net.run(10, "TABLE u") == [(1, 49)]


def test_a_chosen_side_wins_although_it_is_a_resolved_delete(chain):
    net = chain(QUARANTINE, voters=(0, 10))
    net.gather(10, 0)
    net.run(0, "DELETE FROM t")
    for _ in range(2):
        net.run(10, "UPDATE t SET n = n + 1")
        net.gather(0, 10, keep="target")
    assert ids(net, 0) == []


@pytest.mark.parametrize("sources", [(1, 10), (10, 1)])
def test_a_row_arrives_that_a_site_and_a_voter_both_send(chain, sources):
    net = chain(voters=(0, 10))
    net.run(1, "INSERT INTO t VALUES ('c', 'site1')")
    net.scatter(1, 10)
    net.gather(0, *sources)
    assert "c" in ids(net, 0)


def test_a_site_does_not_silently_replace_both_versions_of_two_voters(chain):
    net = chain(voters=(0, 10))
    net.run(10, "INSERT INTO t VALUES ('a', 'site1', 7)")
    net.gather(1, 0, 10)
    net.run(1, "UPDATE t SET n = 8 WHERE id = 'a'")
    for exchange in (net.scatter, net.gather):
        with pytest.raises(Error, match="was changed both"):
            exchange(1, 0)


def test_a_row_arrives_that_a_complete_shipment_repeats(chain):
    net = chain(voters=(0, 10), sites=())
    net.run(0, "DELETE FROM t WHERE id = 'secret'", "INSERT INTO t VALUES ('c', '')")
    net.gather(10, 0)
    net.sweep()
    net.hosts[0].do("evict", {"t": lambda row: row[0] == "a"}, [10])
    net.open(11)
    net.run(11, "CREATE DISTRIBUTED TABLE t (id text PRIMARY KEY, shop text, n int CHECK (n < 100))")
    net.gather(11, 0, 10)
    assert ids(net, 11) == ["a", "b", "c"]


def test_a_retry_applies_the_present_rights(chain):
    net = chain(QUARANTINE, grant="SELECT")
    net.run(1, "INSERT INTO t VALUES ('c', 'site1')")
    net.scatter(1, 0)
    net.run(0, "GRANT INSERT ON t TO sites")
    assert net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=None).resolved == {"t": 1}
    assert "c" in ids(net, 0)


def test_a_site_corrects_a_row_that_a_voter_with_its_old_tombstone_has_quarantined(chain):
    net = chain(QUARANTINE, "CREATE UNIQUE INDEX ON t (n)", grant="SELECT, UPDATE", voters=(0, 10))
    net.run(0, "DELETE FROM t WHERE id = 'a'")
    net.gather(10, 0)
    net.run(0, "UPDATE t SET n = 7 WHERE id = 'secret'")
    net.run(10, "INSERT INTO t VALUES ('a', 'site1', 7)")
    net.scatter(10, 0, 1)
    net.run(1, "UPDATE t SET n = 8 WHERE id = 'a'")
    net.scatter(1, 0, 10)
    net.gather(0, 10)
    assert net.run(0, "SELECT n FROM t WHERE id = 'a'") == [(8,)]


@pytest.mark.sampled
@pytest.mark.parametrize("action", ["CASCADE", "SET NULL"])
@pytest.mark.parametrize("keep", [None, "discard"])
def test_the_cascades_of_a_refused_delete_wait_with_it(chain, action, keep):
    net = chain(
        QUARANTINE,
        f"CREATE DISTRIBUTED TABLE line (id int PRIMARY KEY, t text REFERENCES t ON DELETE {action},"
        " part_of int REFERENCES line ON DELETE CASCADE)",
        "GRANT ALL ON line TO sites",
        grant="SELECT",
    )
    net.run(0, "INSERT INTO line VALUES (1, 'a', NULL), (2, NULL, 1), (3, NULL, 2), (4, 'b', NULL)")
    net.gather(1, 0)
    before = net.run(0, "TABLE line")[:3]
    net.run(1, "DELETE FROM t WHERE id = 'a'", "DELETE FROM line WHERE id = 4")
    after = net.run(1, "TABLE line")
    for tables in (["line", "t"], ["t", "line"], ["line"]):
        net.hosts[1].do("scatter", tables, [0])
        assert net.run(0, "TABLE line") == before
    net.run(0, "GRANT DELETE ON t TO sites")
    net.hosts[0].do("resolve_quarantined", {"t": None, "line": None}, None, keep=keep)
    net.gather(1, 0)
    assert net.run(0, "TABLE line") == net.run(1, "TABLE line") == (before if keep else after)
    assert not net.run(0, "SELECT node FROM exdb_quarantine")


def test_a_refused_delete_holds_back_no_change_of_another_site(chain):
    net = chain(QUARANTINE, LINES[0].replace("ENCES t", "ENCES t ON DELETE CASCADE"), *LINES[1:])
    net.run(0, "INSERT INTO line VALUES (1, 'secret')")
    net.gather(2, 0)
    net.run(1, "INSERT INTO t VALUES ('secret', 'site1')", "DELETE FROM t")
    net.run(2, "DELETE FROM line")
    assert net.gather(0, 1, 2).quarantined == {("t", 0): 1}
    assert not ids(net, 0, "line")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("on_site", "on_voter", "state"),
    [
        ("UPDATE t SET n = 8 WHERE id = 'a'", "UPDATE t SET n = 9 WHERE id = 'a'", "40001"),
        ("UPDATE t SET n = 9 WHERE id = 'a'", "UPDATE t SET n = 9 WHERE id = 'b'", "23505"),
        ("INSERT INTO line VALUES (1, 'a')", "DELETE FROM t WHERE id = 'a'", "23503"),
    ],
)
def test_a_clash_with_the_row_of_a_site_does_not_stop_the_voters(chain, on_site, on_voter, state):
    net = chain("CREATE UNIQUE INDEX ON t (n)", *LINES, voters=(0, 10))
    net.scatter(0, 1, 10)
    net.run(1, on_site)
    net.run(10, on_voter, "INSERT INTO t VALUES ('z', 'site2')")
    with pytest.raises(Error):
        net.scatter(1, 10)
    net.scatter(1, 0)
    net.hosts[0].do("gather", ["t"], [10])
    net.scatter(0, 10)
    assert "z" in ids(net, 0)
    assert net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=None).kept == {"t": 1}
    assert [net.run(one, "SELECT sqlstate FROM exdb_quarantine") for one in net.voters] == [[(state,)]] * 2
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    net.scatter(0, 10)
    assert net.run(0, "TABLE t") == net.run(10, "TABLE t")
    assert not net.run(10, "SELECT node FROM exdb_quarantine")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("first", "second", "state"),
    [
        ("UPDATE u SET n = 8 WHERE id = 1", "UPDATE u SET n = 9 WHERE id = 1", "40001"),
        ("INSERT INTO u VALUES (8, 9)", "INSERT INTO u VALUES (9, 9)", "23505"),
        ("DELETE FROM u WHERE id = 1", "INSERT INTO v VALUES (1, 1)", "23503"),
    ],
)
@pytest.mark.parametrize("options", ["", "WITH (counters = 'sold')"])
@pytest.mark.parametrize("author", [0, 1])
def test_voters_set_aside_only_the_clashes_of_a_site(chain, monkeypatch, first, second, state, options, author):
    monkeypatch.setattr(pieces, "PIECE_ROWS", 1)
    net = chain(
        f"CREATE DISTRIBUTED TABLE u (id int PRIMARY KEY, n int UNIQUE, sold int NOT NULL DEFAULT 0) {options}",
        "CREATE DISTRIBUTED TABLE v (id int PRIMARY KEY, u int REFERENCES u)",
        "GRANT ALL ON u, v TO sites",
        voters=(0, 10, 11),
        sites=(1,),
    )
    net.run(1, "INSERT INTO u VALUES (1, 1)", "INSERT INTO v VALUES (2)")
    net.scatter(1, 0)
    net.scatter(0, 1, 10, 11)
    net.run(author, first)
    net.run(1, "UPDATE t SET n = 8")
    net.run(10, second, "UPDATE t SET n = 9")
    net.scatter(1, 0)
    for nodes in ((11, 0, 10), (10, 0), (0, 10)):
        if author in net.sites:
            net.gather(*nodes)
            assert (state,) in net.run(nodes[0], "SELECT sqlstate FROM exdb_quarantine WHERE relname <> 't'")
        else:
            with pytest.raises(Error) as caught:
                net.gather(*nodes)
            assert caught.value.sqlstate == state


def test_a_refused_row_gives_no_quarantine_to_an_unrelated_table(chain):
    net = chain(QUARANTINE, "CREATE DISTRIBUTED TABLE u (id int PRIMARY KEY, n int UNIQUE)", "GRANT ALL ON u TO sites")
    net.run(0, "INSERT INTO u VALUES (0, 1)")
    net.run(1, "INSERT INTO u VALUES (1, 1)", "INSERT INTO t VALUES ('c', 'site2')")
    with pytest.raises(IntegrityError):
        net.scatter(1, 0)


def test_a_subquery_of_a_policy_runs_without_the_commit_lock(chain, monkeypatch):
    net = chain(*LINES)
    net.run(0, "INSERT INTO line VALUES (1, 'a'), (2, 'a')")
    net.gather(1, 0)
    allows, locked, meanwhile = Right.allows, [], []

    def watched(right, view, rows):
        locked.extend([net.hosts[0].engine.commit_lock.locked()] * len(rows))
        if meanwhile:
            net.run(0, meanwhile.pop())
        return allows(right, view, rows)

    monkeypatch.setattr(Right, "allows", watched)
    net.run(1, "UPDATE line SET t = 'b'", "DELETE FROM line WHERE id = 2")
    net.scatter(1, 0)
    assert locked == [False] * 3
    net.run(1, "DELETE FROM line")
    meanwhile.append("UPDATE line SET t = 'secret'")
    with pytest.raises(ProgrammingError, match="target row violates"):
        net.scatter(1, 0, keep="source")


def test_a_delete_and_its_cascades_can_travel_separately(chain):
    net = chain(QUARANTINE, LINES[0].replace("ENCES t", "ENCES t ON DELETE CASCADE"), *LINES[1:])
    net.run(0, "INSERT INTO line VALUES (1, 'a')")
    net.gather(1, 0)
    net.run(1, "DELETE FROM t")
    for table in ("t", "line", "t"):
        net.hosts[1].do("scatter", [table], [0])
    assert ids(net, 0) == ["secret"]


def test_the_buffers_of_a_site_have_a_common_limit(chain, monkeypatch):
    monkeypatch.setattr(site_buffers, "MAX_MEMORY_BYTES", 4000)
    net = chain()
    net.run(1, "INSERT INTO t VALUES (repeat('x', 1000), 'site1')")
    net.run(2, "INSERT INTO t VALUES (repeat('y', 1000), 'site2')")
    hub, piece = net.hosts[0].coordinator, TableShipment("t", {}, [("z" * 3000, None, 1, 1)], more=True)
    hub.received(1, frames.frame(frames.ASK_VECTORS, "1-a", ["t"]))
    hub.received(1, frames.shipment_frame("1-a", piece)[0])
    exchanges = [(kind, nodes) for kind in (net.gather, net.scatter) for nodes in ((0, 1), (1, 0))]
    for exchange, nodes in exchanges:
        with pytest.raises(Error, match="of rows and keys at once"):
            exchange(*nodes)
    assert net.scatter(2, 0).taken
    hub.received(1, frames.frame(frames.CANCEL, "1-a"))
    for exchange, nodes in exchanges * 2:
        net.run(1, "UPDATE t SET n = 7")
        exchange(*nodes)
    assert net.run(0, "SELECT n FROM t WHERE shop = 'site1'") == [(7,)] * 3


@pytest.mark.rocksdb
def test_a_large_shipment_waits_on_disk(chain, monkeypatch, tmp_path):
    monkeypatch.setattr(site_buffers, "MAX_MEMORY_BYTES", 40_000)
    net = chain(QUARANTINE, "ALTER TABLE t SET (storage = memory)", folder=tmp_path, sites=(1,))
    net.hosts[0].engine.placement.spill_bytes = 500_000
    net.run(1, "INSERT INTO t SELECT i, 'site' || 1 + i / 3000 FROM generate_series(1, 3000) i")
    with pytest.raises(Error, match="at once") as caught:
        net.scatter(1, 0)
    net.everywhere(caught.value.hint.removeprefix("Run ").partition(" on the hub")[0])
    with monkeypatch.context() as patch, pytest.raises(Error, match="at once") as caught:
        patch.setattr(site_buffers, "DISK_SHARE", 1 << 60)
        net.scatter(1, 0)
    assert caught.value.hint.startswith("Free disk space")
    report = net.gather(0, 1)
    assert [sum(one.values()) for one in (report.travelled, report.taken, report.quarantined)] == [3000, 2999, 1]


@pytest.mark.sampled
@pytest.mark.parametrize(
    "value",
    [
        [[]] * 200_000,
        msgpack.ExtType(codec.ARRAY, codec.pack([0] * 200_000)),
        [msgpack.ExtType(codec.DECIMAL, b"1e131000")] * 20,
        [msgpack.ExtType(codec.JSONB, b'["\\"", 1e131000]')] * 20,
        [
            msgpack.ExtType(
                codec.TYPED_VALUE,
                b"nummultirange\0" + bytes.fromhex("00000001 0000000f 12 0000000a 00017fff000000000001"),
            )
        ]
        * 20,
    ],
)
def test_a_voter_does_not_decode_few_bytes_into_large_values(chain, value):
    frame, _ = frames.shipment_frame("1-1", TableShipment("t", {}, [("c", ("c", value), 1, 1)]))
    with pytest.raises(ProtocolError, match="too many rows"):
        chain().hosts[0].coordinator.received(1, frame)


def test_a_voter_refuses_a_vector_far_larger_than_its_own(chain):
    known = frames.vectors_to_wire({"t": dict.fromkeys(range(140_000), 1)})
    with pytest.raises(ProtocolError, match="vectors that are too large"):
        chain().hosts[0].coordinator.received(1, frames.frame(frames.WANT, "1-1", known))


def test_nested_values_pass_unless_they_are_text(chain):
    net = chain(
        "CREATE TYPE span AS RANGE (subtype = numeric)",
        "CREATE TYPE pair AS (name text, amounts numeric[])",
        "CREATE DISTRIBUTED TABLE u (a numeric[], p pair[], j jsonb, s span_multirange, d daterange)",
        "GRANT ALL ON u TO sites",
    )
    insert = """INSERT INTO u VALUES ('{{1e-30}, {NULL}}', ARRAY[('1e9', '{NaN}')::pair, NULL], '"1e99999999"',
        '{(,1.5], [7,Infinity]}', 'empty')"""
    net.run(1, insert)
    net.scatter(1, 0)
    assert net.run(0, "SELECT u::text FROM u") == net.run(1, "SELECT u::text FROM u")
    net.run(1, insert)
    forge(
        net,
        1,
        lambda piece: replace(piece, changes=[(key, ("{1}", *row[1:]), *dot) for key, row, *dot in piece.changes]),
    )
    with pytest.raises(Error, match="does not fit"):
        net.scatter(1, 0)


def test_a_voter_does_not_decode_the_same_totals_for_each_row(chain):
    net = chain()
    net.run(1, "INSERT INTO t VALUES ('c', 'site1'), ('d', 'site1')")
    forge(net, 1, lambda piece: replace(piece, changes=[(*one[:4], bytes(1000)) for one in piece.changes]))
    with pytest.raises(Error, match="share their counter totals"):
        net.scatter(1, 0)


def test_a_hub_with_many_sites_sweeps_less_often(chain, monkeypatch):
    monkeypatch.setattr(coordinator, "SWEPT_NODES", 1)
    net, left = chain(), []
    for key in ("a", "b", "secret"):
        net.run(0, f"DELETE FROM t WHERE id = '{key}'")
        net.tick(0, coordinator.SWEEP_EVERY)
        net.settle()
        left.append(net.hosts[0].engine.exchange.tombstones("t"))
    assert left == [0, 1, 0]


@pytest.mark.sampled
@pytest.mark.parametrize("options", ["", "WITH (counters = 'n')"])
def test_a_row_that_is_too_large_holds_back_only_itself(chain, options):
    net = chain(
        f"CREATE DISTRIBUTED TABLE u (id int PRIMARY KEY, n int NOT NULL, note text) {options}",
        "CREATE DISTRIBUTED TABLE v (id int PRIMARY KEY REFERENCES u)",
        "GRANT ALL ON u, v TO sites",
    )
    net.run(0, "INSERT INTO u VALUES (1, 1)")
    net.gather(1, 0)
    net.run(1, "INSERT INTO u VALUES (2, 1)", "UPDATE u SET n = 2, note = repeat('x', 2100000)")
    net.run(1, "INSERT INTO u VALUES (3, 2)", "INSERT INTO v VALUES (2), (3)")
    with pytest.raises(Error, match=r"more than 2 MB: \(id\)=\(1\)"):
        net.scatter(1, 0)
    net.everywhere("ALTER TABLE u SET (on_error = quarantine)")
    assert net.scatter(1, 0).quarantined == {("u", 0): 2, ("v", 0): 1}
    for keep, left in ((None, 2), ("accept", 2), ("discard", 0)):
        net.hosts[0].do("resolve_quarantined", {"u": None}, None, keep=keep)
        net.gather(1, 0)
        net.scatter(1, 0)
        assert net.run(0, "SELECT id, n FROM u") == [(1, 1), (3, 2)]
        entries = net.run(0, "SELECT action, sqlstate FROM exdb_quarantine WHERE relname = 'u'")
        assert entries == [("exclude", "54000")] * left
    net.evict(1, 0)
    net.run(1, "UPDATE u SET note = NULL")
    net.gather(0, 1)
    assert net.run(0, "SELECT id, n FROM u") == [(1, 2), (2, 2), (3, 2)]
    assert not net.run(0, "SELECT node FROM exdb_quarantine")


def test_a_large_row_of_the_hub_does_not_stop_a_site_that_sends_to_a_lagging_voter(chain):
    net = chain(policy="true", voters=(0, 10))
    net.run(0, "UPDATE t SET shop = repeat('x', 2100000) WHERE id = 'a'")
    net.gather(1, 0)
    net.run(1, "INSERT INTO t VALUES ('c')")
    assert net.scatter(1, 10).taken == {("t", 1, 10): 1}


def test_an_old_tombstone_does_not_win_while_an_update_is_quarantined(chain):
    net = chain(QUARANTINE, NEWEST, grant="SELECT, UPDATE", voters=(0, 10))
    net.run(0, "DELETE FROM t")
    net.gather(10, 0)
    net.run(10, "INSERT INTO t VALUES ('a', 'site1', 1)")
    net.gather(1, 10)
    for voter in (10, 0):
        net.run(1, "UPDATE t SET n = n + 1")
        net.scatter(1, voter)
    for _ in range(2):
        net.gather(0, 10)
        net.scatter(1, 0, 10)
    assert net.run(0, "SELECT n FROM t") == net.run(10, "SELECT n FROM t") == [(3,)]
    assert not net.run(0, "SELECT node FROM exdb_quarantine")


def test_a_discard_keeps_a_move_that_the_hub_has_repeated(chain):
    net = chain(QUARANTINE, NEWEST, voters=(0, 10))
    net.scatter(0, 1, 10)
    move = "UPDATE t SET shop = 'site2' WHERE id = 'a'"
    net.run(10, move)
    net.gather(2, 10)
    net.admit(2, relays=True)
    assert net.scatter(2, 0).quarantined
    net.admit(2)
    net.run(0, move)
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
    net.scatter(0, 1, 2)
    assert [ids(net, 1), ids(net, 2)] == [["b"], ["a", "secret"]]
    assert not net.run(0, "SELECT node FROM exdb_quarantine")


def test_an_exchange_without_news_reads_no_rows_or_dots(chain, monkeypatch):
    net = chain(*LINES, voters=(0, 10))
    net.run(0, "INSERT INTO line VALUES (1, 'a'), (2, 'secret')")
    for _ in range(2):
        net.scatter(0, 1, 10)
        net.gather(1, 0, 10)
    read = []
    monkeypatch.setattr(Right, "allows", lambda right, view, rows: read.extend(rows) or [True] * len(rows))
    monkeypatch.setattr(shipments, "part_of", lambda block, counters: read.extend(counters) or {})
    net.scatter(1, 0, 10)
    net.gather(0, 1, 10)
    net.gather(1, 0, 10)
    net.scatter(0, 1)
    assert not read
