"""Prepared DDL (R15): each node builds a few steps at a time between entries, or late, or never.

The plans lie on a board that all nodes of a world read. A restarted node has lost its builds, and the plan of a dead
origin stays without an entry. Besides the checks of `DefinitionMachine`, every index must agree with its rows.
Some nodes move the table between memory and disk meanwhile.
"""

from contextlib import suppress
from dataclasses import dataclass
from random import Random

from exdbsim.definition_machine import DefinitionMachine
from exdbsql.cluster.threads.request_queue import Call
from exdbsql.engine.builds.builder import AbandonedError, Builds, OnlineBuilder
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.mvcc.moves import is_settled
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large import preparations, value_parts
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.types import codec

MIGRATIONS = (
    "CREATE INDEX pliable_v ON pliable (v)",
    "CREATE UNIQUE INDEX pliable_v ON pliable (v) WHERE v > 60",
    "CREATE INDEX pliable_v ON pliable ((v % 3), id)",
    "DROP INDEX pliable_v",
    "ALTER TABLE pliable ADD COLUMN w int DEFAULT 7",
    "ALTER TABLE pliable DROP COLUMN w",
    *["ALTER TABLE pliable ALTER COLUMN v TYPE numeric", "ALTER TABLE pliable ALTER COLUMN v TYPE int"] * 2,
    "ALTER TABLE pliable ALTER COLUMN id TYPE bigint",
    "ALTER TABLE pliable ALTER COLUMN id TYPE int",
)


class Paused(Exception):
    """Ends a node's turn. The next preparation of the plan continues the builds."""


@dataclass
class Migration:
    """The origin's transaction between its plan and its entry."""

    transaction: Transaction
    turns: int


class BuildMachine(DefinitionMachine):
    """`board` has the recent plans of its world by key."""

    ddl_share = 0.0
    opening = (*DefinitionMachine.opening, "INSERT INTO pliable SELECT i, i FROM generate_series(0, 19, 2) AS i")

    def __init__(self, board: dict[bytes, bytes], node_id: int) -> None:
        super().__init__(node_id)
        self._board = board
        self._migration: Migration | None = None
        self._parts: list[bytes] = []
        self._prefix = b""

    def _works(self):
        return (self._change,)

    def _change(self, transaction: Transaction, rng: Random) -> None:
        if rng.random() < 0.15:
            self._run(transaction, f"DELETE FROM pliable WHERE id = {rng.randrange(20)}")
        else:
            self._bend(transaction, rng)

    def send_ahead(self, command: bytes) -> Call:
        """The part is proposed in a later turn, and may get lost."""
        self._parts.append(command)
        sending = Call()
        sending.settle(None)
        return sending

    def command(self, rng: Random) -> bytes | None:
        migration = self._migration
        if self._parts:
            return self._parts.pop(0)
        if migration is None and self.effective and rng.random() < 0.3:
            self._begin_migration(rng)
            return None
        if migration is not None:
            migration.turns -= 1
            if not migration.turns:
                self._migration = None
                return self._commit(migration.transaction)
        return super().command(rng)

    def _begin_migration(self, rng: Random) -> None:
        transaction, text = self.engine.begin(), rng.choice(MIGRATIONS)
        self._prefix = self._prefix or self.node_id.to_bytes(4, "big") + rng.randbytes(4)
        try:
            transaction.has_unlisted_reads = rng.random() < 0.2
            if transaction.has_unlisted_reads:
                self._bend(transaction, rng)
            transaction.execute_ddl(parse_ddl(text)[0])
            self._run(transaction, f"INSERT INTO ledger VALUES ({self.node_id}, {rng.getrandbits(40)})")
            if transaction.catalog is None:
                transaction.rollback()
                return
            builds = transaction.own_builds()
            builds.key = self._prefix + rng.randbytes(8)
            resolved = resolve(self.engine, transaction, transaction.catalog)
        except Error:
            transaction.rollback()
            return
        builds.ahead = preparations.send_values(self, builds, resolved)
        written = {store.definition.id: writes for store, writes in changes_of(transaction)}
        self.engine.online_builds[builds.key] = builds
        self._board[builds.key] = preparations.plan_of(resolved, builds.ahead, written)
        if len(self._board) > 4:
            del self._board[next(iter(self._board))]
        self._migration = Migration(transaction, rng.randint(1, 4))

    def _commit(self, transaction: Transaction) -> bytes | None:
        if super()._commit(transaction) is None:
            return None
        token, prepared = next(reversed(self.replication._prepared.items()))
        return transaction_command(token, prepared, transaction.builds)

    def apply(self, index, origin, command):
        if command[:1] != b"T" and codec.unpack(command)[0] in (value_parts.PART, value_parts.DROP):
            self.effective -= 1  # these are no transactions
        result = super().apply(index, origin, command)
        self._move(Random(-index * 8 - self.node_id))
        self.engine.tables["pliable"].check()
        self._prepare_bulk(Random(index * 8 + self.node_id))
        return result

    def _move(self, rng: Random) -> None:
        store = self.engine.tables["pliable"]
        if self.node_id % 2 and rng.random() < 0.05 and (not store.is_on_disk or is_settled(store)):
            list(self.engine.placement.move_steps(store, not store.is_on_disk))

    def _prepare_bulk(self, rng: Random) -> None:
        for key, plan in self._board.items():
            builds, steps = self.engine.online_builds.setdefault(key, Builds()), iter(range(rng.choice((0, 1, 3, 50))))

            def between_steps(steps=steps):
                if next(steps, None) is None:
                    raise Paused

            if rng.random() < 0.05:
                self.engine.online_builds.pop(key).close()
            elif rng.random() < 0.6:
                with suppress(Paused, AbandonedError, Error):
                    builder = OnlineBuilder(builds, self.engine.commit_lock, between_steps)
                    self.replication.log.prepare_bulk(plan, builder)
                    self._move(Random(key))  # The builds are then lost, and the preparation repeats them.
                    builder.catch_up()
