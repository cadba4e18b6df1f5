"""Recovers a data directory with the code that opens it, without locking or changing it."""

import re
from typing import Final

import exdbsql.engine.routines.compiler  # noqa: F401 - registers the compilers of expressions and routines
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.replica.replica import Replica
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.storage import recover
from exdbsql.engine.log.wal import LogReader
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.replicator import Replication
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import unpack

SMALL: Final = StorageSettings(budget=64 << 20, cache=32 << 20, spill=16 << 20)
"""A trial may run beside the node. Larger tables go to a temporary folder."""


def recover_standalone(reader: LogReader) -> Engine:
    """Return the state with which a standalone database would open."""
    engine = Engine(Dictionary(), settings=SMALL)
    recover(engine, reader)
    return engine


def recover_node(reader: LogReader, node_id: int) -> NodeStorage:
    """Return the state that a node would have before it contacts the other members."""
    storage = NodeStorage(reader.folder, node_id, Dictionary(), reader=reader, settings=SMALL)
    replay_node(storage, node_id)
    return storage


def node_id_of(reader: LogReader) -> int:
    """Return the owner of a node's data directory. The checkpoints of release 0.1.0 may not name it."""
    named = re.fullmatch(r"node-(\d+)", reader.folder.name)
    return int(named[1] if named else unpack(next(LogReader(reader.folder).checkpoint()))[-1])


def replay_node(storage: NodeStorage, node_id: int) -> None:
    """Apply the saved log and the node-local records."""
    replication = Replication(storage.engine, node_id, storage=storage)
    members = (Member(node_id, "", 1),)
    config = ReplicaConfig(node_id, "", 1, incarnation=1, seed=0, members=members, saved=storage.read(), durable=True)
    replica = Replica(config, replication.log)  # applies the committed entries
    if (found := replica.status().divergence) is not None:
        raise OperationalError(
            f"node {node_id} has diverged: {found.reason}", sqlstate=DATA_CORRUPTED, hint=found.remedy
        )
    storage.play_before(1 << 63)
