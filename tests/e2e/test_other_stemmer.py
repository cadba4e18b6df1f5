"""A process with another release of snowballstemmer fails where it would produce other lexemes."""

import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import snowballstemmer

import exdbsql
from exdbsql.daemon.local_cluster import LocalCluster, NodeError

MESSAGE = "needs the english stemmer of snowballstemmer 2.2.0"
TABLE = "CREATE TABLE page (id integer PRIMARY KEY, body text)"
INDEX = "CREATE INDEX ON page USING gin (to_tsvector('english', body))"
ROUTINE = """
CREATE FUNCTION words(body text) RETURNS tsvector IMMUTABLE LANGUAGE plpgsql AS $$
BEGIN RETURN to_tsvector('english', body); EXCEPTION WHEN OTHERS THEN RETURN ''; END $$"""
PROGRAM = """
import sys, exdbsql
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
for sql in sys.argv[2:]:
    try:
        print(con.execute(sql).fetchone()[0])
    except exdbsql.Error as error:
        print(error.sqlstate)
con.close()
"""


@pytest.fixture
def environment(tmp_path):
    """Has a library whose English stemmer changes no word, and a PyStemmer that must not be used."""
    library = Path(shutil.copytree(Path(snowballstemmer.__file__).parent, tmp_path / "other" / "snowballstemmer"))
    with (library / "english_stemmer.py").open("a") as source:
        source.write("EnglishStemmer._stem = lambda self: True\n")
    (library.parent / "Stemmer.py").write_text("")
    return {**os.environ, "PYTHONPATH": os.pathsep.join([str(library.parent), *sys.path])}


def run(environment, path, *statements):
    command = [sys.executable, "-c", PROGRAM, path, *statements]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=100, check=False)


@pytest.mark.slow
def test_only_the_changed_language_fails_and_its_index_does_not_open(environment, tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        for sql in (TABLE, ROUTINE, "INSERT INTO page VALUES (1, 'cats')"):
            con.execute(sql)
    done = run(
        environment,
        tmp_path / "db",
        *("SELECT to_tsvector('german', 'Häuser')", "SELECT to_tsvector('simple', 'cats')"),
        *("SELECT to_tsvector('cats')", INDEX, "CREATE INDEX ON page USING gin (words(body))"),
    )
    assert done.stdout.split() == ["'haus':1", "'cats':1", "58000", "58000", "58000"], done.stderr
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.execute(INDEX)
        con.commit()
    assert MESSAGE in run(environment, tmp_path / "db").stderr
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert con.execute("SELECT id FROM page WHERE to_tsvector('english', body) @@ 'cat'").fetchall() == [(1,)]


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_disk", [True, False])
def test_a_node_stops_before_it_applies_the_index_and_rejoins_with_the_right_library(environment, tmp_path, is_disk):
    with LocalCluster.create(tmp_path / "nodes", is_disk=is_disk, schema=TABLE) as cluster, cluster.connect(0) as con:
        own, cluster.environment = cluster.environment, environment
        cluster.terminate(2)
        cluster.start(2)
        cluster.wait_ready(2)
        con.execute(INDEX)
        con.execute("INSERT INTO page VALUES (1, 'cats')")
        cluster.processes[2].wait(60)
        assert MESSAGE in cluster.log(2)
        cluster.start(2)
        with pytest.raises(NodeError, match=MESSAGE):
            cluster.wait_ready(2)
            cluster.wait_for(2, lambda: False)
        cluster.environment = own
        cluster.start(2)
        cluster.wait_ready(2)
        with cluster.connect(2) as third:
            search = "SELECT id FROM page WHERE to_tsvector('english', body) @@ 'cat'"
            cluster.wait_for(2, lambda: third.execute(search).fetchall() == [(1,)])
