"""Makes the simulator (the folder exdbsim) importable for the tests beside it, and spares it needless collections."""

import gc
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Simulations run in `make test-slow`."""
    item.add_marker(pytest.mark.slow)


@pytest.fixture(autouse=True, scope="module")
def _rare_collections() -> Iterator[None]:
    """A simulated life makes many small objects, few of them in cycles: the collector need not look after each 700."""
    threshold = gc.get_threshold()
    gc.set_threshold(20_000, *threshold[1:])
    yield
    gc.set_threshold(*threshold)
