"""A row that moves is never missing (R10 q)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.moving_rows import MovingRows
from exdbsim.runs import counts_of
from exdbsql.engine.distributed import exchange, waiting_deletes
from exdbsql.engine.mvcc.dots.delete_notes import DeleteNotes
from exdbsql.engine.mvcc.tables import commit_outlines


@pytest.mark.parametrize(
    "seeds",
    [
        range(1, 2),
        pytest.param(range(14, 20), marks=pytest.mark.slow),
        pytest.param(range(20, 120), marks=pytest.mark.soak),
    ],
)
def test_a_moved_row_is_never_missing(seeds):
    assert counts_of("moving-rows", seeds)["waiting"]


@pytest.mark.soak
@pytest.mark.parametrize(
    "bug",
    [
        (exchange, "hold_deletes", lambda database, pending: ()),
        (exchange, "add_waiting_deletes", lambda database, chosen: iter(())),
        (commit_outlines, "key_checksum", lambda key: 0),
        (waiting_deletes, "as_committed", lambda dot: dot),
        (DeleteNotes, "to_wire", lambda self: []),
    ],
)
def test_a_torn_commit_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation):
        [MovingRows(seed).run() for seed in range(100)]
