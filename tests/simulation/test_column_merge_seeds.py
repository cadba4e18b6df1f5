"""Under "newest_column", the nodes converge, and each written value is present, superseded or listed (R10 l)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.column_merging import ColumnChain, ColumnMerging
from exdbsim.locked_rows import LockedRows
from exdbsim.runs import counts_of
from exdbsql.engine.distributed import column_merge
from exdbsql.engine.distributed.column_merge import ColumnMerge
from exdbsql.engine.distributed.sites.submissions import Submission
from exdbsql.engine.mvcc.dots.column_times import ColumnTimes
from exdbsql.engine.mvcc.tables import commit_dots
from exdbsql.session.locking.lock_manager import LocalLocks


def seeds_of(*regressions):
    soak = (pytest.param(range(first, first + 50), marks=pytest.mark.soak) for first in range(10, 310, 50))
    return [[5], pytest.param([*range(10), *regressions], marks=pytest.mark.slow), *soak]


@pytest.mark.parametrize("seeds", seeds_of(13, 19, 31, 52, 131, 221, 273))
def test_columns_merge_on_partial_replicas(seeds):
    assert counts_of("column-merges", seeds).keys() >= {"evicted", "restores", "overruled"}


@pytest.mark.parametrize("seeds", seeds_of(17, 27, 37, 82, 204, 304))
def test_columns_merge_on_confined_sites(seeds):
    assert counts_of("column-chain", seeds).keys() >= {"discarded"}


@pytest.mark.parametrize("seeds", seeds_of()[1:])
def test_exchanges_yield_to_row_locks(seeds):
    assert counts_of("locked-rows", seeds)["reserved"]


def keeps_the_winners_dot(merge, made, target, *others, new_dot=ColumnMerge.new_dot):
    return target.dot[:2] if target and made.row == target.row else new_dot(merge, made, target, *others)


def has_no_groups(table, dictionary, node):
    return [frozenset(() if one.generated else (at,)) for at, one in enumerate(table.columns)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("world", "bug", "says"),
    [
        (ColumnMerging, (ColumnMerge, "new_dot", keeps_the_winners_dot), "differ|are lost"),
        (LockedRows, (LocalLocks, "first_locked_row", lambda *_: None), "holder of a lock fails|are lost"),
        (ColumnMerging, (ColumnMerge, "_completed", lambda merge, row, *sides: (row, None)), "broken"),
        (ColumnMerging, (commit_dots, "column_groups", has_no_groups), "broken|differ|travel|are lost"),
        (ColumnMerging, (column_merge._Side, "is_known_to", lambda *_, **__: True), "are lost"),
        (ColumnMerging, (column_merge, "_is_later", lambda *_: True), "winner|differ|travel|are lost"),
        (ColumnChain, (ColumnTimes, "has_had", lambda *_: True), "are lost"),
        (ColumnChain, (Submission, "_ungranted", lambda *_: None), "without the privilege"),
    ],
)
def test_a_bug_is_found(monkeypatch, world, bug, says):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation, match=says):
        [world(seed).run() for seed in (92, 204, *range(20))]
