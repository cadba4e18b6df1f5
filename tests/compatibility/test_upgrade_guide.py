"""Follows docs/guide/upgrade.md from the released version, while clients of both versions write."""

import re
import shlex
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import released
from long_runs import soak

import forked
from exdbsql.cluster.features import SUPPORTED_LEVEL, VERSION

pytestmark = pytest.mark.slow

GUIDE = (released.ROOT / "docs" / "guide" / "upgrade.md").read_text(encoding="utf-8")
NOTES = (released.ROOT / "docs" / "reference" / "upgrading.md").read_text(encoding="utf-8")
BACK_UP, STATUS, ACTIVATE, SAVE, LOAD = re.findall(r"```sh\s+exdbsql (.*)", GUIDE)
CLIENT = Path(__file__).with_name("upgrade_client.py").read_text(encoding="utf-8")
NODES = range(3)
SCHEMA = """
CREATE TABLE account (id integer PRIMARY KEY, balance numeric(12, 2));
CREATE TABLE transfer (
    id bigserial PRIMARY KEY, request text, source integer REFERENCES account, target integer, at timestamptz DEFAULT now()
);
CREATE UNIQUE INDEX ON transfer (request);
CREATE LOCAL TABLE cache (
    id integer GENERATED ALWAYS AS IDENTITY, twice integer GENERATED ALWAYS AS (id * 2) STORED,
    note text, data bytea, document jsonb, share real, at timestamptz, tags text[]
);
CREATE DISTRIBUTED TABLE reading (node integer, n integer, celsius integer, PRIMARY KEY (node, n))
    WITH (strict_conflicts = true);
"""
CACHE = r"""
INSERT INTO cache (note, data, document, share, at, tags)
VALUES (E'a\tb\n\\.ß', '\x00ff', '{"a": [1.50, null]}', 4.7, now(), '{"x,y", NULL}'), ('', NULL, 'null', 'NaN', NULL, '{}')
"""
UNBALANCED = """
SELECT id FROM account a
WHERE balance <> (SELECT count(*) FROM transfer WHERE target = a.id) - (SELECT count(*) FROM transfer WHERE source = a.id)
"""


def command(cluster, node, line):
    return cluster.cli(
        *shlex.split(line.replace("$NODE", cluster.address(node)).replace("$OTHER", str((node + 1) % 3)))
    )


@contextmanager
def loaded_cluster(folder, is_disk, upgraded=()):
    """Yield a cluster under load and a function that waits for commits of each client. Then check all rows."""
    with (
        released.running(folder, SCHEMA, is_disk=is_disk, upgraded=upgraded) as cluster,
        ExitStack() as stack,
    ):
        cluster.query(0, "INSERT INTO account SELECT g, 0 FROM generate_series(0, 49) g")
        for node in NODES:
            cluster.query(node, CACHE)
            cluster.query(node, f"INSERT INTO reading SELECT {node}, g, 0 FROM generate_series(1, 3) g")
        caches = [cluster.query(node, "SELECT table_digest('cache')") for node in NODES]
        clients = {}
        for first, program in enumerate([released.python(CLIENT), [sys.executable, "-c", CLIENT]]):
            hosts = ",".join(cluster.address((first + step) % 3) for step in NODES)
            path = folder / f"client{first}"
            with path.open("w") as output:
                client = forked.Popen([*program, f"exdb://{hosts}/", path.name], stdin=subprocess.PIPE, stdout=output)
            clients[path] = stack.enter_context(client)
            stack.callback(client.kill)

        def wait_for_commits():
            wanted = {path: len(path.read_text().split()) + 10 for path in clients}

            def have_committed():
                assert all(client.poll() is None for client in clients.values()), "a client has failed"
                return all(len(path.read_text().split()) >= count for path, count in wanted.items())

            cluster.wait_for(0, have_committed)

        wait_for_commits()
        yield cluster, wait_for_commits
        wait_for_commits()
        for client in clients.values():
            client.stdin.close()
            assert client.wait() == 0
        acknowledged = sorted((int(line),) for path in clients for line in path.read_text().split())
        check_rows(cluster, acknowledged, caches)


def check_rows(cluster, acknowledged, caches):
    for node in NODES:
        assert cluster.query(node, "SELECT id FROM transfer ORDER BY id") == acknowledged
        assert cluster.query(node, UNBALANCED) == []
        assert cluster.query(node, "SELECT table_digest('cache')") == caches[node]
        cluster.query(node, f"UPDATE reading SET celsius = 1 WHERE node = {node}")
        cluster.query(node, "SCATTER reading TO ALL")
    digests = (
        "SELECT table_digest('account'), table_digest('transfer'), table_digest('reading'), sum(celsius) FROM reading"
    )
    [(*_, readings)] = {cluster.query(node, digests)[0] for node in NODES}
    assert readings == 9


def change_version(cluster, node, is_disk, wait_for_commits):
    """Steps 1 to 3."""
    if not is_disk:
        command(cluster, node, SAVE)
    assert cluster.terminate(node) == 0, cluster.log(node)
    wait_for_commits()
    cluster.upgraded ^= {node}
    cluster.start(node)
    cluster.wait_ready(node)
    expected = [("active", VERSION if member in cluster.upgraded else released.LATEST_VERSION, "0") for member in NODES]

    def shows_all_members():
        output = command(cluster, node if node in cluster.upgraded else min(cluster.upgraded), STATUS)
        assert f"level {SUPPORTED_LEVEL} is active" not in output
        shown = re.findall(r"\| (active).*?\| (\S+) +\|[ \d]+\| +(\S+)", output)  # state, version, applied, lag
        return ", ready" in output and shown == expected

    cluster.wait_for(node, shows_all_members)
    if not is_disk:
        command(cluster, node, LOAD)
    wait_for_commits()


def is_leader(cluster, node):
    return dict(cluster.query(node, "SHOW CLUSTER"))["role"] == "leader"


@pytest.mark.parametrize(
    ("is_disk", "choose"),
    [(False, min), (True, max), soak(False, max), soak(True, min)],
    ids=["memory-leader-last", "disk-leader-first", "memory-leader-first", "disk-leader-last"],
)
def test_upgrade(tmp_path, is_disk, choose):
    with loaded_cluster(tmp_path, is_disk) as (cluster, wait_for_commits):
        assert "wrote upgrade.backup" in command(cluster, 0, BACK_UP)
        while remaining := set(NODES) - cluster.upgraded:
            node = choose(remaining, key=lambda node: is_leader(cluster, node))
            change_version(cluster, node, is_disk, wait_for_commits)
            if len(cluster.upgraded) == 1:
                assert "wrote upgrade.backup" in command(cluster, node, BACK_UP)
        command(cluster, node, ACTIVATE)
        assert f"level {SUPPORTED_LEVEL} is active" in command(cluster, node, STATUS)


@pytest.mark.parametrize("is_disk", [False, True], ids=["memory", "disk"])
def test_downgrade_before_the_activation(tmp_path, is_disk):
    with loaded_cluster(tmp_path, is_disk, upgraded={1, 2}) as (cluster, wait_for_commits):
        change_version(cluster, 0, is_disk, wait_for_commits)
        change_version(cluster, 0, is_disk, wait_for_commits)


@pytest.mark.parametrize(
    ("stored", "message"),
    [
        ("nothing", f"the cluster uses feature level {SUPPORTED_LEVEL}"),
        ("log", "the log needs a later version"),
        ("checkpoint", "snapshot cannot be read"),
    ],
)
def test_downgrade_after_the_activation_is_refused_and_loses_nothing(tmp_path, stored, message):
    with released.running(tmp_path, SCHEMA, is_disk=stored != "nothing", upgraded=NODES) as cluster:
        cluster.query(0, "CREATE TABLE branch (id integer) WITH (fillfactor = 90)")
        cluster.query(0, "INSERT INTO branch VALUES (1)")
        if stored == "checkpoint":  # the receiver of a large exchange writes one when it stops
            cluster.query(1, "INSERT INTO reading SELECT 1, g, 0 FROM generate_series(1, 5000) g")
            cluster.query(1, "SCATTER reading TO 0")
        assert cluster.terminate(0) == 0
        cluster.upgraded -= {0}
        assert cluster.start(0).wait(30) != 0
        assert message in cluster.log(0) and message in NOTES
        cluster.upgraded |= {0}
        cluster.start(0)
        cluster.wait_ready(0)
        assert cluster.query(0, "TABLE branch") == [(1,)]
