"""Makes the simulator (the folder exdbsim) importable for the tests beside it, and spares it needless collections."""

import gc
import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

ON_REAL_NODES = (
    "test_advisory_snapshot_seeds.py",
    "test_partition_lock_seeds.py",
    "test_reference_lock_seeds.py",
    "test_split_lock_seeds.py",
)
LOW_PRIORITY_SLOWDOWN = 20


def pytest_itemcollected(item: pytest.Item) -> None:
    """CI runs `make test-simulator` at a low priority beside its other steps, so the timeouts are longer there."""
    item.add_marker(pytest.mark.slow)
    if item.path.name in ON_REAL_NODES:
        return
    item.add_marker(pytest.mark.simulated)
    if os.nice(0) > 0 and item.config.getoption("timeout") is None:
        own = item.get_closest_marker("timeout")
        seconds = float(own.args[0] if own else item.config.getini("timeout"))
        item.add_marker(pytest.mark.timeout(seconds * LOW_PRIORITY_SLOWDOWN), append=False)


@pytest.fixture(autouse=True, scope="module")
def _rare_collections() -> Iterator[None]:
    """A simulated life makes many small objects, few of them in cycles: the collector need not look after each 700."""
    threshold = gc.get_threshold()
    gc.set_threshold(20_000, *threshold[1:])
    yield
    gc.set_threshold(*threshold)
