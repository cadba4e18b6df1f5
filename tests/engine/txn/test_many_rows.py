"""Commits of many rows at once: what older snapshots see, indexes, and what comes on top."""

import gc
import random
from collections.abc import Callable
from typing import Any

import pytest

from exdbsql.engine.database import Database
from exdbsql.engine.txn.altering.rebuilds import build_index
from exdbsql.engine.txn.certifying.write_set import WriteSet
from exdbsql.engine.txn.integrity import constraints
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.memory.gc_untracking import BULK, untrack_rows
from tests.row_writes import writing

DDL = """
create table t (id integer primary key, tag text, code integer unique, n integer);
create index t_tag on t (tag);
create index t_n on t (n);
"""
Make = Callable[..., Database]


def filled(make_database: Make, rows: int) -> Database:
    db = make_database(DDL)
    put(db, {key: (key, f"tag {key % 7}", key, key % 5) for key in range(rows)})
    return db


def put(db: Database, rows: dict[int, Any]) -> None:
    """Commit these rows, new ones or others in the place of those that are there."""
    txn, t = db.begin(), db.tables["t"]
    for key, row in rows.items():
        if txn.get(t, key) is None:
            writing(txn).insert(t, row)
        else:
            writing(txn).update(t, key, row)
    writing(txn).end_statement()
    txn.commit()


def seen(txn: Any, db: Database) -> dict[str, Any]:
    """What a transaction sees, by every way to look."""
    t = db.tables["t"]
    tags = sorted({row[1] for row in txn.rows(t)})
    return {
        "rows": sorted(txn.rows(t)),
        "by key": list(txn.range(t)),
        "one by one": [txn.get(t, key) for key in range(600)],
        "by tag": sorted(row for tag in tags for row in txn.seek(t.indexes["t_tag"], tag)),
        "by code": list(txn.range(t.indexes["t_code_key"])),
        "by n": sorted(txn.range(t.indexes["t_n"], 1, 3)),
    }


@pytest.mark.sampled
@pytest.mark.parametrize("table_rows", [20, 60, 500])
@pytest.mark.parametrize("seed", range(6))
def test_every_snapshot_stays_as_it_was(make_database: Make, table_rows: int, seed: int) -> None:
    chance = random.Random(seed)
    db = filled(make_database, table_rows)
    known: list[tuple[Any, dict[str, Any]]] = []
    for version in range(12):
        if chance.random() < 0.6:
            txn = db.begin()
            known.append((txn, seen(txn, db)))
        elif known and chance.random() < 0.5:
            known.pop(chance.randrange(len(known)))[0].rollback()
        count = chance.choice([1, 5, 9, 15, 40])
        keys = chance.sample(range(table_rows + 20), min(count, table_rows))
        changes_tag, changes_n = chance.random() < 0.5, chance.random() < 0.5
        put(
            db,
            {
                key: (key, f"tag {version if changes_tag else key % 7}", key, version if changes_n else key % 5)
                for key in keys
            },
        )
        db.tables["t"].check()
        for txn, expected in known:
            assert seen(txn, db) == expected
    for txn, _ in known:
        txn.rollback()
    assert not db.tables["t"].storage._chains
    assert not any(index._former_values(0) for index in db.tables["t"].indexes.values())


@pytest.mark.memory_store
def test_chains_that_many_rows_share_stay_short(make_database: Make) -> None:
    db = filled(make_database, 40)
    t = db.tables["t"]
    known: list[tuple[Any, dict[str, Any]]] = []
    for version in range(150):
        if version in (0, 40, 41, 90):
            txn = db.begin()
            known.append((txn, seen(txn, db)))
        put(db, {key: (key, f"v{version}", key, version) for key in range(0 if version % 3 else 20, 40)})
        if version % 7 == 0:
            put(db, {25: (25, "alone", 25, version)})
        if version % 30 == 29:
            for txn, expected in known:
                assert seen(txn, db) == expected
    assert max(chain[3] for chain in t.storage._chains.values()) <= 64
    known.pop(0)[0].rollback()
    put(db, {key: (key, "last", key, 7) for key in range(40)})
    for txn, expected in known:
        assert seen(txn, db) == expected
        txn.rollback()
    assert not t.storage._chains


@pytest.mark.memory_store
def test_a_dictionary_of_former_rows_is_no_longer_than_the_table_wants(make_database: Make) -> None:
    db = filled(make_database, 500)
    before = db.begin()
    put(db, {key: (key, "new", key, 0) for key in range(10)})
    (former,) = {id(chain[1]): chain[1] for chain in db.tables["t"].storage._chains.values()}.values()
    assert isinstance(former, dict)
    assert len(former) == 10, "a few rows of many are found, not copied with all others"
    before.rollback()


@pytest.mark.memory_store
def test_indexes_stay_ordered_through_a_bulk_update(make_database: Make) -> None:
    db = filled(make_database, 200)
    t = db.tables["t"]
    put(db, {key: (key, "other", key, 77) for key in range(200)})
    assert list(t.primary._sorted_part) == list(t.indexes["t_code_key"]._sorted_part) == list(range(200))
    assert list(t.indexes["t_n"]._sorted_part) == [77]
    t.check()


@pytest.mark.memory_store
def test_an_index_made_later_knows_the_former_values_of_rows_that_changed_together(make_database: Make) -> None:
    db = filled(make_database, 30)
    before = db.begin()
    put(db, {key: (key, "other", key, 77) for key in range(20)})
    index = build_index(db.tables["t"], db.dictionary.indexes["t_tag"], db.dictionary)
    assert sorted(index._gone["tag 3"]) == [3, 10, 17]
    before.rollback()


def would_be_unique(rows: dict[int, Any], writes: dict[int, Any]) -> bool:
    codes = [row[2] for row in (rows | writes).values() if row is not None and row[2] is not None]
    return len(set(codes)) == len(codes)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", range(60))
def test_unique_values_of_many_rows_are_looked_at_together(make_database: Make, seed: int) -> None:
    """Values that stay, that are new, given up, taken over, swapped, NULL, or twice; in a statement and at a place in the log."""
    chance = random.Random(seed)
    db = filled(make_database, 40)
    put(db, {key: (key, "none", None, 0) for key in range(0, 40, 9)})
    t = db.tables["t"]
    rows = dict(t.rows_at())
    for _ in range(10):
        keys = chance.sample(range(60), chance.choice([7, 8, 20]))
        codes = {
            "kept": lambda key: rows[key][2] if key in rows else key,
            "new": lambda key: 1000 + key,
            "swapped": lambda key: key ^ 1,
            "any": lambda _: chance.choice([None, *range(70)]),
        }[chance.choice(["kept", "kept", "new", "swapped", "any"])]
        writes: dict[int, Any] = {key: (key, "w", codes(key), 1) for key in keys}
        if chance.random() < 0.3:
            writes[keys[0]] = None
        allowed = would_be_unique(rows, writes)
        assert (constraints.newest_violation(t, writes) is None) == allowed
        txn = db.begin()
        for key, row in writes.items():
            if key in rows:
                writing(txn).delete(t, key)
            if row is not None:
                writing(txn).insert(t, row)
        try:
            writing(txn).end_statement()
        except IntegrityError:
            assert not allowed
        else:
            assert allowed
        txn.rollback()


@pytest.mark.parametrize("count", [20, 100, 700])
@pytest.mark.memory_store
def test_rows_are_out_of_the_collectors_sight(make_database: Make, count: int) -> None:
    """Where they were made, and where they came in an entry of the log."""
    here, there = filled(make_database, count), filled(make_database, count)
    for db in (here, there):
        db.enter_cluster(1, 1)
    txn, t = here.begin(), here.tables["t"]
    writing(txn).update_many(t, {key: (key, "new", key, key + 1) for key in range(count)})
    writing(txn).end_statement()
    prepared = here.prepare_commit(txn)
    assert there.apply_write_set(1, 1, WriteSet.from_bytes(prepared.to_bytes()), None) is None
    assert here.apply_write_set(1, 1, prepared.write_set, prepared) is None
    for db in (here, there):
        assert db.tables["t"].rows_at()[3] == (3, "new", 3, 4)
        assert not any(map(gc.is_tracked, db.tables["t"].rows_at().values()))


def test_collections_of_the_youngest_generation_do_not_put_off_the_older_ones() -> None:
    """They begin with an automatic collection of the youngest, which never comes where each is forestalled."""
    taken: list[int] = []

    def note(phase: str, facts: dict[str, int]) -> None:
        if phase == "stop":
            taken.append(facts["generation"])

    kept = []
    gc.callbacks.append(note)
    try:
        for number in range(400):
            kept.append([(number, n) for n in range(BULK)])
            untrack_rows(kept[-1])
    finally:
        gc.callbacks.remove(note)
    assert 1 in taken
    assert not any(gc.is_tracked(row) for rows in kept for row in rows)
