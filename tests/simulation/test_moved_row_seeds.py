"""Every node can follow the rows whose primary keys a commit has changed, under crashes and partitions."""

import pytest

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.moved_rows import moved_keys
from exdbsql.engine.txn.write_set import TableWrites


class Moves(EngineMachine):
    """A row keeps its name while its key changes."""

    schema = SCHEMA + "CREATE TABLE mover (id int PRIMARY KEY, name int);"
    opening = (*OPENING, "INSERT INTO mover VALUES (0, 0), (1, 1), (2, 2), (3, 3)")
    ddl_share = 0

    def _works(self):
        return (self._move,)

    def _move(self, transaction, rng):
        self.engine.sends_keys = True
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
        finally:
            waiter.rollback()
        followed = {moved.get(key, key): name for key, name in names.items()}
        assert not names or followed == dict(store.rows_at().values()), "a moved row was lost"
        return result


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 20), marks=pytest.mark.soak)], ids=["few", "many"])
def test_each_node_follows_each_row(seeds):
    for seed in seeds:
        run_seed(seed, machine=Moves, disks=seed % 2 == 1)


def test_origins_that_miss_the_log_are_found(monkeypatch):
    encode = TableWrites.to_wire
    monkeypatch.setattr(TableWrites, "to_wire", lambda table: encode(table)[:4])
    assert first_failure(range(30), lambda replica: None, Moves, says="was lost") is not None
