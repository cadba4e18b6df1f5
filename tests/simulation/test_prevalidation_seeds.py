"""Early checks change no outcome beside DDL (R15 e).

Node 0 takes a few steps of each preparation between two entries, and node 1 prepares as a site does. Node 2
makes all checks when it applies an entry. The world compares their outcomes and tables.
"""

from collections import Counter
from contextlib import suppress
from functools import partial
from random import Random

import pytest
from greenlet import getcurrent, greenlet

from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.engine.builds.builder import AbandonedError, Builds, OnlineBuilder
from exdbsql.engine.bulk import prevalidation
from exdbsql.engine.bulk.prevalidation import Prevalidation
from exdbsql.engine.ddl.resolution import resolve
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.replication.large import preparations
from exdbsql.replication.large.preparations import staged_plan_of
from exdbsql.schema.errors import Error
from logged_ddl import execute_ddl

from .test_staged_commit_seeds import StagingMachine

TABLES = """CREATE TABLE p (id int PRIMARY KEY, a int CONSTRAINT u UNIQUE, b int);
    CREATE TABLE c (id int PRIMARY KEY, a int CONSTRAINT k REFERENCES p ON DELETE CASCADE, b int);
    CREATE TABLE d (id int PRIMARY KEY REFERENCES p DEFERRABLE)"""
RESET = f"DROP TABLE c, d, p; {TABLES}; INSERT INTO p VALUES (1, 1, 1), (2, 2, 2); INSERT INTO c VALUES (1, 1, 2)"
OTHER_UNIQUE = "ALTER TABLE p DROP CONSTRAINT u; ALTER TABLE p ADD CONSTRAINT u UNIQUE (b)"
OTHER_REFERENCE = "ALTER TABLE c DROP CONSTRAINT k; ALTER TABLE c ADD CONSTRAINT k FOREIGN KEY (b) REFERENCES p"
SCANNING = (
    "ALTER TABLE p ADD m int; ALTER TABLE d RENAME CONSTRAINT d_id_fkey TO v; DELETE FROM p WHERE id = 2",
    "INSERT INTO d VALUES (2)",
)
RIVALS = [
    ("INSERT INTO p VALUES (3, 3, 1)", OTHER_UNIQUE),
    ("INSERT INTO c VALUES (2, 1, 9)", OTHER_REFERENCE),
    ("DELETE FROM p WHERE id = 2", OTHER_REFERENCE),
    ("ALTER TABLE p ADD m int; INSERT INTO p VALUES (3, 3, 3)", "INSERT INTO p VALUES (4, 3, 4)"),
    ("ALTER TABLE p ALTER b TYPE float; DELETE FROM p WHERE id = 2", "INSERT INTO d VALUES (2)"),
    SCANNING,
    (f"{OTHER_UNIQUE}; INSERT INTO p VALUES (3, 3, 3)", "INSERT INTO p VALUES (4, 4, 3)"),
    ("ALTER TABLE p ADD m int; INSERT INTO c VALUES (2, 2, 2)", "DELETE FROM p WHERE id = 2"),
    ("ALTER TABLE c ADD m int; DELETE FROM p WHERE id = 1", "INSERT INTO c VALUES (3, 1, 1)"),
    ("CREATE INDEX ON c (a); DELETE FROM p WHERE id = 1", "INSERT INTO c VALUES (3, 1, 1)"),
    ("ALTER TABLE p ADD m int; DELETE FROM p WHERE id = 2", "INSERT INTO d VALUES (2)"),
    ("ALTER TABLE p ADD m int; ALTER TABLE d ADD m int; DELETE FROM p WHERE id = 2", "INSERT INTO d VALUES (2)"),
]
"""Each script of a pair succeeds alone, but together they break a constraint."""
DEFERRED = """DROP TABLE d; CREATE TABLE d (id int PRIMARY KEY); INSERT INTO d VALUES (2);
    ALTER TABLE d ADD CONSTRAINT v FOREIGN KEY (id) REFERENCES p INITIALLY DEFERRED"""
ORPHANING = "INSERT INTO d VALUES (9)", "DELETE FROM p WHERE id = 2"


class SteppingMachine(StagingMachine):
    schema = StagingMachine.schema + TABLES
    interrupted = 0
    steps_per_entry = 5, 20, 100

    def __init__(self, node_id):
        super().__init__(node_id)
        self._running = {}

    def command(self, rng):
        return None

    def commands_of(self, script, rng):
        self._script = script
        return self.commands_for("_run_script", rng)

    def commit_open(self, count):
        self._unsent = []
        first = count and self._open and self._commit(self._open.pop())
        return [first, *self._unsent] if first else []

    def _run_script(self, transaction, rng):
        for text in map(str.strip, self._script.split(";")):
            (self._run if text.startswith(("INSERT", "DELETE")) else execute_ddl)(transaction, text)

    def _announce(self, transaction, stage):
        transaction.own_builds().key = stage[0]
        resolved = transaction.catalog and resolve(self.engine, transaction, transaction.catalog)
        self._board[stage] = staged_plan_of(transaction, resolved, stage)

    def _prepare_bulk(self, key, plan):
        builds = self.engine.online_builds[key] = Builds()
        pause = getcurrent().parent.switch
        builder = OnlineBuilder(builds, self.engine.commit_lock, pause)
        with suppress(Error, AbandonedError):
            self.replication.log.prepare_bulk(plan, builder)
            pause()
            builder.catch_up()

    def apply(self, index, origin, command):
        result, log = super().apply(index, origin, command), self.replication.log
        for key, stage in log.stages.by_id.items() if self.node_id == 0 else ():
            if key not in self._running and (plan := self._board.get((key, len(stage.parts)))):
                self._running[key] = greenlet(self._prepare_bulk)
                self._running[key].switch(key, plan)
        for running in filter(None, self._running.values()):
            for _ in range(Random(index).choice(self.steps_per_entry)):
                running.switch()
            type(self).interrupted += not running.dead
        for name in "pcd":
            self.engine.table(name).check()
        assert {*self.engine.table("d").rows_at()} <= {*self.engine.table("p").rows_at()}
        return result


class LateMachine(SteppingMachine):
    """Node 0 waits for a preparation that is behind the entry. Some are abandoned meanwhile."""

    preparing_on_arrival = (0, 1)
    applying = None
    steps_per_entry = 1, 2, 20

    def _prepare_bulk(self, key, plan):
        builds = self.engine.online_builds[key] = Builds()
        builds.is_busy = True
        builder = OnlineBuilder(builds, self.engine.commit_lock, getcurrent().parent.switch)
        try:
            self.replication.log.prepare_bulk(plan, builder)
            builder.catch_up()
        except Error, AbandonedError:
            self.engine.online_builds.pop(key, builds).close()
        builds.is_busy = False

    def apply(self, index, origin, command):
        LateMachine.applying = self, Random(index)
        return super().apply(index, origin, command)

    def wait(self, rng):
        for key, running in self._running.items():
            if running:
                abandons = rng.random() < 0.2
                self.waits[abandons] += 1
                if abandons and key in self.engine.online_builds:
                    self.engine.online_builds[key].close()
                running.switch()


class OvertakingWorld(World):
    """One commit passes between the parts and the last entry of another."""

    is_reset = False

    def client(self):
        super().client()
        node, rng = self.nodes[self.rng.random() < 0.75], self.rng
        if self.faults and node.up and node.replica.core.phase == NORMAL and not node.waiting:
            for command in () if node.replica.core.membership.leaving else self._commands(node.machine, rng):
                node.waiting[node.replica.submit(command)] = self.now
            self.turn(node)

    def _commands(self, machine, rng):
        self.is_reset = not self.is_reset
        if self.is_reset:
            return machine.commands_of(RESET, rng)
        scripts = rng.choice(RIVALS) if rng.random() < 0.7 else map(rng.choice, rng.sample(RIVALS, 2))
        first, second = (machine.commands_of(script, rng) for script in scripts)
        return *first[:-1], *second, *first[-1:]


class RetimingWorld(OvertakingWorld):
    """A foreign key becomes immediate after a transaction has deferred its check, before or after it is prepared."""

    def _commands(self, machine, rng):
        self.is_reset = not self.is_reset
        if self.is_reset:
            return machine.commands_of(f"{RESET}; {DEFERRED} {rng.choice(('', 'NOT VALID', 'NOT VALID'))}", rng)
        machine._script = rng.choice(ORPHANING) + rng.choice(
            ("", "; CREATE INDEX ON c (b)", "; ALTER TABLE p ADD m int")
        )
        machine._works = lambda: (machine._run_script,)
        machine._open += filter(None, [machine._work(rng)])
        retiming = machine.commands_of("ALTER TABLE d ALTER CONSTRAINT v NOT DEFERRABLE", rng)
        return *retiming, *machine.commit_open(rng.randrange(2))

    def client(self):
        super().client()
        for node in self.nodes:
            if self.faults and node.up and node.replica.core.phase == NORMAL and not node.waiting:
                for command in () if node.replica.core.membership.leaving else node.machine.commit_open(1):
                    node.waiting[node.replica.submit(command)] = self.now
                self.turn(node)


def options(machine=SteppingMachine, **overrides):
    return {
        "machine": type("Stepping", (machine,), {"_board": {}, **overrides}),
        "ranks": (1, 1, 1),
        "kind": OvertakingWorld,
    }


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [pytest.param(4, marks=pytest.mark.slow), pytest.param(100, marks=pytest.mark.soak)])
@pytest.mark.parametrize("overrides", [{}, {"_storage": lambda self: "memory"}], ids=["files", "memory"])
def test_prevalidations_change_no_outcome_beside_ddl(count, overrides):
    chosen = options(**overrides)
    for seed in range(count):
        run_seed(seed, disks=seed % 4 == 1, **chosen)
    assert chosen["machine"].interrupted


@pytest.fixture
def late(monkeypatch):
    monkeypatch.setattr(preparations, "sleep", lambda _: LateMachine.wait(*LateMachine.applying))
    return partial(options, LateMachine, waits=Counter())


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "seeds", [pytest.param(range(4), marks=pytest.mark.slow), pytest.param(range(50), marks=pytest.mark.soak)]
)
@pytest.mark.parametrize("overrides", [{}, {"_storage": lambda self: "memory"}], ids=["files", "memory"])
def test_a_preparation_that_ends_after_its_entry_has_arrived_changes_no_outcome(late, seeds, overrides):
    chosen = late(**overrides)
    for seed in seeds:
        run_seed(seed, disks=seed % 4 == 1, **chosen)
    assert chosen["machine"].waits.keys() == {False, True}


@pytest.fixture
def mostly_unwritten(monkeypatch):
    """Nodes 0 and 1 have their tables on disk, where an altered one inherits its rows. Node 2 copies them."""
    more = "INSERT INTO p VALUES (5, 5, 5), (6, 6, 6); INSERT INTO c VALUES (5, 5, 5), (6, 6, 6)"
    with_null = "INSERT INTO c VALUES (7, 5, NULL); CREATE INDEX ON c (coalesce(b, 0))"
    requiring = "DELETE FROM c WHERE id = 7; ALTER TABLE c ALTER b SET NOT NULL", "INSERT INTO c VALUES (8, 5, NULL)"
    monkeypatch.setitem(globals(), "RESET", f"{RESET}; {more}; {with_null}")
    monkeypatch.setitem(globals(), "RIVALS", [*RIVALS, requiring, requiring[::-1]])
    return options()


@pytest.mark.rocksdb
@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [pytest.param(2, marks=pytest.mark.slow), pytest.param(40, marks=pytest.mark.soak)])
def test_inherited_rows_under_staged_writes_change_no_outcome(mostly_unwritten, count):
    for seed in range(count):
        run_seed(seed, disks=seed % 4 == 1, **mostly_unwritten)
    assert mostly_unwritten["machine"].interrupted


@pytest.mark.soak
@pytest.mark.rocksdb
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("rule", "broken"), [("mvcc.staged_batch.MaskedSpace", type(None)), ("ddl.stores._fits_old_rows", lambda *_: True)]
)
def test_a_batch_that_misreads_the_overwritten_rows_is_found(mostly_unwritten, monkeypatch, rule, broken):
    monkeypatch.setattr(f"exdbsql.engine.{rule}", broken)
    assert first_failure(range(40), lambda replica: None, **mostly_unwritten) is not None


@pytest.mark.soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("forgotten", ["_rules", "_originals"])
def test_a_prevalidation_that_ignores_ddl_is_found(monkeypatch, forgotten):
    begin = Prevalidation.__init__
    monkeypatch.setattr(
        Prevalidation, "__init__", lambda self, *given: begin(self, *given) or getattr(self, forgotten).clear()
    )
    assert first_failure(range(100), lambda replica: None, **options()) is not None


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_prevalidation_that_ignores_new_children_of_replaced_parents_is_found(monkeypatch):
    tolerates = Removal.tolerates
    monkeypatch.setattr(
        Removal, "tolerates", lambda own, *given: own.former is not own.reference or tolerates(own, *given)
    )
    assert first_failure(range(100), lambda replica: None, **options()) is not None


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_scan_that_ignores_new_children_is_found(monkeypatch):
    monkeypatch.setitem(globals(), "RIVALS", [SCANNING] * 2)
    check = prevalidation._scan_check
    monkeypatch.setattr(prevalidation, "_scan_check", lambda *given: check(*given)._replace(tolerates=lambda *_: True))
    assert first_failure(range(100), lambda replica: None, **options()) is not None


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [pytest.param(3, marks=pytest.mark.slow), pytest.param(15, marks=pytest.mark.soak)])
def test_a_key_that_becomes_immediate_leaves_no_orphan(count):
    for seed in range(count):
        run_seed(seed, **options(_storage=lambda self: "memory") | {"kind": RetimingWorld})


@pytest.mark.slow
def test_a_node_outlives_a_bug_in_its_preparation_and_expects_it_to_be_long(monkeypatch, caplog):
    expectations, prepare_bulk = [], preparations.prepare_bulk

    def broken(engine, resolved, written, builder, rows):
        prepare_bulk(engine, resolved, written, builder, rows)
        log = engine.expects_staged.__self__
        if log._node_id == 1:
            if any(table.staged for table in rows.tables) and not log.stages.by_id:
                expectations.append(log.expects_long())
            raise ZeroDivisionError

    monkeypatch.setattr(preparations, "prepare_bulk", broken)
    for seed in range(3):
        run_seed(seed, **options(_storage=lambda self: "memory"))
    assert set(expectations) == {True}
    assert "ZeroDivisionError" in caplog.text


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_a_commit_that_ignores_the_new_timing_is_found(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.ddl.resolution._children_of_deferred_keys", lambda *_: [])
    chosen = options(_storage=lambda self: "memory") | {"kind": RetimingWorld}
    assert first_failure(range(40), lambda replica: None, **chosen) is not None
