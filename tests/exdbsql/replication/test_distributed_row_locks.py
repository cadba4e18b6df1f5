"""Locking clauses on DISTRIBUTED tables."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

import exdbsql
from exdbsql.session.locking import recent_claims
from waiting import DEADLINE_S, eventually

from ..real_nodes import nodes
from .test_offline_site import HUB, SITE, run

both_modes = pytest.mark.parametrize("mode", ["wait", "optimistic"])
NEXT = "SELECT id FROM x ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
LOCK_A = "SELECT v FROM x WHERE id = 'a' FOR UPDATE"


@pytest.fixture
def cluster(tmp_path):
    with nodes(tmp_path, (1, 0)) as made:
        run(made.connect(HUB), "INSERT INTO x VALUES ('a', 0), ('b', 0)")
        run(made.connect(SITE), "GATHER x FROM 0")
        yield made


def begin(cluster, mode):
    con, level = cluster.connect(SITE), "READ COMMITTED" if mode == "wait" else "REPEATABLE READ"
    run(con, f"SET row_locks = {mode}; BEGIN ISOLATION LEVEL {level}")
    return con


@both_modes
def test_workers_get_different_rows_without_the_hub(cluster, mode):
    cluster.crash(HUB)
    workers = [begin(cluster, mode) for _ in range(3)]
    assert [con.execute(NEXT).fetchall() for con in workers] == [[("a",)], [("b",)], []]
    with pytest.raises(exdbsql.OperationalError, match="could not obtain lock"):
        workers[2].execute("SELECT FROM x FOR SHARE NOWAIT")
    run(workers[0], "DELETE FROM x WHERE id = 'a'; COMMIT")
    workers[1].execute("COMMIT")
    assert workers[0].execute(NEXT).fetchall() == [("b",)]


@both_modes
def test_a_locked_row_is_no_change(cluster, mode):
    run(begin(cluster, mode), f"{LOCK_A}; COMMIT")
    run(cluster.connect(HUB), "UPDATE x SET v = 1")
    con = cluster.connect(SITE)
    con.execute("GATHER x FROM 0")
    assert con.execute(LOCK_A).fetchall() == [(1,)]


@both_modes
def test_a_holder_does_not_overwrite_what_an_exchange_has_brought(cluster, mode):
    con = begin(cluster, mode)
    con.execute(LOCK_A)
    run(cluster.connect(HUB), "UPDATE x SET v = 5")
    run(cluster.connect(SITE), "GATHER x FROM 0")
    with pytest.raises(exdbsql.ConflictError):
        run(con, "UPDATE x SET v = 1 WHERE id = 'a'; COMMIT")


def test_an_incoming_row_is_locked_until_its_exchange_ends(cluster):
    run(cluster.connect(HUB), "UPDATE x SET v = 5 WHERE id = 'a'")
    source, target = (cluster.databases[node].engine.exchange for node in (HUB, SITE))
    list(target.prepare("incoming", [(HUB, list(source.read_changes(target.vectors(["x"]))))]))
    assert cluster.connect(SITE).execute(NEXT).fetchall() == [("b",)]
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        run(begin(cluster, "wait"), f"SET lock_timeout = 1; {LOCK_A}")
    con, waits = begin(cluster, "wait"), []
    con.session.block.locks.on_wait = lambda: waits.append(True)
    with ThreadPoolExecutor(1) as pool:
        rows = pool.submit(lambda: con.execute(LOCK_A).fetchall())
        eventually(lambda: waits)
        list(target.finish("incoming", True))
        assert rows.result(DEADLINE_S) == [(5,)]
    run(con, "UPDATE x SET v = v + 1; COMMIT")


@pytest.fixture
def merging(cluster):
    """Tables under newest_column, in which the site lacks the hub's change of a parent."""
    create = "CREATE DISTRIBUTED TABLE {} (id int PRIMARY KEY, {}) WITH (on_conflict = newest_column)".format
    hub, site = cluster.connect(HUB), cluster.connect(SITE)
    run(site, create("job", "a int, b int"))
    run(site, create("step", "job int REFERENCES job DEFERRABLE INITIALLY DEFERRED"))
    run(site, "INSERT INTO job VALUES (1, 0, 0), (2, 0, 0)")
    site.execute("SCATTER job TO 0")
    eventually(lambda: hub.execute("TABLE job").fetchall())
    run(hub, "UPDATE job SET a = 5 WHERE id = 1")
    return cluster


@pytest.mark.parametrize("sql", ["SELECT FROM job WHERE id = 1 FOR UPDATE", "UPDATE job SET b = 1"])
def test_an_exchange_of_merged_columns_yields_to_a_lock(merging, sql):
    con, other = begin(merging, "wait"), begin(merging, "wait")
    con.execute(sql)
    with pytest.raises(exdbsql.ConflictError, match=r"\(id\)=\(1\) of table job is locked") as caught:
        merging.connect(SITE).execute("GATHER job FROM 0")
    assert caught.value.retryable
    run(con, "UPDATE job SET b = 2; COMMIT")
    other.execute("SELECT FROM job WHERE id = 2 FOR UPDATE")
    merging.connect(SITE).execute("GATHER job FROM 0")
    assert con.execute("SELECT a, b FROM job WHERE id = 1").fetchall() == [(5, 2)]


def test_a_holder_commits_at_any_step_of_an_exchange(merging):
    source, target = (merging.databases[node].engine.exchange for node in (HUB, SITE))
    con, reserved = begin(merging, "wait"), merging.databases[SITE].engine.tables["job"].reserved
    con.execute("UPDATE job SET b = 1")
    with pytest.raises(exdbsql.ConflictError, match="is locked"):
        for _ in target.prepare("incoming", [(HUB, list(source.read_changes(target.vectors(["job"]))))]):
            assert not reserved
    con.execute("COMMIT")


@pytest.mark.parametrize(
    ("sql", "rows"),
    [
        ("UPDATE job SET b = a", [(5, 5)]),
        ("DELETE FROM job", []),
        ("INSERT INTO job VALUES (1, 0, 0) ON CONFLICT (id) DO UPDATE SET b = job.a", [(5, 5)]),
        ("INSERT INTO step VALUES (1, 1)", [(5, 0)]),
    ],
)
def test_a_write_waits_for_an_incoming_row_of_merged_columns(merging, sql, rows):
    source, target = (merging.databases[node].engine.exchange for node in (HUB, SITE))
    list(target.prepare("incoming", [(HUB, list(source.read_changes(target.vectors(["job"]))))]))
    con, waits = begin(merging, "wait"), []
    con.session.block.locks.on_wait = lambda: waits.append(True)
    with ThreadPoolExecutor(1) as pool:
        write = pool.submit(run, con, f"{sql}; COMMIT")
        eventually(lambda: waits or write.done())
        list(target.finish("incoming", True))
        write.result(DEADLINE_S)
    assert con.execute("SELECT a, b FROM job WHERE id = 1").fetchall() == rows


@pytest.mark.slow
def test_the_parent_of_an_incoming_row_can_change_but_not_go(merging):
    con = merging.connect(SITE)
    run(merging.connect(HUB), "INSERT INTO step VALUES (1, 2)")
    source, target = (merging.databases[node].engine.exchange for node in (HUB, SITE))
    list(target.prepare("incoming", [(HUB, list(source.read_changes(target.vectors(["step"]))))]))
    run(con, "UPDATE job SET b = 7 WHERE id = 2")
    for sql in ("DELETE FROM job WHERE id = 2", "UPDATE job SET id = 3 WHERE id = 2"):
        with pytest.raises(exdbsql.ConflictError):
            run(merging.connect(SITE), sql)
    list(target.finish("incoming", True))
    assert con.execute("SELECT b FROM job JOIN step ON step.job = job.id").fetchall() == [(7,)]


@pytest.mark.parametrize("seed", range(3))
def test_an_unchanged_row_orders_optimistic_transactions(cluster, seed):
    rng, script = (
        random.Random(seed),
        ["BEGIN", "TABLE l", LOCK_A, "INSERT INTO seen SELECT count(*) FROM seen", "COMMIT"],
    )
    run(cluster.connect(SITE), "CREATE LOCAL TABLE seen (n bigint)")
    steps = {cluster.connect(SITE): 0 for _ in range(3)}
    for con in rng.choices(list(steps), k=300):
        try:
            con.execute(script[steps[con] % len(script)])
            steps[con] += 1
        except exdbsql.ConflictError:
            con.rollback()
            steps[con] = 0
    seen = [n for (n,) in cluster.connect(SITE).execute("SELECT n FROM seen ORDER BY n")]
    assert len(seen) > 10
    assert seen == list(range(len(seen)))


def claim_others(cluster, number):
    """Return a transaction whose snapshot precedes a commit that had selected the rows 1 to `number` FOR UPDATE."""
    run(cluster.connect(SITE), f"INSERT INTO x SELECT g, g FROM generate_series(1, {2 * number}) g")
    con = begin(cluster, "optimistic")
    con.execute("TABLE l")
    claim = f"SELECT FROM x WHERE v BETWEEN 1 AND {number} FOR UPDATE"
    run(begin(cluster, "optimistic"), f"{claim}; INSERT INTO l VALUES (1); COMMIT")
    return con


def test_only_claimed_rows_are_skipped(cluster):
    con = claim_others(cluster, 1000)
    assert len(con.execute("SELECT v FROM x WHERE v > 0 FOR UPDATE SKIP LOCKED").fetchall()) == 1000
    con.execute("COMMIT")
    assert not cluster.databases[SITE].locks.recent_claims._versions


def test_forgotten_claims_cause_a_conflict_instead_of_skipped_rows(cluster, monkeypatch):
    monkeypatch.setattr(recent_claims, "MOST_ROWS", 2)
    con = claim_others(cluster, 3)
    with pytest.raises(exdbsql.ConflictError):
        con.execute(NEXT)
    assert begin(cluster, "optimistic").execute(NEXT).fetchall() == [("1",)]


def test_a_skipped_row_leaves_the_other_locks_of_its_statement(cluster):
    holder, claimer, other = (cluster.connect(HUB) for _ in range(3))
    run(holder, "CREATE TABLE job (id int PRIMARY KEY); INSERT INTO job VALUES (1), (2)")
    run(holder, "CREATE TABLE done (id int PRIMARY KEY)")
    for con in holder, claimer, other:
        run(con, "SET row_locks = wait; SET lock_timeout = 100; BEGIN ISOLATION LEVEL READ COMMITTED")
    holder.execute("SELECT FROM job WHERE id = 1 FOR UPDATE")
    insert = "INSERT INTO done VALUES (1)"
    claim = f"WITH i AS ({insert} RETURNING id) SELECT job.id FROM job, i FOR UPDATE OF job SKIP LOCKED"
    assert claimer.execute(claim).fetchall() == [(2,)]
    with pytest.raises(exdbsql.OperationalError, match="lock timeout"):
        other.execute(insert)
    claimer.execute("COMMIT")
