"""Generated programs on sites lose no value, and the model notices faults."""

from contextlib import closing, nullcontext

import pytest
from long_runs import soak

from .sessions import Failure
from .sites.model import Model
from .sites.runner import Accounting, Rules

LENGTH = 100


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "seeds"),
    [("sites", [2, 3, 4]), ("hub", [2, 3]), soak("sites", range(5, 25)), soak("hub", range(4, 16))],
)
def test_every_value_is_accounted_for(target, seeds):
    with closing(Accounting(target)) as accounting:
        for seed in seeds:
            _, failure = accounting.generate(seed, LENGTH)
            assert failure is None, f"python -m tests.programs {seed} --target {target} --length {LENGTH}\n{failure}"
    assert accounting.counts["succeeded"] > 0.8 * accounting.counts["statements"]
    assert accounting.counts["written rows"] > 20 * len(seeds)


@pytest.fixture(scope="module")
def faulty(tmp_path_factory):
    switch = tmp_path_factory.mktemp("faults") / "fault"
    switch.write_text("")
    with closing(Accounting("sites", switch)) as accounting:
        yield accounting, switch


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "first", "kind"),
    [
        ("losers are not listed", 1, "a value is lost without a trace"),
        ("an equal value counts as changed", 14, "an older value has won"),
        ("totals are not added up", 13, "an amount is lost without a trace"),
        ("grants on columns are ignored", 1, "the hub has a value that its site may not write"),
        ("hidden rows stay", 5, "a confined site has a surplus row"),
    ],
)
def test_a_planted_fault_is_found(faulty, fault, first, kind):
    """The first seed finds it. The others spare a new search after each change of the generator."""
    accounting, switch = faulty
    switch.write_text(fault)
    failures = (accounting.generate(seed, LENGTH)[1] for seed in range(first, first + 40))
    assert kind in (failure.kind for failure in failures if failure)


def row(born=1, **columns):
    return {"id": 1, "born": born, "c1": 1, "c2": 1} | columns


INSERT, DELETE = (None, row()), (row(), None)
FIRST, SECOND, OTHER = (row(), row(c1=2)), (row(), row(c1=3)), (row(), row(c2=4))


@pytest.mark.parametrize(
    ("is_by_column", "writes", "losers", "final", "kind"),
    [
        (True, [FIRST, OTHER], [], row(c1=2, c2=4), None),
        (True, [FIRST, OTHER], [row(c1=2)], row(c2=4), "an older value has won"),
        (False, [FIRST, OTHER], [row(c1=2)], row(c2=4), None),
        (False, [FIRST, OTHER], [], row(c1=2, c2=4), "an older value has won"),
        (True, [FIRST, SECOND], [{"c1": 2}], row(c1=3), None),
        (True, [FIRST, SECOND], [], row(c1=3), "a value is lost without a trace"),
        (True, [FIRST, (row(c1=2), row(c1=3))], [], row(c1=3), None),
        (True, [FIRST, DELETE], [], row(c1=2), "a deleted row is back"),
        (True, [DELETE, FIRST], [row(c1=2)], None, "a row is missing"),
        (True, [DELETE, (None, row(2, c1=5)), FIRST], [row(c1=2)], row(2, c1=5), None),
        (True, [(row(n=0), row(n=1)), (row(n=0), row(n=2))], [], row(n=3), None),
        (True, [(row(n=0), row(n=1)), (row(n=0), row(n=2))], [], row(n=2), "an amount is lost without a trace"),
        (True, [(row(n=0), row(n=1))], [], row(n=5), "a counter has an amount that nobody added"),
    ],
)
def test_the_rules_of_the_model(is_by_column, writes, losers, final, kind):
    model, columns, found = Model(), {*row(), "n"}, None
    for before, after in [INSERT, *writes]:
        model.note_write("a step", "t", 1, before, after, Rules(columns, columns, [], is_by_column))
    for loser in losers:
        model.note_conflict({"relname": "t", "key": {"id": 1}, "losing_row": loser, "rule": "newest"})
    try:
        model.check({"t": {1: final} if final else {}})
    except Failure as failure:
        found = failure.kind
    assert found == kind


@pytest.mark.parametrize(("inserter", "is_allowed"), [(0, False), (3, True)])
def test_a_site_may_set_every_column_of_its_own_insert(inserter, is_allowed):
    model, rules = Model(), Rules({*row()}, {"c2"}, [], True)
    model.note_write(f"{inserter}: INSERT", "t", 1, *INSERT, rules)
    model.note_write("3: UPDATE", "t", 1, *FIRST, rules)
    with nullcontext() if is_allowed else pytest.raises(Failure, match="may not write"):
        model.check({"t": {1: row(c1=2)}})
