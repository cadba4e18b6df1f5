"""Staged commits (R17) and a tiny certification history (R3), on nodes that place their tables differently.

The checks are those of `EngineMachine`. Besides, names are unique in any case, each pet has its owner, and a load is whole.
"""

from contextlib import suppress
from types import SimpleNamespace
from zlib import crc32

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.engine.builds.builder import Builds, OnlineBuilder
from exdbsql.engine.bulk.preparation import prepare_on_origin
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.engine.mvcc import staged_batch
from exdbsql.engine.mvcc.memory.staged_rows import StagedRows
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.txn.certifying import history_summary
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.replication.large import early_rows, large_rows, staged_rows
from exdbsql.replication.large.preparations import staged_plan_of
from exdbsql.replication.large.stage_sender import OutgoingStage, slices_of
from exdbsql.replication.large.stages import DISCARD, JOIN, PART, SPLICE, STAGING, Stages, staging_command
from exdbsql.replication.state_machine import staged_command, transaction_command
from exdbsql.schema.errors import Error
from logged_ddl import execute_ddl

LOAD = 5


class SummaryMachine(EngineMachine):
    schema = SCHEMA + (
        "CREATE TABLE person (id int PRIMARY KEY, name text); CREATE UNIQUE INDEX ON person (lower(name));"
        "CREATE TABLE pet (id int PRIMARY KEY, owner int REFERENCES person);"
    )
    ddl_share = 0

    def _works(self):
        return self._transfer, self._transfer, self._claim, self._go_off_duty, self._name, self._name, self._load

    def _name(self, transaction, rng):
        name = rng.choice("aA")
        if not (found := self._rows(transaction, f"SELECT id FROM person WHERE lower(name) = lower('{name}')")):
            self._run(transaction, f"INSERT INTO person VALUES ({rng.getrandbits(30)}, '{name}')")
        elif rng.random() < 0.3:
            self._run(transaction, f"INSERT INTO pet VALUES ({rng.getrandbits(30)}, {found[0][0]})")
        else:
            self._run(transaction, f"DELETE FROM pet WHERE owner = {found[0][0]}")
            self._run(transaction, f"DELETE FROM person WHERE id = {found[0][0]}")

    def _load(self, transaction, rng):
        if "loaded" not in transaction.dictionary.tables or rng.random() < 0.3:
            execute_ddl(transaction, "DROP TABLE IF EXISTS loaded")
            execute_ddl(transaction, "CREATE TABLE loaded (id int PRIMARY KEY)")
        self._run(transaction, f"INSERT INTO loaded SELECT {rng.randrange(30)} + i FROM generate_series(1, {LOAD}) i")

    def _look(self):
        super()._look()
        people, pets = (dict(self.engine.table(name).rows_at().values()) for name in ("person", "pet"))
        assert len({name.lower() for name in people.values()}) == len(people), "a name is taken twice"
        assert set(pets.values()) <= people.keys(), "a pet has no owner"
        assert "loaded" not in self.engine.tables or self.engine.table("loaded").count() % LOAD == 0, "a partial load"


class StagingMachine(SummaryMachine):
    """Node 0 has its tables on disk, node 2 has no disk, and node 1 moves a table with its first staged commit.

    No origin waits for its parts, so the last entry may also overtake them.
    """

    stagers = 0, 1

    def __init__(self, node_id):
        super().__init__(node_id)
        self.staged_commits = 0
        self._unsent, self._rng = [], None
        placement = self.engine.placement
        placement.settings = StorageSettings(self._storage())
        if node_id == 0:
            placement.place(self.engine.tables.values())

    def _storage(self):
        return "memory" if self.node_id == 2 else "disk"

    def command(self, rng):
        self._rng = rng
        if self._unsent:
            return self._unsent.pop(0)
        if (stages := list(self.replication.log.stages.by_id)) and rng.random() < 0.05:
            return staging_command(DISCARD, rng.choice(stages))
        return super().command(rng)

    def commands_for(self, work, rng):
        self._rng, self._works = rng, lambda: (getattr(self, work),)
        transaction = self._work(rng)
        del self._works
        waiting, self._unsent = self._unsent, []
        first = transaction and self._commit(transaction)
        commands, self._unsent = self._unsent, waiting
        return [first, *commands] if first else []

    def _commit(self, transaction):
        stage_id, token = self._rng.randbytes(16), bytes(8) + self._rng.randbytes(8)
        if self.node_id in self.stagers and self._rng.random() < 0.6:
            for store in list(transaction.by_table):
                spill_table(transaction, store)
            rows = staged_rows.OutgoingRows(transaction)
            parts = list(large_rows.in_pieces(rows.parts()))
            rows.stage = stage_id, len(parts)
            try:
                self._announce(transaction, rows.stage)
                prepared = self.replication._prepared[token] = self.engine.prepare_commit(transaction)
            except Error:
                return None
            self.replication.log.own_stages[stage_id] = token
            last = staged_command(token, prepared, None, rows)
        elif (last := super()._commit(transaction)) is None or self._rng.random() < 0.85:
            return last
        else:
            parts = [b"", *slices_of(last)]
            last = staging_command(JOIN, stage_id, len(parts))
        first, *rest = [staging_command(PART, stage_id, *part) for part in enumerate(parts)]
        self._rng.shuffle(rest)
        self._unsent = [*rest[self._rng.random() < 0.1 :], last]
        return first

    def _announce(self, transaction, stage):
        pass

    def _is_transaction(self, command):
        self.staged_commits += command[2:8] == b"staged"
        return command[:1] != STAGING or command[3:].startswith((JOIN.encode(), SPLICE.encode()))

    def digest(self):
        """The open stages belong to the replicated state."""
        stages = sorted(
            (stage_id, sorted(stage.parts)) for stage_id, stage in self.replication.log.stages.by_id.items()
        )
        return crc32(repr(stages).encode(), super().digest())


class ClaimingMachine(StagingMachine):
    """Rivals always take one new name, so a staged commit often follows a plain one that has claimed its key."""

    stagers = (0,)

    def _name(self, transaction, rng):
        name = f"'{rng.choice('aA')}' || count(*)"
        self._run(transaction, f"INSERT INTO person SELECT {rng.getrandbits(30)}, {name} FROM person")

    _transfer = _name


class PreparingMachine(StagingMachine):
    """Each node stages and checks the rows of a plan on the shared `_board` after some entry, or never."""

    schema = StagingMachine.schema + (
        "CREATE INDEX ON pet (owner); CREATE INDEX ON person (name); CREATE TABLE tag (id int PRIMARY KEY, n int UNIQUE);"
    )

    preparation_count = 0

    def _transfer(self, transaction, rng):
        """Rivals also take one unique value under different keys."""
        if rng.random() < 0.5:
            return super()._transfer(transaction, rng)
        tag = f"INSERT INTO tag SELECT {rng.getrandbits(30)}, count(*) FROM tag"
        return self._run(transaction, tag)

    def _announce(self, transaction, stage):
        resolved = transaction.catalog and resolve(self.engine, transaction, transaction.catalog)
        self._board[stage] = staged_plan_of(transaction, resolved, stage)
        prepare_on_origin(self.engine, transaction, OnlineBuilder(Builds(), self.engine.commit_lock))

    def apply(self, index, origin, command):
        result, log = super().apply(index, origin, command), self.replication.log
        for stage_id, stage in log.stages.by_id.items():
            if (plan := self._board.get((stage_id, len(stage.parts)))) and (index + self.node_id) % 3:
                with suppress(Error):
                    log.prepare_bulk(plan, OnlineBuilder(Builds(), self.engine.commit_lock))
                    type(self).preparation_count += 1  # A restart replaces the machine.
        for store in self.engine.tables.values() if command[2:8] == b"staged" else ():
            store.check()
        return result


class ResidentMachine(PreparingMachine):
    """All tables stay in memory. Only node 0 has files for its staged commits."""

    stagers = 0, 1, 2

    def __init__(self, node_id):
        super().__init__(node_id)
        self.engine.placement.allows_disk = lambda table: node_id == 0

    def _storage(self):
        return "memory"


class OverflowingMachine(ResidentMachine):
    """Node 1 moves a stage to files after its first rows. An exclusion constraint keeps the names apart."""

    schema = ResidentMachine.schema.replace(
        "CREATE UNIQUE INDEX ON person (lower(name))",
        "ALTER TABLE person ADD EXCLUDE USING gist (int4range(0, ascii(name)) WITH &&)",
    )

    def apply(self, index, origin, command):
        for stage in self.replication.log.stages.by_id.values() if self.node_id == 1 else ():
            if len(stage.parts) > 1 and stage.space is None:
                stage.move_to(self.engine.disk.new_space())
        return super().apply(index, origin, command)


class RepeatingMachine(StagingMachine):
    """Half of the transactions stay open until their outcome. After an abort, they commit again before other work."""

    def __init__(self, node_id):
        super().__init__(node_id)
        self._proposed, self._aborted, self.repeated = {}, [], 0

    def _work(self, rng):
        return self._aborted.pop() if self._aborted else super()._work(rng)

    def _commit(self, transaction):
        if transaction.catalog is not None or self._rng.random() < 0.5:
            return super()._commit(transaction)
        token = bytes(8) + self._rng.randbytes(8)
        try:
            prepared = self.replication._prepared[token] = self.engine.prepare_commit(transaction, ends=False)
        except Error:
            return transaction.rollback()
        self._proposed[command := transaction_command(token, prepared)] = transaction
        return command

    def apply(self, index, origin, command):
        result, transaction = super().apply(index, origin, command), self._proposed.pop(command, None)
        if transaction is not None and isinstance(result, Error):
            self._repeat(transaction)
        elif transaction is not None:
            transaction.end()
        return result

    def _repeat(self, transaction):
        self._aborted.append(transaction)
        self.repeated += 1


class EarlyMachine(StagingMachine):
    """Each statement sends its rows early. Parts get lost, and later statements or a rollback outdate them.

    The machine stands in for its `StageSender`. Every node must apply the very command that the origin has abridged.
    """

    schema = StagingMachine.schema + "CREATE TABLE note (id int PRIMARY KEY, n int);"
    spliced_commits = 0

    def __init__(self, node_id):
        super().__init__(node_id)
        log = self.replication.log
        self._early, self._apply, log._apply = early_rows.EarlyRows(self, log, lambda: True), log._apply, self._checked

    def _note(self, transaction, rng):
        first = rng.getrandbits(24)
        for step in range(3):
            mark = transaction.savepoint()
            self._run(transaction, f"INSERT INTO note SELECT {first + 2 * step} + i, 0 FROM generate_series(0, 1) i")
            if change := rng.choice(("", "", "UPDATE note SET n = 1", "UPDATE note SET id = -id", "DELETE FROM note")):
                self._run(transaction, f"{change} WHERE id = {first + rng.randrange(4)}")
            if rng.random() < 0.3:
                transaction.rollback_to(mark)

    def _run(self, transaction, text):
        result = super()._run(transaction, text)
        self._early.after_statement(transaction)
        return result

    def open_early(self):
        return OutgoingStage(self._rng.randbytes(17), None, 0)

    def append(self, stage, parts, check):
        for data in parts:
            if self._rng.random() < 0.9:
                self._unsent.append(staging_command(PART, stage.id, stage.count, data))
            stage.count += 1

    def finish(self, stage):
        """The commit must do with the parts that have arrived."""

    def commands_for(self, work, rng):
        """Commit the transaction of the last call, and send the parts of a new one."""
        self._rng, self._works = rng, lambda: (self._note, getattr(self, work))
        last = self._commit(self._open.pop()) if self._open else None
        self._open += filter(None, [self._work(rng)])
        del self._works
        parts, self._unsent = self._unsent, []
        return [last, *parts] if last else parts

    def _commit(self, transaction):
        if (command := SummaryMachine._commit(self, transaction)) is None:
            return None
        abridged = self._early.abridge(transaction, b"", self._prepared[-1].write_set, command)
        self._board.add(command)
        return abridged

    def _checked(self, index, origin, command):
        assert command[:1] == STAGING or command in self._board, "no origin has encoded this command"
        result = self._apply(index, origin, command)
        type(self).spliced_commits += result is None and command[3:].startswith(SPLICE.encode())
        return result


class RivalWorld(World):
    """Now and then, all nodes commit the same kind of work at once."""

    def client(self):
        super().client()
        if self.faults and self.rng.random() < 0.25:
            work = self.rng.choice(("_transfer", "_name", "_name"))
            for node in self.nodes:
                if node.up and node.replica.core.phase == NORMAL and not node.replica.core.membership.leaving:
                    for command in node.machine.commands_for(work, self.rng):
                        node.waiting[node.replica.submit(command)] = self.now
                    self.turn(node)


@pytest.fixture
def tiny_history(monkeypatch):
    monkeypatch.setattr(history_summary, "PERIOD_BYTES", 500)
    monkeypatch.setattr(history_summary, "KEPT_BYTES", 1500)
    monkeypatch.setattr(history_summary, "KEPT_PERIODS", 1)


SEEDS = [
    pytest.param(range(1), id="one"),
    pytest.param(range(1, 2), marks=pytest.mark.slow, id="few"),
    pytest.param(range(2, 16), marks=[pytest.mark.soak, pytest.mark.timeout(900)], id="many"),
]


@pytest.mark.usefixtures("tiny_history")
@pytest.mark.parametrize("seeds", SEEDS)
def test_a_summary_hides_no_conflict(seeds):
    worlds = (run_seed(seed, machine=SummaryMachine, disks=seed % 2 == 1) for seed in seeds)
    assert sum(node.machine.engine.certification.summary.horizon for world in worlds for node in world.nodes if node.up)


@pytest.mark.parametrize("seeds", SEEDS)
def test_staged_commits_are_atomic_and_certified(seeds):
    worlds = (
        run_seed(seed, machine=StagingMachine, ranks=(1, 1, 1), disks=seed % 2 == 1, kind=RivalWorld) for seed in seeds
    )
    assert sum(node.machine.staged_commits for world in worlds for node in world.nodes if node.up)


@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_staged_commits_meet_the_claims_of_their_rivals(seeds):
    worlds = (run_seed(seed, machine=ClaimingMachine, ranks=(1, 1, 1), kind=RivalWorld) for seed in seeds)
    assert sum(node.machine.staged_commits for world in worlds for node in world.nodes if node.up)


@pytest.mark.soak
@pytest.mark.parametrize(("target", "broken"), [("add_hashes", lambda *_: None), ("_claims_in", lambda *_: ())])
def test_a_stage_that_hides_its_claims_is_found(monkeypatch, target, broken):
    monkeypatch.setattr(staged_rows, target, broken)
    assert first_failure(range(20), lambda replica: None, ClaimingMachine, (1, 1, 1), "taken twice", kind=RivalWorld)


@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_a_repeated_commit_hides_no_conflict(seeds):
    worlds = (run_seed(seed, machine=RepeatingMachine, ranks=(1, 1, 1), kind=RivalWorld) for seed in seeds)
    assert sum(node.machine.repeated for world in worlds for node in world.nodes if node.up)


@pytest.mark.soak
def test_a_repeated_commit_that_has_lost_its_snapshot_is_found(monkeypatch):
    monkeypatch.setattr(RepeatingMachine, "_repeat", lambda self, txn: (txn.move_snapshot(), self._aborted.append(txn)))
    assert first_failure(range(20), lambda replica: None, RepeatingMachine, (1, 1, 1), "accounts' sum", kind=RivalWorld)


@pytest.fixture
def early_machine(monkeypatch):
    monkeypatch.setattr(early_rows, "FROM_ROWS", 2)
    return type("EarlyMachine", (EarlyMachine,), {"_board": set()})


@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_early_rows_change_no_command(early_machine, seeds):
    for seed in seeds:
        run_seed(seed, machine=early_machine, ranks=(1, 1, 1), disks=seed % 2 == 1, kind=RivalWorld)
    assert early_machine.spliced_commits


@pytest.mark.soak
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("splice", lambda stages, stage_id, pieces, splice=Stages.splice: splice(stages, stage_id, pieces[1:])),
        ("chunks", lambda *_, is_local: iter(())),
    ],
)
def test_a_broken_early_stage_is_found(monkeypatch, early_machine, target, broken):
    monkeypatch.setattr(Stages, target, broken)
    assert first_failure(range(10), lambda replica: None, early_machine, ranks=(1, 1, 1), kind=RivalWorld) is not None


def test_a_preparation_stops_waiting_for_a_stage_that_is_gone():
    machine, stage_id, steps = StagingMachine(0), bytes(16), []
    stages, transaction = machine.replication.log.stages, machine.engine.begin()
    stages.add(1, stage_id, 0, next(staged_rows.OutgoingRows(transaction).parts()))

    def discard():
        steps.append(stages.by_id.pop(stage_id, None))
        assert len(steps) == 1

    plan = staged_plan_of(transaction, None, (stage_id, 2))
    with pytest.raises(Error, match="were discarded"):
        machine.replication.log.prepare_bulk(plan, OnlineBuilder(Builds(), machine.engine.commit_lock, discard))


def preparing(machine=PreparingMachine):
    return {
        "machine": type(machine.__name__, (machine,), {"_board": {}}),
        "ranks": (1, 1, 1),
        "kind": RivalWorld,
    }


@pytest.mark.slow
@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_preparations_change_no_outcome(monkeypatch, seeds):
    monkeypatch.setattr(staged_batch, "FEW_ROWS", 1)
    chosen = {seed: preparing() for seed in seeds}
    for seed, options in chosen.items():
        run_seed(seed, disks=seed % 2 == 1, **options)
    assert sum(options["machine"].preparation_count for options in chosen.values())


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("bulk.prevalidation._keeps_apart", lambda *_: True),
        ("bulk.prevalidation._Children.tolerates", lambda *_: True),
        ("txn.integrity.removals.Removal.accepts", lambda *_: True),
        ("txn.integrity.removals.Removal.tolerates", lambda *_: True),
        ("bulk.prevalidation.CommitValidation._candidates", lambda *_: (batch for batch in ())),
        ("mvcc.spill.spilled_entries.SpilledEntries.write_difference", lambda *_: None),
    ],
)
def test_a_broken_preparation_is_found(monkeypatch, target, broken):
    monkeypatch.setattr(f"exdbsql.engine.{target}", broken)
    assert first_failure(range(20), lambda replica: None, **preparing()) is not None


@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_batches_in_memory_change_no_outcome(monkeypatch, seeds):
    applied, apply = [], StagedRows.apply
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.staged_rows.MOST_IN_PLACE", 1)
    monkeypatch.setattr(KeySpace.batches, "__defaults__", (b"", None, 3))
    monkeypatch.setattr(StagedRows, "apply", lambda *arguments: applied.append(1) or apply(*arguments))
    for seed in seeds:
        run_seed(seed, disks=seed % 2 == 1, **preparing(ResidentMachine))
    assert applied


@pytest.mark.soak
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("memory.staged_rows.StagedRows.holds", lambda *_: True),
        ("memory.staged_rows._IndexChange.compare", lambda *_: None),
        ("memory.staged_rows.StagedRows._merge_into", lambda *_: None),
        ("memory.store.MemoryStore._lengthen_chains", lambda *_: None),
    ],
)
def test_a_broken_batch_in_memory_is_found(monkeypatch, target, broken):
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.staged_rows.MOST_IN_PLACE", 0)
    monkeypatch.setattr(f"exdbsql.engine.mvcc.{target}", broken)
    assert first_failure(range(20), lambda replica: None, **preparing(ResidentMachine)) is not None


@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_moved_stages_and_excluding_claims_change_no_outcome(seeds):
    worlds = (run_seed(seed, **preparing(OverflowingMachine)) for seed in seeds)
    assert sum(node.machine.staged_commits for world in worlds for node in world.nodes if node.up)


@pytest.mark.soak
def test_a_search_that_misses_an_excluding_claim_is_found(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.certifying.claims.candidates", lambda *_: ())
    assert first_failure(range(20), lambda replica: None, **preparing(OverflowingMachine)) is not None


@pytest.fixture
def tiny_pieces(monkeypatch):
    monkeypatch.setattr(large_rows, "LONG_BYTES", 40)
    monkeypatch.setattr(large_rows, "PIECE_BYTES", 700)


@pytest.mark.slow
@pytest.mark.usefixtures("tiny_pieces")
@pytest.mark.parametrize("seeds", SEEDS[1:])
def test_parts_and_snapshots_in_pieces(seeds):
    worlds = (
        run_seed(seed, machine=StagingMachine, ranks=(1, 1, 1), disks=seed % 2 == 1, kind=RivalWorld) for seed in seeds
    )
    assert sum(node.machine.staged_commits for world in worlds for node in world.nodes if node.up)


@pytest.mark.soak
@pytest.mark.usefixtures("tiny_pieces")
def test_a_reader_that_skips_pieces_is_found(monkeypatch):
    monkeypatch.setattr(staged_rows, "Joiner", lambda: SimpleNamespace(add=lambda piece: None))
    assert first_failure(range(10), lambda replica: None, StagingMachine, ranks=(1, 1, 1), kind=RivalWorld) is not None


@pytest.mark.soak
@pytest.mark.usefixtures("tiny_history")
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("certifying.certification.CertificationHistory.unlisted_since", lambda *_: []),
        ("certifying.history_summary.HistorySummary.from_wire", lambda _: history_summary.HistorySummary()),
        ("certifying.claims.Claims.summarize", lambda *_: None),
    ],
)
def test_a_broken_summary_is_found(monkeypatch, target, broken):
    monkeypatch.setattr(f"exdbsql.engine.txn.{target}", broken)
    assert first_failure(range(40), lambda replica: None, SummaryMachine) is not None


@pytest.mark.soak
@pytest.mark.parametrize(
    ("target", "broken"),
    [
        ("replication.large.stages.Stages.chunks", lambda *_, is_local: iter(())),
        ("replication.large.stages.Stages.take", lambda stages, stage_id, count: stages.by_id.pop(stage_id, None)),
        ("engine.txn.certifying.history_summary.HistorySummary.add_range", lambda *_: None),
        ("engine.txn.certifying.certification._is_undisturbed", lambda *_: True),
        ("engine.txn.certifying.claims.Claims.note_new_keys", lambda *_: None),
    ],
)
def test_a_broken_stage_is_found(monkeypatch, target, broken):
    monkeypatch.setattr(f"exdbsql.{target}", broken)
    assert first_failure(range(30), lambda replica: None, StagingMachine, ranks=(1, 1, 1), kind=RivalWorld) is not None
