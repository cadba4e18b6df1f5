"""Scatter and gather over seeds: nodes die between any two frames, connections break, rows are given up.

Every operation is atomic (R11), and no change is lost or taken for another (R10).
"""

import pytest

from exdbsim.exchange_machine import ExchangeMachine
from exdbsim.exchange_world import ExchangeWorld
from exdbsim.runs import first_broken
from exdbsql.engine.distributed.row_merge import RowMerge

BLOCKS, SEEDS_PER_BLOCK = 2, 20
SPAN = 100
"""Seeds within which a broken rule is found, mostly by the first few."""


def run(seed: int) -> ExchangeWorld:
    world = ExchangeWorld(seed)
    try:
        world.run()
    except Exception as error:
        raise AssertionError(f"seed {seed} at {world.now} ms: {error}") from error
    return world


@pytest.mark.parametrize("seed", [20270119, 20270133])
def test_a_pending_exchange_cannot_bring_back_a_row_whose_tombstone_is_forgotten(seed, monkeypatch) -> None:
    run(seed)
    monkeypatch.setattr(RowMerge, "_check_overlap", lambda merge, brought: None)
    with pytest.raises(AssertionError, match="which replaced it"):
        run(seed)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", range(BLOCKS))
def test_operations_are_atomic_and_tables_converge(block: int) -> None:
    worlds = [run(seed) for seed in range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK)]
    for commit in (True, False):
        assert sum(world.ended[commit] for world in worlds) > 10, f"too few ended as {commit} to mean anything"


@pytest.mark.parametrize(
    ("broken", "first", "says"),
    [
        ("decides-for-itself", 32, "on another"),
        ("cancels-while-it-is-decided", 55, "on another"),
        ("forgets-what-it-answered", 89, "still set aside"),
        ("takes-what-comes-late", 122, "still set aside"),
    ],
)
@pytest.mark.slow
def test_a_broken_rule_is_found(broken: str, first: int, says: str) -> None:
    """R11. What is rare begins near a seed that finds it."""
    assert first_broken(range(first, first + SPAN), broken, says) is not None


@pytest.mark.parametrize(
    ("broken", "first", "says"),
    [
        ("dots-of-a-former-life", 0, "it names another change"),
        ("settled-with-a-dot-that-is-used", 0, "it names another change"),
        ("vector-of-what-was-dropped", 0, "covers"),
        ("vector-without-its-last-row", 0, "covers"),
        ("conflicts-passed-over", 0, "covers"),
        ("rest-taken-for-all", 293, "still set aside"),
        ("last-change-is-overlooked", 0, "covers"),
        ("compacted-too-far", 0, "covers"),
        ("deleted-without-a-trace", 0, "gave that no dot"),
    ],
)
@pytest.mark.slow
def test_a_dot_that_is_used_twice_or_lost_is_found(broken: str, first: int, says: str) -> None:
    """R10: a dot names one change, and a vector has no gap."""
    failure = first_broken(range(first, first + SPAN), broken, says)
    assert failure is not None
    assert str(failure).endswith(f" exchange {broken}"), "it says how to replay it"


def test_a_node_that_gives_up_rows_needs_new_dots(monkeypatch) -> None:
    """A log below feature level 3 has no layouts, so a node that has missed a rename gives up the rows of that table."""
    monkeypatch.setattr(ExchangeMachine, "first_level", 0)
    seeds = range(121, 121 + SPAN)
    run(next(seed for seed in seeds if first_broken([seed], "dots-of-rows-given-up", "it names another change")))


@pytest.mark.parametrize(
    ("what", "instead", "first", "says"),
    [
        ("exdbsql.engine.distributed.shipments.form_of", lambda *_: "", 10, "wrong number of columns for table"),
        ("exdbsql.engine.ddl.definitions._move_what_is_set_aside", lambda *arguments: None, 14, "was taken on node"),
        (
            "exdbsql.engine.ddl.definitions._move_what_is_set_aside",
            lambda *arguments: None,
            35,
            "was committed, and is not",
        ),
    ],
    ids=["any-form", "taken-without-its-rows", "committed-without-its-rows"],
)
def test_a_table_that_is_altered_while_rows_travel(
    monkeypatch: pytest.MonkeyPatch, what: str, instead: object, first: int, says: str
) -> None:
    """Rows of another form are taken; what waits for its verdict stays with the former table."""
    monkeypatch.setattr(what, instead)
    found = []
    for seed in range(first, first + 400):
        try:
            run(seed)
        except AssertionError as failure:
            found.append(str(failure))
            if says in found[-1]:
                return
    raise AssertionError(f"not found: {found}")


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_more_exchanges() -> None:
    first = BLOCKS * SEEDS_PER_BLOCK
    for seed in range(first, first + 60):
        run(seed)
