"""A durable node that is killed when its disk has the verdict on a commit, and not what followed from it, takes it up when it starts."""

from pathlib import Path

from exdbsql.cluster.core.entries import COMMAND, Entry
from exdbsql.cluster.core.ready import Save
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.replicator import Replication
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.distribution.dot_set import Dot
from tests.row_writes import writing

SCHEMA = "CREATE TABLE t (id int PRIMARY KEY); CREATE DISTRIBUTED TABLE x (id int PRIMARY KEY)"
TOKEN = bytes(16)


def begin_life(folder: Path, schema: str = SCHEMA) -> NodeStorage:
    """What a start does: all that the disk knows to be committed is applied."""
    storage = NodeStorage(folder, 0, Dictionary().with_all(parse_ddl(schema)))
    replication = Replication(storage.engine, 0, storage=storage)
    saved = storage.read()
    for index, entry in enumerate(() if saved is None else saved.entries, 1):
        assert replication.log.apply(index, Origin(0, 1, index), entry.data) is None
    storage.start(detached=False)
    return storage


def dots_of(storage: NodeStorage) -> dict[object, Dot]:
    dots = storage.engine.tables["x"].distributed
    assert dots is not None
    return dict(dots.items())


def commit_and_crash(storage: NodeStorage) -> None:
    engine = storage.engine
    transaction = engine.begin()
    for name in ("t", "x"):
        writing(transaction).insert(engine.tables[name], (1,))
    prepared = engine.prepare_commit(transaction)
    storage.keep_prepared(TOKEN, prepared)
    entry = Entry(1, COMMAND, 0, 1, 1, 0, transaction_command(TOKEN, prepared))
    storage.save(Save(1, 0, 1, 1, (entry,), None, 1, 7))
    storage.after_fork()  # as a process that is killed leaves its files


def test_a_replayed_commit_keeps_its_time(tmp_path: Path) -> None:
    schema = SCHEMA + " WITH (on_conflict = 'newest')"
    storage = begin_life(tmp_path / "node", schema)
    storage.engine.clock_us = lambda: 2**50
    commit_and_crash(storage)
    storage = begin_life(tmp_path / "node", schema)
    assert dots_of(storage)[1][1] == 2**50
    storage.close()


def test_what_a_start_has_numbered_keeps_its_numbers(tmp_path: Path) -> None:
    """R10: others may have the rows by then, and would see a conflict over changes that were made once."""
    commit_and_crash(begin_life(tmp_path / "node"))
    storage = begin_life(tmp_path / "node")
    numbered = dots_of(storage)
    assert len(numbered) == 1
    for _ in range(2):
        storage.after_fork()
        storage = begin_life(tmp_path / "node")
        assert dots_of(storage) == numbered
    storage.close()
