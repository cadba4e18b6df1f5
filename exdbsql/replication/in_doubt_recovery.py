"""What a node has brought along from its former lives and stays in clusters, until it is a member again.

Two things wait for that:

- *Commits of a durable node that was killed between their two parts.* The disk has the part in LOCAL and DISTRIBUTED tables, written before anything
  was proposed; whether the commit took place is for the cluster to say. The part becomes visible in one step with the replicated one, whether that comes as
  an entry of the log (:meth:`ReplicatedStateMachine.apply`) or with the state of another node (:mod:`exdbsql.replication.node_local_writes`).
- *Rows whose tables are made once more*, because a log is applied from its beginning (:class:`~exdbsql.replication.detachment.KeptTables`).

A node is ready when the log that it has applied says that its new incarnation has begun. Then the former one is over (R4): what has not come of it by
then is void. So all of this ends in the same step, before anybody is told that the node is ready.
"""

from collections.abc import Iterator

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.replication.detachment import KeptTables
from exdbsql.replication.node_storage import NodeStorage


class InDoubtRecovery:
    """See the module.

    Args:
        engine: the database.
        kept: rows that wait for their tables.
        prepared: commits under way, by token; those of former lives are put among them.
        storage: the disk of a durable node, or None.
    """

    def __init__(
        self, engine: Engine, kept: KeptTables, prepared: dict[bytes, PreparedCommit], storage: NodeStorage | None
    ) -> None:
        self._engine = engine
        self._kept = kept
        self._prepared = prepared
        self._storage = storage
        self._commits: set[bytes] = set()

    def end(self) -> None:
        """The node is a synchronised member. Cheap where nothing waits."""
        if self._kept:
            self._kept.bring_back()
            self._kept.forget()
        while self._commits:
            token = self._commits.pop()
            prepared = self._prepared.pop(token, None)
            if prepared is not None and prepared.is_open:
                self._engine.abort_prepared(prepared)
                if self._storage is not None:
                    self._storage.drop_prepared(token)

    # ---- what the disk tells when the node starts, and has to know: `node_storage.Joined` ----

    @property
    def keeps_rows(self) -> bool:
        """Whether own rows wait for their tables to be made."""
        return bool(self._kept)

    def expect(self, token: bytes, prepared: PreparedCommit) -> None:
        """A commit of a former life of this node may still come with the log."""
        self._prepared[token] = prepared
        self._commits.add(token)

    def drop(self, token: bytes) -> None:
        """It is void."""
        self._commits.discard(token)
        prepared = self._prepared.pop(token, None)
        if prepared is not None:
            self._engine.abort_prepared(prepared)

    def with_local_writes(self) -> Iterator[tuple[bytes, PreparedCommit]]:
        """Commits whose verdict is still to come, and of which only this node has a part, by token."""
        for token, prepared in copy_of(self._prepared).items():
            if prepared.is_open and prepared.kept_changes:
                yield token, prepared
