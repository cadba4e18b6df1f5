"""Starts and controls the process that serves temporary databases (:mod:`exdbsql.testing.server_process`)."""

import json
import os
import secrets
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

_COVERAGE_VARIABLES: Final = ("COV_CORE_", "COVERAGE_PROCESS_")
"""With these, coverage.py would trace the server too."""


class Server:
    """A child process that serves in-memory databases on loopback. Its methods may be called from any thread.

    The first database starts the process. If the process dies, the next database starts another.
    """

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        self._lock = threading.RLock()

    @contextmanager
    def database(self) -> Iterator[str]:
        """Open an empty database and yield its URL. The end of the block drops it and closes its connections.

        Raises:
            RuntimeError: the server process failed.
        """
        # The unique name keeps a leaked connection pool out of a later database that gets the same port.
        name = f"test_{secrets.token_hex(4)}"
        url = self.open_database(name)
        try:
            yield url
        finally:
            with self._lock, suppress(OSError):  # a dead process has no databases
                self._send("drop", name)

    def open_database(self, name: str) -> str:
        """Open an empty database that lasts until `close`, and return its URL.

        Raises:
            RuntimeError: the server process failed.
        """
        with self._lock:
            if self._process is None or self._process.poll() is not None:
                self.close()
                self._process = _start_process()
            process = self._process
            assert process.stdout is not None
            try:
                with suppress(OSError):  # the missing reply reports it
                    self._send("open", name)
                # A sitecustomize module may print other lines.
                url = next((line.decode().strip() for line in process.stdout if line.startswith(b"postgresql:")), "")
                if not url:
                    raise RuntimeError(f"the exdbsql server exited with status {process.wait()}; see its stderr")
            except BaseException:  # after a test's timeout, the late reply would answer the next request
                self.close()
                raise
        return url

    def close(self) -> None:
        """End the process and all its databases."""
        with self._lock:
            process, self._process = self._process, None
            if process is not None:
                with process:
                    process.kill()

    def _send(self, command: str, name: str) -> None:
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(json.dumps([command, name]).encode() + b"\n")


def _start_process() -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [sys.executable, "-P", "-m", "exdbsql.testing.server_process"],  # -P: the project's modules must not hide ours
        bufsize=0,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={name: value for name, value in os.environ.items() if not name.startswith(_COVERAGE_VARIABLES)},
        start_new_session=True,  # Ctrl-C in a debugger must not end the server
    )
