"""Random schedules give PostgreSQL's results, and never 40001 or XX000."""

import pytest

from . import cases, generator, runner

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
def test_results_equal_those_of_postgresql(postgresql, standalone, cluster, seed):
    case = generator.decided(postgresql, generator.generate(seed))
    for target in (standalone, cluster):
        actual = runner.run(target, case, case.postgresql)
        table = cases.side_by_side(case, case.postgresql, actual, target.name)
        assert actual.outcomes() == case.postgresql.outcomes(), "\n" + table


@each_seed
def test_races_and_deadlocks_end_without_a_conflict(target, seed):
    case = generator.generate(seed)
    actual = runner.run(target, case)
    table = cases.side_by_side(case, cases.without_forbidden(actual), actual, target.name)
    assert cases.forbidden(actual) == [], "\n" + table


def test_a_seed_determines_the_schedule():
    assert generator.generate(1) == generator.generate(1)
    assert generator.generate(1).steps != generator.generate(2).steps


@pytest.mark.parametrize(
    ("name", "removed"),
    [
        ("epq-where", []),
        ("epq-del-reinsert", [(2, "update t set v=v+1 where id=1 returning *")]),
        ("deadlock-rows", [(2, "update t set v=2 where id=1")]),
        ("ddl-reader-behind-waiter", [(3, "select * from t")]),
    ],
)
def test_only_steps_with_an_open_outcome_are_removed(postgresql, name, removed):
    (case,) = (case for case in cases.read() if case.name == name)
    assert generator.decided(postgresql, case).steps == [step for step in case.steps if step not in removed]
