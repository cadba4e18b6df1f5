"""Resolved DDL beside concurrent writes and other DDL (R14).

No node takes a lock, so rows change between a statement, its commit and its entry. After every entry:

1. The rows satisfy the NOT NULL, CHECK, unique and foreign key constraints of the dictionary, and have its types (R1).
2. Each value has survived every conversion: `stock.copy` still tells the same number as `stock.amount`.
3. A table that a transaction has created and filled holds exactly its own row, and its sequence continues after it.
4. A transaction that touches only new tables and the ledger is not aborted by another one's DDL.
5. No node compiles a default, USING or CHECK for an entry.
"""

from dataclasses import replace
from random import Random
from unittest.mock import patch

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine, Work
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.mvcc.tables import definition_compiler
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import SNAPSHOT_TOO_OLD
from exdbsql.schema.types import codec
from logged_ddl import execute_ddl

RULES = (
    ("DELETE FROM stock WHERE amount >= 50", "ALTER TABLE stock ADD CONSTRAINT small CHECK (amount < 50)"),
    ("DELETE FROM stock WHERE note IS NULL", "ALTER TABLE stock ALTER note SET NOT NULL"),
    ("DELETE FROM part WHERE stock < 0", "ALTER TABLE part ADD CONSTRAINT fk FOREIGN KEY (stock) REFERENCES stock"),
)
"""How to remove the violations of a constraint, and how to add it."""
UNDO = (
    "ALTER TABLE stock DROP CONSTRAINT IF EXISTS small, ALTER note DROP NOT NULL;"
    "ALTER TABLE part DROP CONSTRAINT IF EXISTS fk; DROP INDEX IF EXISTS stock_amount"
)
CHANGES = (
    "ALTER TABLE stock ALTER amount TYPE bigint",
    "ALTER TABLE stock ALTER amount TYPE int",
    "ALTER TABLE stock DROP note, ADD note int",
    "CREATE UNIQUE INDEX stock_amount ON stock (amount)",
)


def _is_text(dictionary: Dictionary) -> bool:
    return dictionary.table("stock").column("copy").type.name == "text"


def _refuse(*arguments: object) -> None:
    raise AssertionError("an entry has compiled an expression")


def _creates_a_table(command: bytes) -> bool:
    return not command.startswith(b"T") and bool(ResolvedDdl.from_bytes(codec.unpack(command)[2]).delta.ids)


class MigrationMachine(EngineMachine):
    """An engine whose tables are converted and constrained while they are written."""

    schema = SCHEMA + (
        "CREATE TABLE stock (id int PRIMARY KEY, amount int NOT NULL, copy int, note int);"
        "CREATE TABLE part (id int PRIMARY KEY, stock int);"
    )
    opening = (*OPENING, "INSERT INTO stock VALUES (0, 1, 1, 1), (1, 2, 2, 2)")
    rules = RULES

    def command(self, rng: Random) -> bytes | None:
        """Half of the transactions with DDL stay open, so that rows change before their commit."""
        if self._open and rng.random() < 0.3:
            return self._commit(self._open.pop(0))
        transaction = self._work(rng)
        if transaction is not None and transaction.catalog is not None and rng.random() < 0.5:
            self._open.append(transaction)
            return None
        return None if transaction is None else self._commit(transaction)

    def _works(self) -> tuple[Work, ...]:
        return self._write, self._write, self._write, self._constrain, self._constrain, self._convert, self._create

    def _write(self, transaction: Transaction, rng: Random) -> None:
        number, amount, kind = rng.getrandbits(20), rng.randrange(100), rng.random()
        copy, note = f"'n{amount}'" if _is_text(transaction.dictionary) else amount, rng.choice(("NULL", 1))
        if kind < 0.55:
            self._run(transaction, f"INSERT INTO stock VALUES ({number}, {amount}, {copy}, {note})")
        elif kind < 0.65:
            self._run(transaction, f"UPDATE stock SET amount = {amount}, copy = {copy} WHERE id % 4 = {number % 4}")
        else:
            self._run(transaction, f"INSERT INTO part VALUES ({number}, {rng.choice((0, -1, -1))})")

    def _constrain(self, transaction: Transaction, rng: Random) -> None:
        stock, part = map(transaction.dictionary.table, ("stock", "part"))
        if stock.checks or stock.column("note").not_null or part.foreign_keys:
            execute_ddl(transaction, UNDO)
        else:
            cleanup, constraint = rng.choice(self.rules)
            self._run(transaction, cleanup)
            execute_ddl(transaction, constraint)

    def _convert(self, transaction: Transaction, rng: Random) -> None:
        to = "int USING substr(copy, 2)::int" if _is_text(transaction.dictionary) else "text USING 'n' || copy"
        execute_ddl(
            transaction, f"ALTER TABLE stock ALTER copy TYPE {to}" if rng.random() < 0.6 else rng.choice(CHANGES)
        )
        if rng.random() < 0.3:
            self._write(transaction, rng)

    def _create(self, transaction: Transaction, rng: Random) -> None:
        made = sorted(name for name in transaction.dictionary.tables if name.startswith("made_"))
        if len(made) > 3:
            execute_ddl(transaction, f"DROP TABLE {rng.choice(made)}")
            return
        name = f"made_{rng.getrandbits(40)}"
        execute_ddl(transaction, f"CREATE TABLE {name} (id serial PRIMARY KEY, name text)")
        self._run(transaction, f"INSERT INTO {name} (name) VALUES ('{name}')")

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        refusing = dict.fromkeys(
            ("accepted_function", "change_function", "default_function", "check_definitions"), _refuse
        )
        with patch.object(definition_compiler, "_compiler", replace(definition_compiler.compiler(), **refusing)):
            result = super().apply(index, origin, command)
        if isinstance(result, Error) and _creates_a_table(command):
            assert result.sqlstate == SNAPSHOT_TOO_OLD or result.table == "account", (
                f"a new table conflicted: {result!r}"
            )
        return result

    def _look(self) -> None:
        super()._look()
        dictionary, tables = self.engine.dictionary, self.engine.tables
        stock, rows = dictionary.table("stock"), list(tables["stock"].rows_at().values())
        is_text = _is_text(dictionary)
        assert all(copy == (f"n{amount}" if is_text else amount) for _, amount, copy, _ in rows), f"lost values: {rows}"
        assert not stock.checks or all(row[1] < 50 for row in rows), f"a CHECK is violated: {rows}"
        assert not stock.column("note").not_null or None not in [row[3] for row in rows], (
            f"NOT NULL is violated: {rows}"
        )
        assert "stock_amount" not in dictionary.indexes or len({row[1] for row in rows}) == len(rows), "duplicates"
        if dictionary.table("part").foreign_keys:
            orphans = [row for row in tables["part"].rows_at().values() if row[1] not in tables["stock"].rows_at()]
            assert not orphans, f"a foreign key is violated: {orphans}"
        for name in dictionary.tables:
            if name.startswith("made_"):
                assert list(tables[name].rows_at().values()) == [(1, name)], f"{name} has another table's rows"
                (sequence,) = dictionary.sequences_of(name)
                assert self.engine.sequences.upcoming.get(sequence.id, 1) > 1, f"{sequence.name} has lost its position"


class CheckMachine(MigrationMachine):
    """Adds and drops only the CHECK, so that violating rows meet it often."""

    rules = RULES[:1]

    def _works(self) -> tuple[Work, ...]:
        return self._violate, self._constrain

    def _violate(self, transaction: Transaction, rng: Random) -> None:
        self._run(transaction, f"INSERT INTO stock VALUES ({rng.getrandbits(20)}, 99, 99, 1)")


class ReferenceMachine(CheckMachine):
    """The same for the foreign key."""

    rules = RULES[2:]

    def _violate(self, transaction: Transaction, rng: Random) -> None:
        self._run(transaction, f"INSERT INTO part VALUES ({rng.getrandbits(20)}, -1)")
