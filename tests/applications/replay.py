"""Replays the statements of a journey on full tables, and compares one node with PostgreSQL.

The journey runs on PostgreSQL, which logs its statements. The application's fill.sql then adds rows, and pg_dump copies
the database to the node. Each distinct statement runs on both servers in a transaction that is rolled back.
"""

import json
import re
import shutil
import subprocess
from pathlib import Path
from statistics import geometric_mean

import psycopg

from benchmarks.cpu_time import POSTGRESQL_SETTINGS, child_server, measure, wait_until_idle
from exdbsql.daemon.local_cluster import LocalCluster

LOG_SETTINGS = ("logging_collector=on", "log_destination=jsonlog", "log_statement=all", "log_rotation_size=0")
SLOW = 10
STATEMENT = re.compile(
    r"(?:statement|execute [^:]*): ((?:\s|\(|--.*\n)*(?:SELECT|WITH|INSERT|UPDATE|DELETE)\b(?s:.*))", re.IGNORECASE
)
PARAMETER = re.compile(r"\$\d+ = (?:NULL|'((?:[^']|'')*)')")


def logged_statements(peer):
    """The last text and parameters of each statement. Texts that differ only in literals are one statement."""
    (log,) = peer.execute("SELECT current_setting('data_directory') || '/' || pg_current_logfile('jsonlog')").fetchone()
    found = {}
    for entry in map(json.loads, Path(log).read_text(encoding="utf-8").splitlines()):
        if entry.get("pid") != peer.info.backend_pid and (match := STATEMENT.match(entry["message"])):
            values = [one[1] and one[1].replace("''", "'") for one in PARAMETER.finditer(entry.get("detail", ""))]
            found[re.sub(r"'[^']*'|\b\d+\b", "", match[1])] = match[1], values
    return list(found.values())


def compare(peer, node, pid, statements):
    """Print the statements that are slow or differ. Return the number of those that are slow or fail."""
    ratios, failures = [], 0
    wait_until_idle(pid)
    for sql, values in statements:
        theirs = measure(peer, peer.info.backend_pid, sql, values)
        if theirs.has_failed:  # It belongs to an earlier migration, or repeats a key.
            continue
        ours = measure(node, pid, sql, values)
        ratios.append(ours.ms / theirs.ms)
        failures += ours.has_failed or ratios[-1] > SLOW
        if ratios[-1] > SLOW:
            print(f"slow: {ours.ms:.2f} ms against {theirs.ms:.2f} ms: {json.dumps([sql, values])}")
        if ours.answer != theirs.answer:  # Clocks, sequences, OIDs and ties under a LIMIT may differ.
            print(f"differs: {ours.answer!s:.200} against {theirs.answer!s:.200}: {json.dumps([sql, values])}")
    print(
        f"{len(ratios)} statements take {geometric_mean(ratios):.2f} times PostgreSQL's time, at most {max(ratios):.1f}"
    )
    return failures


def replay(url, fill, folder):
    """Return the exit status. `folder` keeps the dump and the statements."""
    shutil.rmtree(folder / "nodes", ignore_errors=True)
    with psycopg.connect(url, autocommit=True) as peer, LocalCluster.create(folder / "nodes", 1) as cluster:
        statements, dump = logged_statements(peer), folder / "full.sql"
        (folder / "statements.json").write_text(json.dumps(statements))
        for sql in ("SET log_statement = none", POSTGRESQL_SETTINGS, fill.read_text(), "VACUUM ANALYZE"):
            peer.execute(sql)
        subprocess.run(["pg_dump", "--no-owner", "--file", dump, url], check=True)
        subprocess.run(
            ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-f", dump, cluster.url(0)], check=True
        )
        with psycopg.connect(cluster.url(0), autocommit=True) as node:
            for connection in (peer, node):
                connection.execute("SET timezone = 'UTC'; SET statement_timeout = '60s'")
            return int(compare(peer, node, child_server(), statements) > 0)
