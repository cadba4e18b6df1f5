"""Upgrades a cluster on which the latest release has run a journey, and restores its dumps into a new node."""

import difflib
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psycopg

from exdbsql.daemon.local_cluster import LocalCluster

sys.path += [str(Path(__file__).parents[2] / folder) for folder in ("tests", "examples")]

from released import MixedCluster

FIRST_PORT = 5500
"""The network namespace has no other servers."""


@contextmanager
def released_nodes(folder, source=None):
    """Yield three durable nodes of the release. They are new, or start from a copy of `source`."""
    shutil.rmtree(folder, ignore_errors=True)
    cluster = MixedCluster(folder)
    if source is None:
        cluster.initialize(FIRST_PORT, "", is_disk=True)
    else:
        shutil.copytree(source, folder)
    with cluster:
        yield cluster


def dump(url):
    """The script of all roles, definitions and rows. Rows are sorted, and what a new node has is not created."""
    empty = [f"--exclude-database={name}" for name in ("postgres", "template1")]  # The release lists neither.
    text = subprocess.check_output(["pg_dumpall", "--dbname", url, *empty], text=True)
    text = re.sub(r"(?m)^(\\(un)?restrict .*|-- Dumped .*|CREATE (ROLE|DATABASE) exdb\b.*)\n", "", text)
    rows = re.compile(r"(?s)(?<= FROM stdin;)(.*?)(\n\\\.\n)")
    return rows.sub(lambda found: "\n".join(sorted(found[1].split("\n"))) + found[2], text)


def differs(first, second, *names):
    lines = list(difflib.unified_diff(first.splitlines(), second.splitlines(), *names, n=1, lineterm=""))
    print(*lines, sep="\n")
    return bool(lines)


def upgrade(source, folder):
    """Return the exit status. `folder` keeps the dump."""
    with released_nodes(folder / "nodes", source) as cluster:
        before = dump(cluster.url(0))
        for node in cluster.nodes:
            cluster.upgrade(node)
        with psycopg.connect(cluster.url(0), autocommit=True) as con:
            con.execute("ALTER CLUSTER UPGRADE")
        upgraded = dump(cluster.url(0))
    (script := folder / "upgraded.sql").write_text(upgraded, encoding="utf-8")
    shutil.rmtree(folder / "restored", ignore_errors=True)
    with LocalCluster.create(folder / "restored", 1) as node:
        subprocess.run(
            ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-f", script, node.url(0)], check=True
        )
        restored = dump(node.url(0))
    return int(differs(before, upgraded, "released", "upgraded") | differs(upgraded, restored, "upgraded", "restored"))
