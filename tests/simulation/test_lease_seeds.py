"""R12: reads are current under pauses, partitions, restarts, changes of leader and of members, and drifting clocks."""

from collections import Counter

import pytest

from exdbsim.reads import Leases, WildClocks
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.core.messages import ReadReply


def counts_of(seeds, **options):
    return sum((run_seed(seed, **options).counts for seed in seeds), Counter())


def test_leases_hold():
    counts = counts_of(range(20), kind=Leases)
    assert counts["at once"] > 300 and counts["after a wait"] > 300


def test_read_index_needs_no_clock():
    counts = counts_of(range(12), kind=WildClocks)
    assert counts["at once"] == 0 and counts["after a wait"] > 300


@pytest.mark.soak
@pytest.mark.parametrize("disks", [False, True])
def test_leases_hold_for_many_seeds(disks):
    assert counts_of(range(20, 1000), kind=Leases, disks=disks)["at once"] > 10_000


class ReadsDuringSaves(Leases):
    """A holder's readers also run between the arrival of entries and their save."""

    def turn(self, node):
        core = node.replica.core
        if node.up and core.leader != node.id and self.clock(node) < core.lease.until_ms:
            self._check_holder(node)
            self.counts["unsaved"] += core.read_index() < core.log.last_index
        super().turn(node)


def test_a_holder_does_not_wait_for_unsaved_entries():
    assert counts_of(range(6), kind=ReadsDuringSaves, disks=True)["unsaved"] > 20


def test_a_holder_that_skips_saved_entries_during_a_save_is_found():
    def breaker(replica):
        core, read_index = replica.core, replica.core.read_index
        core.read_index = lambda: core.commit if core.unsaved_from and core.leader != core.id else read_index()

    assert first_failure(range(200), breaker, kind=ReadsDuringSaves, disks=True, says="lacks entry") is not None


def commits_without_the_holders(replica):
    replica.core.grants.limit = lambda index: index


def commits_early_beside_other_holders(replica):
    replica.core.leading._forbids_early_commit = lambda to, last: False


def overlooks_early_commits(replica):
    core, read_index = replica.core, replica.core.read_index
    core.read_index = lambda: max(core.commit, core.leading.term_start) if core.leader == core.id else read_index()


def promises_nothing(replica):
    replica.core.promise.renew = lambda lease_ms: True
    replica.core.promise._renewed_ms = 0


def starts_a_lease_before_its_index(replica):
    lease, accept = replica.core.lease, replica.core.lease.accept
    lease.accept = lambda m: accept(m._replace(log_index=0))


def answers_without_a_quorum(replica):
    core = replica.core
    core.read_service._check = lambda: None
    core.read_service.flush = lambda: core.read_service._reply(*core.read_service.waiting.popleft()[1:])


def takes_an_earlier_reply(replica):
    reads, on_reply = replica.core.reads, replica.core.reads.on_reply

    replica.core._handlers[ReadReply] = lambda sender, m: on_reply(sender, m._replace(number=reads._number + 1))


@pytest.mark.parametrize(
    ("breaker", "first", "says"),
    [
        (commits_without_the_holders, 0, "lacks entry"),
        (commits_early_beside_other_holders, 0, "lacks entry"),
        (overlooks_early_commits, 7, "lacks entry"),
        (promises_nothing, 33, "has a successor"),
        (starts_a_lease_before_its_index, 5, "lacks entry"),
        (answers_without_a_quorum, 10, "has a successor"),
        (takes_an_earlier_reply, 7, "was there before"),
    ],
)
def test_a_broken_rule_is_found(breaker, first, says):
    """The search begins near a seed that finds it."""
    assert first_failure(range(first, first + 200), breaker, kind=Leases, says=says) is not None


def test_leases_fail_under_clocks_that_read_index_tolerates():
    class LeasesUnderWildClocks(WildClocks):
        by_lease = 1.0

    assert first_failure(range(20), lambda replica: None, kind=LeasesUnderWildClocks, says="lease") is not None
