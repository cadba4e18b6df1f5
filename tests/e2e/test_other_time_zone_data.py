"""Databases keep all rows and answer correctly when their time zone files differ or change."""

import os
import subprocess
import sys
from importlib.resources import files

import pytest

import exdbsql
from exdbsql.daemon.local_cluster import LocalCluster

DAY = "(began AT TIME ZONE 'Test/Place')::date"
TABLE = "CREATE TABLE shift (id int PRIMARY KEY, began timestamptz, note text)"
ROWS = "INSERT INTO shift VALUES (1, '2025-07-10 03:30+00'), (2, '2025-07-10 15:00+00')"
"""These are on two days in La Paz, and on one day in Cayenne."""
INDEXES = (
    f"CREATE UNIQUE INDEX one_a_day ON shift (({DAY}))",
    f"ALTER TABLE shift ADD CONSTRAINT apart EXCLUDE USING gist (daterange({DAY}, {DAY} + 1) WITH &&)",
    "CREATE INDEX late ON shift (id) WHERE began > '2025-07-10 00:00'::timestamp AT TIME ZONE 'Test/Place'",
    "CREATE INDEX early ON shift (id) WHERE began < '2025-07-10 00:00 Test/Place'",
)
COUNT, ON_THE_DAY = "SELECT count(*) FROM shift", f"SELECT count(*) FROM shift WHERE {DAY} = '2025-07-10'"
PROGRAM = """
import logging, os, sys, exdbsql
logging.basicConfig()
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
for sql in sys.argv[2:]:
    try:
        cursor = con.execute(sql)
        print(cursor.fetchone()[0] if cursor.description else "ok", flush=True)
    except exdbsql.Error as error:
        print(error.sqlstate, flush=True)
os._exit(0)
"""


def with_rules(folder, place):
    """An environment in which the zone has the rules of a place. Without a place, the zone is unknown."""
    zone = folder / str(place) / "Test" / "Place"
    zone.parent.mkdir(parents=True, exist_ok=True)
    if place:
        zone.write_bytes(files("tzdata.zoneinfo").joinpath(f"America/{place}").read_bytes())
    return {**os.environ, "PYTHONTZPATH": str(folder / str(place))}


def run(folder, place, steps):
    command = [sys.executable, "-c", PROGRAM, folder / "db", *(sql for sql, _ in steps)]
    done = subprocess.run(command, env=with_rules(folder, place), capture_output=True, text=True, check=False)
    assert done.stdout.split() == [str(result) for _, result in steps], done.stderr
    return done.stderr


@pytest.mark.slow
def test_a_standalone_database_opens_and_names_the_index(tmp_path):
    assert not run(tmp_path, "La_Paz", [*((sql, "ok") for sql in (TABLE, ROWS, *INDEXES)), (ON_THE_DAY, 1)])
    steps = [
        (COUNT, 2),
        (ON_THE_DAY, "22023"),
        ("SELECT id FROM shift WHERE id > 1", 2),
        ("REINDEX INDEX late", "22023"),
    ]
    assert 'index "one_a_day" of table "shift": its expression fails' in run(tmp_path, None, steps)
    steps = [
        (ON_THE_DAY, 2),
        *[(f"UPDATE shift SET note = 'a' WHERE {DAY} = '2025-07-10'", "ok")] * 4,
        ("UPDATE shift SET note = 'b' WHERE id = 1", "ok"),
        ("ALTER TABLE shift ADD COLUMN more int DEFAULT 1", "ok"),
        ("INSERT INTO shift VALUES (3, '2025-07-10 16:00+00')", "23P01"),
        *(("REINDEX INDEX one_a_day", "23505"), ("REINDEX SCHEMA public", "23505"), ("REINDEX INDEX apart", "23P01")),
        *(("BEGIN", "ok"), ("DELETE FROM shift WHERE id = 1", "ok"), ("REINDEX TABLE shift", "ok"), ("COMMIT", "ok")),
        (ON_THE_DAY, 1),
    ]
    warnings = run(tmp_path, "Cayenne", steps)
    assert 'index "one_a_day"' in warnings and 'index "apart"' in warnings


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_three_durable_nodes_with_different_rules_agree(tmp_path):
    cluster = LocalCluster.create(tmp_path / "nodes", is_disk=True, schema=TABLE)

    def start(*places):
        for node, place in enumerate(places):
            cluster.environment = with_rules(tmp_path, place)
            cluster.start(node)
        for node in cluster.nodes:
            cluster.wait_ready(node)

    def answers(sql):
        for node in cluster.nodes:
            with cluster.connect(node) as con:
                try:
                    yield con.execute(sql).fetchone()[0]
                except exdbsql.DataError as error:
                    yield error.sqlstate

    try:
        start("La_Paz", "Cayenne", None)
        with cluster.connect(0) as con:
            con.execute("SET synchronous_commit = 'all'")
            for sql in (
                INDEXES[0],
                ROWS,
                *INDEXES[1:],
                f"ALTER TABLE shift ADD CHECK (id > 1 OR {DAY} < '2025-07-10')",
            ):
                con.execute(sql)
        assert list(answers(COUNT)) == [2, 2, 2]
        assert list(answers(ON_THE_DAY)) == [1, 2, "22023"]
        assert 'index "one_a_day"' in cluster.log(1, 100)
        for node in cluster.nodes:
            cluster.kill(node)
        start("Cayenne", None, "La_Paz")
        assert list(answers(COUNT)) == [2, 2, 2]
        assert list(answers(ON_THE_DAY)) == [2, "22023", 1]
    finally:
        cluster.stop()
