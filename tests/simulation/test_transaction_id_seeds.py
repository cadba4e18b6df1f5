"""Transaction IDs under crashes and partitions, while any node aborts any ID at any time (R18).

Each transaction with an ID inserts an event with that ID. Outcomes must never change, and must agree with the events.
"""

from zlib import crc32

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.certifying.certification import CertificationHistory
from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.engine.txn.system import commands, update_counts
from exdbsql.engine.txn.system.transaction_ids import FIRST_ID, current_ids, write_outcome
from exdbsql.schema.model.objects.system_tables import OUTCOMES, SYSTEM_TABLES
from exdbsql.schema.types.codec import pack, unpack


class IdMachine(EngineMachine):
    schema = SCHEMA + "CREATE TABLE event (id bigint PRIMARY KEY);"
    ddl_share = 0

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.outcomes = {}

    def command(self, rng):
        kind, running = rng.random(), sorted(current_ids(self.engine).running)
        if kind < 0.25:
            return pack([commands.ASSIGN, rng.randbytes(8)])
        if kind < 0.4 and running:
            return pack([commands.ABORT, [rng.choice(running)]])
        if kind > 0.97:
            return pack([commands.COUNT, self.engine.table("account").definition.id])
        return super().command(rng)

    def _works(self):
        return self._record, self._record, self._transfer

    def _record(self, transaction, rng):
        if own := sorted(one for one in current_ids(self.engine).running.values() if one.node == self.node_id):
            assignment = rng.choice(own)
            self._run(transaction, f"INSERT INTO event VALUES ({assignment.id})")
            write_outcome(transaction, assignment)

    def _commit(self, transaction):
        update_counts.write_counts(transaction)
        return super()._commit(transaction)

    def _is_transaction(self, command):
        return command[:1] == b"T" or (super()._is_transaction(command) and unpack(command)[0] not in commands.KINDS)

    def _look(self):
        super()._look()
        ids = current_ids(self.engine)
        ended = {one: ids.status(one) for one in range(FIRST_ID, ids.upcoming) if one not in ids.running}
        committed = {one for one, status in ended.items() if status == "committed"}
        assert committed == set(self.engine.table("event").rows_at()), "the outcomes differ from the events"
        assert self.outcomes.items() <= ended.items(), "an outcome has changed"
        self.outcomes = ended

    def digest(self):
        rows = [sorted(self.engine.tables_by_id[one].rows_at().values()) for one in SYSTEM_TABLES]
        return crc32(pack(rows), super().digest())


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 30), marks=pytest.mark.soak)], ids=["few", "many"])
def test_each_id_has_one_outcome(seeds):
    for seed in seeds:
        run_seed(seed, machine=IdMachine)


@pytest.mark.slow
def test_an_abort_that_lets_a_commit_pass_is_found(monkeypatch):
    def remember(history, position, origin, changes, original=CertificationHistory.remember):
        original(history, position, origin, [one for one in changes if one[0].definition is not OUTCOMES])

    monkeypatch.setattr(CertificationHistory, "remember", remember)
    assert first_failure(range(30), lambda replica: None, IdMachine, says="an outcome has changed") is not None


@pytest.mark.slow
def test_a_snapshot_without_the_system_tables_is_found(monkeypatch):
    monkeypatch.setattr(EngineState, "stores", lambda engine: list(engine.tables.values()))
    assert first_failure(range(30), lambda replica: None, IdMachine, says="differ from the events") is not None
