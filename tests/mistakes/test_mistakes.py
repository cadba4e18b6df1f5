"""No node is killed, no election happens, and pgbench sees no error."""

import shutil

import pytest

from .capped_cluster import can_cap
from .trial import run_trial

pytestmark = pytest.mark.rocksdb


@pytest.mark.soak
@pytest.mark.timeout(1500)
def test_mistakes_fail_only_their_client(tmp_path):
    if not (shutil.which("pgbench") and can_cap()):
        pytest.skip("needs pgbench, and the right to create a control group")
    outcomes = run_trial(tmp_path / "cluster", seconds=20 * 60, seed=1)
    assert {"done", "53200"} <= set(outcomes)
