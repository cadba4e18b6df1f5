"""Folders and pickled rows that the release wrote open whole."""

import json
import pickle
import shutil
from pathlib import Path

import pytest
import sample_database as sample

import exdbsql
import local_cluster
from forked import Popen

DATA = Path(__file__).with_name("data")
ROWS = json.loads((DATA / "rows.json").read_text())


def check_definitions(connection):
    for statement, sqlstate in [
        ("INSERT INTO item (name) VALUES ('empty')", "23505"),
        ("INSERT INTO part VALUES (3, 1)", "23503"),
        ("UPDATE item SET small = 0", "23514"),
    ]:
        with pytest.raises(exdbsql.IntegrityError) as raised:
            connection.execute(statement)
        assert raised.value.sqlstate == sqlstate
        connection.rollback()
    insert = "INSERT INTO item (name, small) VALUES ('new', 5) RETURNING id > 3, big > 102, twice"
    assert connection.execute(insert).fetchall() == [(True, True, 10)]
    connection.commit()


def test_standalone_folder(tmp_path):
    shutil.unpack_archive(DATA / "standalone.zip", tmp_path)
    with exdbsql.connect(str(tmp_path)) as connection:
        assert sample.contents(connection) == ROWS
        check_definitions(connection)
        changed = sample.contents(connection)
    with exdbsql.connect(str(tmp_path)) as connection:
        assert sample.contents(connection) == changed


def test_cluster_folders(tmp_path):
    shutil.unpack_archive(DATA / "cluster.zip", tmp_path)
    node_local = [{}, {"own": [], "spread": ["(1,)", "(2,)"]}, {"own": [], "spread": []}]
    with local_cluster.running(tmp_path, popen=Popen) as cluster:
        for node in range(3):
            with cluster.connect(node) as connection:
                connection.execute("SET read_consistency = linearizable")
                assert sample.contents(connection) == ROWS | node_local[node]
        with cluster.connect(1) as connection:
            check_definitions(connection)
            cluster.wait_for(1, lambda: len(connection.active_nodes()) == 3)
            connection.execute("GATHER spread FROM 0")
            assert connection.execute("SELECT * FROM spread").fetchall() == [(1,)]


def test_pickled_rows():
    assert sorted(map(repr, pickle.loads((DATA / "rows.pickle").read_bytes()))) == ROWS["item"]
