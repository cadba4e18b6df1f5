"""The database under changing definitions: foreign keys, ALTER TABLE and DDL in transactions, while other nodes write.

A parent is deleted on one node while a child of it is inserted on another; a table is altered on one node while writers that
know its old shape commit elsewhere. What must hold after every entry, beside what engine_machine.py says:

1. Every child has its parent, on every node.
2. Every row has the shape that the dictionary says.
3. A transaction that is void because of a definition says so with an error that is worth a retry, or that names a constraint.
"""

from random import Random

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine, Work
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.types import codec

PARENTS = 5
ALTERATIONS = (
    "ALTER TABLE pliable ADD COLUMN IF NOT EXISTS w int DEFAULT 7",
    "ALTER TABLE pliable DROP COLUMN IF EXISTS w",
    "ALTER TABLE pliable ALTER COLUMN v TYPE bigint",
    "ALTER TABLE pliable ALTER COLUMN v TYPE int",
    "ALTER TABLE pliable ADD CONSTRAINT small CHECK (v < 50)",
    "ALTER TABLE pliable DROP CONSTRAINT IF EXISTS small",
    "CREATE INDEX IF NOT EXISTS pliable_v ON pliable (v)",
    "DROP INDEX IF EXISTS pliable_v",
    "ALTER TABLE child DROP CONSTRAINT IF EXISTS child_parent_fkey",
    "ALTER TABLE child ADD CONSTRAINT child_parent_fkey FOREIGN KEY (parent) REFERENCES parent (id)",
)


class DefinitionMachine(EngineMachine):
    """An engine whose tables refer to each other, and change."""

    schema = SCHEMA + (
        "CREATE TABLE parent (id int PRIMARY KEY);"
        "CREATE TABLE child (id int PRIMARY KEY, parent int NOT NULL REFERENCES parent (id));"
        "CREATE TABLE dependant (id int PRIMARY KEY, parent int REFERENCES parent (id) ON DELETE CASCADE);"
        "CREATE TABLE heir (id int PRIMARY KEY, parent int REFERENCES parent (id) ON DELETE SET NULL);"
        "CREATE TABLE pliable (id int PRIMARY KEY, v int);"
    )
    opening = (*OPENING, f"INSERT INTO parent VALUES {', '.join(f'({i})' for i in range(PARENTS))}")
    ddl = ALTERATIONS
    ddl_share = 0.1

    def _works(self) -> tuple[Work, ...]:
        return self._family, self._family, self._family, self._bend, self._bend, self._define

    def _family(self, transaction: Transaction, rng: Random) -> None:
        parent, number, kind = rng.randrange(PARENTS), rng.randrange(30), rng.random()
        table = rng.choice(("child", "dependant", "heir"))
        if kind < 0.25:
            self._run(transaction, f"INSERT INTO parent VALUES ({parent})")
        elif kind < 0.45:
            self._run(transaction, f"DELETE FROM parent WHERE id = {parent}")
        elif kind < 0.5:
            self._run(transaction, f"UPDATE parent SET id = id + {PARENTS} WHERE id = {parent}")
        elif kind < 0.8:
            self._run(transaction, f"INSERT INTO {table} VALUES ({number}, {parent})")
        elif kind < 0.9:
            self._run(transaction, f"UPDATE {table} SET parent = {parent} WHERE id = {number}")
        else:
            self._run(transaction, f"DELETE FROM {table} WHERE id = {number}")

    def _bend(self, transaction: Transaction, rng: Random) -> None:
        number, value = rng.randrange(20), rng.randrange(100)
        if rng.random() < 0.6:
            self._run(transaction, f"INSERT INTO pliable (id, v) VALUES ({number}, {value})")
        else:
            self._run(transaction, f"UPDATE pliable SET v = {value} WHERE id = {number}")

    def _define(self, transaction: Transaction, rng: Random) -> None:
        """DDL within a transaction, between other statements."""
        if rng.random() < 0.5:
            self._bend(transaction, rng)
        text = rng.choice(ALTERATIONS)
        (statement,) = parse_ddl(text, self.engine.dictionary.types)
        transaction.execute_ddl(statement)
        if rng.random() < 0.5:
            self._bend(transaction, rng)

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        result = super().apply(index, origin, command)
        if isinstance(result, Error) and (command[:1] == b"T" or codec.unpack(command)[0] not in ("ddl", "ddl1")):
            fair = result.retryable or isinstance(result, IntegrityError)
            assert fair, f"a transaction was void with {result!r}, which says neither to retry nor what it broke"
        return result

    def _look(self) -> None:
        super()._look()
        transaction = self.engine.begin(read_only=True)
        try:
            parents = {row[0] for row in transaction.rows(self.engine.tables["parent"])}
            bound = "child_parent_fkey" in {key.name for key in self.engine.dictionary.table("child").foreign_keys}
            for table in ("child", "dependant", "heir") if bound else ("dependant", "heir"):
                rows = transaction.rows(self.engine.tables[table])
                orphans = [row for row in rows if row[1] is not None and row[1] not in parents]
                assert not orphans, f"{table} has rows without a parent: {orphans}"
            width = len(self.engine.dictionary.table("pliable").columns)
            bent = [row for row in transaction.rows(self.engine.tables["pliable"]) if len(row) != width]
            assert not bent, f"pliable has {width} columns, and rows {bent}"
        finally:
            transaction.rollback()


ACCESS_CHANGES = (
    *["CREATE ROLE clerk", "GRANT owners TO clerk", "REVOKE owners FROM clerk"] * 3,
    *["CREATE ROLE owners", "ALTER TABLE pliable OWNER TO owners"] * 3,
    "GRANT SELECT, UPDATE ON parent TO clerk",
    "REVOKE ALL ON parent FROM clerk",
    "ALTER ROLE clerk LOGIN",
    "DROP ROLE clerk",
)


class RoleMachine(DefinitionMachine):
    """Roles and privileges change too. A clerk's DDL takes effect only if the clerk owns the table at that position."""

    def _statement(self, rng: Random) -> str:
        if rng.random() < 0.3:
            return f"AS ROLE clerk COMMENT ON TABLE pliable IS '{rng.getrandbits(30)}'"
        return f"AS ROLE {SUPERUSER} {rng.choice(ACCESS_CHANGES)}"

    def command(self, rng: Random) -> bytes | None:
        return self.ddl_command(self._statement(rng), rng) if rng.random() < 0.4 else super().command(rng)

    def _works(self) -> tuple[Work, ...]:
        return *super()._works(), self._change_access, self._change_access

    def _change_access(self, transaction: Transaction, rng: Random) -> None:
        text = self._statement(rng)
        transaction.execute_ddl(parse_ddl(text)[0])

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        access = self.engine.dictionary.access
        result = super().apply(index, origin, command)
        if result is None and b"AS ROLE clerk" in command:
            is_owner = {"clerk", "owners"} <= access.roles.keys() and access.is_member("clerk", "owners")
            assert is_owner, "DDL took effect without the privilege"
        return result
