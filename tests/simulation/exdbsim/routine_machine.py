"""Routines and triggers come and go on all nodes, beside writers. What must hold after every entry:

1. No row commits after a trigger's creation unless its statement saw the trigger.
2. Every routine that a trigger or a view names exists.
"""

from random import Random

from exdbsim.engine_machine import SCHEMA, EngineMachine, Work
from exdbsql.cluster.state_machine import Origin
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.ddl.parser import parse_ddl

_TRIGGER = "CREATE TRIGGER watch AFTER DELETE ON watched EXECUTE FUNCTION on_delete()"
_FUNCTION = "CREATE OR REPLACE FUNCTION on_delete() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'"
STATEMENTS = (
    *[_TRIGGER, "DROP TRIGGER watch ON watched", _FUNCTION] * 3,
    "ALTER TABLE watched DISABLE TRIGGER watch",
    "ALTER TABLE watched ENABLE TRIGGER watch",
    "DROP FUNCTION on_delete",
    *["CREATE FUNCTION one() RETURNS int RETURN 1", "DROP FUNCTION one", "CREATE VIEW v AS SELECT one()"] * 2,
    "DROP FUNCTION one CASCADE",
    "DROP VIEW v",
)


class RoutineMachine(EngineMachine):
    """Each row of `watched` says whether its statement saw the trigger."""

    schema = f"{SCHEMA}CREATE TABLE watched (id bigint PRIMARY KEY, saw_trigger boolean); {_FUNCTION}"
    ddl_share = 0.0

    def _works(self) -> tuple[Work, ...]:
        return self._write, self._define

    def _is_watched(self) -> bool:
        return any(one.firing != "disabled" for one in self.engine.dictionary.triggers.get("watched", ()))

    def _write(self, transaction: Transaction, rng: Random) -> None:
        self._run(transaction, f"INSERT INTO watched VALUES ({rng.getrandbits(40)}, {self._is_watched()})")

    def _define(self, transaction: Transaction, rng: Random) -> None:
        text = rng.choice(STATEMENTS)
        transaction.execute_ddl(parse_ddl(text)[0])

    def _unwatched_rows(self) -> int:
        return sum(not saw_trigger for _, saw_trigger in self.engine.tables["watched"].rows_at().values())

    def apply(self, index: int, origin: Origin, command: bytes) -> object:
        was_watched, before = self._is_watched(), self._unwatched_rows()
        result = super().apply(index, origin, command)
        assert not was_watched or self._unwatched_rows() == before, "a row has bypassed the trigger"
        known = self.engine.dictionary
        needed = {one.function for one in known.triggers.get("watched", ())} | ({"one"} if known.views else set())
        assert needed <= known.routines.keys(), "an object has lost its routine"
        return result
