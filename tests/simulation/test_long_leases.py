"""R12 with long leases: seeds with unequal delays, and schedules. Each rule is also broken, which must be detected."""

from collections import Counter

import pytest

from exdbsim.checks import Violation
from exdbsim.distances import FarLeases, Regions
from exdbsim.reads import check_read
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.core.leases import LONGEST_LEASES, outlasting_ms
from exdbsql.cluster.core.messages import LeaderCheckReply, LongLeaderCheck
from exdbsql.cluster.host.current_reads import LEASE_MS

LONGEST_PROMISE_MS = outlasting_ms(LONGEST_LEASES * LEASE_MS)


@pytest.mark.parametrize(
    "seeds", [range(16), pytest.param(range(16, 1000), marks=pytest.mark.soak)], ids=["few", "many"]
)
def test_seeds(seeds):
    counts = sum((run_seed(seed, kind=FarLeases, disks=seed % 3 == 0).counts for seed in seeds), Counter())
    assert min(counts[what] for what in ("at once", "after a wait", "long", "LongLeaderCheck")) > 50, counts


def promises_a_short_lease(replica):
    promise, renew = replica.core.promise, replica.core.promise.renew
    promise.renew = lambda lease_ms: renew(min(lease_ms, LEASE_MS))


def promises_a_short_lease_after_a_restart(replica):
    replica.core.promise._renewed_ms = min(replica.core.promise._renewed_ms, LEASE_MS)


def does_not_record_long_promises(replica):
    promise = replica.core.promise

    def renew(lease_ms):
        promise._renewed_ms = max(promise._renewed_ms, lease_ms)
        return True

    promise.renew = renew


def checks_for_a_short_lease(replica):
    core = replica.core
    core._handlers[LongLeaderCheck] = lambda sender, m: core.read_service.on_check(
        sender, m._replace(lease_ms=LEASE_MS)
    )


def grants_for_a_short_lease(replica):
    grants, tick = replica.core.grants, replica.core.grants.tick

    def shortened():
        grants._renewed_ms = dict.fromkeys(grants._renewed_ms, LEASE_MS)
        tick()

    grants.tick = shortened


def shortens_a_promise(replica):
    promise, tick = replica.core.promise, replica.core.promise.tick

    def shortened():
        if promise._renewed_ms:
            promise._until_ms = -1
        tick()

    promise.tick = shortened


@pytest.mark.parametrize(
    ("breaker", "first", "says"),
    [
        (promises_a_short_lease, 13, "has a successor"),
        (grants_for_a_short_lease, 12, "lacks entry"),
    ],
)
def test_seeds_find_a_broken_rule(breaker, first, says):
    """The search begins near a seed that finds it."""
    assert first_failure(range(first, first + 200), breaker, kind=FarLeases, says=says) is not None


# ---- schedules ----


def with_a_long_lease(breaker):
    """Node 0 leads, and has just got the longest lease. The nodes are near, but have measured that they are far."""
    world = Regions([2] * 3, breaker=breaker, measures=False).led_by(0)
    world.core(0).round_trips.measured_ms = {1: 300, 2: 300}
    world.core(0).lease.is_valid(world.now)
    world.time_until(lambda: world.core(0).lease.until_ms > world.now + 3 * LEASE_MS)
    return world


def restart(world, node, *, keeps_marker=True):
    marker = node.marker
    world.crash(node)
    node.marker = marker if keeps_marker else None
    world.start(node)


def restart_the_followers(world):
    for node in world.nodes[1:]:
        restart(world, node)


def renew_for_a_short_lease(world):
    world.core(0).round_trips.measured_ms = {1: 2, 2: 2}
    world.wait(LEASE_MS // 2)


def read_on_the_old_leader_after_a_commit(world):
    """Node 0 is cut off without noticing it, and node 1 takes over."""
    world.cut = {(0, 1), (1, 0), (0, 2), (2, 0)}
    world.linked = {pair: one for pair, one in world.linked.items() if pair[0]}
    world.time_until(lambda: 2 in world.core(1).present and 1 in world.core(2).present)
    world.core(1).elections.stand(transfer=True)
    world.commit(1)
    if world.core(0).lease.is_current(world.now):
        check_read(world.nodes[0], world.core(1).cluster, world.core(1).applied)


@pytest.mark.parametrize(
    ("event", "breaker"),
    [
        (id, promises_a_short_lease),
        (id, checks_for_a_short_lease),
        (restart_the_followers, promises_a_short_lease_after_a_restart),
        (restart_the_followers, does_not_record_long_promises),
        (renew_for_a_short_lease, shortens_a_promise),
    ],
)
def test_a_replaced_leader_reads_nothing_stale(event, breaker):
    def run(world):
        event(world)
        read_on_the_old_leader_after_a_commit(world)

    run(with_a_long_lease(None))
    with pytest.raises(Violation, match="was there before"):
        run(with_a_long_lease(breaker))


def promise_after_restart_ms(world, node, *, keeps_marker=True):
    restart(world, node, keeps_marker=keeps_marker)
    return world.time_until(lambda: not node.replica.core.promise.holds)


def test_only_a_node_that_may_have_backed_a_long_lease_promises_it_after_a_restart():
    world = with_a_long_lease(None)
    node = world.nodes[1]
    world.core(0).round_trips.measured_ms = {1: 2, 2: 2}
    world.wait(3000)
    assert promise_after_restart_ms(world, node) == LONGEST_PROMISE_MS
    assert promise_after_restart_ms(world, node) < 2 * LEASE_MS
    assert promise_after_restart_ms(world, node, keeps_marker=False) == LONGEST_PROMISE_MS


def test_an_emptied_member_promises_the_longest_lease_before_it_votes():
    world = Regions([2] * 3, disks=False).led_by(0)
    node = world.nodes[1]
    restart(world, node, keeps_marker=False)
    world.time_until(lambda: node.replica.core.cluster)
    assert world.time_until(lambda: not node.replica.core.promise.holds) >= LONGEST_PROMISE_MS


def test_a_node_backs_no_lease_that_a_restart_would_not_cover():
    world = Regions([2] * 3).led_by(0)
    core = world.core(1)
    for lease_ms, replies in ((LONGEST_LEASES * LEASE_MS + 1, 0), (LONGEST_LEASES * LEASE_MS, 1)):
        world.deliver(0, 1, LongLeaderCheck(core.cluster, core.term, 0, lease_ms))
        assert world.sent[LeaderCheckReply, 0] == replies
