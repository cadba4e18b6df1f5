"""An S3 server. `make test-object-store` runs these tests in a network namespace that has only loopback."""

import itertools
import os
import signal
import socket
import subprocess
from contextlib import contextmanager

import pytest

from waiting import eventually

# Each server has its own port. The client retries the parts of an interrupted upload in the background, and every
# rclone numbers its uploads from 1. On the same port, such a part would replace one of the next test's upload.
PORTS = itertools.count(9000)
ACCESS_KEY, SECRET_KEY = "test-access", "test-secret"


class S3:
    def __init__(self, process, port):
        self.process, self.port = process, port

    def url(self, name):
        return f"s3://backups/{name}?endpoint=http://127.0.0.1:{self.port}"

    @contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def keys(monkeypatch):
    """The environment has the keys of the test servers, and no others."""
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "run make test-object-store"
    for name in list(os.environ):
        if name.startswith(("AWS_", "RCLONE_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", ACCESS_KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET_KEY)


@pytest.fixture
def s3(request, tmp_path, keys):
    """A server with an empty bucket."""
    (tmp_path / "s3/backups").mkdir(parents=True)
    port = next(PORTS)
    options = ["--addr", f"127.0.0.1:{port}", "--auth-key", f"{ACCESS_KEY},{SECRET_KEY}", "--config", os.devnull]
    options += getattr(request, "param", [])
    with subprocess.Popen(["rclone", "serve", "s3", tmp_path / "s3", "--quiet", *options]) as process:
        try:
            eventually(lambda: is_listening(port))
            yield S3(process, port)
        finally:
            process.kill()
