"""The policy "newest_column". Nodes 0 and 3 are voters, and nodes 1 and 2 are confined sites or trusted nodes."""

from dataclasses import replace
from decimal import Decimal
from itertools import count, permutations

import pytest
from confined_network import ConfinedNetwork

from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.schema.distribution.shipment import columns_of
from exdbsql.schema.errors import ClusterError, DataError, IntegrityError, ProgrammingError

COLUMNS = "id int PRIMARY KEY, a int, b int, c int"
EVERY_NODE = pytest.mark.parametrize("is_confined", [False, True])


@pytest.fixture
def start():
    """All nodes have the row (1, 0, 0, 0), and share one clock."""
    made = []

    def make(*more, columns=COLUMNS, rule="newest_column", also="", grant="ALL", is_confined=True):
        table = f"CREATE DISTRIBUTED TABLE t ({columns}) WITH (on_conflict = {rule}{also})"
        voters, sites = ((0, 3), (1, 2)) if is_confined else (range(4), ())
        made.append(net := ConfinedNetwork(table, f"GRANT {grant} ON t TO sites", *more, voters=voters, sites=sites))
        clock = count(1_800_000_000_000_000, 1000)
        for host in net.hosts.values():
            host.engine.clock_us = lambda: next(clock)
        net.run(0, "INSERT INTO t (id, a, b, c) VALUES (1, 0, 0, 0)")
        net.scatter(0, 1, 2, 3)
        return net

    yield make
    for net in made:
        net.close()


def agreed(net, sites=(1, 2)):
    """Exchange until nothing travels, and return the rows that all nodes then have."""
    for _ in range(5):
        reports = [net.gather(0, node) for node in (*sites, 3)] + [net.scatter(0, 1, 2, 3)]
        if not any(one.travelled for one in reports):
            (rows,) = {tuple(net.run(node, "TABLE t")) for node in net.hosts}
            return list(rows)
    pytest.fail("rows keep travelling")


def losers(net, node=0):
    return net.run(node, "SELECT losing_node, winning_node, losing_row::text, winning_row::text FROM exdb_conflicts")


@EVERY_NODE
@pytest.mark.parametrize("also", ["", ", counters = n"])
def test_changes_of_different_columns_merge(start, is_confined, also):
    net = start(columns=f"{COLUMNS}, n int NOT NULL DEFAULT 5", also=also, is_confined=is_confined)
    net.run(0, "UPDATE t SET a = 1, n = n + 1")
    net.run(1, "UPDATE t SET a = 0, b = 2, c = 0, n = n + 2")  # An ORM writes all columns.
    net.run(2, "UPDATE t SET c = 3")
    assert agreed(net) == [(1, 1, 2, 3, 8 if also else 7)]
    assert losers(net) == ([] if also else [(0, 1, '{"n": 6, "id": 1}', '{"n": 7, "id": 1}')])


@EVERY_NODE
def test_an_exchange_counts_and_lists_only_the_overruled_values(start, is_confined):
    net = start(is_confined=is_confined)
    net.run(1, "UPDATE t SET a = 1, b = 1")
    net.run(0, "UPDATE t SET a = 2, c = 2")
    net.run(1, "UPDATE t SET c = 3")
    assert net.scatter(1, 0).overruled == {("t", 0): 2}
    assert losers(net) == [
        (0, 1, '{"c": 2, "id": 1}', '{"c": 3, "id": 1}'),
        (1, 0, '{"a": 1, "id": 1}', '{"a": 2, "id": 1}'),
    ]
    assert agreed(net) == [(1, 2, 1, 3)]
    for sql in ("UPDATE t SET a = 4", "UPDATE t SET b = 4", "DELETE FROM t", "INSERT INTO t VALUES (1, 5, 5, 5)"):
        net.run(1, sql)
        assert not net.scatter(1, 0, 3).overruled
    assert agreed(net) == [(1, 5, 5, 5)]
    assert [len(losers(net, node)) for node in net.hosts] == [2, 0, 0, 0]


@pytest.mark.sampled
@EVERY_NODE
@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        (["UPDATE t SET a = 1", "DELETE FROM t"], []),
        (["DELETE FROM t", "UPDATE t SET a = 1"], [(1, 1, 0, 0)]),
        (["DELETE FROM t", "UPDATE t SET a = a"], []),
        (["DELETE FROM t; INSERT INTO t VALUES (1, 7, 7, 7)", "UPDATE t SET a = 1"], [(1, 7, 7, 7)]),
        (["UPDATE t SET a = 1", "DELETE FROM t; INSERT INTO t VALUES (1, 0, 7, 7)"], [(1, 0, 7, 7)]),
    ],
)
@pytest.mark.parametrize("nodes", [(0, 1), (1, 0)])
def test_a_delete_competes_with_the_newest_column_and_a_reinsert_takes_nothing(
    start, is_confined, changes, expected, nodes
):
    net = start(is_confined=is_confined)
    for node, script in zip(nodes, changes, strict=True):
        net.run(node, *script.split(";"))
    assert agreed(net) == expected
    assert len(losers(net)) == ("a = a" not in changes[1])


def test_a_key_that_is_inserted_after_its_eviction_replaces_the_row_with_a_warning(start):
    net = start(also=", strict_conflicts = false")
    net.evict(1, 0)
    net.run(1, "INSERT INTO t VALUES (1, 7, 7, 7)")
    assert net.scatter(1, 0).replaced == {("t", 0): 1}
    assert net.run(0, "SELECT rule, losing_row ->> 'a' FROM exdb_conflicts") == [("reinsert", "0")]


@pytest.mark.sampled
@pytest.mark.parametrize(
    "constraint",
    [
        "ALTER TABLE t ADD CHECK (a + b < 2)",
        "ALTER TABLE t ADD UNIQUE (a, b)",
        "CREATE UNIQUE INDEX ON t (a) WHERE b > 5",
        "ALTER TABLE t ADD CHECK (a <= id + c), ADD CHECK (b <= id + c)",
        "ALTER TABLE t ADD CHECK (total < 2)",
    ],
)
def test_columns_that_share_a_constraint_come_from_one_version(start, constraint):
    net = start(constraint, columns=f"{COLUMNS}, total int GENERATED ALWAYS AS (a + b) STORED, d int")
    net.run(0, "UPDATE t SET a = 1, d = 1")
    net.run(1, "UPDATE t SET b = 1")
    assert agreed(net) == [(1, 0, 1, 0, 1, 1)]
    c = '"c": 0, ' * ("id + c" in constraint)
    assert losers(net) == [(0, 1, f'{{"a": 1, "b": 0, {c}"id": 1}}', f'{{"a": 0, "b": 1, {c}"id": 1}}')]


@EVERY_NODE
def test_a_generated_column_follows_the_merged_inputs(start, is_confined):
    net = start(columns=f"{COLUMNS}, share int GENERATED ALWAYS AS (12 / (4 - a - b)) STORED", is_confined=is_confined)
    net.run(0, "UPDATE t SET a = 1")
    net.run(1, "UPDATE t SET b = 1")
    assert agreed(net) == [(1, 1, 1, 0, 6)]
    net.run(0, "UPDATE t SET a = 2")
    net.run(1, "UPDATE t SET b = 2")
    with pytest.raises(DataError, match="division by zero"):
        net.scatter(1, 0)
    net.everywhere("ALTER TABLE t SET (on_error = quarantine)")
    assert net.scatter(1, 0).quarantined == {("t", 0): 1}


def test_a_value_counts_as_changed_if_it_is_stored_differently(start):
    net = start(columns="id int PRIMARY KEY, a numeric, b float8, c int")
    net.run(1, "UPDATE t SET a = 0.00, b = '-0'")
    net.run(0, "UPDATE t SET c = 1")
    assert repr(agreed(net)) == repr([(1, Decimal("0.00"), -0.0, 1)])


@pytest.mark.sampled
@EVERY_NODE
@pytest.mark.parametrize(("keep", "a"), [("source", 1), ("target", 2)])
@pytest.mark.parametrize("order", list(permutations((0, 1))))
def test_on_conflict_keep_chooses_only_among_overruled_values(start, is_confined, keep, a, order):
    net = start(is_confined=is_confined)
    for node in order:
        net.run(node, "UPDATE t SET a = 1, b = 1" if node else "UPDATE t SET a = 2, c = 2")
    net.scatter(1, 0, keep=keep)
    assert agreed(net) == [(1, a, 1, 2)]


def test_times_follow_their_columns_through_ddl(start):
    net = start()
    net.run(1, "UPDATE t SET b = 1")
    net.run(0, "UPDATE t SET a = 2")
    net.run(2, "UPDATE t SET c = 3")
    net.everywhere("ALTER TABLE t DROP a", "ALTER TABLE t RENAME b TO e", "ALTER TABLE t ADD a int DEFAULT 9")
    net.run(0, "UPDATE t SET a = 8")
    assert agreed(net) == [(1, 1, 3, 8)]


@pytest.mark.sampled
@EVERY_NODE
@pytest.mark.parametrize("rule", ["error", "newest", "'greatest(a)'"])
@pytest.mark.parametrize("also", ["", ", counters = n"])
def test_a_table_switches_to_the_policy_and_back(start, is_confined, rule, also):
    net = start(columns=f"{COLUMNS}, n int NOT NULL DEFAULT 0", rule=rule, also=also, is_confined=is_confined)
    net.run(0, *["UPDATE t SET a = 5"] * 3)
    net.scatter(0, 1, 2)
    net.run(1, "UPDATE t SET a = 1")  # It has a lower counter than the version that it replaces.
    net.everywhere("ALTER TABLE t SET (on_conflict = newest_column)")
    net.run(0, "UPDATE t SET b = 2")
    net.run(2, "UPDATE t SET c = 3")
    assert agreed(net) == [(1, 1, 2, 3, 0)]
    net.everywhere(f"ALTER TABLE t SET (on_conflict = {rule})")
    net.evict(2, 0)
    net.run(1, "UPDATE t SET a = 4")
    assert agreed(net) == [(1, 4, 2, 3, 0)]
    net.run(2, "UPDATE t SET b = 6")
    net.everywhere("ALTER TABLE t SET (on_conflict = newest_column)")
    assert agreed(net) == [(1, 4, 6, 3, 0)]


@pytest.mark.sampled
@pytest.mark.parametrize("also", ["", ", counters = n"])
def test_a_site_changes_only_the_columns_that_its_role_may_update(start, also):
    columns = f"{COLUMNS}, n int NOT NULL DEFAULT 0"
    net = start(columns=columns, also=also, grant="SELECT, UPDATE (c)")
    net.run(0, "UPDATE t SET a = 1")
    net.run(1, "UPDATE t SET a = 0, b = 0, c = 2")
    assert agreed(net) == [(1, 1, 0, 2, 0)]
    for name, changes in (("b", ["b = 5, c = 6"]), ("b", ["b = 5", "b = 0"]), ("n", ["n = 1"])):
        net.run(1, *(f"UPDATE t SET {one}" for one in changes))
        with pytest.raises(ProgrammingError, match="permission denied") as caught:
            net.scatter(1, 0)
        assert caught.value.detail == f'The site\'s role "site1" may not UPDATE the column "{name}".'
        net.everywhere("ALTER TABLE t SET (on_error = quarantine)")
        net.scatter(1, 0)
        net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep="discard")
        assert agreed(net) == [(1, 1, 0, 2, 0)]
        net.everywhere("ALTER TABLE t RESET (on_error)")


@pytest.mark.parametrize("voter", [0, 3])
def test_a_site_leaves_the_ungranted_columns_of_a_group_to_the_hub(start, voter):
    net = start(columns=f"{COLUMNS}, CHECK (a + c < 10)", grant="SELECT, UPDATE (c)")
    net.run(voter, "UPDATE t SET a = 1")
    net.run(1, "UPDATE t SET c = 2")
    net.scatter(1, 0)
    assert agreed(net) == [(1, 1, 0, 2)]


@pytest.mark.sampled
@pytest.mark.parametrize("finds_out", ["scatter", "gather"])
def test_a_value_that_the_winning_site_has_only_heard_of_is_listed(start, finds_out):
    net = start()
    net.run(1, "UPDATE t SET a = 1")
    net.scatter(1, 0)
    net.run(0, "UPDATE t SET b = 1")
    net.gather(1, 0)
    net.scatter(1, 3)  # The row has the dot of voter 0, so only the site's vector travels.
    net.gather(2, 3)
    net.run(2, "UPDATE t SET a = 2")
    getattr(net, finds_out)(2, 0)
    assert agreed(net) == [(1, 2, 1, 0)]
    assert ("1",) in [
        one for node in net.hosts for one in net.run(node, "SELECT losing_row ->> 'a' FROM exdb_conflicts")
    ]


@pytest.mark.sampled
@pytest.mark.parametrize("finds_out", ["scatter", "gather"])
@pytest.mark.parametrize("change", ["UPDATE t SET a = 2", "DELETE FROM t"])
def test_a_value_that_a_site_has_seen_and_replaced_is_not_listed(start, change, finds_out):
    net = start()
    net.run(0, "UPDATE t SET a = 1")
    net.gather(1, 0)
    net.run(0, "UPDATE t SET b = 1")
    net.run(1, change)
    getattr(net, finds_out)(1, 0)
    assert agreed(net) == ([(1, 2, 1, 0)] if "UPDATE" in change else [])
    assert sum(len(losers(net, node)) for node in net.hosts) == ("DELETE" in change)


@pytest.mark.sampled
@pytest.mark.parametrize("finds_out", ["scatter", "gather"])
@pytest.mark.parametrize(
    ("key", "hidden", "later"),
    [
        (1, "UPDATE t SET a = 1", "UPDATE t SET a = 2"),
        (1, "UPDATE t SET a = 1", "DELETE FROM t"),
        (2, "INSERT INTO t VALUES (2, 1, 0, 0)", "INSERT INTO t VALUES (2, 2, 0, 0)"),
    ],
)
def test_a_value_that_was_written_while_its_row_was_hidden_is_listed(start, key, hidden, later, finds_out):
    net = start("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON t USING (true)")
    net.everywhere("ALTER POLICY p ON t USING (false)")
    net.run(0, hidden)
    net.run(1, later)
    net.gather(1, 0)
    net.everywhere("ALTER POLICY p ON t USING (true)")
    getattr(net, finds_out)(1, 0)
    assert (key, 1, 0, 0) not in agreed(net)
    assert ("1",) in [
        one for node in net.hosts for one in net.run(node, "SELECT losing_row ->> 'a' FROM exdb_conflicts")
    ]


def test_an_insert_after_a_delivered_delete_overrules_nothing(start):
    net = start()
    net.run(0, "DELETE FROM t")
    net.gather(1, 0)
    net.run(1, "INSERT INTO t VALUES (1, 5, 5, 5)")
    net.scatter(1, 0)
    assert (net.run(0, "TABLE t"), losers(net)) == ([(1, 5, 5, 5)], [])


def test_keep_target_keeps_a_delete_that_a_filter_has_skipped(start):
    net = start()
    net.run(0, "DELETE FROM t")
    net.run(1, "UPDATE t SET a = 2")
    net.gather(1, 0, where="a = 0")
    net.run(1, "UPDATE t SET a = 0")
    net.scatter(1, 0, keep="target")
    assert net.run(0, "TABLE t") == []


def test_a_replaced_value_that_also_reaches_another_voter_is_not_listed(start):
    net = start()
    net.run(1, "UPDATE t SET a = 1")
    net.scatter(1, 0)
    net.run(0, "UPDATE t SET a = 2")
    net.run(1, "UPDATE t SET c = 3")
    net.scatter(1, 3)
    net.gather(0, 3)
    assert (net.run(0, "TABLE t"), losers(net)) == ([(1, 2, 0, 3)], [])


def test_a_row_remembers_a_bounded_number_of_writers():
    times = ColumnTimes((1, 0), 0, {1: (100, 9)}).remembering((10 + node, node) for node in range(1, 10))
    assert times == ColumnTimes.of(times.in_dot((9, 100)))
    assert [times.has_had((10 + node, node)) for node in range(1, 10)] == [False] * 4 + [True] * 5


def test_a_privilege_on_a_column_is_not_enough_under_another_policy(start):
    net = start(rule="newest", grant="SELECT, UPDATE (c)")
    net.run(1, "UPDATE t SET c = 2")
    with pytest.raises(ProgrammingError, match="permission denied"):
        net.scatter(1, 0)


def test_policies_and_checks_see_the_merged_row(start):
    policy = "CREATE POLICY p ON t USING (true) WITH CHECK (a + b < 2)"
    net = start("ALTER TABLE t ENABLE ROW LEVEL SECURITY", policy)
    net.run(0, "UPDATE t SET a = 1")
    net.run(1, "UPDATE t SET b = 1")
    with pytest.raises(ProgrammingError, match="new row violates row-level security"):
        net.scatter(1, 0)
    net.everywhere("DROP POLICY p ON t", "CREATE POLICY p ON t USING (true)", "ALTER TABLE t ADD CHECK (a + b < 2)")
    with pytest.raises(IntegrityError, match="violates check constraint"):
        net.scatter(1, 0)


def forge(net, site, times):
    """Give the rows that a site sends the result of `times` for their stamp and their true times."""
    exchange = net.hosts[site].engine.exchange
    read = exchange.read_changes

    def forged(piece):
        changes = [(*one[:4], times((one[3], one[2]), ColumnTimes.of(one[2:]))) for one in piece.changes]
        return replace(piece, changes=columns_of(changes))

    exchange.read_changes = lambda *arguments: (forged(piece) for piece in read(*arguments))


@pytest.mark.parametrize(
    "times",
    [
        lambda stamp, true: true._replace(changed={}),
        lambda stamp, true: true._replace(changed={1: (stamp[0], true.base[1])}),
        lambda stamp, true: ColumnTimes((stamp[0], true.base[1])),
        lambda stamp, true: true._replace(reinserted=true.base[0], changed={}),
    ],
)
def test_a_site_cannot_pass_its_values_as_those_of_the_hub(start, times):
    net = start(grant="SELECT, UPDATE (c)")
    before = ColumnTimes.of(net.hosts[0].engine.tables["t"].distributed.get(1))
    net.run(1, "UPDATE t SET a = 666")
    forge(net, 1, lambda *arguments: times(*arguments).to_bytes())
    net.scatter(1, 0)
    assert net.run(0, "TABLE t") == [(1, 0, 0, 0)]
    assert ColumnTimes.of(net.hosts[0].engine.tables["t"].distributed.get(1)) == before


@pytest.mark.parametrize(
    "times",
    [
        lambda stamp, true: true._replace(changed={3: (stamp[0] + 1, stamp[1])}).to_bytes(),
        lambda stamp, true: true._replace(reinserted=stamp[0]).to_bytes(),
        lambda stamp, true: true.to_bytes()[:-1],
        lambda stamp, true: b"\x94",
    ],
)
def test_the_hub_refuses_malformed_times(start, times):
    net = start()
    net.run(1, "UPDATE t SET c = 1")
    forge(net, 1, times)
    with pytest.raises(ClusterError, match="column time"):
        net.scatter(1, 0)
