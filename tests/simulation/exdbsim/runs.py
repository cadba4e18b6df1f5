"""Running seeds, and telling a failing one so that anybody can replay it."""

import contextlib
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol
from unittest.mock import patch

from exdbsim import broken_dots, broken_exchange, broken_stages, broken_storage
from exdbsim.advisory_world import AdvisoryWatchWorld
from exdbsim.blackouts import Blackouts
from exdbsim.build_machine import BuildMachine
from exdbsim.cancelled_exchanges import CancelledDurableExchanges, CancelledExchanges
from exdbsim.chain import Chain
from exdbsim.chain_counters import ChainCounters
from exdbsim.chain_deletes import ChainDeletes
from exdbsim.chain_hidden import ChainHidden
from exdbsim.chain_lagging import ChainLagging
from exdbsim.checks import Excused
from exdbsim.column_merging import ColumnChain, ColumnMerging
from exdbsim.column_world import ColumnWorld
from exdbsim.confined_star import ConfinedStar
from exdbsim.counting import Counting
from exdbsim.definition_machine import DefinitionMachine, RoleMachine
from exdbsim.detachments import Detachments
from exdbsim.distances import FarLeases
from exdbsim.durable_exchanges import DurableExchanges
from exdbsim.engine_machine import EngineMachine
from exdbsim.evictions import CascadeWorld, EvictionWorld
from exdbsim.exchange_world import ExchangeWorld
from exdbsim.explorer import Wanderings
from exdbsim.flapping import Flapping
from exdbsim.histories import Histories, PlacedHistories
from exdbsim.interrupted_exchanges import InterruptedExchanges
from exdbsim.lock_world import LockWorld
from exdbsim.locked_rows import LockedRows
from exdbsim.long_snapshots import Backlogged, Cramped, MixedPlaces, Paced
from exdbsim.machine import Machine, Model
from exdbsim.migration_machine import MigrationMachine
from exdbsim.moving_rows import MovingRows
from exdbsim.newest_under_filters import NewestUnderFilters
from exdbsim.partial_replicas import PartialReplicas
from exdbsim.placed_exchanges import PlacedDurableExchanges, PlacedExchanges
from exdbsim.policy_world import PolicyWorld
from exdbsim.quarantining import Quarantining
from exdbsim.range_world import RangeWorld
from exdbsim.readings import Readings
from exdbsim.reads import Leases, Reads, WildClocks
from exdbsim.regrets import Regrets
from exdbsim.repairs import Repairs
from exdbsim.rooms import Rooms
from exdbsim.sectors import Sectors
from exdbsim.sequence_world import SequenceWorld
from exdbsim.serial_key_world import SerialKeyWorld
from exdbsim.sick_world import SickWorld
from exdbsim.site_aborts import SiteAborts
from exdbsim.staged_exchanges import StagedDurableExchanges, StagedExchanges
from exdbsim.star import Star
from exdbsim.visibility import Visibility
from exdbsim.ways_out import WaysOut, WaysOutByColumn
from exdbsim.with_batches import with_batches
from exdbsim.with_health import with_health
from exdbsim.world import Breaker, World

TAIL = 60
"""Lines of the dialogue that a failure shows."""
REPLAY = "the whole dialogue: python -m tests.simulation {seed} {kind}"


class SeedFailure(AssertionError):
    """A seed that breaks something; the message ends with the dialogue before it, and says how to replay it."""


class Life(Protocol):
    """What a kind of world has in common with the others."""

    seed: int
    now: int
    trace: list[str] | None

    def run(self) -> None:
        """Its whole life; raises Violation."""


KINDS: dict[str, Callable[[int, bool], Life]] = {
    "": lambda seed, trace: World(seed, trace=trace),
    "engine": lambda seed, trace: World(seed, trace=trace, machine=EngineMachine),
    "roles": lambda seed, trace: World(seed, trace=trace, machine=RoleMachine),
    "definition": lambda seed, trace: World(seed, trace=trace, machine=DefinitionMachine),
    "migration": lambda seed, trace: World(seed, trace=trace, machine=MigrationMachine),
    "builds": lambda seed, trace: World(seed, trace=trace, machine=partial(BuildMachine, {})),
    "columns": ColumnWorld,
    "exchange": lambda seed, trace: ExchangeWorld(seed, trace=trace),
    "durable": lambda seed, trace: DurableExchanges(seed, trace=trace),
    "staged": lambda seed, trace: StagedExchanges(seed, trace=trace),
    "staged-durable": lambda seed, trace: StagedDurableExchanges(seed, trace=trace),
    "cancelled": lambda seed, trace: CancelledExchanges(seed, trace=trace),
    "cancelled-durable": lambda seed, trace: CancelledDurableExchanges(seed, trace=trace),
    "interrupted": lambda seed, trace: InterruptedExchanges(seed, trace=trace),
    "histories": Histories,
    "placed-histories": PlacedHistories,
    "placed": lambda seed, trace: PlacedExchanges(seed, trace=trace),
    "placed-durable": lambda seed, trace: PlacedDurableExchanges(seed, trace=trace),
    "disks": lambda seed, trace: World(seed, trace=trace, disks=True),
    "engine-disks": lambda seed, trace: World(seed, trace=trace, machine=EngineMachine, disks=True),
    "reads": lambda seed, trace: Reads(seed, trace=trace),
    "leases": lambda seed, trace: Leases(seed, trace=trace),
    "farleases": lambda seed, trace: FarLeases(seed, trace=trace),
    "confinedstar": lambda seed, trace: ConfinedStar(seed, trace=trace),
    "star": lambda seed, trace: Star(seed, trace=trace),
    "wildclocks": lambda seed, trace: WildClocks(seed, trace=trace),
    "regrets": lambda seed, trace: Regrets(seed, trace=trace),
    "repairs": lambda seed, trace: Repairs(seed, trace=trace),
    "sectors": lambda seed, trace: Sectors(seed, trace=trace),
    "cramped": lambda seed, trace: Cramped(seed, trace=trace),
    "paced": lambda seed, trace: Paced(seed, trace=trace),
    "backlogged": lambda seed, trace: Backlogged(seed, trace=trace, disks=seed % 2 == 1),
    "places": lambda seed, trace: Cramped(seed, trace=trace, machine=MixedPlaces, disks=seed % 2 == 1),
    "locks": LockWorld,
    "sequences": SequenceWorld,
    "serial-keys": SerialKeyWorld,
    "advisory": AdvisoryWatchWorld,
    "detachments": Detachments,
    "readings": Readings,
    "sick": SickWorld,
    "health": with_health,
    "batches": with_batches,
    "partial": lambda seed, trace: PartialReplicas(seed),
    "newest": lambda seed, trace: NewestUnderFilters(seed),
    "quarantine": lambda seed, trace: Quarantining(seed),
    "moving-rows": lambda seed, trace: MovingRows(seed),
    "ways-out": lambda seed, trace: WaysOut(seed),
    "ways-out-by-column": lambda seed, trace: WaysOutByColumn(seed),
    "counters": lambda seed, trace: Counting(seed),
    "column-merges": lambda seed, trace: ColumnMerging(seed),
    "column-chain": lambda seed, trace: ColumnChain(seed),
    "locked-rows": lambda seed, trace: LockedRows(seed),
    "visibility": lambda seed, trace: Visibility(seed),
    "evictions": lambda seed, trace: EvictionWorld(seed),
    "cascades": lambda seed, trace: CascadeWorld(seed),
    "flapping": lambda seed, trace: Flapping(seed),
    "chain": lambda seed, trace: Chain(seed),
    "chain-counters": lambda seed, trace: ChainCounters(seed),
    "chain-deletes": lambda seed, trace: ChainDeletes(seed),
    "chain-hidden": lambda seed, trace: ChainHidden(seed),
    "chain-lagging": lambda seed, trace: ChainLagging(seed),
    "aborts": lambda seed, trace: SiteAborts(seed),
    "policies": lambda seed, trace: PolicyWorld(seed),
    "ranges": lambda seed, trace: RangeWorld(seed),
    "rooms": lambda seed, trace: Rooms(seed),
    "scopes": Wanderings,
    "blackouts": lambda seed, trace: Blackouts(seed, trace=trace),
}
"""The kinds of worlds, by the word that the command line knows them by."""


BROKEN: dict[str, Callable[[], AbstractContextManager[object]]] = {
    **broken_stages.BUGS,
    **{
        breaker.__name__.replace("_", "-"): breaker
        for breaker in (
            broken_dots.dots_of_a_former_life,
            broken_dots.dots_of_rows_given_up,
            broken_dots.settled_with_a_dot_that_is_used,
            broken_dots.vector_of_what_was_dropped,
            broken_dots.vector_without_its_last_row,
            broken_dots.conflicts_passed_over,
            broken_dots.rest_taken_for_all,
            broken_dots.last_change_is_overlooked,
            broken_dots.compacted_too_far,
            broken_dots.deleted_without_a_trace,
            broken_storage.prepared_before_it_is_synced,
            broken_storage.prepared_is_forgotten,
            broken_storage.prepared_is_left_alone,
            broken_storage.prepared_is_not_in_checkpoints,
            broken_storage.end_is_not_written,
            broken_storage.own_part_is_not_kept,
            broken_storage.own_part_is_dropped_at_once,
            broken_storage.own_part_is_not_in_snapshots,
            broken_storage.shipped_before_it_is_synced,
        )
    },
    **{
        name: partial(patch, "exdbsim.exchange_world.ExchangeCoordinator", coordinator)
        for name, coordinator in (
            ("decides-for-itself", broken_exchange.DecidesForItself),
            ("cancels-while-it-is-decided", broken_exchange.CancelsWhileItIsDecided),
            ("takes-what-comes-late", broken_exchange.TakesWhatComesLate),
            ("forgets-what-it-answered", broken_exchange.ForgetsWhatItAnswered),
        )
    },
}
"""Rules of the exchange (R10, R11) that can be broken, by the word that the command line knows them by."""


def run_kind(seed: int, kind: str, trace: bool = False, broken: str = "") -> Life:
    """One incarnation of a world of this kind, with a rule of `BROKEN` broken or as it is.

    Raises:
        SeedFailure: with the seed, the time, what broke, and the dialogue before it: its end, or (with `trace`) all of it.
    """
    with BROKEN[broken]() if broken else contextlib.nullcontext():
        world = KINDS[kind](seed, trace)
        try:
            _live(world)
        except Exception as error:
            told = world.trace if world.trace is not None else _tail(KINDS[kind](seed, True))
            raise _failure(seed, world, told, error, f"{kind} {broken}".rstrip()) from error
    return world


def counts_of(kind: str, seeds: Iterable[int]) -> Counter[str]:
    """Run seeds of a `Scenario`, and add up what has happened in them."""
    return sum((run_kind(seed, kind).counts for seed in seeds), Counter())


def first_broken(seeds: Iterable[int], broken: str, says: str, kind: str = "exchange") -> SeedFailure | None:
    """The first of these seeds of an exchange, or of one between durable nodes, that fails with these words while a rule of `BROKEN` is broken."""
    for seed in seeds:
        try:
            run_kind(seed, kind, broken=broken)
        except SeedFailure as failure:
            if says in str(failure).splitlines()[-2]:
                return failure
    return None


def _live(world: Life) -> None:
    """Its whole life, or as much of it as can be judged."""
    try:
        world.run()
    except Excused as excuse:
        if world.trace is not None:
            world.trace.append(
                f"not judged from {world.now} ms on (docs/internals/consensus.md names this limit): {excuse}"
            )


def _failure(seed: int, world: Life, told: Sequence[str], error: Exception, kind: str) -> SeedFailure:
    what = f"seed {seed} at {world.now} ms: {type(error).__name__}: {error}".replace("\n", " ")
    return SeedFailure("\n".join([*told, what, REPLAY.format(seed=seed, kind=kind).rstrip()]))


def run_seed(
    seed: int,
    breaker: Breaker | None = None,
    trace: bool = False,
    machine: Callable[[int], Machine] = Model,
    ranks: Sequence[int] | None = None,
    lazy: bool | None = None,
    disks: bool = False,
    kind: type[World] = World,
) -> World:
    """One world's whole life, with a rule broken or as it is. Raises SeedFailure as `run_kind` does."""
    make = partial(kind, seed, breaker, machine=machine, ranks=ranks, lazy=lazy, disks=disks)
    world = make(trace)
    try:
        _live(world)
    except Exception as error:
        told = world.trace or ([] if breaker else _tail(make(True)))
        word = "" if machine is Model else machine.__name__.removesuffix("Machine").lower()
        raise _failure(seed, world, told, error, word if kind is World else kind.__name__.lower()) from error
    return world


def _tail(world: Life) -> list[str]:
    """The end of the same life once more, told."""
    with contextlib.suppress(Exception):  # it is being told
        world.run()
    return (world.trace or [])[-TAIL:]


def first_failure(
    seeds: Iterable[int],
    breaker: Breaker,
    machine: Callable[[int], Machine] = Model,
    ranks: Sequence[int] | None = None,
    says: str = "",
    lazy: bool | None = None,
    disks: bool = False,
    kind: type[World] = World,
) -> SeedFailure | None:
    """The first of these seeds that a broken rule makes fail (in a way that has these words)."""
    for seed in seeds:
        try:
            run_seed(seed, breaker, machine=machine, ranks=ranks, lazy=lazy, disks=disks, kind=kind)
        except SeedFailure as failure:
            if says in str(failure):
                return failure
    return None
