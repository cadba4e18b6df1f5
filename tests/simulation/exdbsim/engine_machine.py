"""The database itself as the simulated state machine: real write sets, real certification, real snapshots.

Each node has an engine and the glue between it and the log (`exdbsql.replication.state_machine`). Transactions are SQL: transfers
between accounts, increments, unique codes, a duty roster under SERIALIZABLE, and DDL that comes and goes. Some are made
and kept open for a while, so that they meet what others did meanwhile. Every transaction also writes one row of its own
into a ledger. What must hold after every entry:

1. The ledger has one row for each transaction that took effect, and none for the others.
2. The accounts' sum never changes; codes are unique; somebody is on duty (write skew would leave nobody).
3. The digests of all replicated tables and of the dictionary are equal at equal positions (the world's checks).

The engine has the rules of the newest feature level from the first entry on, as in a new cluster. A machine with a lower
`first_level` follows the activations in its log, and stands in for the releases that wrote those levels.
"""

import marshal
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import cache
from random import Random
from zlib import crc32

from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.replica.applier import SpoolWithHead
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.prepare import Planner
from exdbsql.engine.query.runtime.digests import table_digest
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.durability.node_local_writes import OWN_PART
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.replicator import Replication
from exdbsql.replication.state_machine import CLOSE, transaction_command
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.schema.types import codec
from logged_ddl import execute_ddl, text_entry

ACCOUNTS, PEOPLE, EACH = 6, 3, 100
SCHEMA = """
CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL CHECK (balance >= 0));
CREATE TABLE code (id int PRIMARY KEY, word text UNIQUE);
CREATE TABLE duty (id int PRIMARY KEY, present boolean NOT NULL);
CREATE TABLE ledger (node int, number bigint, PRIMARY KEY (node, number));
CREATE LOCAL TABLE scratch (id int PRIMARY KEY);
"""
OPENING = [
    f"INSERT INTO account VALUES {', '.join(f'({i}, {EACH})' for i in range(ACCOUNTS))}",
    f"INSERT INTO duty VALUES {', '.join(f'({i}, true)' for i in range(PEOPLE))}",
]
EXTRA = ("CREATE TABLE IF NOT EXISTS extra (id int PRIMARY KEY, v int)", "DROP TABLE IF EXISTS extra")


Work = Callable[[Transaction, Random], None]


@cache
def dictionary_of(schema: str) -> Dictionary:
    """What every node of every life begins with is read once."""
    return Dictionary().with_all(parse_ddl(schema))


class EngineMachine:
    """One node's engine, as the simulator sees it."""

    first_level = SUPPORTED_LEVEL
    schema = SCHEMA
    opening = (*OPENING,)
    ddl: tuple[str, ...] = EXTRA
    ddl_share = 0.04
    isolations = ("repeatable read", "serializable")
    memory_limit: int | None = None
    preparing_on_arrival: tuple[int, ...] = (1,)
    """The other nodes apply what they have not prepared in one step, as recovery does. The outcomes must be equal."""

    def __init__(self, node_id: int, storage: NodeStorage | None = None) -> None:
        self.engine = (
            Database(dictionary_of(self.schema), node_id=node_id, memory_limit=self.memory_limit)
            if storage is None
            else storage.engine
        )
        self.planner = Planner(self.engine)
        self.replication = Replication(self.engine, node_id, max_rows=8, storage=storage)
        self.use_level(self.first_level)
        if self.first_level < SUPPORTED_LEVEL:
            self.engine.features.check_ddl = lambda dictionary, statement: None
        if node_id not in self.preparing_on_arrival:
            self.replication.log._preparation_of = lambda *_: nullcontext()
        self.node_id = node_id
        self.position = 0
        self.applied: set[Origin] = set()
        self.calls: list[tuple[int, Origin, bool]] = []
        self.effective = 0
        """Transactions that took effect."""
        self._open: list[Transaction] = []
        self._prepared: list[PreparedCommit] = []
        self._digested = Dictionary(), ""
        """The dictionary that was digested last, which never changes, and its digest: they are asked for after every entry."""

    # ---- what clients do ----

    def command(self, rng: Random) -> bytes | None:
        """The next step of some client of this node: a transaction to propose, or None."""
        kind = rng.random()
        if kind < self.ddl_share:
            return self.ddl_command(rng.choice(self.ddl), rng)
        if self._open and kind < 0.45:
            return self._commit(self._open.pop(rng.randrange(len(self._open))))
        transaction = self._work(rng)
        if transaction is None:
            return None
        if kind < 0.75:
            return self._commit(transaction)
        self._open.append(transaction)
        if len(self._open) > 4:
            self._open.pop(0).rollback()
        return None

    def ddl_command(self, text: str, rng: Random) -> bytes | None:
        """The entry of one DDL statement in the form of the current level, or None if this node refuses it."""
        if (level := self.replication.log.level) < 2:
            return text_entry(text) if level else codec.pack(["ddl", text])
        transaction = self.engine.begin()
        try:
            execute_ddl(transaction, text)
            self._enter_in_ledger(transaction, rng)
        except Error:
            transaction.rollback()
            return None
        return self._commit(transaction)

    def _enter_in_ledger(self, transaction: Transaction, rng: Random) -> None:
        self._run(transaction, f"INSERT INTO ledger VALUES ({self.node_id}, {rng.getrandbits(40)})")

    def _work(self, rng: Random) -> Transaction | None:
        isolation = rng.choice(self.isolations)
        work = rng.choice(self._works())
        if work == self._go_off_duty:
            isolation = "serializable"
        transaction = self.engine.begin(isolation=isolation)
        try:
            if not self._rows(transaction, "SELECT id FROM account"):
                for text in self.opening:
                    self._run(transaction, text)
            else:
                work(transaction, rng)
            self._enter_in_ledger(transaction, rng)
        except Error:
            transaction.rollback()
            return None
        return transaction

    def _works(self) -> tuple[Work, ...]:
        return self._transfer, self._claim, self._go_off_duty, self._extra

    def _transfer(self, transaction: Transaction, rng: Random) -> None:
        source, target = rng.sample(range(ACCOUNTS), 2)
        amount = rng.randrange(40)
        self._run(transaction, f"UPDATE account SET balance = balance - {amount} WHERE id = {source}")
        self._run(transaction, f"UPDATE account SET balance = balance + {amount} WHERE id = {target}")

    def _claim(self, transaction: Transaction, rng: Random) -> None:
        number, word = rng.randrange(20), f"w{rng.randrange(12)}"
        if rng.random() < 0.3:
            self._run(transaction, f"DELETE FROM code WHERE id = {number}")
        else:
            self._run(transaction, f"INSERT INTO code VALUES ({number}, '{word}')")

    def _go_off_duty(self, transaction: Transaction, rng: Random) -> None:
        present = [i for (i,) in self._rows(transaction, "SELECT id FROM duty WHERE present ORDER BY id")]
        if len(present) > 1 and rng.random() < 0.7:
            self._run(transaction, f"UPDATE duty SET present = false WHERE id = {rng.choice(present)}")
        else:
            self._run(transaction, f"UPDATE duty SET present = true WHERE id = {rng.randrange(PEOPLE)}")

    def _extra(self, transaction: Transaction, rng: Random) -> None:
        if "extra" in self.engine.dictionary.tables:
            self._run(transaction, f"INSERT INTO extra VALUES ({rng.randrange(100)}, {rng.randrange(9)})")

    def _run(self, transaction: Transaction, text: str) -> object:
        planner = self.planner if transaction.catalog is None else Planner(transaction.catalog)
        bound = planner.prepare(text)
        return bound.statement.run(transaction, bound.bind(()))

    def _rows(self, transaction: Transaction, text: str) -> list[tuple[int]]:
        found = self._run(transaction, text)
        assert isinstance(found, list)
        return found

    def _commit(self, transaction: Transaction) -> bytes | None:
        try:
            prepared = self.engine.prepare_commit(transaction)
        except Error:
            transaction.rollback()
            return None
        self._prepared.append(prepared)
        token = self.node_id.to_bytes(8, "big") + len(self._prepared).to_bytes(8, "big")
        self.replication._prepared[token] = prepared
        return transaction_command(token, prepared)

    # ---- StateMachine ----

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        """As the database does, and look over the result."""
        assert index > self.position, f"entry {index} applied after {self.position}"
        assert origin not in self.applied, f"{origin} applied twice (R4)"
        result = self.replication.log.apply(index, origin, command)
        self.position = index
        self.applied.add(origin)
        took_effect = not isinstance(result, Exception)
        self.effective += took_effect and self._is_transaction(command)
        self.calls.append((index, origin, took_effect))
        self._look()
        return result

    def _is_transaction(self, command: bytes) -> bool:
        return command[:1] in (b"T", OWN_PART) or codec.unpack(command)[0] not in ("ddl", "ddl1", CLOSE)

    def _look(self) -> None:
        transaction = self.engine.begin(read_only=True)
        try:
            booked = len(transaction.rows(self.engine.tables["ledger"]))
            balances = [row[1] for row in transaction.rows(self.engine.tables["account"])]
            words = [row[1] for row in transaction.rows(self.engine.tables["code"])]
            present = [row[1] for row in transaction.rows(self.engine.tables["duty"])]
        finally:
            transaction.rollback()
        assert booked == self.effective, f"{booked} rows in the ledger, {self.effective} transactions took effect"
        assert not balances or sum(balances) == ACCOUNTS * EACH, f"the accounts' sum is {sum(balances)}"
        assert min(balances, default=0) >= 0, f"an account is overdrawn: {balances}"
        assert len(set(words)) == len(words), f"a word is claimed twice: {sorted(words)}"
        assert not present or any(present), "nobody is on duty: write skew"

    def digest(self) -> int:
        """Of every replicated table and the dictionary."""
        transaction = self.engine.begin(read_only=True)
        try:
            kinds = {
                name: table.kind for name, table in self.engine.dictionary.tables.items() if not table.partition_key
            }
            tables = sorted(name for name, kind in kinds.items() if kind is TableKind.REPLICATED)
            text = " ".join(table_digest(transaction, name) for name in tables)
        finally:
            transaction.rollback()
        dictionary = self.engine.dictionary
        if self._digested[0] is not dictionary:
            self._digested = dictionary, dictionary.digest()
        return crc32(f"{self._digested[1]} {text}".encode())

    def snapshot(self) -> Iterator[bytes]:
        return self._pieces(self.replication.log.snapshot())

    def _pieces(self, rows: Iterator[bytes]) -> Iterator[bytes]:
        """The engine's own chunks, behind what this class keeps beside it."""
        applied = [(o.node_id, o.incarnation, o.number) for o in self.applied]
        head = marshal.dumps((self.position, self.effective, applied))

        def chunks() -> Iterator[bytes]:
            yield head
            yield from rows

        return chunks()

    def local_snapshot(self) -> Iterator[bytes]:
        return self._pieces(self.replication.log.local_snapshot())

    def new_spool(self):
        return SpoolWithHead(self.replication.log.new_spool())

    def restore(self, chunks: Iterator[bytes]) -> None:
        """From another node's."""
        position, effective, applied = marshal.loads(next(chunks))
        assert position >= self.position, "a snapshot took the state back"
        self.replication.log.restore(chunks)
        self.position, self.effective, self.applied = position, effective, {Origin(*o) for o in applied}
        self._look()

    def use_level(self, level: int) -> None:
        self.replication.log.use_level(max(level, self.first_level))

    def dictionary_text(self) -> str:
        return self.replication.log.dictionary_text()

    def dictionary_difference(self, other: str, sides: Sides) -> list[str]:
        return self.replication.log.dictionary_difference(other, sides)
