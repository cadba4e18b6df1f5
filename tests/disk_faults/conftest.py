"""Makes the support modules of this directory importable."""

import os
import sys
import tempfile
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))
pytest.register_assert_rewrite("crash_workload")


@pytest.fixture
def tmp_path():
    """Thousands of small directories are faster to write in memory."""
    with tempfile.TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None) as name:
        yield Path(name).resolve()
