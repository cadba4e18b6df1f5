"""Snapshots of tables that exceed the receiver's budget."""

import tracemalloc
from contextlib import ExitStack
from unittest.mock import patch

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc.encoding.layouts import Layouts
from exdbsql.engine.placement import settings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.replication.snapshot_import import SnapshotImport
from exdbsql.schema.errors import ProtocolError

SCHEMA = """
CREATE TABLE small (id integer PRIMARY KEY);
CREATE TABLE large (id integer PRIMARY KEY, code text UNIQUE, tags integer[], pad text);
CREATE UNIQUE INDEX ON large (upper(code)) WHERE id > 5;
CREATE INDEX ON large USING gin (tags);
CREATE TABLE keyless (n numeric) WITH (storage = disk);
CREATE LOCAL TABLE own (id integer);
INSERT INTO small VALUES (1);
INSERT INTO keyless VALUES (1), (1.0), (1)
"""
FILL = "INSERT INTO large SELECT i, md5(i::text), ARRAY[i], repeat('x', {1}) || i FROM generate_series(1, {0}) i"
DIGESTS = "SELECT table_digest('small'), table_digest('large'), table_digest('keyless')"


class Node:
    def __init__(self, stack, folder):
        self.database = stack.enter_context(Database("x", Engine(Dictionary())))
        self.engine = self.database.engine
        self.engine.disk.folder = folder
        self.connection = stack.enter_context(self.database.connect())
        self.connection.autocommit = True

    def __call__(self, script):
        return [self.connection.execute(statement) for statement in script.split(";")][-1]

    def receive(self, sender):
        self.engine.import_replicated(sender.engine.export_replicated(100, 1 << 18, by_column=True))

    def on_disk(self):
        return {name for name, store in self.engine.tables.items() if store.is_on_disk}


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    """A sender without a budget, and two nodes with a small one."""
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(budget=200_000, cache=1 << 20))
    with ExitStack() as stack:
        made = [Node(stack, folder) for folder in (None, tmp_path / "1", tmp_path / "2")]
        made[0](SCHEMA)
        yield made


def test_the_largest_table_is_staged_with_its_indexes(nodes):
    sender, receiver, _ = nodes
    sender(FILL.format(1000, 10))
    snapshot = SnapshotImport(receiver.engine)
    for chunk in sender.engine.export_replicated(100):
        snapshot.add(chunk)
    assert not receiver.engine.tables
    with patch.object(KeySpace, "write") as write, patch.object(Layouts, "decode_many") as decode:
        snapshot.install()
    assert not (write.called or decode.called)
    assert (sender.on_disk(), receiver.on_disk()) == ({"keyless"}, {"keyless", "large"})
    assert receiver(DIGESTS).fetchall() == sender(DIGESTS).fetchall()
    receiver.engine.table("large").check()
    assert receiver("SELECT id FROM large WHERE tags @> ARRAY[7]").fetchall() == [(7,)]
    with pytest.raises(exdbsql.IntegrityError):
        receiver("INSERT INTO large VALUES (0, md5('9'))")


@pytest.mark.parametrize("rows_before", [10, 600], ids=["from memory", "from disk"])
def test_a_transaction_keeps_its_rows_and_cannot_rely_on_them(nodes, rows_before):
    sender, receiver, _ = nodes
    sender(FILL.format(rows_before, 10))
    receiver.receive(sender)
    before = receiver(f"BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO own VALUES (1); {DIGESTS}").fetchall()
    sender(f"DELETE FROM large; DELETE FROM keyless; {FILL.format(700, 20)}")
    receiver.receive(sender)
    assert receiver(DIGESTS).fetchall() == before
    with pytest.raises(exdbsql.Error) as caught:
        receiver("COMMIT")
    assert caught.value.sqlstate == "40001"
    assert receiver(DIGESTS).fetchall() == sender(DIGESTS).fetchall()


@pytest.mark.sampled
@pytest.mark.parametrize(("divisor", "warnings"), [(1, set()), (-2, {"conflicts"}), (0, {"failure"})])
@pytest.mark.parametrize(
    "ddl", ["CREATE UNIQUE INDEX i ON t (abs(8 / n))", "ALTER TABLE t ADD CONSTRAINT i EXCLUDE (abs(8 / n) WITH =)"]
)
def test_staged_rows_that_do_not_fit_an_index_are_kept_and_reported(nodes, ddl, divisor, warnings):
    sender, receiver, _ = nodes
    sender(f"CREATE TABLE t (id integer PRIMARY KEY, n integer) WITH (storage = disk); {ddl}")
    rows = {1: (1, 2), 2: (2, divisor), 3: (3, None), 4: (4, None)}
    with sender.engine.commit_lock:
        sender.engine.publish([(sender.engine.table("t"), rows)], 0)
    receiver.receive(sender)
    table = receiver.engine.table("t")
    assert (dict(table.rows_at()), table.indexes["i"].warnings) == (rows, warnings)
    assert table.indexes["i"].is_usable is bool(divisor)


@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_conflicting_keys_are_logged_once(nodes, caplog, storage):
    sender, receiver, _ = nodes
    sender(f"CREATE TABLE t (id int PRIMARY KEY) WITH (storage = {storage}); CREATE UNIQUE INDEX i ON t (abs(id))")
    with sender.engine.commit_lock:
        sender.engine.publish([(sender.engine.table("t"), {1: (1,), -1: (-1,)})], 0)
    caplog.clear()
    receiver.receive(sender)
    assert caplog.text.count('index "i" of table "t": some rows have conflicting keys') == 1


def test_a_repeated_chunk_does_not_hide_a_missing_one(nodes):
    sender, receiver, _ = nodes
    sender(FILL.format(1000, 10))
    chunks = list(sender.engine.export_replicated(100))
    chunks[9] = chunks[2]
    with pytest.raises(ProtocolError, match="incomplete"):
        receiver.engine.import_replicated(chunks)
    assert not receiver.engine.tables


def test_a_sender_keeps_no_versions_for_its_tables_on_disk(nodes):
    source, sender, receiver = nodes
    source(FILL.format(1000, 10))
    sender.receive(source)
    chunks = sender.engine.export_replicated(100)
    first = [next(chunks) for _ in range(3)]
    sender("UPDATE large SET pad = 'later' WHERE id % 10 = 0; DROP TABLE keyless")
    assert sender.engine.table("large").version_count() == 0
    receiver.engine.import_replicated([*first, *chunks])
    assert receiver(DIGESTS).fetchall() == source(DIGESTS).fetchall()


@pytest.mark.slow
def test_a_transfer_and_a_digest_hold_few_wide_rows(nodes):
    source, sender, receiver = nodes
    source(FILL.format(5000, "CASE WHEN i <= 400 THEN 100000 ELSE 1 END"))
    sender.receive(source)
    expected = source(DIGESTS).fetchall()
    tracemalloc.start()
    try:
        receiver.receive(sender)
        assert receiver(DIGESTS).fetchall() == expected
        assert tracemalloc.get_traced_memory()[1] < 12e6
    finally:
        tracemalloc.stop()


def test_any_failure_between_the_definitions_and_the_rows_stops_the_database(nodes):
    sender, receiver, _ = nodes
    failing = patch("exdbsql.engine.replication.received_tables._difference", side_effect=MemoryError)
    with failing, pytest.raises(exdbsql.OperationalError):
        receiver.receive(sender)
    with pytest.raises(exdbsql.OperationalError, match="has stopped"):
        receiver("INSERT INTO own VALUES (1); INSERT INTO small VALUES (1)")
