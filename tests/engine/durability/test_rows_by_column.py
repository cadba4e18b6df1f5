"""A database opens with the same rows from a log and a checkpoint that store them by column."""

from contextlib import closing, contextmanager

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.storage import Storage
from exdbsql.replication.detached.detachment import KeptTables
from exdbsql.replication.state_machine import ReplicatedStateMachine
from exdbsql.schema.types import column_batches
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.value_size import room_behind, rows_fit
from exdbsql.schema.values.document_sharing import DocumentSharing
from exdbsql.schema.values.jsonb import Jsonb
from tests.row_writes import writing

VALUES = """g, round(g / 7.0, g % 3), (ARRAY['-0', 'NaN', 'Infinity', '1.5'])[g % 4 + 1]::float8,
    CASE WHEN g % 9 = 0 THEN 'infinity' ELSE timestamptz '2024-01-01' + g * interval '1 s' END,
    CASE WHEN g % 5 > 0 THEN date '0001-01-01' + g END, md5(g::text)::uuid, g * interval '1 day', ARRAY[g, NULL],
    CASE WHEN g % 11 > 0 THEN jsonb_build_object('k' || g % 2, g, 'nested', jsonb_build_array(g % 3, 1.50)) END,
    'happy'::mood, ROW(g, 'x')::pair, '10.0.0.1'::inet, int4range(0, g), B'101', 'kind ' || g % 3"""
COLUMNS = """id integer, n numeric, f float8, at timestamptz, day date, ref uuid, span interval, list integer[],
    doc jsonb, mood mood, pair pair, address inet, range int4range, bits bit(3), kind text"""
TABLES = {"keyless": "", "keyed": ", PRIMARY KEY (id)", "wide_key": ", PRIMARY KEY (ref, n), UNIQUE (id)"}


@contextmanager
def opened(folder):
    storage = Storage.open(folder)
    with closing(Database("db", storage.engine, storage=storage)) as database, closing(database.connect()) as con:
        con.autocommit = True
        yield con, storage


def contents(storage):
    for store in storage.engine.tables.values():
        store.check()
    return {name: sorted(map(pack, store.rows_at().items())) for name, store in storage.engine.tables.items()}


def stores_by_column(folder, pattern):
    return b"\x02\x91\xc5" in max(folder.glob(pattern)).read_bytes()  # BY_COLUMN, and an array of one batch


@pytest.mark.slow
@pytest.mark.memory_store
def test_reopening(tmp_path):
    with opened(tmp_path) as (con, storage):
        con.execute("CREATE TYPE mood AS ENUM ('sad', 'happy')")
        con.execute("CREATE TYPE pair AS (a integer, b text)")
        for table, key in TABLES.items():
            con.execute(f"CREATE TABLE {table} ({COLUMNS}{key})")
            for first, last in ((1, 3), (4, 900), (901, 903)):
                con.execute(f"INSERT INTO {table} SELECT {VALUES} FROM generate_series({first}, {last}) g")
            con.execute(f"DELETE FROM {table} WHERE id BETWEEN 300 AND 599")
            con.execute(f"UPDATE {table} SET kind = 'single' WHERE id = 2")
            con.execute(f"UPDATE {table} SET kind = kind || '!' WHERE id < 300")
            con.execute(f"ALTER TABLE {table} ADD extra numeric DEFAULT 1.0, DROP span, ALTER kind TYPE varchar")
            con.execute(f"UPDATE {table} SET id = id + 1000 WHERE id > 600")
        expected = contents(storage)
    assert stores_by_column(tmp_path, "*.wal")
    for _ in ("from the log", "from a checkpoint"):
        assert not exdbsql.verify(tmp_path).warnings
        with opened(tmp_path) as (con, storage):
            assert contents(storage) == expected
            storage.write_checkpoint()
    assert stores_by_column(tmp_path, "*.checkpoint")


@pytest.mark.parametrize("level", [0, 1, 2])
@pytest.mark.memory_store
def test_a_snapshot_has_columns_only_at_level_2(level):
    engine = Engine(exdbsql.load_dictionary("CREATE TABLE t (n integer)"))
    transaction = engine.begin()
    writing(transaction).insert_many(engine.table("t"), [(number,) for number in range(700)])
    transaction.commit()
    machine = ReplicatedStateMachine(engine, 0, {}, KeptTables(engine), None)
    machine.use_level(level)
    machine.bound_chunks(300, 0)
    chunks = [chunk[2:] for chunk in map(unpack, machine.snapshot()) if chunk[0] == "rows"]
    assert [column_batches.count_rows(*chunk) for chunk in chunks] == [300, 300, 100]
    assert {keys == column_batches.BY_COLUMN for keys, _ in chunks} == {level == 2}


def test_the_size_of_stored_documents_limits_a_chunk():
    sharing, rows = DocumentSharing(), [(Jsonb({"n": n, "text": "x" * n, "list": [n, "a"]}),) for n in range(9)]
    size = 10**6 - room_behind([row[0] for row in rows], 10**6)
    for (document,) in [(Jsonb(rows[0][0].value),), *rows]:
        sharing.compact(document)
    assert (rows_fit(rows, size), rows_fit(rows, size - 1)) == (True, False)
