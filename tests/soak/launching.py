"""Runs a command that starts pytest for a limited time, and yields its events."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .kinds import ROOT


def launch(command, seconds, only, without, clock=time.monotonic):
    """Run the test `only`, or else all but those in `without`. Each event is (what, test, detail).

    The event `listed` has all tests as its detail. Each test is `started`, and then `passed`, `skipped` or `failed`.
    The last event is `finished` or `crashed`, unless the time runs out.
    """
    deadline = clock() + seconds
    with tempfile.TemporaryDirectory(prefix="exdbsql-soak-") as name:
        folder = Path(name)
        (folder / "selection").write_text(json.dumps([only, without]), encoding="utf-8")
        with (
            (folder / "events").open("w+b") as events,
            (folder / "output").open("wb") as output,
            subprocess.Popen(
                [sys.executable, "-P", Path(__file__).with_name("guard.py"), command],
                cwd=ROOT,
                env=os.environ | {"PYTEST_PLUGINS": "tests.soak.plugin", "EXDBSQL_SOAK_FOLDER": name},
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                start_new_session=True,
            ) as guard,
        ):
            try:
                rest, has_ended, has_finished = b"", False, False
                while not has_ended and clock() < deadline:
                    time.sleep(0.05)
                    has_ended = guard.poll() is not None
                    *lines, rest = (rest + events.read()).split(b"\n")
                    for event in map(json.loads, lines):
                        has_finished = event[0] == "finished"
                        yield event
                if has_ended and not has_finished:
                    yield "crashed", "", (folder / "output").read_text(encoding="utf-8", errors="replace")[-20_000:]
            finally:
                guard.stdin.close()
                guard.wait()  # After Ctrl-C, `Popen.__exit__` would not wait.
