"""Nodes add and drop the constraints of a DISTRIBUTED table, while each writes rows that may break them.

1. All nodes reach the same definitions, whatever their rows (R2).
2. No entry or snapshot changes a node's rows, and its queries return them all.
3. A node refuses a write exactly if that breaks one of its present constraints.
"""

from collections import Counter

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.ddl.violations import scan_rows
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.schema.errors import Error, IntegrityError
from exdbsql.schema.model.objects.table import Table
from logged_ddl import execute_ddl

pytestmark = [pytest.mark.rocksdb, pytest.mark.timeout(900)]

CONSTRAINTS = {
    "23502": ("ALTER n SET NOT NULL", "ALTER n DROP NOT NULL"),
    "23505": ("ADD CONSTRAINT u UNIQUE (code)", "DROP CONSTRAINT u"),
    "23514": ("ADD CONSTRAINT c CHECK (n > 0)", "DROP CONSTRAINT c"),
    "23503": ("ADD CONSTRAINT f FOREIGN KEY (parent) REFERENCES p", "DROP CONSTRAINT f"),
}


def enforced(table):
    present = table.column("n").not_null, table.uniques, table.checks, table.foreign_keys
    return {state for state, is_there in zip(CONSTRAINTS, present, strict=True) if is_there}


def broken_by(row, rows):
    """The table p has no rows."""
    key, n, code, parent = row
    found = n is None, any(one[0] != key and one[2] == code for one in rows), n == 0, parent is not None
    return {state for state, is_broken in zip(CONSTRAINTS, found, strict=True) if is_broken}


class LateMachine(EngineMachine):
    schema = SCHEMA + (
        "CREATE DISTRIBUTED TABLE p (id int PRIMARY KEY);"
        "CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, n int, code int, parent int) WITH (on_error = 'quarantine');"
        "CREATE INDEX ON d (parent, n);"
    )

    def __init__(self, node_id):
        super().__init__(node_id)
        self.engine.placement.settings = StorageSettings(self.storage)
        self.engine.placement.allows_disk = lambda table: self.storage == "disk"
        self.engine.placement.place([self.engine.table("d")])
        self._model = {}

    def command(self, rng):
        if rng.random() < 0.1:
            return super().command(rng)
        for _ in range(3):
            self._write(rng)
        transaction, present, rows = (
            self.engine.begin(),
            enforced(self.engine.dictionary.tables["d"]),
            self._model.values(),
        )
        broken = {state for row in rows for state in broken_by(row, rows)} - present
        states = [state for state in CONSTRAINTS if rng.random() < (0.1 if state in broken else 0.8)] or ["23502"]
        try:
            execute_ddl(transaction, "ALTER TABLE d " + ", ".join(CONSTRAINTS[one][one in present] for one in states))
        except IntegrityError as error:
            transaction.rollback()
            assert error.sqlstate in broken, "DDL has failed for rows that meet it"
            return None
        assert broken.isdisjoint(states), "DDL has not validated the rows of its node"
        self._run(transaction, f"INSERT INTO ledger VALUES ({self.node_id}, {rng.getrandbits(40)})")
        return self._commit(transaction)

    def _write(self, rng):
        key, transaction = rng.randrange(5), self.engine.begin()
        row = rng.choice([(key, None, key, None), (key, 0, key, None), (key, 1, key, 7), *[(key, 1, 9, None)] * 3])
        if key in self._model:
            statement, expected = f"DELETE FROM d WHERE id = {key}", set()
        else:
            statement = f"INSERT INTO d VALUES {row}".replace("None", "NULL")
            expected = broken_by(row, self._model.values()) & enforced(self.engine.dictionary.tables["d"])
        try:
            self._run(transaction, statement)
            transaction.commit()
        except Error as error:
            transaction.rollback()
            assert error.sqlstate in expected, f"a valid write was refused: {error}"
            return
        assert not expected, "a write has broken a constraint"
        if self._model.pop(key, None) is None:
            self._model[key] = row

    def _look(self):
        super()._look()
        store, rows = self.engine.table("d"), sorted(self._model.values())
        assert dict(store.rows_at()) == self._model, "the rows differ from the model"
        store.check()
        transaction = self.engine.begin(read_only=True)
        try:
            found = self._rows(transaction, "SELECT id FROM d WHERE n IS NULL ORDER BY id")
        finally:
            transaction.rollback()
        assert found == [row[:1] for row in rows if row[1] is None], "a query has missed a row"
        listed = {row[0]: error.sqlstate for _, row, error in scan_rows(self.engine, store.definition.id) if error}
        for row in rows:
            expected = broken_by(row, rows) & enforced(store.definition)
            assert listed.get(row[0]) in (expected or {None}), "the violations differ from the model"
        self.seen.update(listed.values())


def options(storage):
    return {"machine": type("LateMachine", (LateMachine,), {"storage": storage, "seen": Counter()}), "ranks": (1, 1, 1)}


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(1), marks=pytest.mark.slow), pytest.param(range(1, 20), marks=pytest.mark.soak)],
    ids=["few", "many"],
)
@pytest.mark.parametrize("storage", ["memory", "disk"])
def test_no_row_decides_a_constraint_or_is_lost(storage, seeds):
    chosen = options(storage)
    for seed in seeds:
        run_seed(seed, disks=seed % 2 == 1, **chosen)
    assert len(chosen["machine"].seen) >= min(len(seeds), len(CONSTRAINTS))


@pytest.mark.soak
@pytest.mark.parametrize(
    "bug",
    [
        (Index, "may_have_conflicts", False),
        (Table, "may_be_null", lambda self, column: not column.not_null),
    ],
    ids=["duplicates", "nulls"],
)
def test_reliance_on_a_late_constraint_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    assert first_failure(range(6), lambda replica: None, **options("memory")) is not None
