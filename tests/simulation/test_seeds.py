"""Thousands of short lives of clusters. A failing seed is named; `python -m tests.simulation SEED` replays it.

A seed's life changes whenever the simulator does, so what a seed has found is kept as a schedule in test_core_schedules.py.
"""

import pytest
from long_runs import soak_after

from exdbsim import broken
from exdbsim.definition_machine import DefinitionMachine
from exdbsim.engine_machine import EngineMachine
from exdbsim.long_snapshots import Cramped, Paced
from exdbsim.reads import Reads
from exdbsim.regrets import Regrets
from exdbsim.runs import SeedFailure, first_failure, run_kind, run_seed
from exdbsim.world import World
from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.core.progress import Transfer

BLOCKS, SEEDS_PER_BLOCK = 16, 100
ENGINE_BLOCKS, ENGINE_SEEDS_PER_BLOCK = 4, 12
DEFINITION_BLOCKS = 2


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", soak_after(4, range(BLOCKS)))
def test_seeds_hold(block: int) -> None:
    """Safety at every step of every seed; for the gentle ones, everything done and everyone equal at the end."""
    for seed in range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK):
        run_seed(seed)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", soak_after(2, range(ENGINE_BLOCKS)))
def test_the_database_holds(block: int) -> None:
    """The same lives with the real engine as the state machine."""
    for seed in range(block * ENGINE_SEEDS_PER_BLOCK, (block + 1) * ENGINE_SEEDS_PER_BLOCK):
        run_seed(seed, machine=EngineMachine)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("block", range(DEFINITION_BLOCKS))
def test_definitions_hold(block: int) -> None:
    """Foreign keys and ALTER TABLE, in transactions and by itself, while other nodes write."""
    for seed in range(block * ENGINE_SEEDS_PER_BLOCK, (block + 1) * ENGINE_SEEDS_PER_BLOCK):
        run_seed(seed, machine=DefinitionMachine)


@pytest.mark.timeout(300)
def test_linearizable_reads_hold() -> None:
    assert sum(run_seed(seed, kind=Reads).answered for seed in range(120)) > 1000


def test_a_world_whose_last_voter_wants_to_leave_comes_to_rest() -> None:
    """The others are cut off while they lose their ranks, so they still look like voters."""
    world = World(0, gentle=True, ranks=(3, 1, 1))
    world.settle()
    voter = world.nodes[0]
    world.cut |= {(0, 1), (0, 2), (1, 0), (2, 0)}
    for member in voter.members[1:]:
        voter.replica.change_member(member._replace(rank=0))
    world.run_until(world.now + 2000)
    assert [member.rank for member in voter.replica.core.configuration.members] == [3, 0, 0]
    assert world.mischief.may_leave(voter)
    voter.replica.leave()
    world.settle()
    assert [node.id for node in world.alive()] == [1, 2]


def test_reads_of_what_a_node_has_are_found() -> None:
    assert first_failure(range(20), broken.reads_what_it_has, kind=Reads, says="was there before") is not None


@pytest.mark.timeout(300)
@pytest.mark.slow
def test_changes_of_members_that_are_taken_back_hold() -> None:
    assert sum(run_seed(seed, kind=Regrets).withdrawn for seed in range(120)) > 1000
    says = "lacks the committed entry"
    assert first_failure(range(25, 100), broken.counts_only_the_new_list, kind=Regrets, says=says) is not None


@pytest.mark.timeout(300)
def test_short_logs_and_long_snapshots_hold() -> None:
    for seed in range(60):
        run_seed(seed, kind=Cramped)


def test_pieces_that_are_not_sent_again_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that lacks one waits for ever."""
    monkeypatch.setattr(Transfer, "rewind", lambda transfer: True)
    assert first_failure(range(60), lambda replica: None, says="not at rest", kind=Cramped) is not None


@pytest.mark.timeout(300)
def test_paced_snapshots_hold() -> None:
    for seed in range(40):
        run_seed(seed, kind=Paced)


def test_a_pause_of_a_snapshot_that_never_ends_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Leader, "_pace_snapshots", lambda leading: setattr(leading, "_is_paced", True))
    assert first_failure(range(40), lambda replica: None, says="not at rest", kind=Paced) is not None


@pytest.mark.parametrize("kind", [World, Reads, Regrets, Cramped, Paced])
def test_the_command_that_a_failure_names_replays_it(kind: type[World], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Leader, "committed", lambda leading, matches: 0)
    with pytest.raises(SeedFailure) as first:
        run_seed(4, kind=kind)
    with pytest.raises(SeedFailure) as again:
        run_kind(4, str(first.value).rpartition("tests.simulation 4")[2].strip())
    assert str(again.value) == str(first.value)


def test_a_seed_replays_exactly() -> None:
    """The same seed gives the same dialogue, to the last message."""
    for seed in (4, 5):
        first, second = run_seed(seed, trace=True), run_seed(seed, trace=True)
        assert first.trace == second.trace
        assert first.trace


@pytest.mark.soak
@pytest.mark.timeout(0)
def test_more_seeds() -> None:
    """Every hundredth seed also runs with the engine and with DDL."""
    first = BLOCKS * SEEDS_PER_BLOCK
    for seed in range(first, first + 400):
        run_seed(seed)
        if seed % 100 == 0:
            run_seed(seed, machine=EngineMachine)
            run_seed(seed, machine=DefinitionMachine)
