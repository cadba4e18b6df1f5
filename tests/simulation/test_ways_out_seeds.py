"""No entry of a quarantine is stuck, and no wrong clock spreads (R10 h, j)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.runs import counts_of
from exdbsim.ways_out import WaysOut
from exdbsql.engine.distributed import exchange
from exdbsql.engine.distributed.parking import Parking
from exdbsql.engine.distributed.prepared_exchange import QuarantineEffects
from exdbsql.engine.distributed.sites import wrong_clock
from exdbsql.schema.distribution.dot_set import NO_DOTS


@pytest.mark.parametrize(
    "seeds",
    [
        range(1, 2),
        pytest.param([*range(2, 6), 20270107], marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 100), marks=pytest.mark.soak) for first in (6, 106)),
    ],
)
@pytest.mark.parametrize("kind", ["ways-out", "ways-out-by-column"])
def test_every_entry_has_a_way_out(kind, seeds):
    assert counts_of(kind, seeds)["accept"]


@pytest.mark.soak
@pytest.mark.parametrize(
    "bug",
    [
        (QuarantineEffects, "note_source", lambda self, source, theirs: None),
        (Parking, "parked", lambda self, store, dots: NO_DOTS),
        (exchange, "make_own", lambda incoming: ()),
        (exchange, "retract_some", lambda *arguments: False),
        (wrong_clock, "_renumbered", lambda dot, origin, counter, latest, **_: (origin, counter, *dot[2:])),
        (wrong_clock, "_renumbered", lambda dot, origin, counter, latest, **_: (origin, latest // 2)),
    ],
)
def test_a_broken_way_out_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation):
        [WaysOut(seed).run() for seed in range(1, 60, 2)]
