"""The stored data of every release gives the rows that the release gave, takes writes, and survives a kill."""

import json
import os
import signal
import sys
import threading
from contextlib import suppress
from itertools import product
from pathlib import Path

import frozen
import pytest
from samples.probes import answers

import exdbsql
import forked
import loopback
from crash_images import copy_at_one_moment
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.upgrade import directories
from waiting import eventually

pytestmark = pytest.mark.slow

STANDALONE, CLUSTERS, SITES = map(frozen.samples, ("standalone", "cluster", "site"))
LATEST_LEVEL = 5
"""That of the latest release."""
LAGGING = 2
HUB, SITE = 0, 1
IN_CI = [("cluster/0.1.1", "leader"), ("cluster/0.4.0-at-level-3", "nobody"), ("cluster/0.5.0-at-level-2", "follower")]
STEPS_TO_LEVEL_5 = ["activation-5", "checkpoint-5", "old-files-5"]
STEPS_TO_LEVEL_6 = ["activation-6", "checkpoint-6", "old-files-6"]
KILLS_IN_CI = [("cluster/0.1.1", "checkpoint-5"), ("site/0.4.0", "activation-6", "site")]
KILLED_NODE = Path(__file__).with_name("killed_node.py")


def case(sample, *values, is_soak=False):
    """From level 3 on, the databases have table files."""
    marks = [pytest.mark.rocksdb] * (sample.expected["level"] >= 3) + [pytest.mark.soak] * is_soak
    return pytest.param(sample, *values, id="-".join([sample.name, *values]), marks=marks)


def each(samples, having="answers"):
    """Parametrize a test with the samples that have a part."""
    return pytest.mark.parametrize("sample", [case(one) for one in samples if having in one.expected])


def check(connection, expected):
    assert answers(connection, expected) == expected


def change_definitions(connection, *expectations):
    connection.execute("CREATE TABLE fresh (id serial PRIMARY KEY, event integer REFERENCES event)")
    connection.execute("INSERT INTO fresh (event) VALUES (1)")
    connection.execute("ALTER TABLE text_second RENAME a TO renamed")
    connection.execute("CREATE INDEX ON coded_second (code)")
    if "TABLE stays" in expectations[0]:
        connection.execute("ALTER TABLE stay ADD extra integer")
        connection.execute("UPDATE stay SET extra = 1")
    for expected in expectations:
        expected["SELECT event FROM fresh"] = ["(1,)"]


def slot_changes(connection, verb):
    """The messages of the slot. Only a commit has an LSN that every version must keep."""
    return commit_positions(connection.execute(frozen.SLOT_CHANGES.format(verb)).fetchall())


def commit_positions(messages):
    return [(lsn if (one := json.loads(data))["action"] == "C" else None, one) for lsn, data in messages]


def check_slot(connection, sample, new_keys):
    """The slot has the changes that the release has not delivered, and then those of `add_event`."""
    if "slot" in sample.expected:
        old = commit_positions(sample.expected["slot"])
        messages = slot_changes(connection, "get")
        assert messages[: len(old)] == old
        assert [one["columns"][0]["value"] for _, one in messages[len(old) :] if one["action"] == "I"] == new_keys
        assert slot_changes(connection, "peek") == []


def check_restore(source, folder, expected, **options):
    exdbsql.restore(source, folder, **options)
    with exdbsql.connect(folder) as connection:
        check(connection, expected)


def serve_standalone(folder, sample):
    """A server for the directory, with the start-up schema and the archive that the release had."""
    archive = '[archive]\nurl = "archive"' * ("moment" in sample.expected)
    (folder / "node0.toml").write_text(
        f"""database = {{name = "exdb", schema = "schema.sql", is_disk = true, state_dir = "data"}}
        sql = {{listen = "127.0.0.1:{loopback.free_ports(1).start}"}}
        {archive}""",
        encoding="utf-8",
    )
    server = frozen.Nodes(folder, popen=forked.Popen)
    server.start(0)
    return server.killed_at_end()


def connect_when_up(nodes, node):
    nodes.wait_for(node, lambda: nodes.connect(node).close() is None)
    return nodes.connect(node)


def test_every_release_has_its_samples():
    for samples in (STANDALONE, CLUSTERS, SITES):
        assert {one.expected["level"] for one in samples} == set(range(LATEST_LEVEL + 1))


@each(STANDALONE + CLUSTERS)
def test_a_sample_has_the_traps_of_its_release(sample):
    """A release may refuse a trap, so a mistake in the workload could leave it out unnoticed."""
    given = sample.expected["answers"][0] if sample in CLUSTERS else sample.expected["answers"]
    if "0.1.0" in sample.expected["releases"] or "0.1.1" in sample.expected["releases"]:
        assert any("(1, 7)" in rows for script, rows in given.items() if "fallback" in script)
    if sample.expected["level"] < 4:
        assert "(1, 'a  ')" in given["SELECT * FROM coded_third"]
    assert "(1, False)" in given["SELECT * FROM match_third"]
    assert len(given["SELECT * FROM pairs_third"]) == 25


@each(STANDALONE)
def test_a_standalone_directory(tmp_path, sample):
    sample.unpack(tmp_path)
    expected = dict(sample.expected["answers"])
    with serve_standalone(tmp_path, sample) as server, connect_when_up(server, 0) as connection:
        check(connection, expected)
        frozen.add_event(connection, 100, expected)
        change_definitions(connection, expected)
    archive = {"archive": tmp_path / "archive"} if "moment" in sample.expected else {}
    with exdbsql.connect(tmp_path / "data", **archive) as connection:
        check(connection, expected)
        check_slot(connection, sample, [100])
    if archive:
        check_restore(tmp_path / "archive", tmp_path / "restored", expected)


def directory_cases():
    """A directory that is restored from an earlier release's backup or archive is migrated too."""
    for sample in STANDALONE:
        yield case(sample, "data", is_soak=sample.name != "standalone/0.1.1")
    for sample, (source, part) in product(STANDALONE + CLUSTERS, [("backup", "backup"), ("archive", "moment")]):
        if part in sample.expected:
            yield case(sample, source, is_soak=True)


@pytest.mark.parametrize(("sample", "source"), list(directory_cases()))
def test_a_kill_at_each_step_of_a_migration(tmp_path, sample, source, monkeypatch):
    """The steps are the respellings, and the syncs, renames and deletions of the checkpoint."""
    sample.unpack(tmp_path)
    folder, images, copying = tmp_path / "data", [], threading.Lock()
    last = sample.expected["answers"][0] if sample in CLUSTERS else sample.expected["answers"]
    given = sample.expected["backup"] if source == "backup" else last
    if source != "data":
        folder = tmp_path / "restored"
        exdbsql.restore(tmp_path / source, folder, node=0, allow_partial=sample in CLUSTERS)

    def copied_before(function):
        def call(*arguments, **options):
            with copying:
                images.append(tmp_path / f"image-{len(images)}")
                copy_at_one_moment(folder, images[-1])
            return function(*arguments, **options)

        return call

    def migrate(storage, migrate=directories.migrate):
        with monkeypatch.context() as patch:
            for owner, name in ((Engine, "execute_ddl"), (os, "fsync"), (os, "fdatasync"), (os, "replace")):
                patch.setattr(owner, name, copied_before(getattr(owner, name)))
            patch.setattr(Path, "unlink", copied_before(Path.unlink))
            migrate(storage)

    with monkeypatch.context() as patch:
        patch.setattr(directories, "migrate", migrate)
        with exdbsql.connect(folder, without_archive="pause") as connection:
            migrated = connection._session.dictionary.to_sql()
    assert len(images) > 3 and "??" not in migrated
    for image in images:
        with exdbsql.connect(image, without_archive="pause") as connection:
            assert connection._session.dictionary.to_sql() == migrated
            check(connection, given)
            connection.execute("INSERT INTO event VALUES (100, 'new')")
            assert connection.execute("SELECT * FROM event WHERE id = 100").fetchall() == [(100, "new")]
        assert (image / directories.MARKER_FILE).exists()


@each(STANDALONE + CLUSTERS, "backup")
def test_a_backup(tmp_path, sample):
    sample.unpack(tmp_path)
    expected = dict(sample.expected["backup"])
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored", node=0, allow_partial=sample in CLUSTERS)
    with exdbsql.connect(tmp_path / "restored") as connection:
        check(connection, expected)
        frozen.add_event(connection, 100, expected)
        change_definitions(connection, expected)
    with exdbsql.connect(tmp_path / "restored") as connection:
        check(connection, expected)


@each(STANDALONE + CLUSTERS, "moment")
def test_an_archive(tmp_path, sample):
    sample.unpack(tmp_path)
    last, options = sample.expected["answers"], {}
    if sample in CLUSTERS:
        last, options = last[0], {"node": 0, "allow_partial": True}
    check_restore(tmp_path / "archive", tmp_path / "last", last, **options)
    moment = sample.expected["moment"]
    check_restore(tmp_path / "archive", tmp_path / "earlier", sample.expected["backup"], to=moment, **options)


def in_doubt_answers(sample, node, is_committed):
    """Only the leader has the LOCAL rows of its transaction."""
    in_doubt = sample.expected["in_doubt"]
    if not is_committed:
        return in_doubt["aborted"]
    local = {} if node == in_doubt["leader"] else {f"SELECT * FROM doubt_{name}": [] for name in ("own", "local")}
    return in_doubt["committed"] | local


def cluster_answers(sample, connection):
    """Whether the entry in doubt has committed, and the answers that each node must then give."""
    is_committed = bool(connection.execute("TABLE doubt").fetchall())
    given = enumerate(sample.expected["answers"])
    return is_committed, [one | in_doubt_answers(sample, node, is_committed) for node, one in given]


def check_nodes(nodes, expected, probed):
    """Read the tables of each running node. Only the node `probed` runs all scripts."""
    for node in nodes.processes:
        scripts = [one for one in expected[node] if node == probed or one.startswith(("SELECT * FROM", "TABLE"))]
        with nodes.connect_consistent(node) as connection:
            check(connection, {script: expected[node][script] for script in scripts})


def finish_upgrade(nodes, sample, expected):
    """Activate the level, write, and check the nodes after a restart, their slot and their archive."""
    nodes.activate()
    with nodes.connect_consistent(0) as connection:
        assert connection.execute("SELECT viewname FROM pg_views WHERE definition LIKE '%??%'").fetchall() == []
        change_definitions(connection, *expected)
        frozen.add_event(connection, 101, *expected)
    nodes.kill_all()
    nodes.start_together(*nodes.nodes)
    check_nodes(nodes, expected, probed=LAGGING)
    with nodes.connect_consistent(LAGGING) as connection:
        check_slot(connection, sample, [100, 101])
    nodes.stop()
    if "moment" in sample.expected:
        check_restore(nodes.folder / "archive", nodes.folder / "restored", expected[0], node=0, allow_partial=True)


def cluster_cases():
    """CI opens each release's own cluster without the follower, and `IN_CI`. `make soak` runs the rest."""
    for sample, absent in product(CLUSTERS, ("follower", "leader", "nobody")):
        is_own = "at-level" not in sample.name and absent == "follower"
        yield case(sample, absent, is_soak=not is_own and (sample.name, absent) not in IN_CI)


@pytest.mark.parametrize(("sample", "absent"), list(cluster_cases()))
def test_a_cluster(tmp_path, sample, absent):
    """The lagging member is part of the first quorum. The entry in doubt commits if its leader is elected again."""
    leader = sample.expected["in_doubt"]["leader"]
    late = {"nobody": [], "follower": [1 - leader], "leader": [leader]}[absent]
    first = [node for node in range(3) if node not in late]
    with sample.nodes(tmp_path) as nodes:
        nodes.start_together(*first)
        with nodes.connect_consistent(LAGGING) as connection:
            is_committed, expected = cluster_answers(sample, connection)
            assert absent == "nobody" or is_committed == (absent == "follower")
            frozen.add_event(connection, 100, *expected)
        check_nodes(nodes, expected, probed=None)

        nodes.start_together(*late)
        finish_upgrade(nodes, sample, expected)


def steps_of(sample):
    return ["replay", *STEPS_TO_LEVEL_5 * (sample.expected["level"] < 5), *STEPS_TO_LEVEL_6]


def kill_case(sample, *values):
    return case(sample, *values, is_soak=(sample.name, *values) not in KILLS_IN_CI)


def start_to_be_killed(nodes, step, victims):
    """Start all nodes. Each victim kills itself at the step, so none of them gets beyond it."""
    usual = nodes.command
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(nodes, "command", lambda node: [sys.executable, "-P", str(KILLED_NODE), step, *usual(node)[1:]])
        for node in victims:
            nodes.start(node)
    for node in set(nodes.nodes) - set(victims):
        nodes.start(node)


def try_upgrade(nodes):
    """Whether the statement succeeds. It fails until node 0 has heard from all members, and if that node dies."""
    with suppress(exdbsql.Error), nodes.connect(0) as connection:
        connection.execute("ALTER CLUSTER UPGRADE WITHHOLD TABLES")
        return True
    return False


def has_died(nodes):
    return not all(map(nodes.is_running, nodes.nodes))


def kill_the_rest(nodes, step):
    eventually(lambda: has_died(nodes), f"the step {step}", 60)
    for node, process in nodes.processes.items():
        if process.poll() is not None:
            assert process.returncode == -signal.SIGKILL, nodes.log(node)
    nodes.kill_all()


def migrate_until_killed(nodes, step, victims):
    start_to_be_killed(nodes, step, victims)
    if step in STEPS_TO_LEVEL_6:
        eventually(lambda: has_died(nodes) or try_upgrade(nodes), "the activation", 60)
    kill_the_rest(nodes, step)


@pytest.mark.parametrize(("sample", "step"), [kill_case(one, step) for one in CLUSTERS for step in steps_of(one)])
def test_a_kill_at_a_step_of_a_cluster(tmp_path, sample, step):
    with sample.nodes(tmp_path) as nodes:
        migrate_until_killed(nodes, step, nodes.nodes)
        nodes.start_together(*nodes.nodes)
        with nodes.connect_consistent(LAGGING) as connection:
            _, expected = cluster_answers(sample, connection)
            frozen.add_event(connection, 100, *expected)
        finish_upgrade(nodes, sample, expected)


@pytest.mark.parametrize("sample", [case(one, is_soak=True) for one in CLUSTERS])
def test_a_kill_after_each_respelling_of_a_cluster(tmp_path, sample):
    """Each start commits one more respelling, until the statement finds none."""
    with sample.nodes(tmp_path) as nodes:
        nodes.start_together(*nodes.nodes)
        with nodes.connect_consistent(LAGGING) as connection:
            _, expected = cluster_answers(sample, connection)
            frozen.add_event(connection, 100, *expected)
        nodes.kill_all()
        kills = 0
        while True:
            start_to_be_killed(nodes, "respelling", nodes.nodes)
            for node in nodes.nodes:
                nodes.wait_ready(node)
            check_nodes(nodes, expected, probed=None)
            eventually(lambda: has_died(nodes) or try_upgrade(nodes), "the upgrade", 60)
            if not has_died(nodes):
                break
            kill_the_rest(nodes, "respelling")
            kills += 1
        nodes.kill_all()
        nodes.start_together(*nodes.nodes)
        finish_upgrade(nodes, sample, expected)
    assert kills > 0


def ship_and_upgrade(nodes, on_hub, on_site):
    """Exchange the rows that each running node lacks, activate the level, and check both nodes after a restart."""
    readings, prices, notices, _ = on_site
    with nodes.connect(SITE) as site:
        nodes.wait_for(SITE, lambda: site.execute("SCATTER reading TO 0"))
        site.execute("GATHER price FROM 0")
    on_hub[readings], on_site[prices], on_site[notices] = on_site[readings], on_hub[prices], on_hub[notices]
    nodes.activate()
    with nodes.connect(HUB) as hub:
        hub.execute("GRANT SELECT ON notice TO PUBLIC")
    nodes.kill_all()
    nodes.start_together(HUB, SITE)
    for node, expected in ((HUB, on_hub), (SITE, on_site)):
        with nodes.connect(node) as connection:
            check(connection, expected)


def add_reading(site, sample, on_site):
    """Check the readings of the site, and write one more."""
    readings, *_ = on_site
    check(site, {readings: on_site[readings]})
    key = "DEFAULT" if sample.expected["level"] >= 3 else 10**9  # Earlier sequences need a quorum.
    [row] = site.execute(f"INSERT INTO reading (id, site, value) VALUES ({key}, 1, 100) RETURNING id, site, value")
    on_site[readings] = sorted([*on_site[readings], repr(row)])


@each(SITES)
def test_a_site_works_offline_and_then_ships_its_rows(tmp_path, sample):
    on_hub, on_site = map(dict, sample.expected["answers"])
    readings, *_ = on_site
    with sample.nodes(tmp_path) as nodes:
        nodes.start(SITE)
        with connect_when_up(nodes, SITE) as site:
            nodes.wait_for(SITE, lambda: site.execute(readings))
            add_reading(site, sample, on_site)
        nodes.kill(SITE)

        nodes.start_together(HUB)
        with nodes.connect(HUB) as hub:
            check(hub, on_hub)
        nodes.start_together(SITE)
        ship_and_upgrade(nodes, on_hub, on_site)


@pytest.mark.parametrize(
    ("sample", "step", "victim"),
    [kill_case(one, step, victim) for one in SITES for step, victim in product(steps_of(one), ("hub", "site"))],
)
def test_a_kill_at_a_step_of_a_hub_or_site(tmp_path, sample, step, victim):
    on_hub, on_site = map(dict, sample.expected["answers"])
    with sample.nodes(tmp_path) as nodes:
        migrate_until_killed(nodes, step, [HUB if victim == "hub" else SITE])
        nodes.start_together(HUB, SITE)
        with nodes.connect(HUB) as hub, nodes.connect(SITE) as site:
            check(hub, on_hub)
            add_reading(site, sample, on_site)
        ship_and_upgrade(nodes, on_hub, on_site)
