"""Folders and pickled rows that the release wrote open whole."""

import json
import pickle
import shutil
from pathlib import Path

import level_3_database as level_3
import level_4_database as level_4
import pytest
import released
import sample_database as sample
from long_runs import soak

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


@pytest.mark.slow
def test_backup_of_the_second_release(tmp_path):
    """The first release cannot write one."""
    shutil.unpack_archive(DATA / "standalone.zip", tmp_path / "old")
    program = "with exdbsql.connect(sys.argv[1]) as connection: connection.backup(sys.argv[2])"
    released.run(program, tmp_path / "old", tmp_path / "backup", commit=released.LEVEL_1_COMMIT)
    assert Popen([local_cluster.EXDBSQL, "restore", str(tmp_path / "backup"), str(tmp_path / "new")]).wait() == 0
    with exdbsql.connect(str(tmp_path / "new")) as connection:
        assert sample.contents(connection) == ROWS
        check_definitions(connection)


WRITE = """
import json
with exdbsql.connect(sys.argv[1]) as connection:
    connection.autocommit = True
    for statement in json.loads(sys.argv[3]):
        connection.execute(statement)
    connection.backup(sys.argv[2])
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commit", "checkpoint_format"),
    [(released.LEVEL_2_COMMIT, 1), soak(released.LEVEL_3_COMMIT, 4), (released.LEVEL_4_COMMIT, 4)],
)
def test_folder_and_backup_of_a_later_release(tmp_path, commit, checkpoint_format):
    shutil.unpack_archive(DATA / "standalone.zip", tmp_path / "old")
    first, second = level_4.statements(commit)
    statements = json.dumps(first + sample.FILLER + second)
    released.run(WRITE, tmp_path / "old", tmp_path / "backup", statements, commit=commit)
    assert level_3.checkpoint_format(tmp_path / "old") == checkpoint_format
    assert Popen([local_cluster.EXDBSQL, "restore", str(tmp_path / "backup"), str(tmp_path / "new")]).wait() == 0
    for folder in ("old", "new"):
        with exdbsql.connect(str(tmp_path / folder)) as connection:
            assert sample.contents(connection) == ROWS
            level_4.check(connection, commit)
            check_definitions(connection)
            sample.execute(connection, ["ALTER TABLE stay ADD extra integer", "UPDATE stay SET extra = 1"])
        with exdbsql.connect(str(tmp_path / folder)) as connection:
            level_4.check(connection, commit)


def test_pickled_rows():
    assert sorted(map(repr, pickle.loads((DATA / "rows.pickle").read_bytes()))) == ROWS["item"]
