"""A change that an exchange drops is a conflict, or is listed with a warning. Node 0 is the hub."""

from contextlib import closing

import pytest
from confined_network import ConfinedNetwork

from crash_images import copy_at_one_moment
from exdbsql.schema.errors import ConflictError

TABLE = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, shop text, n int, sold int) WITH ({})"
GRANT = "GRANT ALL ON t TO sites"
LISTED = "SELECT rule, (losing_row -> 'n')::int, losing_node FROM exdb_conflicts"


def chain(parameters, *more, **options):
    net = ConfinedNetwork(TABLE.format(parameters), GRANT, *more, **options)
    net.run(0, "INSERT INTO t VALUES (1, 'site1', 10, 0)")
    net.scatter(0, *net.hosts.keys() - {0})
    return closing(net)


@pytest.mark.sampled
@pytest.mark.parametrize("counters", ["", ", counters = sold"])
@pytest.mark.parametrize("policy", ["error", "newest", "newest_column", "greatest(shop)"])
def test_equal_changes_are_listed_saved_and_reported(policy, counters):
    with chain(f"on_conflict = '{policy}', strict_conflicts = false{counters}") as net:
        saved = []
        net.hosts[0].engine.exchange.save_losers = lambda table, losers: saved.extend(one.rule for one in losers)
        for site in (1, 2):
            net.run(site, "UPDATE t SET n = n - 1")
        assert [net.scatter(site, 0).overruled for site in (1, 2, 2)] == [{}, {("t", 0): 1}, {}]
        assert [one[:2] for one in net.run(0, LISTED)] == [("merge", 9)] and saved == ["merge"]
        assert not net.scatter(0, 1, 2).overruled


def test_equal_changes_conflict_by_default():
    with chain("on_error = abort") as net:
        net.everywhere("UPDATE t SET n = n - 1")
        with pytest.raises(ConflictError, match="changed both"):
            net.scatter(1, 0)


def test_an_equal_value_is_listed_beside_a_different_one():
    with chain("on_conflict = newest_column, strict_conflicts = false") as net:
        for site in (1, 2):
            net.run(site, f"UPDATE t SET n = n - 1, sold = {site}")
            net.scatter(site, 0)
        assert net.run(0, LISTED) == [("newest_column", 9, 1)]


def test_inserts_of_only_a_key_and_counters_add_up_without_an_entry():
    table = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int) WITH (counters = n, on_conflict = newest_column)"
    with closing(net := ConfinedNetwork(table, GRANT)):
        net.everywhere("INSERT INTO t VALUES (1, 1)")
        assert not net.gather(0, 1, 2).overruled
        assert net.run(0, "TABLE t") == [(1, 3)]


POLICY = "ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY own ON t USING (shop = current_user)"


def write_while_hidden(net, kind):
    """The hub's row has n = 5, and becomes visible unchanged after the site's last GATHER."""
    key = 2 if kind == "insert" else 1
    net.run(0, f"INSERT INTO t VALUES ({key}, 'site2', 5) ON CONFLICT (id) DO UPDATE SET shop = 'site2', n = 5")
    net.run(1, f"INSERT INTO t VALUES ({key}, 'site1', 7) ON CONFLICT (id) DO UPDATE SET n = 7")
    net.everywhere("REVOKE UPDATE, DELETE ON t FROM sites")
    net.gather(1, 0)
    net.everywhere(GRANT, "ALTER TABLE t DISABLE ROW LEVEL SECURITY")


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["insert", "update"])
@pytest.mark.parametrize(
    "parameters",
    ["on_conflict = newest", "on_conflict = newest_column", "on_conflict = 'greatest(n)'", "strict_conflicts = false"],
)
def test_a_hidden_row_that_a_site_replaces_is_listed(kind, parameters):
    with chain(parameters, *POLICY) as net:
        write_while_hidden(net, kind)
        report = net.scatter(1, 0)
        assert report.overruled or report.replaced
        assert [one[1:] for one in net.run(0, LISTED)] == [(5, 0)]


@pytest.mark.parametrize("kind", ["insert", "update"])
def test_a_hidden_row_conflicts_by_default(kind):
    with chain("on_error = abort", *POLICY) as net:
        write_while_hidden(net, kind)
        with pytest.raises(ConflictError, match="two rows"):
            net.scatter(1, 0)
        net.scatter(1, 0, keep="target")
        net.gather(1, 0)
        assert net.run(1, "SELECT count(*) FROM t WHERE n = 5") == [(1,)]


def test_a_hidden_row_conflicts_although_it_stems_from_a_change_of_the_site():
    with chain("on_error = abort", *POLICY) as net:
        net.run(1, "UPDATE t SET n = 11")
        net.scatter(1, 0)
        write_while_hidden(net, "update")
        with pytest.raises(ConflictError, match="two rows"):
            net.scatter(1, 0)


@pytest.mark.parametrize("statement", ["INSERT INTO t VALUES (2, 'site1', {})", "UPDATE t SET n = {}"])
def test_a_conflict_that_the_site_has_resolved_does_not_arise_again(statement):
    with chain("on_error = abort", *POLICY) as net:
        for node in (0, 1):
            net.run(node, statement.format(node))
        net.gather(1, 0, keep="target")
        assert not net.scatter(1, 0).overruled
        assert net.run(0, "TABLE t") == net.run(1, "TABLE t")


@pytest.mark.parametrize("parameters", ["on_error = abort", "on_conflict = newest_column, counters = n"])
def test_a_restored_hub_lists_the_versions_that_it_does_not_take_back(tmp_path, parameters):
    with chain(parameters, folder=tmp_path, sites=(1,)) as net:
        copy_at_one_moment(tmp_path / "0", tmp_path / "backup")
        net.run(0, "UPDATE t SET n = 20", "INSERT INTO t VALUES (2, 'site1', 30), (3, 'site1', 40)")
        net.gather(1, 0)
        assert not net.scatter(1, 0).overruled
        net.connections[0].close()
        (tmp_path / "0").rename(tmp_path / "lost")
        (tmp_path / "backup").rename(tmp_path / "0")
        net.open(0)
        net.run(0, "INSERT INTO t VALUES (3, 'site1', 40)")
        assert [net.scatter(1, 0).overruled for _ in range(2)] == [{("t", 0): 2}, {}]
        assert net.run(0, LISTED) == [("ignored", 20, 1), ("ignored", 30, 1)]
        assert net.run(0, "SELECT n FROM t") == [(10,), (40,)]
        net.admit(1, relays=True)
        net.scatter(1, 0, keep="source")
        assert net.run(0, "SELECT n FROM t WHERE id < 3") == [(20,), (30,)]


def test_a_lagging_voter_does_not_list_the_changes_of_other_nodes():
    with chain("on_error = abort", voters=(0, 3)) as net:
        net.run(2, "INSERT INTO t VALUES (2)")
        net.gather(3, 2)
        net.run(3, "UPDATE t SET n = 20 WHERE id = 1")
        net.gather(1, 3)
        report = net.scatter(1, 0)
        assert report.travelled and not report.overruled


def with_lagging_judge(parameters, change):
    """Voter 0 lacks the version of voter 3 that site 1 has changed."""
    net = (made := chain(parameters, voters=(0, 3))).thing
    net.hosts[0].engine.exchange.has_other_judges = lambda table: True
    net.run(3, "UPDATE t SET n = 20")
    net.gather(1, 3)
    net.run(1, change, "INSERT INTO t (id, n) VALUES (2, 99)")
    return made


@pytest.mark.parametrize("change", ["UPDATE t SET n = n + 1", "DELETE FROM t"])
def test_a_lagging_judge_sets_aside_only_what_it_cannot_judge(change):
    with with_lagging_judge("on_error = quarantine", change) as net:
        net.scatter(1, 0)
        assert net.run(0, "SELECT n FROM t") == [(10,), (99,)]
        assert net.run(0, "SELECT key ->> 'id', sqlstate FROM exdb_quarantine") == [("1", "40001")]
        net.gather(0, 3)
        net.scatter(1, 0)
        assert net.run(0, "TABLE t") == net.run(1, "TABLE t") and not net.run(0, "TABLE exdb_quarantine")


def with_hidden_row(*, has_other_judges=True):
    """Site 5 changes a row whose next version it cannot see. It has heard of more changes than voter 0."""
    policies = "CREATE POLICY low ON t FOR SELECT USING (n < 50)", "CREATE POLICY edit ON t FOR UPDATE USING (true)"
    table = TABLE.format("on_error = quarantine, on_conflict = newest")
    net = ConfinedNetwork(table, GRANT, "ALTER TABLE t ENABLE ROW LEVEL SECURITY", *policies, voters=(0, 3), sites=(5,))
    net.hosts[0].engine.exchange.has_other_judges = lambda table: has_other_judges
    net.run(3, "INSERT INTO t (id, n) VALUES (1, 1)")
    net.gather(0, 3)
    net.run(0, "UPDATE t SET n = 50")
    net.gather(5, 0)
    net.run(3, "INSERT INTO t (id, n) VALUES (2, 2)")
    net.gather(5, 3)
    net.run(5, "UPDATE t SET n = 3 WHERE id = 1")
    return closing(net)


@pytest.mark.parametrize(
    ("sources", "relays", "has_other_judges", "rule"),
    [((3, 5), False, True, "newest"), ((5,), True, True, "evicted"), ((5,), False, False, "evicted")],
)
def test_a_voter_that_does_not_wait_lists_the_hidden_row(sources, relays, has_other_judges, rule):
    with with_hidden_row(has_other_judges=has_other_judges) as net:
        net.admit(5, relays=relays)
        assert net.gather(0, *sources).overruled
        assert net.run(0, "SELECT n FROM t WHERE id = 1") == [(3,)] and net.run(0, LISTED) == [(rule, 50, 0)]


def test_a_change_waits_for_its_quarantined_predecessor():
    parameters = "on_error = quarantine, on_conflict = 'greatest(n)'"
    with chain(parameters, "CREATE UNIQUE INDEX ON t (shop)", voters=(0, 3)) as net:
        net.hosts[0].engine.exchange.has_other_judges = lambda table: True
        net.run(3, "UPDATE t SET shop = 'b', n = 9")
        net.gather(1, 3)
        net.run(0, "INSERT INTO t (id, shop) VALUES (2, 'b')")
        assert net.gather(0, 3).quarantined
        net.run(1, "UPDATE t SET shop = 'c', n = 8")
        assert net.scatter(1, 0).quarantined
        net.run(0, "DELETE FROM t WHERE id = 2")
        net.gather(0, 3)
        net.scatter(1, 0)
        assert net.run(0, "SELECT shop, n FROM t") == [("c", 8)] and not net.run(0, LISTED)


def test_a_change_does_not_wait_for_one_that_all_voters_have_refused():
    table = TABLE.format("on_error = quarantine, on_conflict = 'greatest(n)'")
    policies = (
        "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY low ON t FOR SELECT USING (n < 50)",
        "CREATE POLICY edit ON t FOR UPDATE USING (true) WITH CHECK (shop <> 'bad')",
    )
    with closing(ConfinedNetwork(table, GRANT, *policies, voters=(0, 3))) as net:
        net.hosts[0].engine.exchange.has_other_judges = lambda table: True
        net.run(3, "INSERT INTO t VALUES (1, 'good', 1)")
        net.scatter(3, 0, 2)
        net.run(2, "UPDATE t SET shop = 'bad'")
        net.scatter(2, 0, 3)
        net.run(0, "UPDATE t SET n = 50")
        for voter in (0, 3):
            net.gather(1, voter)
        net.run(1, "UPDATE t SET n = 3")
        assert not net.scatter(1, 0).quarantined
        assert net.run(0, "SELECT n FROM t") == [(50,)] and net.run(0, LISTED) == [("greatest(n)", 3, 1)]


def test_a_change_from_before_the_admission_of_its_site_is_no_conflict():
    with closing(ConfinedNetwork(TABLE.format("on_error = abort"), GRANT, voters=(0, 1), sites=(2,))) as net:
        net.run(2, "INSERT INTO t (id, n) VALUES (1, 10)")
        net.scatter(2, 0)
        net.gather(1, 0)
        net.run(1, "UPDATE t SET n = 7")
        net.everywhere("CREATE ROLE site1 IN ROLE sites")
        net.admit(1)
        net.gather(1, 0)
        assert not net.scatter(1, 0).overruled
        assert net.run(0, "SELECT n FROM t") == [(7,)]


@pytest.mark.parametrize("retries", [False, True])
def test_a_change_that_waited_for_its_judge_replaces_no_hidden_row_unlisted(retries):
    with with_hidden_row() as net:
        assert net.scatter(5, 0).quarantined
        if retries:
            net.hosts[0].do("resolve_quarantined", {"t": None}, None, keep=None)
        else:
            net.gather(0, 3)
            net.scatter(5, 0)
        assert net.run(0, "SELECT n FROM t WHERE id = 1") == [(3,)]
        assert [one[1:] for one in net.run(0, LISTED)] == [(50, 0)]


def test_an_update_on_the_hub_ends_the_wait_for_a_lost_voter():
    with with_lagging_judge("on_error = abort", "UPDATE t SET n = n + 1") as net:
        with pytest.raises(ConflictError, match="let the voters exchange"):
            net.scatter(1, 0)
        net.run(0, "UPDATE t SET n = 11")
        net.scatter(1, 0, keep="source")
        assert net.run(0, "SELECT n FROM t") == [(21,), (99,)]


@pytest.mark.parametrize("parameters", ["counters = n", "on_conflict = newest_column"])
def test_a_lagging_judge_takes_the_changes_that_merge(parameters):
    with with_lagging_judge(parameters, "UPDATE t SET n = n + 1") as net:
        net.scatter(1, 0)
        net.gather(0, 3)
        assert net.run(0, "SELECT n FROM t") == [(21,), (99,)]
