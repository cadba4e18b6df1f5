"""Each index method of a table on disk finds what a scan of a table in memory finds."""

import dataclasses
import os
import subprocess
import sys
import unicodedata
from random import Random

import pytest

import exdbsql
from exdbsql.engine.mvcc.disk import contents
from exdbsql.engine.placement import settings
from exdbsql.engine.txn.large import spilling
from exdbsql.extensions.citext import types as citext
from exdbsql.extensions.pg_trgm import indexing as trigram_indexing
from exdbsql.schema.versioning import outside_data

SCHEMA = """
CREATE EXTENSION pg_trgm; CREATE EXTENSION btree_gist; CREATE EXTENSION hstore;
CREATE TABLE t (id int PRIMARY KEY, name text, doc jsonb, tags int[], h hstore, r numrange, room int NOT NULL,
    slot int4range, EXCLUDE USING gist (room WITH =, slot WITH &&)) WITH (storage = {});
CREATE TABLE plain (LIKE t) WITH (storage = memory);
CREATE INDEX ON t USING gin (name gin_trgm_ops); CREATE INDEX ON t USING gin (to_tsvector('simple', name));
CREATE INDEX ON t USING gin (doc, tags); CREATE INDEX ON t USING gin (h); CREATE INDEX ON t USING gist (r)
"""
INSERT = """INSERT INTO {{}} SELECT i, 'cat' || i % 7 || ' dog' || i % 13,
    CASE WHEN i % 9 > 0 THEN jsonb_build_object('k' || i % 5, ARRAY[i % 4]) ELSE '["k1"]' END, ARRAY[i % 11, i % 3],
    hstore('a', (i % 8)::text), numrange(i / 4.0, i / 4.0 + abs(i % 9)), i % 3, int4range(i, i + 3)
    FROM generate_series({}, {}) i"""
CHANGES = [
    INSERT.format(-40, 0),
    "UPDATE {} SET name = 'cat3', tags = ARRAY[5], doc = NULL, h = '', r = '(,9]', room = room + 3 WHERE id % 4 = 0",
    "DELETE FROM {} WHERE id % 5 = 1",
]
CONDITIONS = [
    *("name LIKE '%at3%'", "name % 'cat1 dog1'", "to_tsvector('simple', name) @@ 'cat2 & dog1:*'"),
    *("doc @> '{\"k2\": [1.0]}'", "doc ? 'k1' AND tags && '{1,5}'", "tags @> '{5}'", "tags <@ '{0,1}' OR h @> 'a=>3'"),
    *("r @> 8.25", "r && '[3,4)'", "room = 1 AND slot && '[-9,30)'", "slot @> 20"),
]


def run(con, script):
    con.autocommit = True
    for statement in script.split(";"):
        con.execute(statement)


def change_both(con, *statements):
    for statement in statements:
        con.execute(statement.format("t"))
        con.execute(statement.format("plain"))


def create(con, storage="disk", rows=100):
    run(con, SCHEMA.format(storage))
    change_both(con, INSERT.format(1, rows))


def check_searches(con, conditions=CONDITIONS):
    for condition in conditions:
        found, expected = (sorted(con.execute(f"SELECT id FROM {t} WHERE {condition}")) for t in ("t", "plain"))
        assert found == expected != [], condition
        assert "Index Scan" in str(con.execute(f"EXPLAIN SELECT id FROM t WHERE {condition}").fetchall()), condition


@pytest.fixture(params=["small", "spilled"])
def folder(request, monkeypatch, tmp_path):
    if request.param == "spilled":
        monkeypatch.setattr(settings, "DEFAULT", dataclasses.replace(settings.DEFAULT, spill=2000))
        monkeypatch.setattr(spilling, "UNMEASURED_ROWS", 0)
    return tmp_path / "db"


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["disk", "memory"])
def test_own_writes_old_snapshots_and_moves(folder, storage):
    with exdbsql.connect(folder) as writer, exdbsql.connect(folder) as reader:
        create(writer, storage)
        run(writer, "ALTER TABLE t SET (storage = disk)")
        run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ")
        check_searches(reader)
        writer.execute("BEGIN")
        change_both(writer, *CHANGES)
        check_searches(writer)
        writer.execute("COMMIT")
        check_searches(reader)
        reader.execute("COMMIT")
        check_searches(reader)
        run(writer, "ALTER TABLE t SET (storage = memory)")
        check_searches(reader)


@pytest.mark.sampled
def test_repeated_searches_in_a_snapshot_before_a_large_change(folder):
    with exdbsql.connect(folder) as writer, exdbsql.connect(folder) as reader:
        run(writer, "CREATE TABLE t (id int, tags int[]) WITH (storage = disk); CREATE INDEX ON t USING gin (tags)")
        run(writer, "CREATE TABLE plain (LIKE t)")
        change_both(writer, "INSERT INTO {} SELECT i, ARRAY[i % 2] FROM generate_series(1, 600) i")
        run(reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t")
        change_both(writer, "UPDATE {} SET tags = ARRAY[9]")
        check_searches(reader, ["tags @> '{0}'"] * 3 + ["tags @> '{1}'"])


@pytest.mark.sampled
@pytest.mark.parametrize(
    "parts", ["a WITH =, r WITH &&", "r WITH -|-", "a WITH =, b WITH <>", "a WITH =", "b WITH <>, n inet_ops WITH &&"]
)
def test_exclusions_refuse_the_same_rows(folder, parts):
    def accepted(con, storage):
        columns, random = f"a int, b int, r int4range, n inet, EXCLUDE USING gist ({parts})", Random(3).randrange
        con.execute(f"CREATE TABLE {storage} ({columns}) WITH (storage = {storage})")
        for _ in range(2):
            run(con, f"BEGIN; INSERT INTO {storage} SELECT NULL FROM generate_series(1, 50)")
            for _ in range(30):
                low = random(100, 150)
                row = [random(15) or None, random(2), f"[{low},{low + random(20)})", f"10.{low}.0.0/{random(13, 18)}"]
                con.execute(f"INSERT INTO {storage} VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING", row)
            run(con, f"COMMIT; DELETE FROM {storage} WHERE a = 3")
        return con.execute(f"SELECT * FROM {storage} WHERE b >= 0 ORDER BY 1, 2, 3, 4").fetchall()

    with exdbsql.connect(folder) as con:
        run(con, "CREATE EXTENSION btree_gist")
        assert accepted(con, "disk") == (expected := accepted(con, "memory"))
        assert 5 < len(expected) < 55


@pytest.mark.sampled
@pytest.mark.parametrize("clash", [50, 1000])
def test_a_large_statement_meets_a_committed_or_own_row(folder, clash):
    with exdbsql.connect(folder) as con:
        create(con)
        numbers = f"SELECT i, CASE i WHEN 2500 THEN {clash} ELSE i END n FROM generate_series(1000, 2500) i"
        with pytest.raises(exdbsql.IntegrityError, match="exclusion constraint"):
            con.execute(f"INSERT INTO t (id, room, slot) SELECT i, 1, int4range(n, n + 1) FROM ({numbers}) x")


def test_an_exclusion_search_within_one_group(folder):
    with exdbsql.connect(folder) as con:
        run(con, "CREATE EXTENSION btree_gist; CREATE TABLE plain (id int, a int, r int4range)")
        run(con, "CREATE TABLE t (LIKE plain, EXCLUDE USING gist (r WITH &&, a WITH =)) WITH (storage = disk)")
        change_both(con, "INSERT INTO {} SELECT i, i % 3, int4range(i, i + 3) FROM generate_series(1, 200) i")
        check_searches(con, ["a = 1 AND r && '[120,140)'"])


def test_vector_search_in_several_batches():
    with exdbsql.connect() as con:
        run(con, "CREATE EXTENSION vector; CREATE TABLE plain (id int, v vector(2))")
        run(con, "CREATE TABLE t (LIKE plain) WITH (storage = disk); CREATE INDEX ON t USING hnsw (v vector_l2_ops)")
        change_both(con, "INSERT INTO {} SELECT i, ARRAY[i % 97, i % 13] FROM generate_series(1, 1300) i")
        nearest = "ORDER BY v <-> '[40,4]', id LIMIT"
        for rest in (f"{nearest} 9", f"{nearest} 600", ", generate_series(1, 2) WHERE v <-> '[9,9]' < 3 ORDER BY id"):
            found, expected = (con.execute(f"SELECT id FROM {t} {rest}").fetchall() for t in ("t", "plain"))
            assert found == expected != []


@pytest.mark.slow
def test_another_process_uses_the_saved_entries(tmp_path, monkeypatch):
    script = ";".join([SCHEMA.format("disk"), *map(INSERT.format(1, 100).format, ("t", "plain"))])
    program = """import exdbsql, sys
con = exdbsql.connect(sys.argv[1])
con.autocommit = True
for statement in sys.argv[2:]: con.execute(statement)
con._session._database.storage.write_checkpoint()"""
    command = [sys.executable, "-c", program, tmp_path / "db", *script.split(";")]
    subprocess.run(command, check=True, cwd=tmp_path, env=os.environ | {"PYTHONHASHSEED": "random"})
    monkeypatch.delattr(contents, "entry_keys")  # A rebuild would fail.
    with exdbsql.connect(tmp_path / "db") as con:
        check_searches(con)


@pytest.mark.sampled
def test_entries_from_other_outside_data_are_computed_again(tmp_path, monkeypatch):
    with monkeypatch.context() as patch, exdbsql.connect(tmp_path / "db") as con:
        patch.setattr(outside_data, "_digest", lambda names: b"other")
        patch.setattr(trigram_indexing, "trigrams", lambda text: set())
        create(con)
        con._session._database.storage.write_checkpoint()
    with exdbsql.connect(tmp_path / "db") as con:
        check_searches(con)


def test_citext_keys_from_another_unicode_version_are_computed_again(tmp_path, monkeypatch):
    with monkeypatch.context() as patch, exdbsql.connect(tmp_path / "db") as con:
        patch.setattr(unicodedata, "unidata_version", "1.0.0")
        patch.setattr(citext, "folded", str)
        run(
            con, "CREATE EXTENSION citext; CREATE TABLE t (k citext PRIMARY KEY, u citext UNIQUE) WITH (storage = disk)"
        )
        run(con, "INSERT INTO t VALUES ('Ä', 'Ö')")
        con._session._database.storage.write_checkpoint()
    with exdbsql.connect(tmp_path / "db") as con:
        for condition in ("k = 'ä'", "u = 'ö'"):
            assert con.execute(f"SELECT k::text FROM t WHERE {condition}").fetchall() == [("Ä",)]
