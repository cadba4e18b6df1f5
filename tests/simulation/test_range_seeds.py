"""R13: the keys of LOCAL and DISTRIBUTED tables are unique, and nodes have them offline."""

import pytest

from exdbsim.checks import Violation
from exdbsim.disk import Disk
from exdbsim.range_world import RangeWorld
from exdbsim.runs import counts_of
from exdbsql.engine.replication import snapshot_import
from exdbsql.replication.ranges import grants
from exdbsql.replication.ranges.own_ranges import OwnRanges, Stock
from exdbsql.replication.ranges.sizes import RangedSequence


def test_seeds():
    counts = counts_of("ranges", range(12))
    assert counts["values"] > 6000 and counts["copies"] and counts["failed writes"] and counts["lost disks"]


@pytest.mark.soak
def test_many_seeds():
    assert counts_of("ranges", range(12, 300))["values"] > 150_000


def trusts_an_older_copy(stock, holding, sequence, follow=Stock._follow_holding):
    stock.serial = max(stock.serial, holding.serial)
    follow(stock, holding, sequence)


BROKEN = {
    "saves no batch": (OwnRanges, "_save_batch", lambda *_: None, "twice"),
    "uses a batch after a failed write": (OwnRanges, "_save_batch", lambda own, _: own._save(), "twice"),
    "saves nothing": (OwnRanges, "_save", lambda _: None, "no value offline"),
    "trusts an older copy": (Stock, "_follow_holding", trusts_an_older_copy, "twice"),
    "ignores setval": (
        Stock,
        "_follow_reset",
        lambda one, _, new: setattr(one, "resets", new.resets),
        "twice|precedes",
    ),
    "forgets its setval": (Disk, "save_commit_index", lambda *_: None, "twice"),
    "moves back before holdings": (grants, "_move_past", lambda *_: None, "twice"),
    "grants held values": (grants, "_free_from", lambda _, __, at, step: range(at, at + 99 * step, step), "twice"),
    "skips no margin": (RangedSequence, "margin", lambda *_: 0, "twice"),
    "loses ledgers": (snapshot_import, "ledger_from_wire", lambda _: grants.NEW_LEDGER, "twice|differ|precedes"),
}


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_rule_is_detected(monkeypatch, name):
    *patch, symptom = BROKEN[name]
    monkeypatch.setattr(*patch)
    with pytest.raises(Violation, match=symptom):
        [RangeWorld(seed).run() for seed in range(100)]
