"""Folders and backups of each release open whole when their rows exceed the table budget."""

import inspect
import json
import threading
from contextlib import contextmanager

import level_4_database as level_4
import pytest
import released
import sample_database as sample
from test_stored_data import ROWS, check_definitions

import exdbsql
import local_cluster
import loopback
from exdbsql import api
from exdbsql.engine.placement import settings
from forked import Popen


def session(folder, port, schema):
    """Yield a database and a connection. With a port, it is the only node of a cluster. The releases also run this."""
    exdbsql.init_runtime(cluster=True, is_disk=True)
    nodes = port and [exdbsql.ClusterNodeParams(f"127.0.0.1:{port}", 1)]
    params = port and exdbsql.ClusterParams(nwtype="TCP", nodeId=0, nodes=nodes)
    database = exdbsql.open_database("old", exdbsql.load_dictionary(schema), params, is_disk=True, state_dir=folder)
    if port:
        threading.Thread(target=database.connect().listen, daemon=True).start()
        database.replication.wait_member()  # Before that, a node may not show its last commits.
    try:
        yield database, database.connect()
    finally:
        database.close()


WRITE = f"""
import json, os, threading
{inspect.getsource(session)}
folder, port, schema, statements, backup = json.loads(sys.argv[1])
for _, connection in session(folder, port, schema):
    connection.autocommit = True
    for statement in statements:
        connection.execute(statement)
    if backup:
        connection.backup(backup)
    os._exit(0)
"""


@pytest.mark.parametrize("is_node", [False, True])
@pytest.mark.parametrize(
    "commit",
    [
        pytest.param(released.COMMIT, marks=pytest.mark.slow),
        pytest.param(released.LEVEL_1_COMMIT, marks=pytest.mark.soak),
        pytest.param(released.LEVEL_2_COMMIT, marks=pytest.mark.soak),
        pytest.param(released.LEVEL_3_COMMIT, marks=pytest.mark.soak),
        pytest.param(released.LEVEL_4_COMMIT, marks=pytest.mark.slow),
    ],
)
def test_checkpoint_log_and_backup(tmp_path, monkeypatch, commit, is_node):
    port = loopback.free_ports(1).start if is_node else None
    first, second = level_4.statements(commit)
    statements = sample.FIRST + first + sample.FILLER + sample.SECOND + second
    backup = None if commit == released.COMMIT else str(tmp_path / "backup")  # The first release cannot write one.
    released.run(WRITE, json.dumps([str(tmp_path / "old"), port, sample.SCHEMA, statements, backup]), commit=commit)
    monkeypatch.setattr(api, "_runtime", api._runtime)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=1))
    check(tmp_path / "old", port, sample.SCHEMA, commit)
    if backup:
        assert Popen([local_cluster.EXDBSQL, "restore", backup, str(tmp_path / "new")]).wait() == 0
        check(tmp_path / "new", None, "", commit)


def check(folder, port, schema, commit):
    with contextmanager(session)(folder, port, schema) as (database, connection):
        assert database.engine.tables["item"].is_on_disk
        assert sample.contents(connection) == ROWS
        level_4.check(connection, commit)
        check_definitions(connection)
        changed = sample.contents(connection)
    with contextmanager(session)(folder, port, schema) as (_, connection):
        assert sample.contents(connection) == changed
