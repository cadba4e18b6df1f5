"""Counters add up, and keep their totals, when a node restarts among small and large commits in and beside its log."""

from random import Random

import pytest
from long_runs import soak_after
from tiny_batches import stage_above

from tests.exdbsql.real_nodes import nodes

SCHEMA = """
CREATE TABLE r (id int);
CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n');
"""
ROWS = 300


@pytest.fixture(autouse=True)
def small_stages(monkeypatch):
    stage_above(monkeypatch, 20)


def run(made, node, *statements):
    with made.connect(node) as con:
        for sql in statements:
            cursor = con.execute(sql)
        return cursor.fetchall() if cursor.description else None


def dots_of(made):
    return dict(made.databases[0].engine.tables["t"].distributed.items())


def run_seed(folder, seed):
    rng, expected = Random(seed), dict.fromkeys(range(1, ROWS + 1), 0)
    with nodes(folder, (1, 0), SCHEMA, is_disk=True) as made:
        run(made, 0, "ALTER CLUSTER UPGRADE", f"INSERT INTO t SELECT generate_series(1, {ROWS}), 0", "SCATTER t TO 1")
        for turn in range(12):
            last, others = rng.choice((2, ROWS, ROWS)), ("INSERT INTO r VALUES (1)", f"ALTER TABLE t ADD c{turn} int")
            beside = rng.sample(others, rng.randrange(2))
            run(made, 0, "BEGIN", *beside, f"UPDATE t SET n = n + 1 WHERE id <= {last}", "COMMIT")
            expected.update({key: expected[key] + 1 for key in range(1, last + 1)})
            if rng.random() < 0.3:
                run(made, 0, "SCATTER t TO 1")
            if rng.random() < 0.15:
                run(made, 0, "CHECKPOINT")
            if turn % 4 == 3:
                before = dots_of(made)
                made.crash(0)
                made.start(0)
                made.ready()
                assert dots_of(made) == before
        run(made, 0, "GATHER t FROM 1", "SCATTER t TO 1")
        assert [dict(run(made, node, "SELECT id, n FROM t")) for node in (0, 1)] == [expected] * 2


@pytest.mark.slow
@pytest.mark.parametrize("seed", soak_after(2, range(20)))
def test_a_restart_keeps_the_totals(tmp_path, seed):
    run_seed(tmp_path, seed)


@pytest.mark.slow
def test_new_dots_for_a_recovered_entry_are_found(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.engine.txn.shared.state.as_logged", lambda made, _: made)
    with pytest.raises(AssertionError):
        for seed in range(5):
            (folder := tmp_path / f"{seed}").mkdir()
            run_seed(folder, seed)
