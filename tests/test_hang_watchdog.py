"""A test run ends and names the test, even if a failed test's teardown hangs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

CONFTEST = """
from hang_watchdog import Watchdog

def pytest_configure(config):
    config.pluginmanager.register(Watchdog())
"""
TESTS = """
import threading
import pytest

@pytest.fixture
def endless_teardown():
    yield
    threading.Event().wait()

@pytest.mark.timeout(2)
def test_hangs(endless_teardown):
    assert False

def test_follows():
    assert True
"""


@pytest.mark.slow
def test_a_hanging_teardown_ends_only_its_worker(tmp_path):
    (tmp_path / "conftest.py").write_text(CONFTEST)
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "hang_watchdog.py").write_text(Path(__file__).with_name("hang_watchdog.py").read_text())
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-p", "pytest_timeout", "-n", "1"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "crashed while running 'test_it.py::test_hangs'" in done.stdout
    assert "1 passed" in done.stdout
    assert "in endless_teardown" in done.stderr
