"""A process with another release of snowballstemmer opens the database, and its index agrees with its stemmer."""

import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import snowballstemmer

import exdbsql
from exdbsql.daemon.local_cluster import LocalCluster

TABLE = "CREATE TABLE page (id integer PRIMARY KEY, body text)"
INDEX = "CREATE INDEX ON page USING gin (to_tsvector('english', body))"
SEARCH = "SELECT count(*) FROM page WHERE to_tsvector('english', body) @@ to_tsquery('english', '{}')"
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
    (library.parent / "Stemmer.py").write_text("algorithms = Stemmer = None")
    return {**os.environ, "PYTHONPATH": os.pathsep.join([str(library.parent), *sys.path])}


def run(environment, path, *statements):
    command = [sys.executable, "-c", PROGRAM, path, *statements]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=100, check=False)


@pytest.mark.slow
def test_the_index_opens_with_the_other_lexemes(environment, tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        con.autocommit = True
        for sql in (TABLE, INDEX, "INSERT INTO page VALUES (1, 'cats')"):
            con.execute(sql)
    done = run(environment, tmp_path / "db", SEARCH.format("cats"), SEARCH.format("cat"))
    assert done.stdout.split() == ["1", "0"], done.stderr


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_a_node_does_not_use_the_lexemes_of_another_library(environment, tmp_path):
    with LocalCluster.create(tmp_path / "nodes", is_disk=True, schema=TABLE) as cluster, cluster.connect(0) as con:
        cluster.environment = environment
        cluster.terminate(2)
        cluster.start(2)
        cluster.wait_ready(2)
        for sql in ("SET synchronous_commit = 'all'", INDEX, "INSERT INTO page VALUES (1, 'cats')"):
            con.execute(sql)
        for node in cluster.nodes:
            with cluster.connect(node) as other:
                found = [other.execute(SEARCH.format(word)).fetchone()[0] for word in ("cats", "cat")]
                assert found == [1, int(node != 2)]
