"""recv and send without waiting: Python's, those of the C library, and those of the compiled build behave alike."""

import gc
import importlib.util
import shutil
import socket
import subprocess
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import exdbsql.schema
from exdbsql.cluster.threads import socket_calls
from exdbsql.cluster.threads.socket_calls import Receive, Send

SOURCE = Path(exdbsql.schema.__file__).parent / "c_calls.c"


@pytest.fixture(scope="module")
def c_calls(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """The module of the compiled build, built here."""
    compiler, headers = shutil.which("cc"), Path(sysconfig.get_paths()["include"])
    if compiler is None or not (headers / "Python.h").exists():
        pytest.skip("there is no C compiler, or no headers of Python")
    made = tmp_path_factory.mktemp("c") / f"c_calls{sysconfig.get_config_var('EXT_SUFFIX')}"
    strict = ["-Wall", "-Wextra", "-Werror", "-Wno-unused-parameter", "-Wno-missing-field-initializers"]
    subprocess.run([compiler, *strict, "-shared", "-fPIC", f"-I{headers}", str(SOURCE), "-o", str(made)], check=True)
    spec = importlib.util.spec_from_file_location("c_calls", made)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture(params=["Python", "C library", "compiled"])
def calls(request: pytest.FixtureRequest) -> tuple[Receive, Send]:
    match request.param:
        case "Python":
            return socket_calls._python_receive, socket_calls._python_send
        case "C library":
            return socket_calls.receiver(), socket_calls.send
    compiled = request.getfixturevalue("c_calls")
    return compiled.receive, compiled.send


@pytest.fixture
def ends() -> Iterator[tuple[socket.socket, socket.socket]]:
    here, there = socket.socketpair()
    with here, there:
        here.setblocking(False)
        there.setblocking(False)
        yield here, there


def test_bytes_arrive_and_nothing_is_waited_for(
    calls: tuple[Receive, Send], ends: tuple[socket.socket, socket.socket]
) -> None:
    receive, send = calls
    here, there = (end.fileno() for end in ends)
    assert receive(there, 100) is None
    assert send(here, b"first, second") == 13
    assert receive(there, 5) == b"first"
    assert receive(there, 100) == b", second"
    while sent := send(here, b"x" * 100_000):
        assert sent > 0
    assert sent == 0, "the system takes no more, and the connection is whole"


def test_the_end_is_told(calls: tuple[Receive, Send], ends: tuple[socket.socket, socket.socket]) -> None:
    receive, send = calls
    here, there = ends
    there.close()
    assert receive(here.fileno(), 100) == b""
    assert send(here.fileno(), b"x") is None, "broken, and no signal ends the process"
    number = here.fileno()
    here.close()
    assert receive(number, 100) == b"" and send(number, b"x") is None


def test_the_compiled_ones_refuse_nonsense(c_calls: Any) -> None:
    for call, arguments in [
        (c_calls.receive, (1,)),
        (c_calls.receive, ("1", 2)),
        (c_calls.receive, (1, -2)),
        (c_calls.send, (1, "text")),
        (c_calls.send, (None, b"x")),
        (c_calls.is_deeper_than, ("x",)),
        (c_calls.untrack_each, (5,)),
    ]:
        with pytest.raises((TypeError, OverflowError)):
            call(*arguments)


def test_containers_are_untracked_and_depth_is_told(c_calls: Any) -> None:
    one: list[object] = []
    for value in (one, one, 5, "text"):
        c_calls.untrack(value)
    assert not gc.is_tracked(one)
    many: list[Any] = [[], [], 5, "text", None]
    c_calls.untrack_each(many)
    c_calls.untrack_each(iter(many))
    assert not any(map(gc.is_tracked, many)) and gc.is_tracked(many)

    def deeper(calls: int) -> bool:
        return deeper(calls - 1) if calls else bool(c_calls.is_deeper_than(150))

    assert not deeper(0) and deeper(150)
