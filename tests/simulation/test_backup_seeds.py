"""Under crashes and partitions, a node's snapshot for a backup has the LOCAL rows of the commits before the mark."""

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.replication.peers.backup_marks import MARK, BackupMarks
from exdbsql.schema.types.codec import pack, unpack


class BackingUp(EngineMachine):
    """Each transaction adds a LOCAL row. A snapshot is read at the next mark, after further commits."""

    schema = SCHEMA + "CREATE LOCAL TABLE own (id int PRIMARY KEY);"
    mark = pack([MARK, b"token"])

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.marks, self.wanted, self.number = self.replication.log.backup_marks, None, 0

    def command(self, rng):
        return self.mark if rng.random() < 0.15 else super().command(rng)

    def _commit(self, transaction):
        self.number += 1
        self._run(transaction, f"INSERT INTO own VALUES ({self.number})")
        return super()._commit(transaction)

    def apply(self, index, origin, command):
        if command != self.mark:
            return super().apply(index, origin, command)
        if self.wanted is not None:
            chunks = [unpack(piece) for piece, _ in iter(lambda: self.ask("read"), None)]
            found = sorted(row[0] for chunk in chunks if chunk[0] == "rows" for row in chunk[3])
            assert (found, self.ask("count")) == (self.wanted, len(found)), "the snapshot is not of the mark"
            self.ask("end")
        self.ask("expect")
        self.wanted = sorted(row[0] for row in self.engine.tables["own"].rows_at().values())
        self.effective -= 1  # a mark adds no row to the ledger
        return super().apply(index, origin, command)

    def ask(self, step):
        return self.marks.answer(0, [step, b"token"])


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds):
    for seed in seeds:
        run_seed(seed, machine=BackingUp, disks=seed % 2 == 1)


def test_a_late_snapshot_is_found(monkeypatch):
    reached, answer = BackupMarks.reached, BackupMarks.answer
    monkeypatch.setattr(BackupMarks, "reached", lambda *_: None)
    monkeypatch.setattr(BackupMarks, "answer", lambda self, *call: reached(self, b"token") or answer(self, *call))
    assert first_failure(range(30), lambda replica: None, BackingUp, says="not of the mark") is not None
