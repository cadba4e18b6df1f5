"""Another node changes rows between the lock requests of one large update, which must lose none of the changes.

The table is in memory. The update must hold all its rows in the end, with short requests and a bounded number of locks.
"""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random

import pytest

import exdbsql
from exdbsql.cluster.locks.table import BUSY, LockTable
from exdbsql.engine.placement import settings
from exdbsql.engine.txn import row_locks
from exdbsql.session.locking import statement_locks
from exdbsql.session.locking.statement_locks import StatementLocks

from ..exdbsql.real_nodes import nodes

PER_REQUEST, MOST_KEYS = 3, 15


@pytest.fixture
def sessions(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings())
    monkeypatch.setattr(row_locks, "KEYS_PER_REQUEST", PER_REQUEST)
    monkeypatch.setattr(statement_locks, "most_keys", lambda engine: MOST_KEYS)
    monkeypatch.setattr(exdbsql, "open_database", partial(exdbsql.open_database, db_segment_size=1 << 30))
    with nodes(tmp_path, (1, 1), "CREATE TABLE t (id int PRIMARY KEY, n int)") as cluster:
        made = [cluster.connect(0), cluster.connect(1)]
        for one in made:
            one.execute("SET row_locks = wait")
            one.execute("SET read_consistency = current")
            one.execute("SET default_transaction_isolation = 'read committed'")
        yield made


def claimed(con, sql, *parameters):
    """The rows of a statement with SKIP LOCKED, or None if a lock on the whole table refuses it."""
    try:
        return con.execute(sql, parameters).fetchall()
    except exdbsql.OperationalError as error:
        assert error.sqlstate == "55P03"
        return None


def run_seed(seed, sessions):
    rng, acquire = Random(seed), StatementLocks._acquire
    (con, rival), rows = rng.sample(sessions, 2), dict.fromkeys(range(1, rng.randrange(5, 2 * MOST_KEYS)), 0)

    def change():
        key = rng.choice([*rows])
        new, free = rng.choice((key, key, key + 100, None)), "(SELECT id FROM t WHERE id = ? FOR UPDATE SKIP LOCKED)"
        sql = f"UPDATE t SET id = {new}, n = n + 1" if new else "DELETE FROM t"
        if claimed(rival, f"{sql} WHERE id = {free} RETURNING 1", key):
            rows[new] = rows.pop(key) + 1
            rows.pop(None, None)

    def acquire_after_change(owner, locks, requests):
        if owner is con.session.coordination:
            assert all(len(one.keys) <= PER_REQUEST for one in requests), "a request is too long"
            other_thread.submit(change).result()
        return acquire(owner, locks, requests)

    con.execute("DELETE FROM t")
    con.execute("INSERT INTO t SELECT generate_series(1, ?), 0", (len(rows),))
    con.execute("BEGIN")
    with ThreadPoolExecutor(1) as other_thread, pytest.MonkeyPatch.context() as patch:
        patch.setattr(StatementLocks, "_acquire", acquire_after_change)
        con.execute("UPDATE t SET n = n + 1000")
    assert dict(con.execute("TABLE t")) == {key: n + 1000 for key, n in rows.items()}, "a change is lost"
    assert not claimed(rival, "SELECT id FROM t FOR UPDATE SKIP LOCKED"), "a row is not locked"
    held = [key for space in con.session.coordination._held.values() for keys in space.values() for key in keys]
    assert len(held) <= MOST_KEYS + 2, "too many locks"
    con.execute("COMMIT")


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 80), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds, sessions):
    for seed in seeds:
        run_seed(seed, sessions)


def run_insert_seed(seed, sessions):
    """Another node may take one of the new keys before a request. Otherwise the insert holds all keys in the end."""
    rng, acquire, taken = Random(seed), StatementLocks._acquire, []
    (con, rival), count = rng.sample(sessions, 2), rng.randrange(PER_REQUEST + 1, MOST_KEYS)

    def acquire_after_insert(owner, locks, requests):
        if owner is con.session.coordination:
            assert all(len(one.keys) <= PER_REQUEST for one in requests), "a request is too long"
            if rng.random() < 0.2:
                taken.append(rng.choice(sorted(requests[0].keys)))
                other_thread.submit(rival.execute, "INSERT INTO t VALUES (?, 1)", taken[-1:]).result()
        return acquire(owner, locks, requests)

    con.execute("DELETE FROM t")
    con.execute("BEGIN")
    with ThreadPoolExecutor(1) as other_thread, pytest.MonkeyPatch.context() as patch:
        patch.setattr(statement_locks, "KEYS_PER_REQUEST", PER_REQUEST)
        patch.setattr(StatementLocks, "_acquire", acquire_after_insert)
        try:
            con.execute("INSERT INTO t SELECT generate_series(1, ?), 0", (count,))
        except exdbsql.IntegrityError:
            assert taken
        else:
            held = {key for space in con.session.coordination._held.values() for keys in space.values() for key in keys}
            assert (taken, held) == ([], {*range(1, count + 1)})
    con.execute("ROLLBACK")
    return bool(taken)


def test_insert_seeds(sessions):
    assert {run_insert_seed(seed, sessions) for seed in range(20)} == {False, True}


def forgetting_changes(txn, store, keys, *rest, lock_rows=row_locks.lock_rows):
    changed = lock_rows(txn, store, keys, *rest)
    return {key: changed[key] for key in keys[-PER_REQUEST:] if key in changed}


@pytest.mark.parametrize(
    ("owner", "rule", "broken", "symptom"),
    [
        (row_locks, "KEYS_PER_REQUEST", 1000, "too long"),
        (row_locks, "lock_rows", forgetting_changes, "is lost"),
        (StatementLocks, "_escalate", lambda *_: False, "too many"),
        (StatementLocks, "_escalate", lambda *_: True, "changed|not locked"),
    ],
)
def test_a_broken_rule_is_found(sessions, monkeypatch, owner, rule, broken, symptom):
    monkeypatch.setattr(owner, rule, broken)
    with pytest.raises((AssertionError, exdbsql.Error), match=symptom):
        test_seeds(range(40), sessions)


def run_claim_seed(seed, sessions):
    """Beside a transaction of any size, SKIP LOCKED gets exactly the free rows. Only a large one may refuse it."""
    rng, jobs = Random(seed), range(1, 4 * MOST_KEYS)
    (con, rival), count = rng.sample(sessions, 2), rng.choice((2, MOST_KEYS // 2, 2 * MOST_KEYS))
    con.execute("DELETE FROM t")
    con.execute("INSERT INTO t SELECT generate_series(1, ?), 0", (jobs[-1],))
    held, limit = rng.sample(jobs, count), rng.choice((1, 3, None))
    change = rng.choice(("UPDATE t SET n = 1 {}", "DELETE FROM t {}", "SELECT FROM t {} FOR SHARE", "INSERT"))
    con.execute("BEGIN")
    if change == "INSERT":
        con.execute("INSERT INTO t SELECT -unnest(?::int[]), 0", (held,))
        held = []
    else:
        con.execute(change.format("WHERE id = ANY (?)"), (held,))
    value = rng.choice(("0", "(random() * 0)::int"))  # A volatile function makes it claim the rows that it reads.
    found = claimed(rival, f"SELECT id + {value} FROM t ORDER BY id LIMIT {limit or 'ALL'} FOR UPDATE SKIP LOCKED")
    con.execute("ROLLBACK")
    expected = [(one,) for one in jobs if one not in held][:limit]
    assert found == expected or (found is None and count > MOST_KEYS), "a free row is skipped"


@pytest.mark.parametrize(
    "seeds", [range(24), pytest.param(range(24, 400), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_claim_seeds(seeds, sessions):
    for seed in seeds:
        run_claim_seed(seed, sessions)


def test_a_claim_that_skips_the_whole_table_is_found(sessions, monkeypatch):
    monkeypatch.setattr(LockTable, "_refusal", lambda table, request: BUSY)
    with pytest.raises(AssertionError, match="a free row is skipped"):
        test_claim_seeds(range(24), sessions)
