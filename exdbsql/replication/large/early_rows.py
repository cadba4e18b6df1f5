"""EARLY_DATA_SEND: sends the rows of a large transaction into a stage while the transaction runs (R17).

A write set lists the keys and then the rows of each table, in the order of their first writes. The new keys and rows of
a statement therefore have the bytes that they will have in the command of the commit. These bytes become the parts of
an *early* stage.

The commit encodes its command as usual, and replaces each part that occurs in it by the number of that part. Every node
restores exactly this command. A part whose rows have changed since, or that the log has lost, just stays unused.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import batched, islice
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large.stage_sender import AppliedLog, OutgoingStage, StageSender, slices_of
from exdbsql.replication.large.stages import SPLICE, staging_command
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.types.codec import pack

FROM_ROWS: Final = 100
"""A table's new rows are sent when there are so many, plus a share of those already sent, so that the parts grow."""
_SHARE: Final = 64
_ENCODED_ROWS: Final = 10_000

MOST_BYTES: Final = 128 << 20
"""Nothing is sent early while the open stages of the cluster have so many bytes."""

MOST_MISSES: Final = 16
"""The search for an outdated part reads the rest of the command, so a commit ends it after so many."""


@dataclass(slots=True)
class _SentTable:
    """The number of rows that were sent, and the numbers of the parts with their keys and with the rows."""

    count: int = 0
    keys: list[int] = field(default_factory=list)
    rows: list[int] = field(default_factory=list)


class EarlyRows:
    """The early stages of this node's open transactions. One thread at a time may call for each transaction.

    Args:
        may_send: whether the cluster can take early rows now.
    """

    def __init__(self, sender: StageSender, log: AppliedLog, may_send: Callable[[], bool]) -> None:
        self._sender, self._log, self._may_send = sender, log, may_send
        self._sent: dict[Transaction, tuple[OutgoingStage, dict[int, _SentTable]]] = {}

    def after_statement(self, transaction: Transaction) -> None:
        """Send the new rows if there are enough. After a failure, the next call begins a new stage."""
        stage, tables = self._sent.get(transaction, (None, {}))
        for store, overlay in transaction.by_table.items():
            if store.kind is not REPLICATED or not isinstance(writes := overlay.writes, dict):
                continue  # The commit stages spilled rows in another form.
            table = tables.get(store.definition.id) or _SentTable()
            count = len(writes) - table.count
            if count >= FROM_ROWS + table.count // _SHARE and self._has_room() and self._may_send():
                stage = stage or self._sender.open_early()
                self._sent[transaction], tables[store.definition.id], table.count = (stage, tables), table, len(writes)
                if self._sender.append(stage, self._parts(stage, table, writes, count), give_way) is not None:
                    self.end(transaction)
                    return

    def _has_room(self) -> bool:
        return sum(stage.size for stage in self._log.stages.by_id.copy().values()) < MOST_BYTES

    def _parts(
        self, stage: OutgoingStage, table: _SentTable, writes: dict[Key, Row | None], count: int
    ) -> Iterator[bytes]:
        """Yield the parts for the last `count` writes, and record their numbers."""
        for numbers, backwards in (table.keys, reversed(writes)), (table.rows, reversed(writes.values())):
            for batch in batched(reversed([*islice(backwards, count)]), _ENCODED_ROWS, strict=False):
                header_bytes = len(pack([None] * len(batch))) - len(batch)
                for part in slices_of(pack(batch), header_bytes):
                    if not self._has_room():
                        return
                    numbers.append(stage.count)
                    yield part

    def abridge(self, transaction: Transaction, token: bytes, write_set: WriteSet, command: bytes) -> bytes:
        """Return a command that closes the transaction's stage and applies `command`, or `command` if no part fits."""
        outgoing, sent = self._sent.pop(transaction, (None, {}))
        if outgoing is None:
            return command
        self._log.own_stages[outgoing.id] = token  # The stage now stays until the outcome of the commit.
        self._sender.finish(outgoing)
        if (stage := self._log.stages.by_id.get(outgoing.id)) is None:
            return command
        tables = filter(None, (sent.get(table.table_id) for table in write_set.tables))
        pieces: list[bytes | int] = []
        done = misses = 0
        for number in (one for table in tables for one in (*table.keys, *table.rows) if one in stage.parts):
            if (start := command.find(part := stage.part(number), done)) >= 0:
                pieces += command[done:start], number
                done = start + len(part)
            elif (misses := misses + 1) == MOST_MISSES:
                break
        return staging_command(SPLICE, outgoing.id, [*pieces, command[done:]]) if pieces else command

    def end(self, transaction: Transaction) -> None:
        """Let the stage of an ended transaction be discarded, unless its commit has taken it."""
        if (sent := self._sent.pop(transaction, None)) is not None:
            self._sender.release(sent[0].id)

    def close(self) -> None:
        """Let all stages be discarded. Their transactions can still commit."""
        for transaction in self._sent.copy():
            self.end(transaction)
