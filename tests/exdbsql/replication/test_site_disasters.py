"""A hub (node 0) or a site (node 1) loses its data."""

import shutil

import pytest

import exdbsql
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.replication.durability.node_storage import NodeStorage
from waiting import eventually

from ..real_nodes import free_addresses, nodes

SCHEMA = """
CREATE DISTRIBUTED TABLE reading (id bigserial PRIMARY KEY, v int);
CREATE DISTRIBUTED TABLE price (id int PRIMARY KEY, site int);
CREATE LOCAL TABLE note (id int PRIMARY KEY);
CREATE TABLE setting (id int PRIMARY KEY);
"""
HUB, SITE = 0, 1
SECRET = "the secret of this hub and its site"
SHIP, EVICT = "SCATTER reading TO 0", "EVICT reading RECEIVED BY 0"
FETCH = "GATHER price WHERE (site = 1) FROM 0"
READINGS, PRICES = "SELECT v FROM reading ORDER BY v", "SELECT id FROM price ORDER BY id"


class Chain:
    """As after `exdbsql init`, the hub's configuration does not list the site."""

    def __init__(self, made):
        self.made = made
        self._settings = [{"nodes": made.params(HUB).nodes[:1]}, {"hub_only": True}]

    def start(self, node):
        self.made.start(node, **self._settings[node])
        if node == HUB:
            self.made.ready(HUB)

    def restart(self, node):
        self.made.crash(node)
        self.start(node)

    def run(self, node, *statements):
        with self.made.connect(node) as con:
            for sql in statements:
                cursor = con.execute(sql)
            return [row[0] for row in cursor.fetchall()] if cursor.description else None

    def everywhere(self, *statements):
        self.run(HUB, *statements)
        self.made.node(HUB).wait_applied_everywhere()

    def collect(self, value, *statements):
        self.run(SITE, f"INSERT INTO reading (v) VALUES ({value})", *statements)

    def back_up(self, node):
        with self.made.connect(node) as con:
            con.backup(self.made.folder / "backup", all_nodes=False)

    def wipe(self, node):
        self.made.crash(node)
        shutil.rmtree(self.made.folder / str(node))

    def restore(self, node):
        self.wipe(node)
        folder, params = self.made.folder, self.made.params(node, **self._settings[node])
        place = folder / str(node), exdbsql.load_dictionary(SCHEMA), params
        exdbsql.restore(folder / "backup", *place, token="new", allow_partial=not params.hub_only)
        self.start(node)
        self.await_refusal()

    def await_refusal(self):
        node = self.made.node(SITE)
        eventually(lambda: node.cluster_state().reasons and not node.status().has_quorum, "the hub refuses the site")

    def join(self, option=""):
        self.run(SITE, f"ALTER CLUSTER JOIN '{self.made.node(HUB).status().cluster:016x}' {option}")

    def knowledge(self, node):
        return self.made.databases[node].engine.exchange.vectors(["reading", "price"])

    def saved(self):
        return "".join(path.read_text() for path in (self.made.folder / str(SITE)).glob("*.sql"))


@pytest.fixture
def chain(tmp_path):
    """The site has evicted reading 1, has shipped reading 2, and holds one of two prices."""
    with nodes(tmp_path, (1, 0), SCHEMA, start=False, is_disk=True, secret=SECRET) as made:
        chain = Chain(made)
        chain.start(HUB)
        chain.start(SITE)
        made.ready()
        chain.run(HUB, "INSERT INTO price VALUES (1, 1), (2, 2)")
        chain.collect(1, SHIP, EVICT, FETCH, "INSERT INTO note VALUES (7)")
        chain.collect(2, SHIP)
        yield chain


def losses(caplog):
    return [message for message in caplog.messages if "already evicted" in message]


def assert_works(chain, readings):
    """The site ships, evicts and follows its filter, and the hub has these earlier readings."""
    chain.collect(99, SHIP, EVICT)
    assert (chain.run(HUB, READINGS), chain.run(SITE, READINGS)) == ([*readings, 99], [])
    chain.run(HUB, "UPDATE price SET site = 3 - site")
    assert chain.run(SITE, FETCH, PRICES) == [2]


def test_a_join_that_is_cancelled_during_its_checks_changes_nothing(chain, monkeypatch):
    chain.back_up(HUB)
    chain.everywhere("INSERT INTO setting VALUES (4711)")
    chain.restore(HUB)
    with chain.made.connect(SITE) as con, pytest.raises(exdbsql.OperationalError, match="due to user request"):
        monkeypatch.setattr("exdbsql.replication.joining._misfits", lambda *_: con.cancel() or ())
        con.execute(f"ALTER CLUSTER JOIN '{chain.made.node(HUB).status().cluster:016x}'")
    assert not chain.made.node(SITE).is_detached
    assert (chain.run(SITE, "TABLE setting"), chain.saved()) == ([4711], "")


def test_a_site_joins_a_restored_hub(chain, caplog):
    chain.back_up(HUB)
    chain.everywhere("INSERT INTO setting VALUES (4711)")
    chain.collect(3, SHIP)
    chain.collect(4)
    chain.restore(HUB)
    chain.restart(SITE)
    chain.collect(5)
    known = chain.knowledge(SITE)
    chain.join()
    chain.restart(SITE)
    chain.made.ready()
    assert chain.knowledge(SITE) == known
    assert (chain.run(SITE, "TABLE note"), chain.run(SITE, "TABLE setting")) == ([7], [])
    assert "4711" in chain.saved()
    chain.run(HUB, "INSERT INTO reading (v) VALUES (6)")
    assert_works(chain, [1, 2, 3, 4, 5, 6])
    assert not losses(caplog)


@pytest.mark.parametrize(
    ("evicted", "left"), [("v = 4", [1, 2, 3]), pytest.param("true", [1, 2], marks=pytest.mark.slow)]
)
def test_evicted_rows_that_the_hub_has_lost_are_reported_once(chain, caplog, evicted, left):
    chain.back_up(HUB)
    chain.collect(3)
    chain.collect(4, SHIP, f"EVICT reading WHERE ({evicted}) RECEIVED BY 0")
    chain.restore(HUB)
    chain.join()
    chain.run(SITE, EVICT, SHIP)
    (warning,) = losses(caplog)
    assert "table reading lacks changes that node 1" in warning
    assert_works(chain, left)
    assert losses(caplog) == [warning]


def test_a_join_waits_for_the_lost_migrations(chain):
    migrations = "ALTER TABLE reading ADD unit text", "CREATE DISTRIBUTED TABLE alarm (id bigserial PRIMARY KEY)"
    alarm = "INSERT INTO alarm DEFAULT VALUES"
    chain.back_up(HUB)
    chain.everywhere(*migrations)
    chain.run(SITE, "INSERT INTO reading (v, unit) VALUES (3, 'kg')", alarm)
    chain.restore(HUB)
    with pytest.raises(exdbsql.ClusterError, match="cannot take") as caught:
        chain.join()
    assert sorted(caught.value.detail.splitlines()) == [
        "column unit of table reading is missing there",
        "table alarm is missing there",
    ]
    chain.collect(4)
    chain.run(HUB, *migrations, alarm)
    chain.join()
    chain.run(SITE, alarm, "SCATTER alarm TO 0")
    assert_works(chain, [1, 2, 3, 4])
    assert chain.run(HUB, "SELECT unit FROM reading WHERE v = 3") == ["kg"]
    on_hub, before, after = chain.run(HUB, "SELECT id FROM alarm ORDER BY id")
    assert after - before > 100 * (before - on_hub), "other sites may have used the next ranges"


@pytest.mark.slow
def test_a_join_can_discard_a_lost_column(chain):
    chain.back_up(HUB)
    chain.everywhere("ALTER TABLE reading ADD unit text")
    chain.run(SITE, "INSERT INTO reading (v, unit) VALUES (3, 'kg')")
    chain.restore(HUB)
    chain.run(SITE, "ALTER CLUSTER DETACH")
    chain.join("DISCARD LOCAL CHANGES")
    assert "'kg'" in chain.saved()
    assert_works(chain, [1, 2, 3])


@pytest.mark.slow
def test_a_join_converts_rows_for_migrations_that_the_site_has_missed(chain):
    chain.collect(3)
    chain.back_up(HUB)
    chain.restore(HUB)
    chain.run(HUB, "ALTER TABLE reading ALTER v TYPE bigint", "ALTER TABLE reading RENAME id TO k", "DROP TABLE note")
    chain.join()
    assert_works(chain, [1, 2, 3])


@pytest.mark.slow
def test_a_site_returns_the_prices_that_the_hub_has_lost(chain):
    chain.back_up(HUB)
    chain.run(HUB, "INSERT INTO price VALUES (3, 1)")
    chain.run(SITE, FETCH)
    chain.restore(HUB)
    chain.join()
    chain.run(SITE, FETCH, "SCATTER price TO 0")
    assert chain.run(HUB, PRICES) == [1, 2, 3]
    assert_works(chain, [1, 2])


def test_a_refused_join_changes_nothing(chain):
    wrong = "ALTER CLUSTER JOIN '0123456789abcdef'"
    former = chain.made.node(SITE).status().cluster
    with pytest.raises(exdbsql.ProgrammingError):
        chain.run(SITE, "ALTER CLUSTER JOIN 'hub'")
    with pytest.raises(exdbsql.ClusterError, match="already belongs"):
        chain.join()
    with pytest.raises(exdbsql.ClusterError, match="has a quorum"):
        chain.run(SITE, wrong)
    chain.wipe(HUB)
    chain.start(HUB)
    chain.await_refusal()
    with pytest.raises(exdbsql.ClusterError, match="no ready member"):
        chain.run(SITE, wrong)
    chain.restart(SITE)
    chain.collect(3)
    assert chain.made.node(SITE).status().cluster == former
    assert ask_who_is_there(chain.made.addresses[HUB], with_definitions=True).definitions is None


@pytest.mark.slow
def test_a_site_joins_after_a_forced_recovery(chain):
    made = chain.made
    made.addresses += free_addresses(1)
    made.ranks.append(1)
    made.start(2)
    made.ready(2)
    made.crash(2)
    eventually(lambda: not made.node(HUB).status().has_quorum, "the hub has lost its quorum")
    chain.collect(3)
    chain.run(HUB, "ALTER CLUSTER FORCE RECOVERY")
    eventually(lambda: made.node(HUB).status().ready, "the hub is ready")
    chain.run(HUB, "ALTER TABLE reading ADD unit text")
    eventually(lambda: not made.node(SITE).status().has_quorum, "the site has lost its quorum")
    chain.join()
    assert_works(chain, [1, 2, 3])


@pytest.mark.slow
def test_a_site_outlasts_a_hub_that_starts_from_an_older_copy(chain, monkeypatch):
    made = chain.made
    made.crash(HUB)
    shutil.copytree(made.folder / "0", made.folder / "copy")
    chain.start(HUB)
    made.ready()
    chain.everywhere("INSERT INTO setting VALUES (4711)")
    chain.collect(3, SHIP)
    made.crash(SITE)
    chain.wipe(HUB)
    (made.folder / "copy").rename(made.folder / "0")
    for _ in range(2):  # Its log overtakes its watermark, so the hub cannot tell that it is a copy.
        chain.start(HUB)
        made.crash(HUB)
    chain.start(HUB)
    chain.start(SITE)
    eventually(lambda: made.node(SITE).is_detached, "the site notices the lost commits")
    chain.collect(4)
    with pytest.raises(exdbsql.ClusterError, match="not the one that this node left"):
        chain.run(SITE, "ALTER CLUSTER ATTACH")
    made.crash(SITE)
    chain.start(SITE)
    eventually(lambda: made.node(SITE).is_detached, "the refusal has left the log, so the site notices again")
    saved_at_erasure, erase = [], NodeStorage.erase
    monkeypatch.setattr(NodeStorage, "erase", lambda self: (saved_at_erasure.append(chain.saved()), erase(self)))
    chain.join()
    assert "4711" in saved_at_erasure[0]
    assert_works(chain, [1, 2, 3, 4])


@pytest.mark.slow
def test_a_wiped_site_starts_empty_and_deletes_nothing(chain, caplog):
    chain.wipe(SITE)
    chain.start(SITE)
    assert chain.run(SITE, FETCH, PRICES) == [1]
    assert_works(chain, [1, 2])
    assert not losses(caplog)


@pytest.mark.slow
def test_a_site_returns_from_its_backup(chain, caplog):
    chain.collect(3)
    chain.back_up(SITE)
    known = chain.knowledge(SITE)
    chain.collect(4, "UPDATE reading SET v = 5 WHERE v = 2", SHIP)
    chain.restore(SITE)
    chain.join()
    assert chain.knowledge(SITE) == known
    assert chain.run(SITE, "TABLE note") == [7]
    assert_works(chain, [1, 3, 4, 5])
    assert not losses(caplog)


@pytest.mark.slow
def test_a_removed_site_leaves_its_rows_on_the_hub(chain):
    chain.wipe(SITE)
    eventually(lambda: SITE not in chain.made.node(HUB).status().present, "the hub misses the site")
    assert chain.run(HUB, "ALTER CLUSTER REMOVE NODE 1", "DELETE FROM reading WHERE v = 2", READINGS) == [1]


def test_detach_and_attach_keep_a_partial_replica(chain):
    chain.run(SITE, "ALTER CLUSTER DETACH")
    chain.collect(3, "DELETE FROM reading WHERE v = 2")
    known = chain.knowledge(SITE)
    chain.run(SITE, "ALTER CLUSTER ATTACH")
    assert chain.knowledge(SITE) == known
    assert chain.run(SITE, "GATHER reading FROM 0", READINGS) == [3]
    assert_works(chain, [1, 3])
