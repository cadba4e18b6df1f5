"""Runs a shell command until it ends or the standard input closes, and then ends all its processes.

The input also closes when the parent is killed. Only on Linux does the guard find processes in other process groups.
"""

import ctypes
import os
import select
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

PR_SET_CHILD_SUBREAPER = 36
TEARDOWN_S = 10


def children():
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            if int(stat.read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                yield int(stat.parent.name)


def main(command):
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    signal.signal(signal.SIGINT, signal.default_int_handler)  # The command would inherit an ignored signal.
    # With the trap, the shell waits for the teardown of its command.
    process = subprocess.Popen(f"trap : INT; {command}", shell=True, stdin=subprocess.DEVNULL, process_group=0)
    while process.poll() is None and not select.select([sys.stdin], [], [], 0.05)[0]:
        pass
    with suppress(ProcessLookupError, subprocess.TimeoutExpired):
        os.killpg(process.pid, signal.SIGINT)
        process.wait(TEARDOWN_S)
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    while orphans := list(children()):
        for pid in orphans:
            os.kill(pid, signal.SIGKILL)
        os.wait()  # One at a time: the first process of a PID namespace ends only after the others are reaped.


if __name__ == "__main__":
    main(sys.argv[1])
