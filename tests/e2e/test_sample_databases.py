"""Northwind as the start-up schema of three durable nodes and Chinook through the shell, compared with PostgreSQL.

EXDBSQL_SAMPLES names a folder with northwind.sql and chinook.sql. EXDBSQL_POSTGRESQL is a connection string for a role
that may create databases.
"""

import os
import re
import shutil
import subprocess
import uuid
from collections import Counter
from pathlib import Path

import pytest

import local_cluster
from forked import Popen

SAMPLES = Path(os.environ.get("EXDBSQL_SAMPLES", Path(__file__).parents[3] / "shared" / "samples"))
POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")

pytestmark = [
    pytest.mark.skipif(not (SAMPLES / "northwind.sql").exists(), reason="EXDBSQL_SAMPLES names no sample databases"),
    pytest.mark.skipif(not POSTGRESQL, reason="EXDBSQL_POSTGRESQL is not set"),
]


@pytest.fixture
def postgresql():
    psycopg = pytest.importorskip("psycopg")
    name = f"samples_{uuid.uuid4().hex}"
    with psycopg.connect(POSTGRESQL, autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING 'UTF8'")
        try:
            with psycopg.connect(POSTGRESQL, dbname=name, autocommit=True) as connection:
                yield connection
        finally:
            admin.execute(f"DROP DATABASE {name}")


def contents(connection):
    """The rows of every table, by their repr so that types and scales count."""
    cursor = connection.cursor()
    tables = cursor.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'").fetchall()
    return {name: Counter(map(repr, cursor.execute(f'SELECT * FROM "{name}"').fetchall())) for (name,) in tables}


def assert_all_nodes_have(cluster, expected):
    for node in range(3):
        with cluster.connect(node) as connection:
            connection.cursor().execute("SET read_consistency = linearizable")
            found = contents(connection)
        assert found.keys() == expected.keys()
        for name, rows in expected.items():
            assert list(found[name] - rows)[:3] == list(rows - found[name])[:3] == [], f"{name} on node {node}"


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_every_node_has_the_values_of_postgresql(cluster_folder, postgresql):
    northwind, chinook = cluster_folder / "schema.sql", cluster_folder / "chinook.sql"
    shutil.copyfile(SAMPLES / "northwind.sql", northwind)
    database_lines = re.compile(rb"(?m)^(DROP DATABASE|CREATE DATABASE|\\c) .*")
    chinook.write_bytes(database_lines.sub(b"", (SAMPLES / "chinook.sql").read_bytes()))
    for script in (northwind, chinook):
        postgresql.execute(script.read_bytes().decode("utf-8-sig"))
    expected = contents(postgresql)
    assert len(expected) == 25
    for path in cluster_folder.glob("node*.toml"):
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))

    with local_cluster.running(cluster_folder, popen=Popen) as cluster:
        command = [local_cluster.EXDBSQL, "shell", cluster.address(1), "-f", chinook]
        shell = subprocess.run(command, capture_output=True, text=True, check=False)
        assert shell.returncode == 0, shell.stderr
        assert_all_nodes_have(cluster, expected)
        for node in range(3):
            cluster.kill(node)
    with local_cluster.running(cluster_folder, popen=Popen) as cluster:
        assert_all_nodes_have(cluster, expected)
