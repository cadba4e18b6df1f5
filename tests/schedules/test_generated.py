"""Random schedules give PostgreSQL's results, and never 40001 or XX000."""

from dataclasses import replace

import pytest

from . import cases, comparison, deciding, generator, runner, targets

each_seed = pytest.mark.parametrize(
    "seed",
    [
        *range(1, 5),
        *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(5, 9)),
        *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(9, 529)),
    ],
)


@each_seed
@pytest.mark.slow
def test_results_equal_those_of_postgresql(postgresql, embedded, standalone, cluster, seed):
    case = deciding.decided(postgresql, generator.generate(seed))
    for target in (embedded, standalone, cluster):
        failure = comparison.compare(target, case, lambda: postgresql).failure
        assert failure is None, "\n" + failure


@each_seed
def test_races_and_deadlocks_end_without_a_conflict(target, seed):
    case = generator.generate(seed, only_read_committed=True)
    actual = runner.run(target, case)
    table = cases.side_by_side(case, cases.without_forbidden(actual), actual, target.name)
    assert cases.forbidden(actual) == [], "\n" + table


def test_a_seed_determines_the_schedule():
    assert generator.generate(1) == generator.generate(1)
    assert generator.generate(1).steps != generator.generate(2).steps


SETUP = ["CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0), (2, 0)"]
FIRST, SECOND = (f"UPDATE t SET v = v + 1 WHERE id = {key}" for key in (1, 2))
REINSERT = [(1, "DELETE FROM t WHERE id = 1"), (1, "INSERT INTO t VALUES (1, 5)" + generator.AGAIN)]


def decide(postgresql, *steps):
    return deciding.decided(postgresql, cases.Case("example", SETUP, list(steps), ["SELECT * FROM t"]))


def test_a_wait_across_a_reinsert_is_kept_and_counted(postgresql):
    steps = [(1, "BEGIN"), *REINSERT, (2, FIRST), (1, "COMMIT")]
    case = decide(postgresql, *steps)
    assert (case.steps, case.postgresql.describe(4)) == (steps, "waits for step 5, UPDATE 0")
    counts = {"steps": 5, "waits": 1, "waits across an update or delete": 1, "waits across a reinsert": 1}
    assert +comparison.coverage(case) == counts


def test_a_second_waiter_fails_instead(postgresql):
    start = [(1, "BEGIN"), (1, FIRST), (2, "BEGIN"), (2, SECOND), (1, SECOND)]
    case = decide(postgresql, *start, (1, "COMMIT"), (3, FIRST), (2, FIRST), (2, SECOND), (2, "COMMIT"))
    assert case.steps == [*start, (2, deciding.FAILURE), (1, "COMMIT"), (2, "COMMIT")]
    assert runner.run(postgresql, case, case.postgresql) == case.postgresql


@pytest.mark.parametrize("seed", range(1, 5))
def test_postgresql_repeats_a_decided_trace(postgresql, seed):
    case = deciding.decided(postgresql, generator.generate(seed))
    assert runner.run(postgresql, case, case.postgresql) == case.postgresql


@pytest.mark.parametrize(
    "change", [{"waits": {}}, {"check": ["SELECT 0"]}, {"results": ["BEGIN", "UPDATE 1", "UPDATE 0", "COMMIT"]}]
)
def test_a_difference_without_a_rule_fails(postgresql, embedded, change):
    case = decide(postgresql, (1, "BEGIN"), (1, FIRST), (2, FIRST), (1, "COMMIT"))
    assert comparison.compare(embedded, case, lambda: postgresql) == comparison.Verdict()
    case.postgresql = replace(case.postgresql, **change)
    assert comparison.compare(embedded, case, lambda: postgresql, timeout_s=0.05).failure


def test_an_explained_error_is_counted_and_hides_no_earlier_row(postgresql, embedded):
    snapshot = [(1, targets.REPEATABLE_READ), (1, "SELECT 1")]
    rewrite = (2, "ALTER TABLE t ALTER v TYPE bigint USING v + 1")
    case = decide(postgresql, *snapshot, rewrite, (1, FIRST), (1, "COMMIT"), (2, SECOND))
    verdict = comparison.compare(embedded, case, lambda: postgresql)
    assert ([rule.partition(":")[0] for rule in verdict.rules], verdict.failure) == (["schema-changes.md"], None)
    case.postgresql.results[1] = "SELECT 1 [2]"
    assert comparison.compare(embedded, case, lambda: postgresql).failure
