"""Counter columns. Node 0 is the hub."""

from contextlib import closing
from decimal import Decimal

import msgpack
import pytest
from confined_network import ConfinedNetwork
from tiny_batches import stage_above

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.engine.distributed.counter_merge import with_own_totals
from exdbsql.engine.mvcc.dots.pn_counters import PnCounter, Total
from exdbsql.engine.mvcc.tables import commit_dots
from exdbsql.engine.mvcc.tables.commit_dots import edits_of
from exdbsql.engine.placement import settings
from exdbsql.schema.errors import ProtocolError
from tests.exchange_steps import changes_unknown_to, finish, prepare
from tests.exdbsql.real_nodes import nodes

TABLE = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, name text, n {} NOT NULL) WITH (counters = 'n'{})"
SELL, DELETE, RENAME = "UPDATE t SET n = n - 1", "DELETE FROM t", "UPDATE t SET name = 'b'"
AGAIN = "DELETE FROM t; INSERT INTO t VALUES (1, 'a', 5)"


@pytest.fixture
def start():
    """Three nodes have 10 items."""
    opened = [exdbsql.connect() for _ in range(3)]

    def start_nodes(kind="int", parameters=""):
        for number, con in enumerate(opened):
            con.autocommit, con.session.engine.origin = True, 1 << 16 | number
            con.execute(TABLE.format(kind, parameters))
        opened[0].execute("INSERT INTO t VALUES (1, 'a', 10)")
        for site in opened[1:]:
            send(opened[0], site)
        return opened

    yield start_nodes
    for con in opened:
        con.close()


def run(con, script):
    for text in script.split(";"):
        cursor = con.execute(text)
    return cursor.fetchall() if cursor.description else None


def store_and_states(con):
    engine = con.session.engine
    return engine.tables["t"], commit_dots.row_states_of(engine.tables["t"], engine.dictionary, engine.origin)


def send(source, target, keep=None, alter=lambda change: change):
    """Send all rows, also those that the target has."""
    shipment = changes_unknown_to(source.session.engine, "t", {})
    shipment.changes[:] = map(alter, shipment.changes)
    prepare(target.session.engine, "x", source.session.engine.origin % 4, [shipment], keep)
    finish(target.session.engine, "x", True)


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["smallint", "numeric(6, 2)"])
@pytest.mark.parametrize(
    ("one", "other", "keep", "rows", "rules"),
    [
        (SELL, SELL, None, [("a", 8)], []),
        (SELL, "UPDATE t SET n = 50", None, [("a", 49)], []),
        (SELL, RENAME, None, [("b", 9)], []),
        (SELL, DELETE, None, [], [("delete",)]),
        (SELL, AGAIN, None, [("a", 4)], []),
        (DELETE, DELETE, None, [], []),
        (AGAIN, AGAIN, None, [("a", 10)], [("merge",)]),
        (RENAME, RENAME, None, [("b", 10)], [("merge",)]),
        (f"{SELL}, name = 'c'", f"{SELL}, name = 'b'", "source", [("b", 8)], [("keep source",)]),
        (f"{SELL}, name = 'c'", DELETE, "target", [("c", 9)], [("keep target",)]),
    ],
)
def test_concurrent_changes(start, kind, one, other, keep, rows, rules):
    hub, *sites = start(kind)
    for site, script in zip(sites, (one, other), strict=True):
        run(site, script)
    send(sites[0], hub)
    if keep:
        with pytest.raises(exdbsql.ConflictError):
            send(sites[1], hub)
    send(sites[1], hub, keep)
    for site in sites * 2:
        send(site, hub)
        send(hub, site)
        assert run(site, "SELECT name, n FROM t") == rows
    assert run(hub, "SELECT rule FROM exdb_conflicts") == rules


def test_a_later_sale_does_not_make_an_edit_newer(start):
    hub, site, _ = start(parameters=", on_conflict = 'newest'")
    for time_us, (con, text) in enumerate([(site, RENAME), (hub, "UPDATE t SET name = 'c'"), (site, SELL)], 1 << 52):
        con.session.engine.clock_us = time_us.__int__
        run(con, text)
    send(site, hub)
    assert run(hub, "TABLE t") == [(1, "c", 9)]


def test_numerics_are_exact_and_nan_is_an_ordinary_value(start):
    hub, site, _ = start("numeric")
    run(hub, "UPDATE t SET n = n + 1e-40")
    for value, result in (("'NaN'", "NaN"), ("1e40", f"1{'0' * 40}.{'0' * 39}1")):
        run(site, f"UPDATE t SET n = {value}")
        send(site, hub)
        assert run(hub, "SELECT n::text FROM t") == [(result,)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("CREATE TABLE u (n int NOT NULL) WITH (counters = n)", "42809"),
        ("CREATE DISTRIBUTED TABLE u WITH (counters = n) AS SELECT 1 AS n", "0A000"),
        *(
            (f"CREATE DISTRIBUTED TABLE u (n int) WITH (counters = '{one}')", "22023")
            for one in ("", "n,", "n, n", "1")
        ),
        ("CREATE DISTRIBUTED TABLE u (m int) WITH (counters = n)", "42703"),
        *(
            (f"CREATE DISTRIBUTED TABLE u (n {column}) WITH (counters = n)", "42P16")
            for column in ("real NOT NULL", "int PRIMARY KEY", "int NOT NULL REFERENCES t")
        ),
        ("ALTER TABLE t ADD m int GENERATED ALWAYS AS (n) STORED", "42P16"),
        ("ALTER TABLE t ALTER n DROP NOT NULL", "0A000"),
        ("ALTER TABLE t SET (on_conflict = 'greatest(n)')", "42P16"),
        ("CREATE UNIQUE INDEX ON t (name) WHERE n > 0", "42P16"),
        *((f"ALTER TABLE t {one}", "0A000") for one in ("RESET (counters)", "DROP n", "DROP id", "ALTER n TYPE int2")),
        ("ALTER TABLE t ALTER n TYPE bigint USING n * 2", "0A000"),
    ],
)
def test_refused_definitions(start, text, code):
    with pytest.raises(exdbsql.Error, match="counter") as raised:
        start()[0].execute(text)
    assert raised.value.sqlstate == code


def test_the_definition_follows_renames_and_partitions(start):
    hub = start()[0]
    run(
        hub,
        'CREATE DISTRIBUTED TABLE p (LIKE t) PARTITION BY LIST (id) WITH (counters = n); ALTER TABLE t RENAME n TO "A,\'"',
    )
    run(hub, "CREATE TABLE p1 PARTITION OF p DEFAULT; CREATE DISTRIBUTED TABLE p2 (LIKE p)")
    with pytest.raises(exdbsql.Error, match="same counters"):
        run(hub, "ALTER TABLE p ATTACH PARTITION p2 FOR VALUES IN (1)")
    with exdbsql.connect() as copy:
        run(copy, hub.session.engine.dictionary.to_sql() + "COMMIT")
        found = {name: table.counters for name, table in copy.session.engine.dictionary.tables.items()}
    assert found == {"t": ("A,'",), "p": ("n",), "p1": ("n",), "p2": ()}


@pytest.mark.parametrize(
    "pn_counter",
    [b"\xc1", msgpack.packb([1]), PnCounter({}, (5, (1, 1))).to_bytes()]
    + [
        PnCounter({(1, 1): Total(1, amounts, 0, 0, ("0",))}).to_bytes()
        for amounts in ((), ("NaN",), ("1e999999",), (1,), "1")
    ],
)
def test_malformed_totals_are_refused(start, pn_counter):
    hub, site, _ = start()
    with pytest.raises(ProtocolError, match="malformed totals"):
        send(site, hub, alter=lambda change: (*change[:4], pn_counter))


@pytest.mark.parametrize(
    "altered",
    [
        lambda run, total: {},
        lambda run, total: {run: total._replace(amounts=("99",))},
        lambda run, total: {run: total._replace(version=99, amounts=("0",))},
        lambda run, total: {run: total._replace(overrides=5, cleared=("3",))},
        lambda run, total: {run: total, (2, 1): total},
    ],
)
def test_a_confined_sender_changes_only_its_own_totals(start, altered):
    hub, site, _ = start()
    run(site, SELL)

    def confined(change):
        pn_counter = PnCounter.of(change[2:])
        foreign, own = pn_counter.totals.items()
        pn_counter = pn_counter._replace(totals=altered(*foreign) | dict([own]), edit=(1, own[0]))
        change = 1, (1, "a", 1000), *change[2:4], pn_counter.to_bytes()
        return with_own_totals(*store_and_states(hub), change, change[2].__eq__, 1, may_delete=False)

    send(site, hub, alter=confined)
    assert run(hub, "SELECT n FROM t") == [(9,)]


def test_a_site_cannot_clear_a_counter_that_it_may_not_update():
    table = TABLE.format("int", ", on_conflict = newest_column")
    with closing(ConfinedNetwork(table, "GRANT SELECT, UPDATE (name) ON t TO sites")) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(1, 0)
        net.run(1, "DELETE FROM t", "INSERT INTO t VALUES (1, 'a', 3)")
        with pytest.raises(exdbsql.Error, match="permission denied"):
            net.scatter(1, 0)
        assert net.run(0, "SELECT name, n FROM t") == [("a", 10)]


def test_a_site_cannot_add_to_such_a_counter_through_a_row_that_the_hub_has_replaced():
    table = TABLE.format("int", ", on_conflict = newest_column")
    with closing(ConfinedNetwork(table, "GRANT SELECT, UPDATE (name) ON t TO sites")) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(1, 0)
        net.run(1, "UPDATE t SET n = n + 100")
        net.run(0, "DELETE FROM t", "INSERT INTO t VALUES (1, 'b', 7)")
        with pytest.raises(exdbsql.Error, match="permission denied"):
            net.scatter(1, 0)
        assert net.run(0, "SELECT name, n FROM t") == [("b", 7)]


def test_a_confined_sender_can_delete_and_has_totals_that_arrive_later(start):
    hub, site, voter = start()
    store, own = store_and_states(hub), site.session.engine.origin
    run(voter, f"{SELL}, name = 'b'")
    send(voter, site)
    for script, *rows in ((SELL, ("a", 9), ("b", 8)), (AGAIN, ("a", 5), ("a", 5))):
        run(site, script)
        send(site, hub, alter=lambda change: with_own_totals(*store, change, own.__eq__, 9, may_delete=True))
        assert run(hub, "SELECT name, n FROM t") == rows[:1]
        send(voter, hub)
        assert run(hub, "SELECT name, n FROM t") == rows[1:]


@pytest.mark.parametrize(("grant", "seller", "sources"), [("ALL", 1, [0]), ("SELECT", 10, [0, 10])])
def test_a_confined_site_between_two_voters(grant, seller, sources):
    with closing(ConfinedNetwork(TABLE.format("int", ""), f"GRANT {grant} ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.scatter(0, 1, 10)
        net.run(0, "UPDATE t SET n = n + 5")
        net.run(seller, SELL)
        net.gather(1, *sources)
        net.scatter(1, 0, 10)
        net.gather(0, 10)
        net.gather(10, 0)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1, 10)] == [[(14,)]] * 3


def test_a_discard_on_a_lagging_voter_keeps_the_delete_that_a_site_has_relayed():
    table = TABLE.format("int", ", on_conflict = newest, on_error = quarantine")
    with closing(ConfinedNetwork(table, "GRANT SELECT ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(10, 0)
        net.run(10, "DELETE FROM t", "INSERT INTO t VALUES (1, 'b', 5)")
        net.gather(1, 10)
        net.run(1, "UPDATE t SET name = 'c'")
        net.scatter(1, 0)
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
        for node, source in ((0, 10), (10, 0), (1, 0)):
            net.gather(node, source)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1, 10)] == [[(5,)]] * 3


@pytest.mark.sampled
@pytest.mark.parametrize("policy", ["newest", "newest_column"])
@pytest.mark.parametrize(
    "change", ["DELETE FROM t", "DELETE FROM t; INSERT INTO t VALUES (1, 'b', 3)", "UPDATE t SET name = 'b', n = 3"]
)
def test_a_discard_returns_the_counter_to_the_site(policy, change):
    table = TABLE.format("int", f", on_conflict = {policy}, on_error = quarantine")
    with closing(ConfinedNetwork(table, "GRANT SELECT ON t TO sites")) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(1, 0)
        net.run(1, *change.split("; "))
        net.scatter(1, 0)
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
        net.gather(1, 0)
        assert [net.run(node, "SELECT name, n FROM t") for node in (0, 1)] == [[("a", 10)]] * 2
        assert not any(net.scatter(1, 0).travelled.values())


@pytest.mark.parametrize(
    ("policy", "keep", "value"), [("newest", "accept", 3), ("newest", "discard", 10), ("newest_column", None, 3)]
)
def test_a_site_without_delete_agrees_on_a_row_that_it_inserts_again(policy, keep, value):
    table = TABLE.format("int", f", on_conflict = {policy}, on_error = quarantine")
    with closing(ConfinedNetwork(table, "GRANT SELECT, UPDATE ON t TO sites")) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(1, 0)
        net.run(1, "DELETE FROM t", "INSERT INTO t VALUES (1, 'b', 3)")
        net.scatter(1, 0)
        if keep:
            assert net.run(0, "SELECT n, reason LIKE '%may not DELETE%' FROM t, exdb_quarantine") == [(10, True)]
            net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=keep)
        net.gather(1, 0)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1)] == [[(value,)]] * 2


@pytest.mark.parametrize("policy", ["newest", "newest_column"])
def test_a_lagging_voter_waits_for_the_delete_that_precedes_the_insert_of_a_site(policy):
    table = TABLE.format("int", f", on_conflict = {policy}")
    with closing(ConfinedNetwork(table, "GRANT ALL ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.scatter(0, 1, 10)
        net.run(10, "DELETE FROM t")
        net.gather(1, 10)
        net.run(1, "INSERT INTO t VALUES (1, 'b', 2)")
        net.gather(1, 0)
        with pytest.raises(exdbsql.ConflictError, match="let the voters exchange"):
            net.scatter(1, 0)
        net.gather(0, 10)
        net.scatter(1, 0, 10)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1, 10)] == [[(2,)]] * 3


def test_a_lagging_voter_also_waits_if_the_site_has_evicted_the_row_in_an_earlier_release():
    table = TABLE.format("int", ", on_conflict = newest")
    with closing(ConfinedNetwork(table, "GRANT ALL ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 11)")
        net.scatter(0, 1, 10)
        net.run(1, SELL)
        net.scatter(1, 0)
        net.scatter(0, 1, 10)
        net.evict(1, 0)
        net.run(10, DELETE)
        net.gather(1, 10)
        net.run(1, "INSERT INTO t VALUES (1, 'a', 2)")
        with pytest.raises(exdbsql.ConflictError, match="let the voters exchange"):
            net.scatter(1, 0)
        net.gather(0, 10)
        net.scatter(1, 0)
        assert net.run(0, "SELECT n FROM t") == [(2,)]


@pytest.mark.slow
def test_rows_with_counters_cannot_be_evicted(tmp_path):
    schema = """CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY);
        CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, p int REFERENCES p, n int) WITH (counters = n)"""
    with nodes(tmp_path, (1, 0), schema, is_disk=True) as made:
        run(site := made.connect(1), "INSERT INTO p VALUES (1); INSERT INTO t VALUES (1, 1, 10); SCATTER p, t TO 0")
        for statement in ("EVICT t RECEIVED BY 0", "EVICT p RECEIVED BY 0 CASCADE"):
            with pytest.raises(exdbsql.NotSupportedError, match="table t, because it has counters"):
                run(site, statement)
        assert run(site, "SELECT n FROM t") == [(10,)]


def test_a_lagging_voter_does_not_restore_a_sale_that_another_voter_has_dropped():
    table = TABLE.format("int", ", on_conflict = newest")
    with closing(ConfinedNetwork(table, "GRANT SELECT, INSERT, UPDATE ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.scatter(0, 1, 2, 10)
        net.run(2, SELL)
        net.run(10, DELETE)
        net.gather(0, 10)
        net.run(0, "INSERT INTO t VALUES (1, 'b', 5)")
        for link in ((10, 2), (10, 0), (0, 2), (1, 10), (1, 0), (0, 10), (10, 0), (1, 0), (1, 10)):
            net.gather(*link)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1, 10)] == [[(5,)]] * 3
        assert not net.gather(1, 0, 10).travelled


@pytest.mark.parametrize(("source", "keep"), [(0, None), (10, "reload")], ids=["filtered", "lost"])
def test_a_site_agrees_with_a_voter_that_will_never_have_all_changes(source, keep):
    table = TABLE.format("int", ", on_conflict = newest, on_error = quarantine")
    with closing(ConfinedNetwork(table, "GRANT SELECT, UPDATE ON t TO sites", voters=(0, 10))) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.run(10, "INSERT INTO t VALUES (2, 'a', 0)")
        if source == 0:
            net.gather(0, 10, where="name = 'a'")
        net.gather(1, source)
        net.gather(1, 0)
        net.run(1, "DELETE FROM t WHERE n = 10", "INSERT INTO t VALUES (1, 'b', 3)")
        net.scatter(1, 0)
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
        net.gather(1, 0, keep=keep)
        assert net.run(1, "SELECT name, n FROM t WHERE id = 1") == [("a", 10)]
        assert not net.gather(1, 0).travelled


def test_the_scale_of_a_counter_needs_no_grant():
    table = TABLE.format("numeric", ", on_conflict = newest_column")
    with closing(ConfinedNetwork(table, "GRANT SELECT, UPDATE (name) ON t TO sites")) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.gather(1, 0)
        net.run(0, "UPDATE t SET n = n + 0.5", "UPDATE t SET n = n - 0.5")
        net.run(1, "UPDATE t SET name = 'b'")
        net.scatter(1, 0)
        assert net.run(0, "SELECT name, n FROM t") == [("b", 10)]


def test_a_retry_keeps_the_totals_of_all_origins_of_a_site():
    with closing(ConfinedNetwork(TABLE.format("int", ", on_error = quarantine"), "GRANT SELECT ON t TO sites")) as net:
        for node in (0, 1):
            net.run(node, "INSERT INTO t VALUES (1, 'a', 10)" if node == 0 else SELL)
            net.run(0, SELL)
            net.gather(1, 0)
        net.scatter(1, 0)
        net.everywhere("GRANT ALL ON t TO sites")
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=None)
        assert net.run(0, "SELECT n FROM t") == [(7,)]


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_durable_nodes_with_large_commits_migrations_and_overflow(tmp_path, monkeypatch, storage):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage, spill=1000))
    with nodes(tmp_path, (1, 0), TABLE.format("smallint", ", on_error = quarantine"), is_disk=True) as made:
        hub, site = made.connect(0), made.connect(1)
        run(hub, f"INSERT INTO t SELECT generate_series(1, 2500), 'a', 10; SCATTER t TO 1; {SELL}, name = 'b'")
        run(site, f"{SELL}; {SELL}; SCATTER t TO 0; {SELL}")
        made.crash(1)
        made.start(1)
        made.ready()
        site = made.connect(1)
        assert run(site, f"{SELL}; GATHER t FROM 0; SCATTER t TO 0; SELECT DISTINCT name, n FROM t") == [("b", 5)]
        for con in (hub, site):
            run(con, "UPDATE t SET n = n + 20000 WHERE id < 3")
        assert run(hub, "GATHER t FROM 1; SELECT sqlstate FROM exdb_quarantine") == [("22003",)] * 2
        run(
            hub,
            "QUARANTINE DISCARD t WHERE id = 1; ALTER TABLE t DROP name, ALTER n TYPE numeric(9, 1) USING n::numeric(9, 1)",
        )
        rows = run(site, "TABLE t LIMIT 0; SCATTER t TO 0; GATHER t FROM 0; TABLE t ORDER BY id LIMIT 2")
        assert rows == [(1, Decimal("20005.0")), (2, Decimal("40005.0"))]


def assert_totals_are_late(con, monkeypatch, script):
    """Run a large transaction whose last step neither compares its rows nor records their totals."""
    with monkeypatch.context() as patched:
        patched.setattr("exdbsql.engine.mvcc.tables.commit_dots.edits_of", None)
        patched.setattr("exdbsql.engine.mvcc.dots.version_vectors.Dots.record", None)
        run(con, f"BEGIN; {script}; COMMIT")


def dots_of(con):
    dots = con.session.engine.tables["t"].distributed
    return dict(dots.items()), dots.vector


LARGE_CHANGES = (
    "INSERT INTO t SELECT generate_series(1, 600), 'a', 10",
    f"{SELL}; {RENAME} WHERE id % 3 = 0; {DELETE} WHERE id % 7 = 0",
    f"ALTER TABLE t ADD more int; {SELL} WHERE id < 200; UPDATE t SET more = 1 WHERE id % 5 = 0",
    f"ALTER TABLE t ALTER n TYPE bigint; {SELL}; {RENAME} WHERE id % 2 = 0",
)


@pytest.mark.sampled
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_a_large_commit_records_the_totals_of_its_replay_in_steps(tmp_path, monkeypatch, storage):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage))
    stage_above(monkeypatch, 20)
    with closing(exdbsql.connect(tmp_path / "live")) as con:
        con.autocommit, engine = True, con.session.engine
        monkeypatch.setattr(engine.hooks, "has_other_writers", lambda: True)
        con.execute(TABLE.format("int", ""))
        for number, script in enumerate(LARGE_CHANGES):
            assert_totals_are_late(con, monkeypatch, script)
            copy = copy_at_one_moment(tmp_path / "live", tmp_path / f"{number}")
            with closing(exdbsql.connect(copy)) as replayed:
                assert dots_of(replayed) == dots_of(con)


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_a_node_finds_the_same_edits_ahead_as_in_its_commit(tmp_path, monkeypatch, storage):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage))
    stage_above(monkeypatch, 20)
    matches, dot_run = [], commit_dots.dot_run

    def compared(store, dictionary, origin, first, writes, provenance):
        matches.append(writes.prevalidated_edits() == edits_of(store, writes))
        return dot_run(store, dictionary, origin, first, writes, provenance)

    with nodes(tmp_path, (1, 0), TABLE.format("int", ""), is_disk=True) as made:
        run(made.connect(0), "ALTER CLUSTER UPGRADE")
        monkeypatch.setattr(commit_dots, "dot_run", compared)
        for script in LARGE_CHANGES:
            assert_totals_are_late(made.connect(0), monkeypatch, script)
        assert matches == [True] * len(LARGE_CHANGES)
        rows = run(made.connect(0), "SCATTER t TO 1; TABLE t ORDER BY id")
        assert run(made.connect(1), "TABLE t ORDER BY id") == rows


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
@pytest.mark.parametrize("script", [f"{one}; INSERT INTO r VALUES (1)" for one in LARGE_CHANGES[1:]])
def test_a_restart_restores_the_totals_of_a_large_commit_in_the_log(tmp_path, monkeypatch, storage, script):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage))
    stage_above(monkeypatch, 20)
    with nodes(tmp_path, (1, 0), f"CREATE TABLE r (id int); {TABLE.format('int', '')}", is_disk=True) as made:
        run(made.connect(0), f"ALTER CLUSTER UPGRADE; {LARGE_CHANGES[0]}; BEGIN; {script}; COMMIT; {SELL} WHERE id > 9")
        run(made.connect(0), "SCATTER t TO 1")
        before = dots_of(made.connect(0))
        for _ in range(2):
            made.crash(0)
            made.start(0)
            made.ready()
            assert dots_of(made.connect(0)) == before
        run(made.connect(0), f"{SELL} WHERE id = 1; SCATTER t TO 1; GATHER t FROM 1")
        assert [run(made.connect(node), "SELECT n FROM t WHERE id = 1") for node in (0, 1)] == [[(8,)]] * 2


@pytest.mark.slow
def test_a_large_commit_in_the_log_counts_once_if_its_record_is_lost(tmp_path, monkeypatch):
    stage_above(monkeypatch, 20)
    with nodes(tmp_path, (1, 0), f"CREATE TABLE r (id int); {TABLE.format('int', '')}", is_disk=True) as made:
        run(made.connect(0), f"ALTER CLUSTER UPGRADE; {LARGE_CHANGES[0]}; SCATTER t TO 1")
        with monkeypatch.context() as patched:
            patched.setattr("exdbsql.engine.log.redo.Redo.rows", lambda *_: True)
            run(made.connect(0), f"BEGIN; {SELL}; INSERT INTO r VALUES (1); COMMIT")
        for left in (7, 5):
            made.crash(0)
            made.start(0)
            made.ready()
            run(made.connect(1), SELL)
            run(made.connect(0), f"{SELL}; GATHER t FROM 1; SCATTER t TO 1")
            assert [run(made.connect(node), "SELECT DISTINCT n FROM t") for node in (0, 1)] == [[(left,)]] * 2


@pytest.mark.slow
def test_a_restart_restores_the_provenance_of_a_large_commit_in_the_log(tmp_path, monkeypatch):
    stage_above(monkeypatch, 20)
    schema = "CREATE TABLE r (id int); CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, name text, n int)"
    schema += " WITH (strict_conflicts = false)"
    with nodes(tmp_path, (1, 0), schema, is_disk=True) as made:
        run(made.connect(0), "ALTER CLUSTER UPGRADE; INSERT INTO t VALUES (1); SCATTER t TO 1; EVICT t RECEIVED BY 1")
        run(made.connect(0), f"BEGIN; {LARGE_CHANGES[0]}; INSERT INTO r VALUES (1); COMMIT; SCATTER t TO 1")
        before = dots_of(made.connect(0))
        made.crash(0)
        made.start(0)
        made.ready()
        assert dots_of(made.connect(0)) == before and len(before[0][1]) == 3


@pytest.mark.sampled
@pytest.mark.parametrize("sites", [(), (1,)])
@pytest.mark.parametrize("targets", [(0,), (10,), (0, 10)])
@pytest.mark.parametrize("lags", [False, True])
def test_a_new_row_of_a_site_replaces_only_what_the_site_has_seen(sites, targets, lags):
    voters = sorted({0, 1, 10}.difference(sites))
    statements = TABLE.format("int", ""), "GRANT ALL ON t TO sites"
    with closing(ConfinedNetwork(*statements, voters=voters, sites=sites)) as net:
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10)")
        net.scatter(0, 10)
        net.run(0, SELL)
        net.scatter(0, *((1,) if lags else (1, 10)))
        net.run(0, SELL)
        net.run(1, "DELETE FROM t", "INSERT INTO t VALUES (1, 'a', 50)")
        for _ in range(2):
            net.scatter(1, *targets)
            net.gather(0, 10)
            net.scatter(0, 1, 10)
        assert [net.run(node, "SELECT n FROM t") for node in (0, 1, 10)] == [[(49,)]] * 3


@pytest.mark.parametrize(
    "script",
    [
        (
            "MERGE INTO t USING (VALUES (1), (2)) v (k) ON id = k WHEN MATCHED THEN UPDATE SET n = n * 3"
            " WHEN NOT MATCHED THEN INSERT VALUES (k, 'b', 4)"
        ),
        f"BEGIN; {SELL}; SAVEPOINT s; {AGAIN}; ROLLBACK TO s; {SELL}; COMMIT",
        f"BEGIN; {AGAIN}; {SELL}; COMMIT",
        "UPDATE t SET id = 2; UPDATE t SET id = 1, n = n + 7",
        "TRUNCATE t; INSERT INTO t SELECT i, 'a', i FROM generate_series(1, 100) i",
    ],
)
def test_a_concurrent_sale_adds_to_the_result_of_any_statement(start, script):
    hub, site, _ = start()
    expected = run(site, f"{script}; SELECT id, n - (id = 1)::int FROM t ORDER BY 1")
    run(hub, SELL)
    send(site, hub)
    assert run(hub, "SELECT id, n FROM t ORDER BY 1") == expected


def test_all_nodes_show_a_counter_with_the_same_scale(start):
    hub, site, _ = start("numeric")
    run(site, "UPDATE t SET n = 1.25; UPDATE t SET n = 1.5")
    send(site, hub)
    assert run(hub, "SELECT n::text FROM t") == [("1.5",)]
