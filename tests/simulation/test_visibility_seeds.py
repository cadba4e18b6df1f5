"""A confined site has the rows that it may see, and no others, whichever voter it fetches from (R10 j, m)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.runs import counts_of
from exdbsim.visibility import Visibility
from exdbsql.engine.distributed import due_changes, eviction, shipments
from exdbsql.engine.distributed.returned_parents import ReturnedParents
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.distributed.sites.deliveries import Delivery


@pytest.mark.parametrize(
    "seeds",
    [
        [1],
        pytest.param([*range(10), 38], marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.soak) for first in range(10, 210, 50)),
    ],
)
def test_rows_follow_their_visibility(seeds):
    assert counts_of("visibility", seeds).keys() >= {"evicted"}


def lists_nothing_twice(database, table, skipped, keys_of=shipments.keys_of):
    dots = database.tables[table].distributed
    return keys_of(database, table, skipped and skipped.up_to(dots.vector))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ((Delivery, "_may_differ", lambda *_: False), "keeps|lacks"),
        ((shipments, "keys_of", lists_nothing_twice), "keeps"),
        ((ReturnedParents, "added_to", lambda parents, shipment: shipment), "lacks"),
        ((eviction, "_spared", lambda *_: []), "lacks"),
        ((due_changes, "note_unseen", lambda *_: None), "are lost"),
        pytest.param((due_changes, "note_unlisted", lambda *_: None), "keeps", marks=pytest.mark.soak),
    ],
)
def test_a_bug_is_found(monkeypatch, bug, says):
    monkeypatch.setattr(*bug)
    if bug[1] == "note_unseen":  # The voter would notice most of these conflicts too.
        monkeypatch.setattr(RowMerge, "_may_replace_hidden", lambda *_: False)
    with pytest.raises(Violation, match=says):
        [Visibility(seed).run() for seed in range(200)]
