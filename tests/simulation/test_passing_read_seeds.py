"""R12 (d): a lease holder's reader passes only entries that it cannot see, under faults and unequal delays."""

from collections import Counter

import pytest

from exdbsim.passing_reads import PassingReads
from exdbsim.runs import first_failure, run_seed
from exdbsql.cluster.replica import unapplied


def counts_of(seeds, **options):
    return sum((run_seed(seed, kind=PassingReads, **options).counts for seed in seeds), Counter())


@pytest.mark.sampled
@pytest.mark.parametrize("disks", [False, True])
def test_no_read_is_stale(disks):
    counts = counts_of(range(8), disks=disks)
    assert counts["passes an applied entry"] > 50 and counts["waits"] > 50


@pytest.mark.soak
@pytest.mark.parametrize("disks", [False, True])
def test_no_read_is_stale_for_many_seeds(disks):
    assert counts_of(range(8, 400), disks=disks)["passes an applied entry"] > 2000


def misreading(replica, change):
    """Replace what the node makes of each entry by ``change(entry, tables)``."""
    written_by = replica.unapplied._written_by
    replica.unapplied._written_by = lambda entry: change(entry, written_by(entry))


def ignores_a_table(replica):
    misreading(replica, lambda entry, tables: tables and sorted(tables)[1:])


def ignores_own_commits(replica):
    misreading(replica, lambda entry, tables: () if entry.node_id == replica.core.id else tables)


def takes_ddl_for_plain(replica):
    misreading(replica, lambda entry, tables: tables or ())


def looks_only_at_committed_entries(replica):
    writers = replica.unapplied._writers
    replica.unapplied._writers = lambda log, applied, index: writers(log, applied, min(index, replica.core.commit))


def looks_only_at_the_last_entry(replica):
    writers = replica.unapplied._writers

    def last_only(log, applied, index):
        replica.unapplied._summary = unapplied._EMPTY
        return writers(log, index - 1, index)

    replica.unapplied._writers = last_only


def needs_no_lease(replica):
    replica.core.lease.is_valid = lambda now_ms: True
    replica.core.reads.begin = lambda token, now_ms=None, begin=replica.core.reads.begin: begin(token)


@pytest.mark.sampled
@pytest.mark.parametrize(
    "breaker",
    [
        ignores_a_table,
        ignores_own_commits,
        takes_ddl_for_plain,
        looks_only_at_committed_entries,
        looks_only_at_the_last_entry,
        needs_no_lease,
    ],
)
def test_a_broken_rule_is_found(breaker):
    assert first_failure(range(100), breaker, kind=PassingReads, says="stale read") is not None
