"""Every node can follow the rows whose primary keys commits have changed or reused, under crashes and partitions."""

import pytest

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.certifying.moved_rows import moved_keys
from exdbsql.engine.txn.certifying.write_set import TableWrites
from exdbsql.schema.errors import ConflictError


class Moves(EngineMachine):
    """A row keeps its name while its key changes."""

    schema = SCHEMA + "CREATE TABLE mover (id int PRIMARY KEY, name int);"
    opening = (*OPENING, "INSERT INTO mover VALUES (0, 0), (1, 1), (2, 2), (3, 3)")
    ddl_share = 0
    refusals = ()

    def _works(self):
        return (self._move,)

    def _move(self, transaction, rng):
        for _ in range(rng.randint(1, 3)):
            mark = transaction.savepoint()
            one = f"id = {rng.randrange(40)} WHERE name = {rng.randrange(4)}"
            self._run(transaction, f"UPDATE mover SET {rng.choice((one, one, 'id = id + 1', 'id = 3 - id'))}")
            if rng.random() < 0.3:
                transaction.rollback_to(mark)

    def apply(self, index, origin, command):
        store, waiter = self.engine.tables["mover"], self.engine.begin(read_only=True)
        try:
            names = dict(waiter.rows(store))
            result = super().apply(index, origin, command)
            moved = moved_keys(store, names, waiter.snapshot)
        except self.refusals:
            return result
        finally:
            waiter.rollback()
        followed = {moved.get(key, key): name for key, name in names.items()}
        assert not names or followed == dict(store.rows_at().values()), "a moved row was lost"
        return result


class BulkMoves(Moves):
    """Some commits have too many origins to record. A waiter may then fail, but must not miss its row."""

    refusals = (ConflictError,)

    def _move(self, transaction, rng):
        transaction.is_bulk = rng.random() < 0.5
        super()._move(transaction, rng)


class Reinserts(Moves):
    """Each inserted row has a new name. One waiter stays open across several commits."""

    _waiter = None

    def _move(self, transaction, rng):
        for _ in range(rng.randint(1, 3)):
            mark, key = transaction.savepoint(), rng.randrange(4)
            delete = f"DELETE FROM mover WHERE id = {key}"
            insert = f"INSERT INTO mover VALUES ({key}, {rng.getrandbits(30)}) ON CONFLICT DO NOTHING"
            for text in rng.choice(([delete], [insert], [delete, insert], ["UPDATE mover SET id = 3 - id"])):
                self._run(transaction, text)
            if rng.random() < 0.2:
                transaction.rollback_to(mark)

    def apply(self, index, origin, command):
        store = self.engine.tables["mover"]
        if self._waiter is None:
            self._waiter = self.engine.begin(read_only=True, isolation="read committed")
            self._names = dict(self._waiter.rows(store))
        result = EngineMachine.apply(self, index, origin, command)
        moved = moved_keys(store, self._names, self._waiter.snapshot)
        present = {name: key for key, name in store.rows_at().values()}
        for key, name in self._names.items():
            assert moved.get(key, key) == present.get(name), "a waiter takes another row"
        if index % 8 == 0:
            self._end_wait()
        return result

    def restore(self, chunks):
        self._end_wait()
        super().restore(chunks)

    def _end_wait(self):
        if self._waiter is not None:
            self._waiter.rollback()
        self._waiter = None


@pytest.fixture(autouse=True)
def few_origins(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.transaction.most_keys", lambda database: 2)


@pytest.mark.parametrize("machine", [Moves, BulkMoves, Reinserts])
@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_each_node_follows_each_row(seeds, machine):
    for seed in seeds:
        run_seed(seed, machine=machine, disks=seed % 2 == 1)


@pytest.mark.parametrize("module", ["transaction", "certifying.moved_rows"], ids=["not written", "not read"])
def test_a_missing_mark_of_unrecorded_origins_is_found(monkeypatch, module):
    monkeypatch.setattr(f"exdbsql.engine.txn.{module}.UNRECORDED", -1000)
    assert first_failure(range(30), lambda replica: None, BulkMoves, says="was lost") is not None


def test_origins_that_miss_the_log_are_found(monkeypatch):
    encode = TableWrites.to_wire
    monkeypatch.setattr(TableWrites, "to_wire", lambda table: encode(table)[:4])
    assert first_failure(range(30), lambda replica: None, Moves, says="was lost") is not None


@pytest.mark.parametrize("fault", ["mvcc.tables.overlay.Overlay.deleted_among", "txn.shared.state.record_deletions"])
def test_an_unrecorded_deletion_is_found(monkeypatch, fault):
    monkeypatch.setattr(f"exdbsql.engine.{fault}", lambda *arguments: ())
    assert first_failure(range(30), lambda replica: None, Reinserts, says="takes another row") is not None
