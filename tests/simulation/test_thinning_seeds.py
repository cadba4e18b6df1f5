"""Snapshots of several ages stay open while commits and the snapshots of other nodes thin the row versions."""

import pytest

from exdbsim.engine_machine import EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.mvcc.base import versions
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.schema.errors import ConflictError

SEEDS = [pytest.param(range(2), marks=pytest.mark.slow), pytest.param(range(2, 40), marks=pytest.mark.soak)]
QUERIES = (
    "SELECT id, balance FROM account ORDER BY id",
    *(f"SELECT id FROM code WHERE word = 'w{n}'" for n in range(3)),
)


class ReadingMachine(EngineMachine):
    """Each reader is SERIALIZABLE, and ends with a node-local write. Only the version chains can validate that."""

    ddl_share = 0

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._readers = []

    def _works(self):
        return self._transfer, self._rename

    def _rename(self, transaction, rng):
        number, word = rng.randrange(2), f"w{rng.randrange(3)}"
        self._run(
            transaction, f"INSERT INTO code VALUES ({number}, '{word}') ON CONFLICT (id) DO UPDATE SET word = '{word}'"
        )

    def command(self, rng):
        if rng.random() < 0.2:
            reader = self.engine.begin(isolation="serializable")
            self._readers.append((reader, self._answers(reader)))
        if len(self._readers) > 3:
            self._end(*self._readers.pop(rng.randrange(len(self._readers))))
        return super().command(rng)

    def _answers(self, transaction):
        return [self._rows(transaction, query) for query in QUERIES]

    def _end(self, reader, answers):
        assert self._answers(reader) == answers, "an old snapshot has changed"
        now = self.engine.begin(read_only=True)
        is_current = self._answers(now) == answers
        now.rollback()
        self._run(reader, f"INSERT INTO scratch VALUES ({reader.snapshot}) ON CONFLICT DO NOTHING")
        has_writes = reader.has_writes
        try:
            reader.commit()
        except ConflictError:
            return
        assert is_current or not has_writes, "outdated reads have committed"


@pytest.fixture(autouse=True)
def thin_always(monkeypatch):
    monkeypatch.setattr(versions, "THIN_AFTER", 1)
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.store._GONE_STEP", -(10**9))


@pytest.mark.parametrize("seeds", SEEDS, ids=["few", "many"])
def test_readers_keep_their_rows_and_conflicts(seeds):
    for seed in seeds:
        run_seed(seed, machine=ReadingMachine, disks=seed % 2 == 1)


def _keeps_only_the_newest_link(chain, is_read):
    return versions.longer(None, *chain[:2])


def _forgets_the_last_change(chain, is_read):
    return versions.longer(None, 0, None)


@pytest.mark.slow
@pytest.mark.parametrize("fault", [_keeps_only_the_newest_link, _forgets_the_last_change])
def test_a_lost_version_is_found(monkeypatch, fault):
    monkeypatch.setattr(versions, "thinned", fault)
    assert first_failure(range(20), lambda replica: None, ReadingMachine, says="an old snapshot") is not None


@pytest.mark.slow
def test_a_lost_index_value_is_found(monkeypatch):
    keep_gone = Index.keep_gone
    monkeypatch.setattr(Index, "keep_gone", lambda index, old_rows: keep_gone(index, lambda key: ()))
    assert first_failure(range(20), lambda replica: None, ReadingMachine, says="an old snapshot") is not None


@pytest.mark.slow
def test_unvalidated_reads_are_found(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.reading.read_set.TableReads.first_changed", lambda *_: None)
    assert first_failure(range(20), lambda replica: None, ReadingMachine, says="outdated reads") is not None
