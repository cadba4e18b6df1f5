"""Each test has its own sockets, and leaves no successor behind."""

import os
import signal
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from exdbsql.common.shared_socket import FOLDER_VARIABLE

from ..other_process import OtherProcess


@pytest.fixture(autouse=True)
def sockets(monkeypatch):
    """A directory of this test's own. Its path is short, because that of a socket has about a hundred bytes."""
    with tempfile.TemporaryDirectory(prefix="exdb", dir="/tmp", ignore_cleanup_errors=True) as made:
        monkeypatch.setenv(FOLDER_VARIABLE, made)
        yield Path(made)
        for log in Path(made).glob("*.log"):
            print(log.read_text())
        for lock in Path(made).glob("*.lock"):
            with suppress(OSError, ValueError):
                if "successor" in Path(f"/proc/{(pid := int(lock.read_text()))}/cmdline").read_text():
                    os.kill(pid, signal.SIGKILL)


@pytest.fixture
def process(sockets):
    """Starts a process that evaluates these expressions."""
    started = []

    def start(*expressions):
        started.append(other := OtherProcess())
        for expression in expressions:
            other.ask(expression)
        return other

    yield start
    for other in started:
        other.kill()
