"""DDL on single partitions comes just before any lock request of a writer, which must neither fail nor lose a row.

The DDL must get its lock unless the writer's transaction has used that partition.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest

import exdbsql
from exdbsql.engine.ddl import truncation
from exdbsql.engine.txn.writes import partitions
from exdbsql.schema.isolation.lock_modes import ACCESS_SHARE_LOCK
from exdbsql.session.locking.lock_owner import LockOwner
from exdbsql.session.transactions import statement_restart

from ..exdbsql.real_nodes import nodes

SETUP = (
    "CREATE TABLE p (k int, v int) PARTITION BY LIST (k)",
    *(f"CREATE TABLE p{k} PARTITION OF p FOR VALUES IN ({k})" for k in range(3)),
    "CREATE PROCEDURE put(a int, b int) LANGUAGE sql AS 'INSERT INTO p VALUES (a, 1), (b, 1)'",
    "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = TG_ARGV[0]; RETURN NEW; END'",
)
WRITES = (
    lambda con, a, b: con.execute("INSERT INTO p VALUES (?, 1), (?, 1)", (a, b)),
    lambda con, a, b: con.executemany("INSERT INTO p VALUES (?, 1)", [(a,), (b,)]),
    lambda con, a, b: con.execute("CALL put(?, ?)", (a, b)),
)


@contextmanager
def sessions(in_cluster):
    with TemporaryDirectory() as folder:
        if in_cluster:
            with nodes(Path(folder), (1, 1, 1), "") as cluster:
                yield cluster.connect(1), cluster.connect(2)
        else:
            with exdbsql.connect(folder) as admin, exdbsql.connect(folder) as con:
                yield admin, con


def run_seed(seed, monkeypatch):
    rng, sums, marks, used, lock = Random(seed), [0] * 3, [1] * 3, set(), LockOwner.lock_weakly
    held = set()

    def define():
        k, mark = rng.randrange(3), rng.randrange(1, 100)
        trigger = f"CREATE OR REPLACE TRIGGER t BEFORE INSERT ON p{k} FOR EACH ROW EXECUTE FUNCTION mark({mark})"
        sql = rng.choice((f"TRUNCATE p{k}", f"CREATE INDEX ON p{k} (v)", trigger))
        admin.execute(f"SET lock_timeout = {20 if k in used else 30_000}")
        try:
            admin.execute(sql)
        except exdbsql.OperationalError as error:
            assert error.sqlstate == "55P03" and k in used, "an unused partition is locked"
        else:
            assert k not in held, "a written partition is not locked"
            sums[k], marks[k] = 0 if sql[0] == "T" else sums[k], mark if sql is trigger else marks[k]

    def lock_after_ddl(owner, wanted):
        if owner is con.session.coordination and used and rng.random() < 0.4:
            other_thread.submit(define).result()
        return lock(owner, wanted)

    with (
        sessions(in_cluster=seed % 2) as (admin, con),
        ThreadPoolExecutor(1) as other_thread,
        monkeypatch.context() as patch,
    ):
        patch.setattr(truncation, "FEW_ROWS", 1)
        patch.setattr(LockOwner, "lock_weakly", lock_after_ddl)
        for one in admin, con:
            one.autocommit = True
            for setting in (
                "row_locks = wait",
                "read_consistency = current",
                "default_transaction_isolation = 'read committed'",
            ):
                one.execute(f"SET {setting}")
        for sql in SETUP:
            admin.execute(sql)
        for _ in range(12):
            if statements := rng.randrange(3):
                con.execute("BEGIN")
            for _ in range(statements or 1):
                used.update(keys := rng.choices(range(3), k=2))
                rng.choice(WRITES)(con, *keys)
                held.update(keys)
                for k in keys:
                    sums[k] += marks[k]
                found = con.execute("SELECT sum(v) FROM p WHERE k = ?", keys[:1]) if statements else None
                assert found is None or found.fetchall() == [(sums[keys[0]],)]
            con.commit()
            used.clear()
            held.clear()
            assert [admin.execute(f"SELECT sum(v) FROM p{k}").fetchone()[0] or 0 for k in range(3)] == sums


@pytest.mark.parametrize("seeds", [range(2), pytest.param(range(2, 60), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds, monkeypatch):
    for seed in seeds:
        run_seed(seed, monkeypatch)


@pytest.mark.parametrize(
    ("module", "rule", "broken"),
    [(statement_restart, "_rules", lambda *_: None), (partitions, "ROW_EXCLUSIVE_LOCK", ACCESS_SHARE_LOCK)],
)
def test_a_broken_rule_is_found(monkeypatch, module, rule, broken):
    monkeypatch.setattr(module, rule, broken)
    with pytest.raises((AssertionError, exdbsql.ConflictError, exdbsql.InternalError)):
        test_seeds(range(0, 40, 2), monkeypatch)
