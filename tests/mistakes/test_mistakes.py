"""No node is killed, no election happens, and pgbench sees no error."""

import shutil

import pytest

from .capped_cluster import can_cap
from .trial import run_trial

pytestmark = pytest.mark.rocksdb


@pytest.mark.soak
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(("cap_mb", "minutes"), [(320, 20), (640, 10)])
def test_mistakes_fail_only_their_client(tmp_path, cap_mb, minutes):
    if not (shutil.which("pgbench") and can_cap()):
        pytest.skip("needs pgbench, and the right to create a control group")
    outcomes = run_trial(tmp_path / "cluster", seconds=minutes * 60, seed=1, cap_mb=cap_mb)
    assert {"done", "53200"} <= set(outcomes)
