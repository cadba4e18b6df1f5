"""An optimistic transaction that gets an advisory or table lock sees its former holder's commits, or fails with 40001.

It may fail only if it has used a table before the lock that the holder has changed, or has exported its snapshot. The
simulator has no SQL sessions, so a seed orders the statements of two sessions on real nodes.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from random import Random

import pytest

import exdbsql
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.session.transactions.consistency import Consistency
from waiting import DEADLINE_S, eventually

from ..exdbsql.real_nodes import nodes

SCHEMA = "CREATE TABLE invoice (no int); CREATE TABLE log (no int); CREATE LOCAL TABLE note (no int)"
NUMBER = """CREATE FUNCTION number() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
    PERFORM pg_advisory_xact_lock(1);
    RETURN count(*) FROM invoice;
END $$"""
READS = {"SELECT 1": None, "TABLE note": None, "TABLE log": "log", "SELECT count(*) FROM invoice": "invoice"}
DDL = {"TRUNCATE log": "log", "CREATE INDEX ON log (no)": "log", "ALTER TABLE log ADD more int": "log"}
EXPORT = {"SELECT pg_export_snapshot()": "invoice"}
LOCKS = (
    "SELECT number()",
    *(f"SELECT pg_advisory_{kind}(1)" for kind in ("lock", "xact_lock", "xact_lock_shared")),
    *(f"LOCK TABLE invoice IN {mode} MODE" for mode in ("SHARE", "EXCLUSIVE")),
)
FEW = range(60)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with nodes(tmp_path_factory.mktemp("nodes"), (1, 1), SCHEMA) as made:
        made.connect(0).execute(NUMBER)
        yield made


def run_seed(seed, holder, con, other_thread):
    """Return whether the transaction has got the lock."""
    rng = Random(seed)
    isolation = rng.choice(("REPEATABLE READ", "SERIALIZABLE"))
    tables = READS | DDL | EXPORT
    earlier, changed = rng.sample([*tables], rng.randrange(3)), ["invoice", "log"][: rng.randint(1, 2)]
    holder.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    for sql in ("SELECT pg_advisory_xact_lock(1)", *(f"INSERT INTO {name} VALUES (1)" for name in changed)):
        holder.execute(sql)
    (count,) = holder.execute("SELECT count(*) FROM invoice").fetchone()
    con.execute(f"SET read_consistency = {rng.choice(('local', 'current'))}")
    for sql in (f"BEGIN ISOLATION LEVEL {isolation}", *earlier):
        con.execute(sql)
    waits, lock = not earlier or rng.random() < 0.5, rng.choice(LOCKS)
    if not waits:
        holder.commit()
    locking = other_thread.submit(con.execute, lock)
    if waits:
        eventually(lambda: con.session.coordination.awaited or locking.done())
        holder.commit()
    try:
        cursor = locking.result(DEADLINE_S)
    except exdbsql.ConflictError:
        assert any(tables[sql] in changed for sql in earlier), "it has failed without need"
        return False
    assert lock != "SELECT number()" or cursor.fetchone() == (count,), "a commit is missing"
    assert con.execute("SELECT count(*) FROM invoice").fetchone() == (count,), "a commit is missing"
    assert not any(READS.get(sql) in changed for sql in earlier), "an earlier read is not repeatable"
    return True


@pytest.mark.parametrize("seeds", [FEW, pytest.param(range(60, 1000), marks=pytest.mark.soak)], ids=["few", "many"])
def test_seeds(seeds, cluster):
    outcomes = set()
    with ThreadPoolExecutor(1) as other_thread:
        for seed in seeds:
            with closing(cluster.connect(seed % 2)) as con, closing(cluster.connect(seed // 2 % 2)) as holder:
                for setting in ("synchronous_commit = all", "row_locks = wait"):
                    holder.execute(f"SET {setting}")
                outcomes.add(run_seed(seed, holder, con, other_thread))
    assert outcomes == {False, True}


def ignores_ddl(self, transaction, cluster_wide, follow=Consistency._after_explicit_lock):
    if transaction.catalog is None and not transaction.emptied:
        follow(self, transaction, cluster_wide)


@pytest.mark.parametrize(
    ("owner", "name", "broken", "symptom"),
    [
        (Consistency, "_after_explicit_lock", lambda *_: None, "is missing"),
        (Consistency, "_after_explicit_lock", ignores_ddl, "is missing"),
        (Transaction, "renew_snapshot", lambda _: False, "without need"),
        (Transaction, "_observed_stores", lambda _: [], "not repeatable"),
    ],
    ids=["old snapshot", "DDL", "no renewal", "blind renewal"],
)
def test_a_broken_rule_is_found(cluster, monkeypatch, owner, name, broken, symptom):
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(AssertionError, match=symptom):
        test_seeds(FEW, cluster)
