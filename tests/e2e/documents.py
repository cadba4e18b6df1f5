"""Runs what a document shows: fenced blocks of README.md and docs/, as a reader would type them.

* ``console``: lines that start with ``$`` are commands of one shell session in one folder; the lines below a command
  are its output, compared as doctest does with ELLIPSIS and NORMALIZE_WHITESPACE (no lines: it must succeed).
  A command that ends in ``&`` or ``& name=$!`` runs until ``kill $!``, ``kill $name`` or the end of the document.
* ``python``: a program of its own; an ``output`` block right behind it is its standard output.
* ``sql``: statements for an in-memory database of the document's own.
* anything else is not run here. The guide's ``sh`` and ``shell-session`` blocks have their own tests.
"""

import doctest
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import exdbsql
import forked
from local_cluster import EXDBSQL

ROOT = Path(__file__).parent.parent.parent
DOCUMENTS = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
BLOCK = re.compile(r"^```(\w+)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
CHECKER = doctest.OutputChecker()
COMPARE = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
COMMAND_TIMEOUT_S = 90


@dataclass(frozen=True)
class Block:
    language: str
    text: str
    line: int


def blocks_of(document: Path) -> list[Block]:
    """The fenced blocks with a language, in order."""
    text = document.read_text(encoding="utf-8")
    return [Block(m[1], m[2], text.count("\n", 0, m.start()) + 1) for m in BLOCK.finditer(text)]


@dataclass
class Session:
    """One reader at one terminal, in one folder. `sockets` is another one, with a path that is short enough for them."""

    folder: Path
    sockets: str
    background: list[subprocess.Popen[bytes]] = field(default_factory=list)
    named: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)
    nodes_starting: list[str] = field(default_factory=list)

    def wait_until_ready(self, target: str) -> None:
        """Waits for the server of a configuration file, a data directory or a cluster address; a busy machine may take a while."""
        is_node, listen = target.endswith(".toml"), "127.0.0.1:5500"
        if is_node:
            listen = tomllib.loads((self.folder / target).read_text(encoding="utf-8"))["sql"]["listen"]
        elif advertised := re.fullmatch(r"127\.0\.0\.1:56(\d\d)", target):
            is_node, listen = True, f"127.0.0.1:55{advertised[1]}"
        deadline = time.monotonic() + COMMAND_TIMEOUT_S
        while True:
            try:
                with exdbsql.connect(f"exdb://{listen}/") as connection:
                    if not is_node:
                        return
                    rows = connection.cursor().execute("SHOW CLUSTER").fetchall()
                can_write = dict(rows)["can write to replicated tables"]
                if can_write == "yes" or ("confined" in can_write and ("state", "ready") in rows):
                    return
            except exdbsql.Error as error:
                assert time.monotonic() < deadline, f"{target}: {error}"
            assert time.monotonic() < deadline, f"{target} is not ready after {COMMAND_TIMEOUT_S} s"
            time.sleep(0.1)

    @property
    def environment(self) -> dict[str, str]:
        state = self.folder / "xdg"
        return os.environ | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "XDG_STATE_HOME": str(state / "state"),
            "XDG_DATA_HOME": str(state / "data"),
            "XDG_CONFIG_HOME": str(state / "config"),
            "EXDBSQL_SHARED_DIR": self.sockets,
            "PSQLRC": os.devnull,
            "PYTHONUNBUFFERED": "1",
            "COLUMNS": "120",
        }

    def command(self, line: str, *, may_fail: bool = False) -> str:
        """Run one command line; returns what it printed."""
        if job := re.fullmatch(r"(.*)&(?: (\w+)=\$!)?", line.rstrip()):
            self.start(job[1])
            self.named["$!"] = self.named[f"${job[2] or '!'}"] = self.background[-1]
            return ""
        while self.nodes_starting:
            self.wait_until_ready(self.nodes_starting.pop())
        if kill := re.fullmatch(r"kill (-9 )?(\$.*)", line):
            for name in kill[2].split():
                self.named[name].send_signal(signal.SIGKILL if kill[1] else signal.SIGTERM)
                self.named[name].wait(COMMAND_TIMEOUT_S)
            return ""
        done = forked.run(
            words_of(line), cwd=self.folder, env=self.environment, stderr=subprocess.STDOUT, timeout=COMMAND_TIMEOUT_S
        )
        assert may_fail or done.returncode == 0, f"{line}: {done.stdout}"
        return done.stdout

    def start(self, line: str) -> None:
        words = line.split()
        if words[:2] == ["exdbsql", "serve"]:
            self.nodes_starting.append(words[-1])
        log = (self.folder / f"background{len(self.background)}.log").open("wb")
        self.background.append(
            forked.Popen(
                words_of(line),
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        )

    def python(self, program: str) -> str:
        command = [sys.executable, "-c", program]
        done = forked.run(command, cwd=self.folder, env=self.environment, timeout=COMMAND_TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def end(self) -> None:
        for process in self.background:
            process.send_signal(signal.SIGTERM)
        for process in self.background:
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def words_of(line: str) -> list[str]:
    """The program that a line starts and its arguments; a shell, where it takes one to read the line."""
    words = shlex.split(line)
    tokens = shlex.shlex(line, posix=True, punctuation_chars=True)
    tokens.whitespace_split = True
    if words[0] == "exdbsql" and list(tokens) == words and not set("$`") & set(line) and "|" not in words:
        return [EXDBSQL, *words[1:]]
    return ["bash", "-c", line]  # which becomes the program, where it is one


@contextmanager
def session(folder: Path) -> Iterator[Session]:
    """A session whose background commands are ended with it."""
    with tempfile.TemporaryDirectory(prefix="exdb", dir="/tmp") as sockets:
        reader = Session(folder, sockets)
        try:
            yield reader
        finally:
            reader.end()


def commands_of(block: Block) -> Iterator[tuple[str, str]]:
    """(command, expected output) of a console block; a line that ends in a backslash goes on in the next."""
    command, output = "", []
    lines = iter(block.text.splitlines())
    for line in lines:
        if line.startswith("$ "):
            if command:
                yield command, "\n".join(output)
            command, output = re.sub(r"  +# .*", "", line[2:]), []
            while command.endswith("\\"):
                command = command[:-1] + next(lines)
        else:
            output.append(line)
    if command:
        yield command, "\n".join(output)


def check_output(expected: str, got: str, where: str) -> None:
    """Compare as doctest does; an empty expectation accepts anything."""
    if expected.strip() and not CHECKER.check_output(expected.strip() + "\n", got.strip() + "\n", COMPARE):
        raise AssertionError(f"{where}: the document shows\n{expected}\nbut it printed\n{got}")
