"""Converts a backup to the state that a database starts from.

All nodes of a restored cluster get the same Raft snapshot, with a new cluster ID and the configured members. They start
like members that had stopped at that snapshot, so restoring adds no rule to consensus.
"""

from collections.abc import Iterable, Iterator
from typing import Final

import msgpack

from exdbsql.backup.file_format import REPLICATED, BackupFile
from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.message_codec import configuration_to_wire
from exdbsql.cluster.core.phases import NOBODY
from exdbsql.cluster.core.ready import Marker, Saved, SnapshotData
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.replica.agreements import Agreements
from exdbsql.cluster.replica.deduplication import Deduplicator
from exdbsql.engine.durability import image
from exdbsql.engine.replication import replicated_state
from exdbsql.engine.txn.sequence_ledger import Ledger
from exdbsql.replication.commit_ids import CommitRegistry
from exdbsql.replication.durability.node_local_writes import LocalWriteTokens
from exdbsql.replication.large.value_parts import Parts
from exdbsql.replication.ranges.sizes import ranged_sequences
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.codec import pack

_INDEX: Final = 1
_TERM: Final = 1


def whole_image(backup: BackupFile, node_id: int) -> Iterator[bytes]:
    """The image of a standalone database with the rows of one node."""
    return image_of(backup, (REPLICATED, node_id))


def image_of(backup: BackupFile, sections: Iterable[int]) -> Iterator[bytes]:
    """The image of all definitions, with the rows of some sections."""
    yield from _definitions(backup, image.FORMAT, 0)
    yield from _rows(backup, sections)


def own_image(backup: BackupFile, node_id: int) -> Iterator[bytes]:
    """The image of a node's LOCAL and DISTRIBUTED tables. It is empty if the backup lacks the node."""
    yield pack(["head", image.FORMAT, _INDEX, None])
    yield from _rows(backup, (node_id,))


def standalone_checkpoint(backup: BackupFile, node_id: int, schema: Dictionary | None) -> Iterator[bytes]:
    """The records that :class:`~exdbsql.engine.durability.storage.Storage` reads."""
    yield pack([backup.manifest.schema if schema is None else schema.to_sql()])
    yield from whole_image(backup, node_id)


def node_checkpoint(backup: BackupFile, params: ClusterParams, schema: Dictionary, cluster_id: int) -> Iterator[bytes]:
    """The records that :class:`~exdbsql.replication.durability.node_storage.NodeStorage` reads."""
    yield pack(["node", schema.to_sql(), dictionary_to_wire(schema), False, False, params.nodeId])
    yield pack(["state", _INDEX, _TERM, configuration_to_wire(_configuration(params))])
    for piece in _snapshot(backup):
        yield pack(["piece", piece])
    yield pack(["save", _TERM, NOBODY, 0, _INDEX + 1, [], _INDEX, cluster_id])
    yield from own_image(backup, params.nodeId)


def saved_state(backup: BackupFile, params: ClusterParams, cluster_id: int) -> Saved:
    """The replicated state for an in-memory node. The backup must stay open until the node has read it."""
    snapshot = SnapshotData(_INDEX, _TERM, _configuration(params), _snapshot(backup))
    return Saved(_TERM, NOBODY, 0, snapshot, (), _INDEX, cluster_id)


def marker_of(params: ClusterParams, cluster_id: int) -> Marker:
    """The content of the node's membership file."""
    return Marker(cluster_id, _configuration(params).members, _INDEX, _TERM)


def _configuration(params: ClusterParams) -> Configuration:
    members = tuple(Member(node_id, node.addr, node.qrank) for node_id, node in enumerate(params.nodes))
    return Configuration(_INDEX, members, None, _TERM)


def _snapshot(backup: BackupFile) -> Iterator[bytes]:
    """What :meth:`~exdbsql.cluster.replica.applier.Applier.pieces` gives for a cluster without history."""
    agreements = Agreements()
    agreements.feature_level = SUPPORTED_LEVEL  # the definitions and values may need it
    yield msgpack.packb([Deduplicator().to_wire(), agreements.to_wire(), _TERM])
    yield from Parts().chunks()
    yield from CommitRegistry().chunks()
    yield LocalWriteTokens().chunk()
    yield from _definitions(backup, replicated_state.FORMAT, _INDEX)
    ledger = Ledger(cluster=backup.manifest.info.cluster_id).to_wire()  # That cluster may have granted more ranges.
    yield pack(["sequence ledgers", [[one, ledger] for one in sorted(ranged_sequences(backup.manifest.dictionary))]])
    yield from _rows(backup, (REPLICATED,))


def _definitions(backup: BackupFile, format_version: int, position: int) -> Iterator[bytes]:
    yield pack(["head", format_version, position, dictionary_to_wire(backup.manifest.dictionary)])
    yield pack(["sequences", backup.manifest.sequences])


def _rows(backup: BackupFile, sections: Iterable[int]) -> Iterator[bytes]:
    total = 0
    for section in sections:
        for chunk, rows in backup.chunks(section):
            total += rows
            yield chunk
    yield pack(["end", total])
