"""Rows follow their visibility to a confined site, also after evictions. Nodes 0 and 3 are voters."""

from contextlib import closing

import pytest
from confined_network import ConfinedNetwork

from exdbsql.cluster.exchange import frames
from exdbsql.engine.disk.spilled_map import SpilledMap
from exdbsql.engine.distributed import pieces, returned_parents
from exdbsql.engine.distributed.sites import shown_keys
from exdbsql.engine.distributed.sites.rights import Right
from exdbsql.engine.mvcc.dots import conflict_log
from exdbsql.schema.distribution.knowledge import MAX_RANGES
from exdbsql.schema.distribution.shipment import RELOAD
from exdbsql.schema.errors import ConflictError, IntegrityError, ProgrammingError

SCHEMA = (
    "CREATE DISTRIBUTED TABLE job (id int PRIMARY KEY, owner text, note text{0})",
    "CREATE DISTRIBUTED TABLE step (id int PRIMARY KEY, job int REFERENCES job, note text{0})",
    "CREATE DISTRIBUTED TABLE photo (id int PRIMARY KEY, step int REFERENCES step, note text{0})",
    "GRANT ALL ON job, step, photo TO sites",
    *(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY" for table in ("job", "step", "photo")),
    "CREATE POLICY own ON job USING (owner = current_user)",
    "CREATE POLICY own ON step USING (job IN (SELECT id FROM job))",
    "CREATE POLICY own ON photo USING (step IN (SELECT id FROM step))",
)
RULES = ("on_conflict = error", "on_conflict = newest", "on_conflict = newest_column", "counters = n")


@pytest.fixture
def start():
    """Site 1 has the odd jobs. Step n belongs to job n / 10."""
    made = []

    def make(*more, rule=RULES[0], jobs=4, **options):
        schema = (sql.format(f", n int NOT NULL DEFAULT 0) WITH ({rule}") for sql in SCHEMA)
        made.append(net := ConfinedNetwork(*schema, *more, **{"voters": (0, 3)} | options))
        net.run(0, f"INSERT INTO job SELECT g, 'site' || 2 - g % 2 FROM generate_series(1, {jobs}) g")
        net.run(0, "INSERT INTO step SELECT id * 10 + g, id FROM job, generate_series(0, 1) g ORDER BY 1")
        net.scatter(0, 3)
        net.gather(1, 0, 3)
        return net

    yield make
    for net in made:
        net.close()


def ids(net, table, node=1):
    return [one for (one,) in net.run(node, f"SELECT id FROM {table}")]


def forget(net):
    """The voters lose their memory of the deliveries, as in a restart."""
    for voter in net.voters:
        net.hosts[voter].engine.exchange._shown_keys = None


def listed_keys(net, voter=0):
    return sum(frames.count_changes(one[5]) for one in net.heard[voter] if one[1] == frames.KEYS and one[8:])


@pytest.mark.sampled
@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("forgets", [False, True])
def test_a_reassigned_job_arrives_with_its_steps_and_evicted_rows_stay_away(start, rule, forgets):
    net = start(rule=rule)
    net.evict(1, 0)
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 2")
    if forgets:
        forget(net)
    net.gather(1, 0)
    assert (ids(net, "job"), ids(net, "step")) == ([2], [20, 21])
    net.gather(3, 0)
    net.gather(1, 3)
    assert (ids(net, "job"), ids(net, "step")) == ([2], [20, 21])


@pytest.mark.sampled
@pytest.mark.parametrize("forgets", [False, True])
@pytest.mark.parametrize(
    "change", ["INSERT INTO shared VALUES (2)", "ALTER POLICY own ON job USING (owner = current_user OR id = 2)"]
)
def test_an_unchanged_row_that_becomes_visible_arrives(start, change, forgets):
    policy = "ALTER POLICY own ON job USING (owner = current_user OR id IN (TABLE shared))"
    net = start("CREATE TABLE shared (id int)", "GRANT SELECT ON shared TO sites", policy)
    net.evict(1, 0)
    net.everywhere(change)
    if forgets:
        forget(net)
    net.gather(1, 0)
    assert (ids(net, "job"), ids(net, "step")) == ([2], [20, 21])


def test_a_site_keeps_a_bounded_number_of_spared_dots_through_a_restart(start, monkeypatch, tmp_path):
    monkeypatch.setattr(conflict_log, "MAX_SPARED", 5)
    net = start(jobs=40, folder=tmp_path)
    net.evict(1, 0)
    spared = net.hosts[1].engine.tables["step"].distributed.conflicts.spared
    assert [len(edges) for edges in spared.values()] == [10]
    net.connections[1].close()
    net.open(1)
    assert net.hosts[1].engine.tables["step"].distributed.conflicts.spared == spared


@pytest.mark.sampled
@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("is_confined", [False, True])
@pytest.mark.parametrize("is_pushed", [False, True])
def test_the_evicted_ancestors_of_a_new_row_return(start, rule, is_confined, is_pushed):
    nodes = {} if is_confined else {"voters": (0, 1, 3), "sites": ()}
    net = start(rule=rule, **nodes)
    net.evict(1, 0)
    net.run(0, "INSERT INTO photo VALUES (1, 31)")
    net.scatter(0, 1) if is_pushed else net.gather(1, 0)
    assert [ids(net, table) for table in ("job", "step", "photo")] == [[3], [31], [1]]
    assert not net.gather(1, 0).travelled
    net.run(1, "UPDATE job SET note = 'again', n = n + 1")
    net.scatter(1, 0)
    assert net.run(0, "SELECT note, n FROM job WHERE id = 3") == [("again", 1)]
    assert net.run(0, "TABLE exdb_conflicts") == []


@pytest.mark.slow
@pytest.mark.parametrize("evicts", [False, True])
def test_many_scattered_rows_of_the_site_return_with_their_parent(start, tmp_path, evicts):
    net, steps = start(folder=tmp_path), MAX_RANGES + 500
    net.run(1, f"INSERT INTO photo SELECT g, 10 + g % 2 * 20 FROM generate_series(1, {2 * steps}) g")
    net.scatter(1, 0)
    net.run(0, "UPDATE job SET owner = 'site2' WHERE id = 3")
    net.gather(1, 0)
    assert len(ids(net, "photo")) == steps
    if evicts:
        net.evict(1, 0)
    net.connections[1].close()
    net.open(1)
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 3")
    net.gather(1, 0)
    assert len(ids(net, "photo")) == steps * (2 - evicts)
    net.evict(1, 0)
    forget(net)
    assert not net.gather(1, 0).taken


def test_the_keys_of_many_parents_on_disk_are_spilled(start, monkeypatch, tmp_path):
    spilled, init = [], SpilledMap.__init__
    monkeypatch.setattr(SpilledMap, "__init__", lambda self, disk: spilled.append(init(self, disk)))
    monkeypatch.setattr(returned_parents, "_PIECES_IN_MEMORY", 0)
    net = start(rule="storage = disk", folder=tmp_path, voters=(0, 1, 3), sites=())
    net.evict(1, 0)
    net.run(0, "INSERT INTO photo VALUES (1, 10), (2, 11), (3, 31), (4, 31)")
    spilled.clear()
    net.gather(1, 0)
    assert spilled and [ids(net, table) for table in ("job", "step")] == [[1, 3], [10, 11, 31]]


def test_running_deliveries_share_a_limit(start, monkeypatch):
    monkeypatch.setattr(shown_keys, "COUNTED_CHANGES", 1)
    monkeypatch.setattr(shown_keys, "_CHANGE_BYTES", shown_keys.MAX_BYTES // 10)
    monkeypatch.setattr(pieces, "PIECE_ROWS", 4)
    net = start(jobs=40)
    forget(net)
    hub, site = (net.hosts[node].engine.exchange for node in (0, 2))
    with closing(hub.deliver(2, site.vectors(["job"]), {}, site.read_keys)) as stalled:
        next(filter(None, stalled))
        net.run(0, "UPDATE job SET owner = 'site2' WHERE id = 1")
        net.gather(1, 0)
        assert ids(net, "job") == list(range(3, 40, 2))
        assert all(len(one.keys) < 10 for states in hub._shown_keys._states.values() for one in states)
    assert not hub._shown_keys._changes
    net.gather(1, 0)
    net.heard[0].clear()
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 1")
    net.gather(1, 0)
    assert ids(net, "step")[:2] == [10, 11] and listed_keys(net) == 0


def test_a_row_returns_that_a_delivery_without_a_bookmark_has_withdrawn(start):
    net = start(jobs=6)
    net.run(3, "INSERT INTO step VALUES (59, 5)")
    net.gather(1, 3)
    net.hosts[1].do("evict", {"step": lambda row: row[1] == 5}, [3])
    net.gather(1, 0)
    net.run(0, "UPDATE job SET owner = 'site' || id % 2 + 1 WHERE id IN (1, 2)")
    net.gather(1, 0)
    assert 10 not in ids(net, "step")
    net.gather(0, 3)
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 1")
    net.gather(1, 0)
    assert ids(net, "step") == [10, 11, 20, 21, 30, 31]


def test_a_hidden_parent_does_not_return(start):
    net = start("ALTER POLICY own ON step USING (job IN (SELECT id FROM job) OR note = 'public')")
    net.evict(1, 0)
    net.run(0, "INSERT INTO step VALUES (29, 2, 'public')")
    with pytest.raises(IntegrityError, match="foreign key"):
        net.gather(1, 0)
    assert "site2" not in repr(net.heard[1])


@pytest.mark.sampled
@pytest.mark.parametrize("jobs", [20, 200])
def test_the_cost_of_a_gather_follows_the_changes(start, monkeypatch, jobs):
    net, tested, allows = start(jobs=jobs), [], Right.allows
    monkeypatch.setattr(Right, "allows", lambda right, view, rows: tested.extend(rows) or allows(right, view, rows))
    net.gather(2, 0)
    net.run(0, "INSERT INTO job VALUES (0, 'nobody')")
    net.heard[0].clear()
    assert (net.gather(2, 0).travelled, listed_keys(net)) == ({}, 0)
    for attempt in range(2):  # Site 1 has fetched from two voters at once, so it first lists its rows.
        net.run(0, "UPDATE job SET note = 'x' WHERE id = 2", "UPDATE step SET note = 'x' WHERE id = 20")
        tested.clear(), net.heard[0].clear()
        assert not net.gather(1, 0).travelled
        assert not attempt or (len(tested), listed_keys(net)) == (2, 0)
    net.run(0, "UPDATE job SET owner = 'site2' WHERE id = 1", "DELETE FROM step WHERE id = 30")
    net.gather(1, 0)
    assert (ids(net, "job")[0], ids(net, "step")[0], listed_keys(net)) == (3, 31, 0)


def test_a_policy_that_reads_a_view_follows_the_rows_that_the_site_cannot_see(start):
    view = "CREATE VIEW open_job AS SELECT id FROM job WHERE note = 'open'"
    tables = "CREATE DISTRIBUTED TABLE hint (id int PRIMARY KEY)", "ALTER TABLE hint ENABLE ROW LEVEL SECURITY"
    rights = "GRANT SELECT ON open_job, hint TO sites", "CREATE POLICY p ON hint USING (id IN (TABLE open_job))"
    net = start(view, *tables, *rights)
    net.run(0, "INSERT INTO hint VALUES (2)")
    for note, expected in (("closed", []), ("open", [2]), ("closed", [])):
        net.run(0, f"UPDATE job SET note = '{note}' WHERE id = 2")
        net.gather(1, 0)
        assert ids(net, "hint") == expected


@pytest.mark.sampled
@pytest.mark.parametrize("limit", ["MAX_KEYS", "MAX_BYTES", None])
def test_a_voter_withdraws_the_rows_that_the_site_has_got_from_elsewhere(start, monkeypatch, limit):
    if limit:
        monkeypatch.setattr(shown_keys, limit, 2)
    net = start()
    net.run(1, "INSERT INTO job VALUES (5, 'site1')", "INSERT INTO step VALUES (50, 5)")
    net.scatter(1, 0)
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 2")
    net.gather(1, 0)
    assert ids(net, "step") == [10, 11, 20, 21, 30, 31, 50]
    net.run(0, "UPDATE job SET owner = 'site2' WHERE id IN (2, 5)")
    net.gather(3, 0)
    net.gather(1, 3)
    assert (ids(net, "job"), ids(net, "step")) == ([1, 3], [10, 11, 30, 31])


@pytest.mark.sampled
@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("is_confined", [False, True])
def test_a_reload_brings_evicted_rows_back_and_keeps_unshipped_changes(start, rule, is_confined):
    net = start(rule=rule, jobs=5, **({} if is_confined else {"voters": (0, 1, 3), "sites": ()}))
    net.hosts[1].do("evict", {"step": lambda row: row[1] == 1, "job": lambda row: row[0] == 1}, [0])
    net.run(1, "UPDATE job SET note = 'mine' WHERE id = 3", "INSERT INTO step VALUES (39, 3)")
    net.run(1, "DELETE FROM step WHERE id = 30")
    net.run(0, "DELETE FROM step WHERE job = 5")
    net.gather(1, 0, keep=RELOAD)
    assert [one for one in ids(net, "step") if one // 10 % 2] == [10, 11, 31, 39]
    assert net.run(1, "SELECT id, note FROM job WHERE id % 2 = 1") == [(1, None), (3, "mine"), (5, None)]
    assert sum(net.scatter(1, 0).taken.values()) == 3
    assert net.run(1, "SELECT * FROM step WHERE job % 2 = 1") == net.run(0, "SELECT * FROM step WHERE job % 2 = 1")


@pytest.mark.sampled
@pytest.mark.parametrize("sources", [[1], [1, 3]])
def test_a_voter_cannot_reload_from_a_confined_site(start, sources):
    net = start()
    net.run(1, "INSERT INTO job VALUES (5, 'site1')")
    net.scatter(1, 0)
    with pytest.raises(ProgrammingError, match="cannot be a confined site"):
        net.gather(0, *sources, keep=RELOAD)
    assert ids(net, "job", 0) == [1, 2, 3, 4, 5]


@pytest.mark.sampled
@pytest.mark.parametrize("is_confined", [False, True])
def test_a_reload_waits_for_the_changes_that_the_node_has_evicted(start, is_confined):
    net = start(**({} if is_confined else {"voters": (0, 1, 3), "sites": ()}))
    net.run(1, "UPDATE job SET note = 'new' WHERE id = 1")
    net.scatter(1, 3)
    net.evict(1, 3)
    with pytest.raises(ConflictError, match="node 0 lacks changes of table job that this node has evicted"):
        net.gather(1, 0, keep=RELOAD)
    net.gather(0, 3)
    net.gather(1, 0, keep=RELOAD)
    assert net.run(1, "SELECT note FROM job WHERE id = 1") == [("new",)]


def test_a_reload_keeps_a_row_whose_successor_the_source_has_quarantined(start):
    net = start("ALTER TABLE job SET (on_error = quarantine)")
    net.run(1, "INSERT INTO job VALUES (5, 'site1')")
    net.scatter(1, 0)
    net.run(1, "UPDATE job SET owner = 'site2' WHERE id = 5")
    net.scatter(1, 3)
    net.gather(0, 3, keep=RELOAD)
    assert ids(net, "job", 0) == [1, 2, 3, 4, 5]


def test_the_only_writer_of_a_table_lists_each_key_once(start):
    net = start()
    net.gather(1, 0)
    for first in (0, 50, 100):
        net.run(1, f"INSERT INTO photo SELECT {first} + g, 10 FROM generate_series(1, 50) g")
        net.scatter(1, 0)
        net.heard[0].clear()
        net.gather(1, 0)
        assert listed_keys(net) == 50


def test_pieces_of_hidden_rows_do_not_travel(start, monkeypatch):
    net = start()
    net.run(0, "INSERT INTO photo SELECT generate_series(1, 100), 20")
    monkeypatch.setattr(pieces, "PIECE_ROWS", 2)
    net.heard[1].clear()
    net.hosts[1].do("gather", ["photo"], [0])
    assert 1 <= sum(frame[1] == frames.SHIPMENT for frame in net.heard[1]) <= 2


@pytest.mark.sampled
@pytest.mark.parametrize("voters", [(0, 3), (3, 0)])
def test_a_row_leaves_after_a_first_gather_from_two_voters(start, voters):
    net = start()
    net.run(3, "UPDATE job SET owner = 'site1' WHERE id = 2")
    net.gather(2, *voters)
    net.gather(2, 3)
    assert (ids(net, "job", 2), ids(net, "step", 2)) == ([4], [40, 41])


@pytest.fixture
def trusted(start):
    """Node 3 has a row that clashes with the note 'taken'."""
    unique = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, note text UNIQUE) WITH (on_error = quarantine)"
    net = start(unique, voters=(0, 1, 3), sites=())
    net.run(3, "INSERT INTO t VALUES (9, 'taken')")
    net.run(0, "INSERT INTO t VALUES (1, 'old')")
    net.gather(1, 0)
    return net


def test_a_reload_keeps_a_row_whose_quarantined_successor_has_another_author(trusted):
    trusted.run(1, "UPDATE t SET note = 'taken'")
    trusted.scatter(1, 3)
    trusted.gather(0, 3, keep=RELOAD)
    assert ids(trusted, "t", 0) == [1, 9]


def test_a_reload_waits_for_an_evicted_change_that_its_source_has_quarantined(trusted):
    trusted.scatter(1, 3)
    trusted.run(1, "UPDATE t SET note = 'taken'")
    trusted.scatter(1, 0, 3)
    trusted.evict(1, 0)
    with pytest.raises(ConflictError, match="lacks changes of table t"):
        trusted.gather(1, 3, keep=RELOAD)


def test_a_reload_learns_of_a_forgotten_delete_beside_a_quarantine(trusted):
    trusted.run(0, "DELETE FROM t", "INSERT INTO t VALUES (2, 'taken')")
    exchange = trusted.hosts[0].engine.exchange
    for _ in exchange.forget_tombstones("t", [exchange.vectors(["t"])["t"]]):
        pass
    trusted.scatter(3, 0)
    trusted.gather(1, 0, keep=RELOAD)
    assert ids(trusted, "t", 1) == [2]


def edit_while_hidden(net, forgets=False):
    """The site and the hub change step 10. The site gathers only while the job belongs to another site."""
    net.everywhere("ALTER TABLE job SET (on_error = quarantine)")
    net.run(1, "UPDATE step SET note = 'site' WHERE id IN (10, 11)")
    net.run(0, "UPDATE job SET owner = 'site2' WHERE id = 1", "UPDATE step SET note = 'hub' WHERE id = 10")
    if forgets:
        forget(net)
    for _ in range(2):
        net.gather(1, 0)
    net.run(0, "UPDATE job SET owner = 'site1' WHERE id = 1")


@pytest.mark.sampled
@pytest.mark.parametrize("forgets", [False, True])
@pytest.mark.parametrize("finds_out", ["scatter", "gather"])
def test_an_unshipped_change_conflicts_with_a_version_that_was_hidden(start, finds_out, forgets):
    edit_while_hidden(net := start(), forgets)
    with pytest.raises(ConflictError, match=r"\(id\)=\(10\) of table step"):
        getattr(net, finds_out)(1, 0)


@pytest.mark.sampled
@pytest.mark.parametrize("rule", RULES[1:3])
@pytest.mark.parametrize("finds_out", ["scatter", "gather"])
def test_a_conflict_with_a_version_that_was_hidden_is_listed(start, rule, finds_out):
    edit_while_hidden(net := start(rule=rule))
    for exchange in getattr(net, finds_out), net.scatter, net.gather:
        exchange(1, 0)
    assert [one for node in (0, 1) for one in net.run(node, "SELECT losing_row ->> 'note' FROM exdb_conflicts")] == [
        ("site",)
    ]
    assert net.run(1, "SELECT id, note FROM step WHERE job = 1") == [(10, "hub"), (11, "site")]
    assert not unseen(net)


def unseen(net):
    return net.hosts[1].engine.tables["step"].distributed.knowledge.due.get("unseen")


def test_a_filter_that_excludes_the_changed_row_does_not_hide_the_conflict(start):
    net = start()
    net.run(1, "UPDATE job SET note = 'site' WHERE id = 1")
    net.everywhere("ALTER TABLE step DROP CONSTRAINT step_job_fkey", "ALTER POLICY own ON job USING (false)")
    net.run(0, "UPDATE job SET n = 9 WHERE id = 1")
    net.gather(1, 0, where="note = 'other'")
    net.everywhere("ALTER POLICY own ON job USING (true)")
    with pytest.raises(ConflictError, match=r"\(id\)=\(1\) of table job"):
        net.scatter(1, 0)


def test_a_site_that_keeps_writing_forgets_the_hidden_versions(start):
    edit_while_hidden(net := start(rule=RULES[1]))
    assert unseen(net)
    net.scatter(1, 0)
    net.run(1, "UPDATE step SET note = 'more' WHERE id = 30")
    net.gather(1, 0)
    assert not unseen(net)


def test_a_site_that_may_only_read_hears_of_no_hidden_version(start):
    net = start()
    net.run(1, "INSERT INTO step VALUES (99, 1)")
    net.everywhere("REVOKE UPDATE, DELETE ON step FROM sites")
    net.run(0, "INSERT INTO step VALUES (99, 2)")
    net.gather(1, 0)
    assert not unseen(net)
