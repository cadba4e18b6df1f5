"""ALTER CLUSTER JOIN: moves a node with its node-local rows to the cluster that has replaced its own.

A restore or a forced recovery starts a cluster with a new ID, which refuses the former members (R8). A node that has
given up its log cannot work offline until it has joined. It therefore first checks that the named cluster answers, and
that its tables can take the rows.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.threads.fibers import offload
from exdbsql.cluster.threads.waits import Wait
from exdbsql.cluster.transport.discover import ask_who_is_there
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.node_local_rows import match_tables
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.replication.replicator import Replication
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.errors import ClusterError, Error, NotSupportedError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import INITIAL_ACCESS
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.script import canonical_sql
from exdbsql.schema.sqlstate import CANNOT_CONNECT
from exdbsql.schema.types.codec import pack, unpack

_ANSWER_MS: Final = 10_000


def packed_definitions(engine: Engine) -> bytes:
    """Encode the current definitions for a node that wants to join. The roles are omitted."""
    return pack(dictionary_to_wire(replace(engine.dictionary, access=INITIAL_ACCESS)))


def definitions_text(packed: bytes) -> str:
    """The canonical DDL of the result of `packed_definitions`."""
    return canonical_sql(dictionary_from_wire(new_dictionary, unpack(packed)))


def is_from_earlier_release(engine: Engine) -> bool:
    """Whether a node belongs to a cluster that was founded below feature level 6, and so has the alias ``postgres``."""
    return "postgres" in engine.dictionary.aliases


def join_cluster(replication: Replication, engine: Engine, cluster_id: int, wait: Wait, *, discard: bool) -> list[Path]:
    """Join the cluster with this ID, and return the files that hold the former replicated rows.

    With `discard`, node-local rows that do not fit the cluster's tables are saved to a file and removed.

    Raises:
        ClusterError: a check has failed, and nothing has changed. Later errors are those of `Replication.attach`.
        OperationalError: the call was cancelled (57014). During the checks, that changes nothing.
    """
    node: ClusterNode = replication.node
    if not node.is_detached:
        _refuse_member(node, cluster_id)
    definitions = offload(partial(_fetch_definitions, node.params, cluster_id))
    if not discard and (misfits := offload(lambda: list(_misfits(engine, definitions)))):
        raise ClusterError(
            f"the tables of cluster {cluster_id:016x} cannot take this node's LOCAL and DISTRIBUTED rows",
            detail="\n".join(misfits),
            hint="Repeat the lost migrations on that cluster in their original order. "
            "Or add DISCARD LOCAL CHANGES, which moves the data that does not fit to a file.",
        )
    wait.check()
    replication.detach()
    return replication.attach(None, discard=True, wait=wait, cluster_id=cluster_id)


def _refuse_member(node: ClusterNode, cluster_id: int) -> None:
    status = node.status()
    if status.cluster == cluster_id:
        raise ClusterError(f"node {node.node_id} already belongs to cluster {cluster_id:016x}")
    if status.has_quorum:
        raise ClusterError(
            f"node {node.node_id} belongs to cluster {status.cluster:016x}, which has a quorum",
            hint="To leave a working cluster, run ALTER CLUSTER DETACH first.",
        )


def _fetch_definitions(params: ClusterParams, cluster_id: int) -> Dictionary:
    """Ask the configured nodes until a member of the cluster answers. A site asks only the voters."""
    if params.nwtype == "MPI":
        raise NotSupportedError("ALTER CLUSTER JOIN is not supported over MPI")
    answers = []
    for node_id, peer in enumerate(params.nodes):
        if node_id == params.nodeId or not peer.addr or (params.hub_only and not peer.qrank):
            continue
        try:
            found = ask_who_is_there(
                peer.addr,
                _ANSWER_MS,
                params.tcp.ssl_params,
                params.secret,
                with_definitions=True,
                of_any_account=not params.secret_required,
            )
        except Error as error:
            answers.append(error.message)
            continue
        if found.cluster != cluster_id:
            answers.append(f"the node at {peer.addr} belongs to cluster {found.cluster:016x}")
        elif found.definitions is None:
            answers.append(f"the node at {peer.addr} is not ready, or needs the cluster secret")
        else:
            return dictionary_from_wire(new_dictionary, unpack(found.definitions))
    raise ClusterError(
        f"no ready member of cluster {cluster_id:016x} answers", sqlstate=CANNOT_CONNECT, detail="\n".join(answers)
    )


def _misfits(engine: Engine, theirs: Dictionary) -> Iterator[str]:
    """Describe the tables that would lose rows or columns, other than by DDL that the cluster has run."""
    with engine.commit_lock:
        ours = engine.dictionary
        stores = [store for store in engine.tables.values() if store.kind is not TableKind.REPLICATED]
    matches, dropped = match_tables(stores, ours, theirs)
    for store in (one for one in stores if one not in dropped):
        name, match = without_prefixes(store.name), matches.get(store)
        if match is None:
            yield f"table {name} {'differs' if store.name in theirs.tables else 'is missing'} there"
        elif not match.is_exact:
            lost = (column.name for column in store.definition.columns if not match.table.has_column(column.name))
            yield from (f"column {column} of table {name} is missing there" for column in lost)
