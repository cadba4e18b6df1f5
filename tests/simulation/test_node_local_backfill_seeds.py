"""A transaction in a cluster alters a LOCAL or DISTRIBUTED table and has spilled writes to it, beside other commits.

Only its DDL and its row of the ledger are in the log. Each node compares its own rows with a model after every entry:

1. The writes take effect exactly if the ledger has that row, and they overwrite no other commit.
2. The indexes agree with the rows.
3. A DISTRIBUTED row gets a new dot exactly if it is written.
4. If the origin gives up the writes, their entry still applies, and the table keeps their old rows.
"""

from collections import Counter
from contextlib import ExitStack, suppress

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.engine.bulk.preparation import prepare_on_origin
from exdbsql.engine.bulk.publication import large_commit
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.txn.large.spilling import spill_table
from exdbsql.replication.state_machine import transaction_command
from exdbsql.schema.errors import ConflictError
from logged_ddl import execute_ddl

pytestmark = [pytest.mark.rocksdb, pytest.mark.timeout(900)]

KINDS = {"l": "LOCAL", "d": "DISTRIBUTED"}
KEYS = 16


class BackfillMachine(EngineMachine):
    """Other commits pass between the preparation of a backfill, its preparation and its entry."""

    schema = SCHEMA + "".join(
        f"CREATE {kind} TABLE {name} (id int PRIMARY KEY, u int UNIQUE, n int); CREATE INDEX ON {name} (n);"
        for name, kind in KINDS.items()
    )

    def __init__(self, node_id):
        super().__init__(node_id)
        self.engine.placement.settings = StorageSettings(self.storage)
        self.engine.placement.allows_disk = lambda table: self.storage == "disk"
        self.engine.placement.place(map(self.engine.table, KINDS))
        self._model, self._dots = {name: {} for name in KINDS}, {}
        self._backfill, self._proposed = iter(()), {}

    def command(self, rng):
        name, kind = rng.choice([*KINDS]), rng.random()
        if kind < 0.1:
            return super().command(rng)
        with suppress(ConflictError):
            if kind < 0.4 or not self._model[name]:
                self._commit_locally(name, rng)
            elif command := next(self._backfill, None):
                return command
            else:
                self._backfill = self._backfill_steps(name, rng)
                return next(self._backfill)
        return None

    def _commit_locally(self, name, rng):
        transaction = self.engine.begin()
        try:
            changes = self._write(transaction, name, 1 if self._model[name] else KEYS, rng)
            transaction.commit()
        finally:
            transaction.rollback()
        self._record(name, changes)
        self._look()

    def _write(self, transaction, name, count, rng):
        """Return the old and the new row of each written key."""
        changes = {}
        for key in rng.sample(range(KEYS), count):
            old = self._model[name].get(key)
            new = None if old and rng.random() < 0.2 else (key, rng.getrandbits(30), rng.randrange(4))
            changes[key] = old, new
        if deleted := [key for key, (_, new) in changes.items() if not new]:
            self._run(transaction, f"DELETE FROM {name} WHERE id = ANY (ARRAY{deleted})")
        if rows := ", ".join(str(new) for _, new in changes.values() if new):
            update = "ON CONFLICT (id) DO UPDATE SET u = excluded.u, n = excluded.n"
            self._run(transaction, f"INSERT INTO {name} (id, u, n) VALUES {rows} {update}")
        return changes

    def _alter(self, transaction, name, rng):
        has_column = "m" in transaction.dictionary.tables[name].column_names
        action = rng.choice(("DROP m", "DROP m", "ALTER m TYPE numeric")) if has_column else "ADD m int DEFAULT 7"
        execute_ddl(transaction, f"ALTER TABLE {name} {action}")
        if not has_column and rng.random() < 0.3:
            execute_ddl(transaction, f"CREATE INDEX ON {name} (m, n)")

    def _backfill_steps(self, name, rng):
        """Perhaps yield None after the preparation, and then yield the command."""
        engine, number, token = self.engine, rng.getrandbits(40), bytes(8) + rng.randbytes(8)
        with ExitStack() as stack:
            stack.callback((transaction := engine.begin()).rollback)
            if alters_first := rng.random() < 0.7:
                self._alter(transaction, name, rng)
            changes = self._write(transaction, name, rng.choice((2, 4, 12)), rng)  # On disk, few need no copy.
            spill_table(transaction, *transaction.by_table)
            if not alters_first:
                self._alter(transaction, name, rng)
            self._run(transaction, f"INSERT INTO ledger VALUES ({self.node_id}, {number})")
            stack.enter_context(large_commit(engine, transaction))
            builds = engine.online_builds[token] = transaction.own_builds()
            builds.key = token
            prepare_on_origin(engine, transaction, transaction.online_builder())
            if rng.random() < 0.4:
                yield None
            prepared = self.replication._prepared[token] = engine.prepare_commit(transaction)
            if rng.random() < 0.15:
                engine.abort_prepared(prepared)
                changes = {}
            self._proposed[token] = number, name, changes, stack.pop_all()
        yield transaction_command(token, prepared)

    def _record(self, name, changes):
        for key, (old, new) in changes.items():
            assert self._model[name].pop(key, None) == old, "a commit was overwritten"
            if new:
                self._model[name][key] = new
        if name == "d":
            before, self._dots = self._dots, self._stored_dots()
            renewed = {key for key, _ in before.items() ^ self._dots.items()}
            assert renewed == changes.keys(), "the new dots are not those of the written rows"

    def _stored_dots(self):
        return dict(self.engine.table("d").distributed.items())

    def _look(self):
        super()._look()
        for token, (number, name, changes, stack) in list(self._proposed.items()):
            is_committed = self.engine.table("ledger").newest((self.node_id, number)) is not None
            if is_committed or token not in self.replication._prepared:
                del self._proposed[token]
                with stack:
                    self.replication._settle(token, committed=is_committed)  # A snapshot may have had the entry.
                self._record(name, changes if is_committed else {})
                self.outcomes[name, is_committed] += 1
        for name, expected in self._model.items():
            store = self.engine.table(name)
            rows = dict(store.rows_at())
            assert {key: row[:3] for key, row in rows.items()} == expected, "the rows differ from the model"
            assert {row[3:] for row in rows.values()} <= {(7,) * (len(store.definition.columns) - 3)}
            assert not rows or store.is_on_disk == (self.storage == "disk")
            store.check()
        assert self._stored_dots() == self._dots, "dots have changed without a write"


class BusyWorld(World):
    """Now and then, all nodes act at once, so that their backfills conflict."""

    def client(self):
        super().client()
        for node in self.nodes if self.faults and self.rng.random() < 0.5 else ():
            if node.up and node.replica.core.phase == NORMAL and not node.replica.core.membership.leaving:
                if command := node.machine.command(self.rng):
                    node.waiting[node.replica.submit(command)] = self.now
                self.turn(node)


def options(storage):
    machine = type("BackfillMachine", (BackfillMachine,), {"storage": storage, "outcomes": Counter()})
    return {"machine": machine, "ranks": (1, 1, 1), "kind": BusyWorld}


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr("exdbsql.engine.mvcc.staged_batch.FEW_ROWS", 2)
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.staged_rows.MOST_IN_PLACE", 2)


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1, 10), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_backfill_takes_effect_with_its_entry(storage, seeds):
    chosen = options(storage)
    for seed in seeds:
        run_seed(seed, disks=seed % 2 == 1, **chosen)
    assert set(chosen["machine"].outcomes) == {(name, is_committed) for name in KINDS for is_committed in (False, True)}


@pytest.mark.soak
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_a_new_table_that_omits_the_written_rows_is_found(monkeypatch, storage):
    for module in ("online_builds", "ddl_commits"):
        monkeypatch.setattr(f"exdbsql.engine.ddl.{module}.as_unlogged", lambda writes: writes)
    assert first_failure(range(4), lambda replica: None, says="the rows differ", **options(storage)) is not None


@pytest.mark.soak
@pytest.mark.parametrize(
    ("storage", "target"),
    [
        ("disk", "mvcc.spill.spilled_entries.SpilledEntries.write_difference"),
        ("memory", "txn.integrity.constraints.check_reservations"),
    ],
)
def test_an_omitted_step_is_found(monkeypatch, storage, target):
    monkeypatch.setattr(f"exdbsql.engine.{target}", lambda *_: None)
    assert first_failure(range(4), lambda replica: None, **options(storage)) is not None
