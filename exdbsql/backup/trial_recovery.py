"""Recovers a data directory into memory with the code that opens it, without locking or changing it."""

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.replica.replica import Replica
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.storage import recover
from exdbsql.engine.log.wal import LogReader
from exdbsql.replication.node_storage import NodeStorage
from exdbsql.replication.replicator import Replication
from exdbsql.schema.model.dictionary import Dictionary


def recover_standalone(reader: LogReader) -> Engine:
    """Return the state with which a standalone database would open."""
    engine = Engine(Dictionary())
    recover(engine, reader)
    return engine


def recover_node(reader: LogReader, node_id: int) -> NodeStorage:
    """Return the state that a node would have before it contacts the other members."""
    storage = NodeStorage(reader.folder, node_id, Dictionary(), reader=reader)
    replication = Replication(storage.engine, node_id, storage=storage)
    members = (Member(node_id, "", 1),)
    config = ReplicaConfig(node_id, "", 1, incarnation=1, seed=0, members=members, saved=storage.read(), durable=True)
    Replica(config, replication.log)  # applies the committed entries
    storage.play_before(1 << 63)
    return storage
