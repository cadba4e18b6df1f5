"""A waiter finds its rows behind any number of commits that combine DDL with updates, deletions and new keys."""

from types import SimpleNamespace

import pytest

from exdbsim.engine_machine import OPENING, SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.mvcc.tables.identity import TableIdentity
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.row_locks import lock_and_follow
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE
from logged_ddl import execute_ddl

KEEPING = (
    "ADD CHECK (v >= 0)",
    "ADD FOREIGN KEY (parent) REFERENCES duty",
    "ALTER v SET NOT NULL",
    "ALTER v DROP NOT NULL",
)
GRANTS_ALL = SimpleNamespace(lock=lambda needs: True, unlock=lambda needs, position: None, position=1)


class Waiters(EngineMachine):
    """Each row has a name of its own. Only the DDL that adds a column rewrites the rows."""

    schema = SCHEMA + "CREATE TABLE t (id int PRIMARY KEY, name bigint, v int, parent int);"
    opening = (*OPENING, "INSERT INTO t VALUES (0, 0, 0), (1, 1, 0), (2, 2, 0), (3, 3, 0)")
    ddl_share, isolations = 0, ("repeatable read",)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._waiters = []

    def _works(self):
        return (self._change,)

    def _change(self, transaction, rng):
        for _ in range(rng.randint(1, 3)):
            keys = [key for (key,) in self._rows(transaction, "SELECT id FROM t ORDER BY id")]
            key, new, kind = rng.choice(keys or [0]), rng.randrange(10, 10**9), rng.random()
            if kind < 0.3:
                execute_ddl(transaction, f"ALTER TABLE t {rng.choice(KEEPING) if kind > 0.02 else f'ADD c{new} int'}")
            elif len(keys) < 3:
                self._run(transaction, f"INSERT INTO t (id, name, v) VALUES ({new}, {new}, 0)")
            else:
                change = rng.choice(["UPDATE t SET v = v + 1", f"UPDATE t SET id = {new}", "DELETE FROM t"])
                self._run(transaction, f"{change} WHERE id = {key}")

    def apply(self, index, origin, command):
        waiter = self.engine.begin(isolation="read committed")
        self._waiters.append((waiter, self.engine.tables["t"]))
        result = super().apply(index, origin, command)
        for waiter, store in self._waiters:
            self._check(waiter, store)
        if len(self._waiters) > 6:
            self._waiters.pop(0)[0].rollback()
        return result

    def _check(self, waiter, store):
        seen, current = store.rows_at(waiter.snapshot), self.engine.tables["t"]
        waiter.locker = GRANTS_ALL
        try:
            newest = lock_and_follow(waiter, store, list(seen), FOR_UPDATE, waiter.snapshot)
        except ConflictError:
            is_rewritten = len(current.definition.columns) != len(store.definition.columns)
            assert is_rewritten or waiter.snapshot < self.engine.ddl_versions.state_replaced_at, "a needless conflict"
            return
        finally:
            del waiter.locker
        found = {newest[key][1] if key in newest else row for key, row in seen.items()} - {None}
        names = {row[1] for row in seen.values()}
        assert found == {row for row in current.rows_at().values() if row[1] in names}, "a waiter has wrong rows"
        assert not found or len(found.pop()) == len(store.definition.columns), "a waiter has wrong rows"


@pytest.mark.parametrize("seeds", [range(4), pytest.param(range(4, 40), marks=pytest.mark.soak)], ids=["few", "many"])
def test_a_waiter_gets_the_newest_rows(seeds):
    for seed in seeds:
        run_seed(seed, machine=Waiters, disks=seed % 2 == 1)


def _forgets_moves(identity, step, add=TableIdentity.add):
    add(identity, step)
    identity.moves = []


@pytest.mark.parametrize(
    ("target", "name", "fault", "symptom"),
    [
        (TableIdentity, "add", _forgets_moves, "wrong rows"),
        ("exdbsql.engine.txn.row_locks", "is_identical", lambda *_: True, "wrong rows"),
        (StoredTable, "has_rows_of", lambda *_: True, "wrong rows"),
        (StoredTable, "has_rows_of", lambda current, earlier: current is earlier, "needless conflict"),
    ],
    ids=["moves end with a version", "rows are not compared", "a rewrite is followed", "no DDL is followed"],
)
def test_a_broken_rule_is_found(monkeypatch, target, name, fault, symptom):
    monkeypatch.setattr(*([f"{target}.{name}"] if isinstance(target, str) else [target, name]), fault)
    assert first_failure(range(30), lambda replica: None, Waiters, says=symptom) is not None
