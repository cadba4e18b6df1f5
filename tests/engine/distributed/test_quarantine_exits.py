"""Each entry of a quarantine has a way out: DISCARD, ACCEPT, or the correction of a site's clock."""

import pytest
from confined_network import ConfinedNetwork

from exdbsql.engine.distributed import quotas
from exdbsql.engine.distributed.sites.wrong_clock import RefusedTimes
from exdbsql.schema.distribution.shipment import RELOAD
from exdbsql.schema.errors import ConflictError, DataError

YEAR_US = 365 * 86_400 * 10**6
REASSIGN = "UPDATE job SET shop = 'site2' WHERE id = 1"


@pytest.fixture
def chain():
    made = []

    def make(options="on_conflict = newest", **more):
        net = ConfinedNetwork(
            "CREATE DISTRIBUTED TABLE job (id int PRIMARY KEY, shop text, tag text UNIQUE, note text, hours int NOT NULL)"
            f" WITH (on_error = quarantine, {options})",
            "GRANT ALL ON job TO sites",
            "ALTER TABLE job ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY own ON job USING (shop = current_user)",
            **more,
        )
        made.append(net)
        net.run(0, "INSERT INTO job VALUES (1, 'site1', 'a', '', 10), (2, 'site2', 'b', '', 0)")
        net.gather(1, 0)
        return net

    yield make
    for net in made:
        net.close()


def resolve(net, keep, node=0):
    report = net.hosts[node].do("resolve_quarantined", {"job": None}, None, keep=keep)
    return report.resolved["job"], report.kept["job"]


def held(net, node=0):
    return [state for (state,) in net.run(node, "SELECT sqlstate FROM exdb_quarantine")]


def ids(net, node):
    return [one for (one,) in net.run(node, "SELECT id FROM job")]


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "newest_column", "'greatest(note)'", "error", "newest, counters = hours"])
def test_a_second_discard_ends_a_row_that_the_site_has_edited(chain, rule):
    keep = "target" if rule == "error" else None
    net = chain(f"on_conflict = {rule}")
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'b', '', 0)")
    net.scatter(1, 0)
    assert resolve(net, "discard") == (1, 0)
    net.run(1, "UPDATE job SET note = 'leaks' WHERE id = 3")
    for expected in (1, 0):
        net.scatter(1, 0, keep=keep and "source")
        for _ in range(2):
            net.run(0, "UPDATE job SET hours = hours + 1 WHERE id = 2")
            net.gather(1, 0, keep=keep)
        assert resolve(net, "discard") == (expected, 0)
    assert ids(net, 1) == [1]
    assert len(net.run(1, "SELECT rule FROM exdb_conflicts")) <= 1


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "newest_column", "newest_column, counters = hours"])
def test_a_gather_before_the_discard_does_not_renew_an_edited_row(chain, rule):
    net = chain(f"on_conflict = {rule}")
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'b', '', 0)")
    net.scatter(1, 0)
    resolve(net, "discard")
    net.run(1, "UPDATE job SET note = 'leaks' WHERE id = 3")
    for expected in (1, 0):
        net.scatter(1, 0)
        net.gather(1, 0)
        assert resolve(net, "discard") == (expected, 0)
        net.gather(1, 0)
    assert ids(net, 1) == [1]


@pytest.mark.sampled
@pytest.mark.parametrize("change", ["ADD more int DEFAULT 1", "DROP note", "ALTER hours TYPE bigint"])
def test_a_discard_after_ddl_undoes_the_change(chain, change):
    net = chain()
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'b', '', 0)")
    net.scatter(1, 0)
    net.everywhere(f"ALTER TABLE job {change}")
    assert resolve(net, "discard") == (1, 0)
    net.scatter(1, 0)
    net.gather(1, 0)
    assert (held(net), ids(net, 1)) == ([], [1])
    assert net.run(0, "SELECT rule, losing_row ->> 'tag' FROM exdb_conflicts") == [("discard", "b")]


def test_a_hub_that_evicts_dismisses_an_entry_and_deletes_nothing(chain):
    net = chain(voters=(0, 10))
    net.scatter(0, 10)
    net.hosts[0].do("evict", {"job": lambda row: row[0] == 1}, [10])
    net.run(1, "UPDATE job SET tag = 'b'")
    net.scatter(1, 0)
    assert resolve(net, "discard") == (1, 0)
    assert not net.scatter(1, 0).quarantined and not held(net)
    net.scatter(0, 1, 10)
    assert net.evict(1, 0).evicted == {"job": 0}
    assert (ids(net, 1), ids(net, 10)) == ([1], [1, 2])
    net.run(1, "UPDATE job SET tag = 'c'")
    net.scatter(1, 0)
    assert ids(net, 0) == [1, 2]
    assert not net.hosts[0].engine.tables["job"].distributed.conflicts.quarantine


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "error", "'greatest(note)'"])
def test_accepted_work_reaches_all_nodes_as_a_change_of_the_hub(chain, rule):
    net = chain(f"on_conflict = {rule}", voters=(0, 10))
    net.run(
        1, "UPDATE job SET note = 'done'", "INSERT INTO job VALUES (3, 'site2', 'c', '', 0), (4, 'site2', 'b', '', 0)"
    )
    net.run(0, REASSIGN)
    net.scatter(0, 2, 10)
    net.scatter(1, 0, 10)
    assert (held(net), resolve(net, None)) == (["42501"] * 3, (0, 3))
    assert (resolve(net, "accept"), held(net)) == ((2, 1), ["23505"])
    assert net.run(0, "SELECT losing_row ->> 'shop' FROM exdb_conflicts") == [("site2",)]
    resolve(net, "discard")
    net.scatter(0, 1, 2, 10)
    assert not net.scatter(1, 0, 10).travelled
    assert held(net) == held(net, 10) == []
    rows = net.run(0, "TABLE job")
    assert rows == net.run(10, "TABLE job") == net.run(1, "TABLE job") + net.run(2, "TABLE job")
    assert [row[3] for row in rows] == ["done", "", ""]


@pytest.mark.sampled
@pytest.mark.parametrize("more", ["", ", counters = hours"])
@pytest.mark.parametrize("is_earlier", [False, True])
def test_accepted_columns_join_those_of_the_hub(chain, more, is_earlier):
    net = chain(f"on_conflict = newest_column{more}", voters=(0, 10))
    writes = [(0, REASSIGN), (1, "UPDATE job SET note = 'done', hours = hours + 1")]
    for node, sql in writes[:: -1 if is_earlier else 1]:
        net.run(node, sql)
    net.scatter(0, 2, 10)
    net.scatter(1, 0, 10)
    assert (held(net), resolve(net, "accept")) == (["42501"], (1, 0))
    net.scatter(0, 1, 2, 10)
    net.scatter(1, 0, 10)
    for node in (0, 2, 10):
        assert net.run(node, "SELECT * FROM job WHERE id = 1") == [(1, "site2", "a", "done", 11)]
    assert ids(net, 1) == held(net) == held(net, 10) == []


@pytest.mark.sampled
@pytest.mark.parametrize("more", ["", ", counters = hours"])
@pytest.mark.parametrize("first", ["unsent", "quarantined", "merged"])
def test_accept_takes_each_column_that_no_merge_has_seen(chain, more, first):
    net = chain(f"on_conflict = newest_column{more}")
    net.run(1, "UPDATE job SET note = 'done'")
    if first == "merged":
        net.scatter(1, 0)
    net.run(0, REASSIGN, "UPDATE job SET note = 'reassigned' WHERE id = 1")
    if first == "quarantined":
        net.scatter(1, 0)
    net.run(1, "UPDATE job SET tag = 'c'")
    for _ in range(2):
        net.scatter(1, 0)
    assert resolve(net, "accept") == (1, 0)
    note, losers = ("reassigned", []) if first == "merged" else ("done", [("reassigned",)])
    assert net.run(0, "SELECT shop, tag, note FROM job WHERE id = 1") == [("site2", "c", note)]
    assert net.run(0, "SELECT losing_row ->> 'note' FROM exdb_conflicts WHERE losing_row ->> 'note' > ''") == losers


def test_dismissed_entries_leave_room_in_the_quota(chain, monkeypatch):
    monkeypatch.setattr(quotas, "SENDER_ROWS", 10)
    net = chain(voters=(0, 10))
    net.hosts[0].do("evict", {"job": None}, [10])
    for first in (10, 20):
        net.run(1, f"INSERT INTO job SELECT g, 'site2', g, '', 0 FROM generate_series({first}, {first + 9}) g")
        net.scatter(1, 0)
        assert resolve(net, "discard") == (10, 0)


@pytest.mark.parametrize("rule", ["newest", "newest_column"])
def test_an_accepted_delete_removes_the_row(chain, rule):
    net = chain(f"on_conflict = {rule}")
    net.run(1, "DELETE FROM job")
    net.run(0, REASSIGN)
    net.gather(2, 0)
    net.scatter(1, 0)
    assert resolve(net, "accept") == (1, 0)
    net.scatter(0, 1, 2)
    assert [ids(net, node) for node in range(3)] == [[2], [], [2]]


def test_accept_tests_the_constraints_on_single_rows(chain):
    net = chain()
    net.run(1, "INSERT INTO job VALUES (3, 'site2', 'c', '', -1)")
    net.scatter(1, 0)
    net.run(0, "ALTER TABLE job ADD CHECK (hours >= 0)")
    assert (resolve(net, "accept"), held(net)) == ((0, 1), ["23514"])


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "newest_column"])
def test_accepted_amounts_count_once_and_leave_the_other_columns(chain, rule):
    net = chain(f"on_conflict = {rule}, counters = hours", voters=(0, 10))
    net.run(0, REASSIGN, "UPDATE job SET hours = hours + 100 WHERE id = 1")
    net.scatter(0, 10)
    for _ in range(2):
        net.run(1, "UPDATE job SET hours = hours + 1")
        net.scatter(1, 0, 10)
        assert resolve(net, "accept") == resolve(net, "accept", 10) == (1, 0)
    for _ in range(2):
        net.gather(0, 1, 10)
        net.scatter(0, 1, 2, 10)
    assert [net.run(node, "SELECT shop, hours FROM job WHERE id = 1") for node in (0, 10, 2)] == [[("site2", 112)]] * 3
    assert ids(net, 1) == held(net) == held(net, 10) == []


def set_clock(net, node, offset_us):
    net.hosts[node].engine.clock_us = lambda: net.hosts[0].engine.clock_us() + offset_us


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "newest_column"])
@pytest.mark.parametrize("more", ["", ", counters = hours"])
def test_rows_flow_once_the_clock_is_corrected(chain, rule, more):
    net = chain(f"on_conflict = {rule}{more}", voters=(0, 10))
    net.run(1, "UPDATE job SET hours = hours + 1")
    net.scatter(1, 0)
    set_clock(net, 1, YEAR_US)
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'c', '', 5)", "UPDATE job SET hours = hours + 1")
    for _ in range(2):
        net.scatter(1, 0)
        assert (held(net), resolve(net, "accept"), resolve(net, "discard")) == (["22008"] * 2, (0, 2), (0, 2))
    set_clock(net, 1, 0)
    net.run(1, "INSERT INTO job VALUES (4, 'site1', 'd', '', 0)")
    net.scatter(1, 0)
    net.run(1, "UPDATE job SET hours = hours + 1 WHERE id = 1")
    net.run(0, "UPDATE job SET note = 'seen' WHERE id = 3")
    net.scatter(1, 0)
    net.scatter(0, 1, 10)
    assert held(net) == []
    assert net.run(10, "SELECT id, note, hours FROM job") == [(1, "", 13), (2, "", 0), (3, "seen", 6), (4, "", 0)]
    assert net.run(1, "TABLE job") == net.run(0, "SELECT * FROM job WHERE id <> 2")
    assert not net.run(0, "SELECT rule FROM exdb_conflicts")
    now = net.hosts[0].engine.clock_us()
    assert all(host.engine.tables["job"].distributed.highest <= now for host in net.hosts.values())


@pytest.mark.parametrize("restarts", [False, True])
def test_a_second_voter_drops_a_retracted_entry_although_it_lacks_nothing(chain, restarts):
    net = chain(voters=(0, 10))
    set_clock(net, 1, YEAR_US)
    net.run(1, "UPDATE job SET note = 'done'")
    net.scatter(1, 0, 10)
    if restarts:
        net.hosts[10].engine.exchange.site_rights.clocks = RefusedTimes()
    set_clock(net, 1, 0)
    net.scatter(1, 0)
    net.gather(10, 0)
    net.scatter(1, 10)
    assert held(net) == held(net, 10) == []


def test_a_table_without_a_quarantine_recovers_too(chain):
    net = chain()
    net.everywhere("ALTER TABLE job RESET (on_error)")
    set_clock(net, 1, YEAR_US)
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'c', '', 5)", "DELETE FROM job WHERE id = 1")
    set_clock(net, 1, 0)
    with pytest.raises(DataError, match="ahead of the hub's clock"):
        net.scatter(1, 0)
    net.gather(0, 1)
    assert ids(net, 0) == [2, 3]


def test_a_clock_that_is_behind_retracts_nothing(chain):
    net = chain()
    net.run(1, "UPDATE job SET note = 'done'")
    before = dict(net.hosts[1].engine.tables["job"].distributed.items())
    set_clock(net, 1, -10 * YEAR_US)
    for _ in range(2):
        net.scatter(1, 0)
    assert dict(net.hosts[1].engine.tables["job"].distributed.items()) == before
    assert net.run(0, "SELECT note FROM job WHERE id = 1") == [("done",)]


def test_the_refused_delete_of_a_row_that_the_hub_lacks_names_its_key(chain):
    net = chain()
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'c', '', 0)")
    net.run(1, "DELETE FROM job WHERE id = 3")
    net.everywhere("REVOKE DELETE ON job FROM sites")
    net.scatter(1, 0)
    assert net.run(0, "SELECT action, key ->> 'id' FROM exdb_quarantine") == [("delete", "3")]
    assert resolve(net, "discard") == (1, 0)


@pytest.mark.parametrize("fetches", [False, True])
def test_a_value_is_listed_that_loses_behind_a_quarantined_edit(chain, fetches):
    """The hub counts the first edit as received, although it has set the row aside."""
    net = chain("on_conflict = newest_column")
    net.run(1, "UPDATE job SET note = 'site' WHERE id = 1")
    net.run(1, "UPDATE job SET tag = 'b' WHERE id = 1")
    net.scatter(1, 0)
    net.run(0, "UPDATE job SET note = 'hub' WHERE id = 1", "UPDATE job SET tag = 'c' WHERE id = 2")
    (net.gather if fetches else net.scatter)(1, 0)
    node = 1 if fetches else 0
    assert net.run(node, "SELECT tag, note FROM job WHERE id = 1") == [("b", "hub")]
    assert net.run(node, "SELECT losing_row ->> 'note' FROM exdb_conflicts") == [("site",)]


@pytest.mark.parametrize("rule", ["newest", "newest_column"])
@pytest.mark.parametrize("deletes", [1, 3])
def test_a_row_keeps_its_counter_if_it_beats_a_delete_on_the_site(chain, rule, deletes):
    net = chain(f"on_conflict = {rule}, counters = hours")
    for number in range(deletes):
        net.run(1, "DELETE FROM job")
        net.run(0, f"UPDATE job SET note = '{number}', hours = hours + 1 WHERE id = 1")
        net.gather(1, 0)
    net.scatter(1, 0)
    net.gather(1, 0)
    assert [net.run(node, "SELECT hours FROM job WHERE id = 1") for node in (0, 1)] == [[(10 + deletes,)]] * 2


@pytest.mark.parametrize("keep", ["source", "target"])
def test_keep_lists_a_value_that_may_have_lost_behind_a_quarantined_edit(chain, keep):
    net = chain("on_conflict = newest_column")
    net.run(1, "UPDATE job SET note = 'site' WHERE id = 1")
    net.run(1, "UPDATE job SET tag = 'b' WHERE id = 1")
    net.scatter(1, 0)
    net.run(0, "UPDATE job SET note = 'hub' WHERE id = 1", "UPDATE job SET tag = 'c' WHERE id = 2")
    net.gather(1, 0, keep=keep)
    assert net.run(1, "SELECT tag, note FROM job WHERE id = 1") == [("b", "hub")]
    assert net.run(1, "SELECT losing_row ->> 'note' FROM exdb_conflicts") == [("site",)]


@pytest.mark.parametrize("fetches", [False, True])
def test_a_value_is_listed_that_loses_behind_an_edit_in_the_quarantine_of_a_site(chain, fetches):
    net = chain("on_conflict = newest_column")
    net.run(1, "INSERT INTO job VALUES (9, 'site1', 'z', '', 0)")
    net.run(0, "UPDATE job SET note = 'hub' WHERE id = 1")
    net.run(0, "UPDATE job SET tag = 'z' WHERE id = 1")
    net.gather(1, 0)
    net.run(1, "UPDATE job SET note = 'site' WHERE id = 1", "UPDATE job SET tag = 'y' WHERE id = 9")
    (net.gather if fetches else net.scatter)(1, 0)
    node = 1 if fetches else 0
    assert net.run(node, "SELECT tag, note FROM job WHERE id = 1") == [("z", "site")]
    assert net.run(node, "SELECT losing_row ->> 'note' FROM exdb_conflicts") == [("hub",)]


def test_a_site_reloads_while_the_hub_quarantines_a_row_that_it_has_not_evicted(chain):
    net = chain()
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'b', '', 0)")
    net.run(1, "INSERT INTO job VALUES (4, 'site1', 'y', '', 0)")
    net.scatter(1, 0)
    net.evict(1, 0)
    assert ids(net, 1) == [3]
    net.gather(1, 0, keep=RELOAD)
    assert sorted(ids(net, 1)) == [1, 3, 4]


def test_a_site_does_not_reload_the_version_before_one_that_it_has_evicted(chain):
    net = chain(voters=(0, 3))
    net.gather(3, 0)
    net.run(3, "INSERT INTO job VALUES (9, 'site2', 'z', '', 0)")
    net.run(0, "UPDATE job SET tag = 'z' WHERE id = 1")
    net.scatter(0, 3)
    net.gather(1, 0)
    net.evict(1, 0)
    with pytest.raises(ConflictError, match="lacks changes of table job"):
        net.gather(1, 3, keep=RELOAD)


@pytest.mark.sampled
@pytest.mark.parametrize("rule", ["newest", "newest_column", "newest_column, counters = hours"])
@pytest.mark.parametrize("voters", [(0, 3), (3, 0)])
def test_a_discard_is_not_repeated_for_a_row_that_a_second_voter_changes(chain, rule, voters):
    net = chain(f"on_conflict = {rule}", voters=(0, 3))
    net.run(1, "INSERT INTO job VALUES (3, 'site1', 'b', '', 0)")
    net.scatter(1, 0, 3)
    assert resolve(net, "discard") == (1, 0)
    net.run(1, "UPDATE job SET note = 'leaks' WHERE id = 3")
    discarded = []
    for _ in range(4):
        net.scatter(1, 0)
        net.run(3, "UPDATE job SET hours = hours + 1 WHERE id = 3")
        net.gather(1, *voters)
        discarded.append(resolve(net, "discard")[0])
    assert discarded == [1, 0, 0, 0]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("revoked", "action", "hours"),
    [("DELETE", "accept", 3), ("DELETE, UPDATE", "accept", 3), ("DELETE, UPDATE", "discard", 10)],
)
def test_a_site_that_reinserts_without_the_right_to_delete_agrees_on_the_counter(chain, revoked, action, hours):
    net = chain("on_conflict = newest_column, counters = hours")
    net.everywhere(f"REVOKE {revoked} ON job FROM sites")
    net.run(1, "DELETE FROM job", "INSERT INTO job VALUES (1, 'site1', 'a', 'new', 3)")
    net.scatter(1, 0)
    resolve(net, action)
    net.gather(1, 0)
    assert [net.run(node, "SELECT hours FROM job WHERE id = 1") for node in (0, 1)] == [[(hours,)]] * 2
