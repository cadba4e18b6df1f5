"""Nodes with quarantines converge (R10 h)."""

import pytest

from exdbsim.checks import Violation
from exdbsim.quarantining import Quarantining
from exdbsim.runs import counts_of
from exdbsql.engine.distributed.row_merge import RowMerge
from exdbsql.engine.mvcc.dots.quarantine import Quarantine
from exdbsql.schema.distribution.knowledge import Knowledge


@pytest.mark.parametrize(
    "seeds",
    [
        range(3),
        pytest.param([*range(3, 20), 141, 229], marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 100), marks=pytest.mark.soak) for first in range(20, 420, 100)),
    ],
)
def test_nodes_with_quarantines_converge(seeds):
    assert counts_of("quarantine", seeds)["quarantined"]


@pytest.mark.soak
@pytest.mark.parametrize(
    "bug",
    [
        (Knowledge, "without", lambda self, dots: self),
        (Quarantine, "to_wire", lambda self, **options: b""),
        (RowMerge, "_overrule", lambda self, changes, rule: 0),
    ],
)
def test_a_broken_quarantine_is_found(monkeypatch, bug):
    monkeypatch.setattr(*bug)
    with pytest.raises(Violation):
        [Quarantining(seed).run() for seed in range(100)]
