"""No eviction loses the last copy of a row, and no sweep loses a delete (R10)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.evictions import CascadeWorld, EvictionWorld
from exdbsim.runs import counts_of
from exdbsql.cluster.exchange.evict import Evict
from exdbsql.engine.distributed import eviction
from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.tombstones import Clearances
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.knowledge import Knowledge


def is_one_ahead(receiver, dot, row):
    return receiver.knowledge.evicted.get(dot[0], 0) < dot[1] <= receiver.knowledge.bound.get(dot[0], 0) + 1


def all_dots(*_):
    return DotSet.up_to({life << 16 | node: 10**6 for life in range(30) for node in range(3)})


@pytest.mark.parametrize("seeds", [12, pytest.param(600, marks=pytest.mark.soak)])
def test_every_row_keeps_a_copy(seeds):
    assert counts_of("evictions", range(seeds))["evicted"] > 3 * seeds


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "name", "broken", "says"),
    [
        (Evict, "refuse_receipts", lambda *_: None, "last copy"),
        (Causality, "holds", Causality.has_seen, "last copy"),
        (Causality, "holds", is_one_ahead, "last copy"),
        (eviction, "Knowledge", lambda evicted: Knowledge(), "last copy"),
        (Clearances, "cleared_by", all_dots, "outdated row"),
        (Clearances, "handed_to", all_dots, "outdated row"),
    ],
)
def test_a_broken_rule_is_found(monkeypatch, owner, name, broken, says):
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(Violation, match=says):
        for seed in range(100):
            EvictionWorld(seed).run()


@pytest.mark.parametrize("seeds", [8, pytest.param(400, marks=pytest.mark.soak)])
def test_a_cascade_leaves_no_orphan(seeds):
    assert counts_of("cascades", range(seeds))["evicted"] > seeds


@pytest.mark.soak
def test_an_eviction_that_misses_new_children_is_found(monkeypatch):
    monkeypatch.setattr(eviction.Children, "catch_up", lambda self: None)
    with pytest.raises(Violation, match="lost its parent"):
        for seed in range(400):
            CascadeWorld(seed).run()
