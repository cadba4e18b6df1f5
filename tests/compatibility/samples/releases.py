"""Installs each release from the git history into an environment of its own, and runs it."""

import json
import os
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from frozen import Attempt

import exdbsql

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
ENVIRONMENTS = ROOT / "build" / "releases"
FIRST_LOCK = "43e79f8a3"
"""Earlier releases have no constraints.txt. They get the versions of this commit, as far as they allow them."""


@dataclass(frozen=True)
class Release:
    version: str
    commit: str
    level: int
    python: str = "python3.11"
    lock: str = FIRST_LOCK
    pins: tuple[str, ...] = ()
    """Versions that replace those of the lock."""

    @property
    def interpreter(self):
        folder = ENVIRONMENTS / self.version
        if not (folder / "installed").exists():
            self._install(folder)
        return folder / "bin" / "python"

    def _install(self, folder):
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run([self.python, "-m", "venv", folder], check=True)
        replaced = tuple(pin.partition("==")[0] + "==" for pin in self.pins)
        locked = git("show", f"{self.lock}:constraints.txt").decode().splitlines()
        lines = [*self.pins, *(line for line in locked if not line.startswith(replaced))]
        (folder / "constraints.txt").write_text("\n".join(lines), encoding="utf-8")
        with tempfile.TemporaryDirectory() as source:
            subprocess.run(["tar", "-xC", source], input=git("archive", self.commit), check=True)
            pip = [folder / "bin" / "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check"]
            subprocess.run([*pip, "--constraint", folder / "constraints.txt", source], check=True)
        (folder / "installed").touch()

    @property
    def environment(self):
        """The variables of its processes. None of this machine's settings may reach a sample."""
        requested = {"REQUESTED_CHECKPOINTS": "1"} if self.level < 4 else {}
        return {"PATH": os.defpath, "LANG": "C.UTF-8", "TZ": "UTC"} | requested

    @property
    def command(self):
        """The release's `exdbsql` command."""
        return [str(self.interpreter), str(HERE / "in_release.py")]

    def run(self, *arguments, text=None):
        """Run the release's Python, and return its output."""
        command = [self.interpreter, *map(str, arguments)]
        return subprocess.check_output(command, input=text, env=self.environment, encoding="utf-8")

    def cli(self, *arguments):
        return self.run(HERE / "in_release.py", *arguments)

    def describe(self):
        """The versions that have written a sample."""
        folder = self.interpreter.parent.parent
        libraries = sorted(path.stem for path in folder.glob("lib/*/site-packages/*.dist-info"))
        return {"commit": self.commit, "python": self.run("--version").split()[1], "libraries": libraries}


def git(*arguments):
    return subprocess.check_output(["git", "-C", ROOT, *arguments])


_PARSER = ("sqlglot==30.31.0",)
RELEASES = {
    one.version: one
    for one in (
        Release("0.1.0", "e820670", 0, pins=_PARSER),
        Release("0.1.1", "2b5eeb6c", 1, pins=_PARSER),
        Release("0.2.0", "9c5b04e6", 2, pins=(*_PARSER, "snowballstemmer==2.2.0")),
        Release("0.3.0", "c407822d", 3),
        Release("0.4.0", "8b4e2471", 4),
        Release("0.5.0", "43e79f8a3", 5),
    )
}


class Process:
    """A process of a release that holds connections, to servers or to an embedded database."""

    def __init__(self, release):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._process = subprocess.Popen(release.command, env=release.environment, encoding="utf-8", **pipes)

    def send(self, *request):
        print(json.dumps(request), file=self._process.stdin, flush=True)

    def receive(self):
        reply = json.loads(self._process.stdout.readline())
        if "result" not in reply:
            raise exdbsql.DatabaseError(reply["message"], sqlstate=reply["sqlstate"])
        return reply["result"]

    def call(self, *request):
        self.send(*request)
        return self.receive()

    def kill(self):
        with self._process:
            self._process.kill()


class Session:
    """One connection of a `Process`."""

    def __init__(self, process, *opening):
        self.process, self.number = process, process.call(*opening)

    def __enter__(self):
        return self

    def __exit__(self, *exception):
        self.call("close")

    def call(self, method, *arguments):
        return self.process.call(method, self.number, *arguments)

    def execute(self, statement):
        try:
            return self.call("execute", statement)
        except exdbsql.Error as error:
            error.add_note(statement)
            raise

    def begin_commit(self):
        """Send COMMIT without waiting. `Process.receive` gives the outcome."""
        self.process.send("execute", self.number, "COMMIT")

    def run(self, statements):
        """Execute statements, and return those marked `Attempt` that the release refuses, with their SQLSTATEs."""
        refused = {}
        for statement in statements:
            try:
                self.execute(statement)
            except exdbsql.Error as error:
                if not isinstance(statement, Attempt):
                    raise
                refused[statement] = error.sqlstate
        return refused

    def answers(self, scripts):
        return self.call("answers", list(scripts))
