"""An interpreter that has imported exdbsql, and forks for each program that `forked.py` asks for.

python forked_interpreter.py SOCKET PRELUDE
"""

import sys

del sys.path[0]  # this folder's exdbsql are tests

import atexit
import fcntl
import gc
import json
import os
import socket
import termios
import time
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from runpy import run_path
from types import ModuleType
from typing import Any

IMPORTED = (
    "exdbsql.daemon.config",
    "exdbsql.daemon.serve",
    "exdbsql.shell.app",
    "exdbsql.shell.cli",
    "exdbsql.shell.editor.interactive",
)
LONGEST_REQUEST = 100_000


def next_program(asked: socket.socket) -> dict[str, Any]:
    """Fork for each request. Returns in the children only, with what they are to do."""
    while True:
        text, files, _, _ = socket.recv_fds(asked, LONGEST_REQUEST, 3)
        if not text:
            os._exit(0)
        told, tells = os.pipe()
        between = os.fork()
        if between:
            os.waitpid(between, 0)  # now whoever asked has adopted the child
            asked.send(os.read(told, 100))
            for file in (told, tells, *files):
                os.close(file)
            continue
        child = os.fork()
        if child:
            os.write(tells, str(child).encode())
            os._exit(0)
        for file in (told, tells):
            os.close(file)
        asked.close()
        request: dict[str, Any] = json.loads(text)
        settle(request, files)
        return request


def settle(request: dict[str, Any], files: list[int]) -> None:
    """Have the files, folder and environment of the request."""
    if request["has_session"] or request["has_terminal"]:
        os.setsid()
    for own, file in enumerate(files):
        os.dup2(file, own)
        os.close(file)
    if request["has_terminal"]:
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
    os.chdir(request["folder"])
    os.environ.clear()
    os.environ.update(request["environment"])
    time.tzset()
    # As Python makes them when it starts, which looks whether they are terminals. They stay open, hence no `with`.
    unbuffered = bool(os.environ.get("PYTHONUNBUFFERED"))
    sys.stdin = sys.__stdin__ = open(0, errors=sys.stdin.errors, closefd=False)  # noqa: SIM115
    sys.stdout = sys.__stdout__ = open(1, "w", errors=sys.stdout.errors, closefd=False)  # noqa: SIM115
    sys.stdout.reconfigure(line_buffering=os.isatty(1), write_through=unbuffered)
    sys.stderr = sys.__stderr__ = open(2, "w", errors="backslashreplace", closefd=False)  # noqa: SIM115
    sys.stderr.reconfigure(line_buffering=True, write_through=unbuffered)


def run(command: list[str]) -> None:
    """Be `python -c CODE`, `python -m MODULE`, `python FILE` or a script beside python."""
    if Path(command[0]).name.startswith("python"):
        del command[0]
    if has_safe_path := command[0] == "-P":
        del command[0]
    code, file, place = "", "<string>", ""
    if command[0] == "-c":
        code = command.pop(1)
    else:
        if command[0] == "-m":
            spec = find_spec(command[1])
            if spec is not None and spec.submodule_search_locations:
                spec = find_spec(f"{command[1]}.__main__")
            assert spec is not None and spec.origin is not None, command
            del command[0]
            command[0] = file = spec.origin
        else:
            file, place = command[0], str(Path(command[0]).resolve().parent)
        code = Path(file).read_text(encoding="utf-8")
    sys.argv = command
    if not has_safe_path:
        sys.path.insert(0, place)
    main = ModuleType("__main__")
    if file != "<string>":
        main.__file__ = file
    sys.modules["__main__"] = main
    exec(compile(code, file, "exec"), vars(main))  # noqa: S102  to run programs is what this is for


def prepare_nodes() -> None:
    """Do once what every node would do on first use: import SCRAM, and compile the constructors of lazy dataclasses."""
    import_module("scramp")
    for one in gc.get_objects():
        if issubclass(type(one), type) and getattr(one.__init__, "__name__", "") == "first_call":
            with suppress(TypeError):  # The call compiles the constructor, which then refuses the argument.
                one.__init__(None, no_such_field=None)


def skip_teardown() -> None:
    """End a node that has stopped without error, after its threads and all other exit handlers.

    Freeing the modules would copy every shared page, which costs more than most tests' work on the node."""
    if has_stopped:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(0)


if __name__ == "__main__":
    has_stopped = False
    atexit.register(skip_teardown)
    gc.disable()
    if prelude := sys.argv[2]:
        exec(prelude, {})  # noqa: S102 - the tests own this line, which selects a release
        for name in (*IMPORTED, "exdbsql.server"):
            # Modules have moved, and an editable installation would supply a missing one from the working tree.
            if Path(sys.path[0], f"{name.replace('.', '/')}.py").exists():
                import_module(name)
    else:
        for name in IMPORTED:
            import_module(name)
        run_path(str(Path(__file__).with_name("advisory_failures.py")))["record"]()
    prepare_nodes()
    gc.enable()
    gc.collect()
    gc.freeze()  # children leave what they share where it is
    try:
        program = next_program(socket.socket(fileno=int(sys.argv[1])))
    except KeyboardInterrupt:
        os._exit(130)
    try:
        run(program["command"])
    except SystemExit as end:
        has_stopped = not end.code and sys.argv[1:2] == ["serve"] and "-c" in sys.argv
        raise
