"""Python programs in processes of their own that start at once, for tests that need many of them.

To import the engine takes a second of the CPU, which was most of what tests with real processes cost. So a few interpreters that have it
imported already wait, and fork for each program. `Popen` and `run` are those of `subprocess`, and so is what they start: a child of the test,
with the arguments, folder, environment and files that it was given, which can be paused and killed like any other.

Only where Linux lets a process adopt another one's child; elsewhere, and for commands that are no Python program, it is `subprocess` itself.
"""

import atexit
import ctypes
import fcntl
import inspect
import itertools
import json
import os
import socket
import subprocess
import sys
import termios
import threading
from pathlib import Path
from typing import Any

INTERPRETERS = 3
"""Programs take turns with them: each hashes strings in its own way, and the three nodes of a cluster must agree although they do."""

PRELUDES: set[str] = set()
"""First lines of `python -c` programs that select another exdbsql. Each has one interpreter, which runs it before the imports."""

LONGEST_REQUEST = 100_000
PROGRAM = Path(__file__).with_name("forked_interpreter.py")
PR_SET_CHILD_SUBREAPER = 36
OWN_BEFORE = frozenset({"gid", "gids", "uid", "umask"})
"""Arguments of `Popen` that only `subprocess` obeys, where they are given."""


def own_terminal() -> None:
    """`preexec_fn` of a program whose standard input becomes its terminal, where Ctrl-C goes to it."""
    os.setsid()
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


class Interpreter:
    """A process that waits, and forks for each program."""

    def __init__(self, prelude: str) -> None:
        self.ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            command = [sys.executable, str(PROGRAM), str(theirs.fileno()), prelude]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()])
        atexit.register(self.close)

    def start(self, request: bytes, files: list[int]) -> int:
        """The id of a new child of this process.

        Whoever asks holds the lock: meanwhile this process adopts what its descendants leave behind."""
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
        try:
            socket.send_fds(self.ours, [request], files)
            return int(self.ours.recv(100))
        finally:
            ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

    def close(self) -> None:
        self.ours.close()
        self.process.wait()


_lock = threading.Lock()


def _network() -> str:
    return os.readlink("/proc/thread-self/ns/net") if sys.platform == "linux" else ""


_NETWORK = _network()
"""The network namespace of the interpreters. A thread in another one must start its programs itself."""
_interpreters: dict[str | int, Interpreter] = {}
_turns = itertools.cycle(range(INTERPRETERS))


def _start(command: list[str], request: bytes, files: list[int]) -> int:
    prelude = next((line for line in PRELUDES if command[1:2] == ["-c"] and command[2].startswith(line)), "")
    with _lock:
        turn = prelude or next(_turns)
        if turn not in _interpreters:
            _interpreters[turn] = Interpreter(prelude)
        try:
            return _interpreters[turn].start(request, files)
        except BaseException:
            # After a test's timeout, the late answer would give the next test the ID of another process.
            del _interpreters[turn]
            raise


class Popen(subprocess.Popen):  # type: ignore[type-arg]  # text or bytes, as its arguments say
    """`subprocess.Popen`, whose Python programs do not start from nothing."""

    def _execute_child(self, *arguments: Any) -> None:
        whole = super()._execute_child  # type: ignore[misc]  # private, so mypy does not know it
        given = inspect.signature(whole).bind(*arguments).arguments
        request = _request_for(given) if sys.platform == "linux" and _network() == _NETWORK else None
        if request is None:
            whole(*arguments)
            return
        files = [given["p2cread"], given["c2pwrite"], given["errwrite"]]
        self.pid = _start(given["args"], request, [own if file == -1 else file for own, file in enumerate(files)])
        self._child_created = True
        pipes = ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")
        self._close_pipe_fds(*(given[name] for name in pipes))  # type: ignore[attr-defined]  # likewise


def _request_for(given: dict[str, Any]) -> bytes | None:
    """What to tell an interpreter; None where it cannot do all that is asked."""
    command = given["args"]
    environment = dict(os.environ if given["env"] is None else given["env"])
    is_python = isinstance(command, list) and Path(command[0]).parent == Path(sys.executable).parent
    is_plain = not given["shell"] and not given["pass_fds"] and given["preexec_fn"] in (None, own_terminal)
    has_same_python = _of_python(environment) == _of_python(dict(os.environ))
    if not (is_python and is_plain and has_same_python) or any(
        given.get(name) not in (None, -1) for name in OWN_BEFORE
    ):
        return None
    request = {
        "command": list(map(str, command)),
        "folder": str(given["cwd"] or Path.cwd()),
        "environment": environment,
        "has_session": given["start_new_session"],
        "has_terminal": given["preexec_fn"] is own_terminal,
    }
    text = json.dumps(request).encode()
    return text if len(text) < LONGEST_REQUEST else None


def _of_python(environment: dict[str, str]) -> dict[str, str]:
    """What Python looks at when it starts, but for what an interpreter that waits can still obey."""
    return {
        name: value for name, value in environment.items() if name.startswith("PYTHON") and name != "PYTHONUNBUFFERED"
    }


def run(
    command: list[str], *, input: str | None = None, timeout: float | None = 60, **options: Any
) -> subprocess.CompletedProcess[str]:
    """`subprocess.run` with text in and out. Without input there is nothing to read."""
    stdin = subprocess.DEVNULL if input is None else subprocess.PIPE
    files = {"stdin": stdin, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with Popen(command, text=True, **(files | options)) as process:
        try:
            out, errors = process.communicate(input, timeout)
        except BaseException:
            process.kill()
            raise
    return subprocess.CompletedProcess(command, process.returncode, out, errors)
