"""Counters that ALTER TABLE adds, that allow NULL, or that have a CHECK. Node 0 is the hub."""

from contextlib import ExitStack, closing
from itertools import count

import pytest
from confined_network import ConfinedNetwork

import exdbsql
from exdbsql.engine.placement import settings
from tests.engine.distributed.test_counters import dots_of, run
from tests.exdbsql.real_nodes import nodes
from waiting import eventually

TABLE = """CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, note text, stock int CHECK (stock >= 0), held int)
    WITH (on_conflict = newest_column, on_error = quarantine)"""
ALTER = "ALTER TABLE t SET (counters = 'stock, held')"
SELL, HOLD = "UPDATE t SET stock = stock - 1", "UPDATE t SET held = coalesce(held, 0) + 1"
AGAIN = "DELETE FROM t; INSERT INTO t VALUES (1, 'b', {}, NULL)"


@pytest.fixture(params=["confined", "trusted"])
def start(request):
    """Three nodes with one clock have a stock of 10, of which none is held."""

    def make(*more):
        voters, sites = ((0,), (1, 2)) if request.param == "confined" else (range(3), ())
        net = ConfinedNetwork(TABLE, "GRANT ALL ON t TO sites", voters=voters, sites=sites)
        stack.enter_context(closing(net))
        clock = count(1_800_000_000_000_000, 1000)
        for host in net.hosts.values():
            host.engine.clock_us = lambda: next(clock)
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10, NULL)")
        net.scatter(0, 1, 2)
        for statement in more:
            net.everywhere(statement)
        return net

    with ExitStack() as stack:
        yield make


def agreed(net):
    """Exchange until nothing travels, and return the counters that all nodes then have."""
    for _ in range(5):
        if not any([net.gather(0, 1).travelled, net.gather(0, 2).travelled, net.scatter(0, 1, 2).travelled]):
            (rows,) = {tuple(net.run(node, "SELECT stock, held FROM t")) for node in net.hosts}
            return list(rows)
    pytest.fail("rows keep travelling")


def listed(net):
    return [
        one for node in net.hosts for one in net.run(node, "SELECT rule, losing_row ->> 'stock' FROM exdb_conflicts")
    ]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("scripts", "rows"),
    [
        ((f"{ALTER}; {SELL}",) * 3, [(7, None)]),
        ((f"{ALTER}; {HOLD}",) * 3, [(10, 3)]),
        ((ALTER, f"{SELL}; {ALTER}", f"{ALTER}; {SELL}"), [(8, None)]),
        ((f"{SELL}; {ALTER}", f"{ALTER}; {SELL}", ALTER), [(8, None)]),
        ((f"{ALTER}; {SELL}", f"{SELL}; {ALTER}; {SELL}", f"{HOLD}; {ALTER}; {HOLD}"), [(7, 2)]),
        ((ALTER, f"BEGIN; {SELL}; {ALTER}; {SELL}; COMMIT", f"{ALTER}; {SELL}"), [(7, None)]),
        (("DELETE FROM t; " + ALTER, ALTER, ALTER), []),
        ((ALTER, "DELETE FROM t; " + ALTER, ALTER), []),
        ((ALTER, ALTER + "; DELETE FROM t", ALTER), []),
        ((f"{AGAIN.format(5)}; {ALTER}", f"{ALTER}; {SELL}", ALTER), [(4, None)]),
        ((ALTER, f"{ALTER}; {AGAIN.format(5)}", f"{ALTER}; {SELL}"), [(4, None)]),
        ((ALTER, f"DELETE FROM t; {ALTER}; INSERT INTO t VALUES (1, 'b', 5, 0)", f"{ALTER}; {SELL}"), [(4, 0)]),
        ((ALTER, f"{ALTER}; UPDATE t SET stock = NULL, held = 0", ALTER), [(None, 0)]),
        ((ALTER, f"{ALTER}; UPDATE t SET stock = NULL", f"{ALTER}; UPDATE t SET stock = 13"), [(3, None)]),
        ((ALTER, f"{ALTER}; {HOLD}", f"{ALTER}; UPDATE t SET held = -1"), [(10, 0)]),
    ],
)
def test_each_change_counts_once_on_either_side_of_the_alter(start, scripts, rows):
    net = start()
    for node, script in enumerate(scripts):
        net.run(node, *script.split(";"))
    assert agreed(net) == rows
    assert not listed(net) or "INSERT" in "".join(scripts)  # A new row lists the one that it replaces.


@pytest.mark.sampled
@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
def test_changes_that_have_conflicted_before_the_alter_are_listed(start, order):
    net = start()
    for node in order:
        net.run(node, f"UPDATE t SET stock = {7 if node == order[0] else 9}")
    net.everywhere(ALTER)
    net.run(0, SELL)
    assert agreed(net) == [(8, None)]
    assert listed(net) == [("newest_column", "7")]


def test_a_row_that_was_replaced_before_the_alter_gives_no_base(start):
    net = start()
    net.run(1, *AGAIN.format(5).split(";"))
    net.run(2, SELL)
    net.everywhere(ALTER)
    assert agreed(net) == [(5, None)]
    assert [rule for rule, _ in listed(net)] == ["newest_column"]


def test_null_counts_as_zero_after_it_has_replaced_a_number(start):
    net = start(ALTER)
    for _ in range(2):
        net.everywhere(HOLD)
        assert agreed(net) == [(10, 3)]
        net.run(1, "UPDATE t SET held = NULL")
        assert agreed(net) == [(10, None)]


@pytest.mark.sampled
@pytest.mark.parametrize(("keep", "restocked", "stock"), [(None, 5, 3), ("accept", 5, 3), ("discard", 0, 4)])
def test_a_sum_that_breaks_a_check_waits_in_the_quarantine(start, keep, restocked, stock):
    net = start(ALTER)
    for node in (1, 2):
        net.run(node, "UPDATE t SET stock = stock - 6")
        net.scatter(node, 0)
    for attempt in (None, "accept"):
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=attempt)
        assert net.run(0, "SELECT stock, node, sqlstate FROM t, exdb_quarantine") == [(4, 2, "23514")]
    net.gather(2, 0)
    assert net.run(2, "SELECT stock, node, sqlstate FROM t, exdb_quarantine") == [(4, 0, "23514")]
    net.run(0, f"UPDATE t SET stock = stock + {restocked}")
    net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=keep)
    assert net.run(0, "SELECT stock FROM t") == [(stock,)]
    assert agreed(net) == [(stock, None)]
    assert not any(net.run(node, "TABLE exdb_quarantine") for node in net.hosts)


@pytest.mark.sampled
@pytest.mark.parametrize("policy", ["newest_column", "error"])
def test_such_a_sum_fails_the_exchange_without_a_quarantine(start, policy):
    net = start(ALTER, f"ALTER TABLE t SET (on_error = abort, on_conflict = {policy})")
    net.everywhere("UPDATE t SET stock = stock - 6")
    with pytest.raises(exdbsql.IntegrityError, match="t_stock_check"):
        net.scatter(1, 0)
    net.run(0, "UPDATE t SET stock = stock + 2")
    net.scatter(1, 0)
    assert net.run(0, "SELECT stock FROM t") == [(0,)]


@pytest.mark.parametrize(("keep", "stock"), [(None, 8), ("discard", 9)])
def test_an_entry_from_before_the_alter_is_resolved_after_it(keep, stock):
    with closing(net := ConfinedNetwork(TABLE, "GRANT SELECT, UPDATE (note) ON t TO sites")):
        net.run(0, "INSERT INTO t VALUES (1, 'a', 10, NULL)")
        net.scatter(0, 1, 2)
        net.run(1, SELL)
        net.scatter(1, 0)
        net.everywhere(ALTER)
        net.run(0, SELL)
        net.scatter(1, 0)
        assert net.run(0, "SELECT stock, sqlstate FROM t, exdb_quarantine") == [(9, "42501")]
        net.everywhere("GRANT UPDATE ON t TO sites")
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=keep)
        assert agreed(net) == [(stock, None)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("script", "message"),
    [
        (f"ALTER TABLE t RESET (on_conflict); {ALTER}", "columns have no times"),
        (f"CREATE UNIQUE INDEX ON t (note) WHERE held > 0; {ALTER}", "cannot be used in a key"),
        (f"ALTER TABLE t ADD UNIQUE (held); {ALTER}", "cannot be used in a key"),
        ("ALTER TABLE t SET (counters = note)", "must be of type"),
        (f"ALTER TABLE t SET (counters = stock); {ALTER}", "cannot change the counters"),
        (f"{ALTER}; ALTER TABLE t ALTER held SET NOT NULL", "NOT NULL on counter"),
        ("ALTER TABLE p1 SET (counters = stock)", "same counters"),
        ("ALTER TABLE ONLY p SET (counters = stock)", "child tables too"),
        ("ALTER TABLE p SET (counters = stock); ALTER TABLE p1 DROP stock", "inherited"),
    ],
)
def test_refused_changes(script, message):
    with exdbsql.connect() as con:
        con.autocommit = True
        run(
            con,
            f"{TABLE}; CREATE DISTRIBUTED TABLE p (LIKE t) PARTITION BY LIST (id) WITH (on_conflict = newest_column)",
        )
        run(con, "CREATE TABLE p1 PARTITION OF p DEFAULT")
        with pytest.raises(exdbsql.Error, match=message):
            run(con, script)


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["memory", pytest.param("disk", marks=pytest.mark.rocksdb)])
def test_durable_nodes_with_large_commits_and_migrations(tmp_path, monkeypatch, storage):
    def restarted(node):
        before = dots_of(made.connect(node))[0]
        made.crash(node)
        made.start(node)
        made.ready()
        assert dots_of(made.connect(node))[0] == before
        return made.connect(node)

    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(storage, spill=1000))
    with nodes(tmp_path, (1, 0), TABLE, is_disk=True) as made:
        hub = made.connect(0)
        run(hub, "INSERT INTO t SELECT generate_series(1, 900), 'a', 10; SCATTER t TO 1")
        run(made.connect(1), f"{SELL} WHERE id % 2 = 0")
        run(hub, f"SET synchronous_commit = 'all'; {ALTER}; {SELL} WHERE id <= 300")
        run(hub, f"BEGIN; ALTER TABLE t ADD more int; {SELL} WHERE id > 300 AND id % 2 = 1; COMMIT")
        run(made.connect(1), f"{SELL}; {HOLD}")
        hub, site = restarted(0), restarted(1)
        run(site, "SCATTER t TO 0; GATHER t FROM 0")
        for con in (hub, site):
            rows = run(con, "SELECT id <= 300, id % 2, stock, held, count(*) FROM t GROUP BY 1, 2, 3, 4 ORDER BY 1, 2")
            assert rows == [(False, 0, 8, 1, 300), (False, 1, 8, 1, 300), (True, 0, 7, 1, 150), (True, 1, 8, 1, 150)]


@pytest.mark.slow
def test_the_alter_needs_all_members(tmp_path):
    with nodes(tmp_path, (1, 0), TABLE, is_disk=True) as made:
        made.crash(1)
        eventually(lambda: len(made.node(0).active_nodes()) == 1)
        with pytest.raises(exdbsql.OperationalError, match="nodes are not connected: 1"):
            run(made.connect(0), ALTER)
