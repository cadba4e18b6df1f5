"""Nodes whose time zone data differ, and change at each restart, reach the same outcomes for functional indexes."""

from datetime import timedelta, tzinfo
from itertools import count

import pytest

from exdbsim.engine_machine import SCHEMA, EngineMachine
from exdbsim.runs import first_failure, run_seed
from exdbsql.engine.txn.integrity import constraints
from exdbsql.schema.values import time_zones
from exdbsql.schema.versioning import outside_data
from logged_ddl import execute_ddl

DAY = "(began AT TIME ZONE 'Simulated/Place')::date"
INDEXES = (
    f"CREATE UNIQUE INDEX one_a_day ON shift (({DAY}))",
    f"CREATE UNIQUE INDEX one_a_day ON shift (repeat(({DAY} - '2025-01-01'::date)::text, 2))",
    f"ALTER TABLE shift ADD CONSTRAINT one_a_day EXCLUDE USING gist (daterange({DAY}, {DAY} + 1) WITH &&)",
)


class Zone(tzinfo):
    """Has the offset of the node that is running."""

    hours = 0

    def utcoffset(self, moment):
        return timedelta(hours=Zone.hours)

    def dst(self, moment):
        return timedelta()


@pytest.fixture(autouse=True)
def zones(monkeypatch):
    monkeypatch.setattr(time_zones, "find_zone", lambda name: Zone())
    monkeypatch.setattr(outside_data, "_digest", lambda names: bytes([Zone.hours]))
    monkeypatch.setattr(Shifts, "lives", count())


class Shifts(EngineMachine):
    """A shift at noon has the same day on all nodes. The day of one at 23:30 depends on the node."""

    schema = f"{SCHEMA} CREATE TABLE shift (id int PRIMARY KEY, began timestamptz); {INDEXES[0]};"
    ddl_share, lives = 0, None

    def __init__(self, node_id):
        self.hours = next(self.lives) % 2
        super().__init__(node_id)

    def command(self, rng):
        Zone.hours = self.hours
        return super().command(rng)

    def apply(self, index, origin, command):
        Zone.hours = self.hours
        return super().apply(index, origin, command)

    def restore(self, chunks):
        Zone.hours = self.hours
        super().restore(chunks)

    def _works(self):
        return (self._book,) * 7 + (self._change_index,)

    def _book(self, transaction, rng):
        kind, number = rng.random(), rng.randrange(40)
        began = f"'2025-01-0{rng.randrange(1, 6)} {rng.choice(('12:00', '12:00', '23:30'))}+00'"
        if kind < 0.3:
            self._run(transaction, f"DELETE FROM shift WHERE id % 2 = {number % 2}")
        elif kind < 0.4:
            self._run(transaction, f"UPDATE shift SET began = {began} WHERE id = (SELECT min(id) FROM shift)")
        else:
            self._run(transaction, f"INSERT INTO shift VALUES ({number}, {began})")

    def _change_index(self, transaction, rng):
        index = transaction.dictionary.indexes.get("one_a_day")
        drop = "ALTER TABLE shift DROP CONSTRAINT one_a_day" if index and index.exclusion else "DROP INDEX one_a_day"
        execute_ddl(transaction, drop if index else rng.choice(INDEXES))
        if rng.random() < 0.3:
            self._book(transaction, rng)

    def _look(self):
        super()._look()
        store = self.engine.tables["shift"]
        store.check()
        times = [began for _, began in store.rows_at().values()]
        assert not store.indexes or len(set(times)) == len(times), "a time is booked twice"


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 60), marks=pytest.mark.soak)], ids=["few", "many"])
def test_nodes_agree_and_their_indexes_have_their_own_keys(seeds):
    for seed in seeds:
        run_seed(seed, machine=Shifts, disks=seed % 2 == 1)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("rule", "broken"),
    [
        (
            "engine.txn.certifying.claims.Claims.violation",
            lambda _, store, rows, *keys: constraints.newest_violation(store, rows),
        ),
        ("engine.txn.certifying.claims.Claims.remember", lambda *_: None),
        ("engine.ddl.ddl_commits._check_unchanged", lambda *_: None),
        ("schema.versioning.outside_data.matches", lambda stamp: True),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, rule, broken):
    monkeypatch.setattr(f"exdbsql.{rule}", broken)
    assert first_failure(range(60), lambda replica: None, Shifts) is not None
