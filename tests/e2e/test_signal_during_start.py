"""A server that is the first process of a PID namespace, where a signal without a handler is lost."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import exdbsql

HOLD_START = """
import sys, time
from exdbsql.shell.cli import main

def hold(event, arguments):
    if event == {event!r} and str(arguments[0]).endswith({ending!r}):
        print("held", flush=True)
        time.sleep(600)

sys.addaudithook(hold)
main()
"""


@pytest.mark.slow
@pytest.mark.parametrize(("event", "ending"), [("import", "exdbsql.api"), ("open", ".wal")])
def test_the_first_process_of_a_container_stops_during_its_start(tmp_path, event, ending):
    unshare = ["unshare", "--pid", "--fork", "--kill-child", *(["--map-root-user"] if os.geteuid() else [])]
    if sys.platform != "linux" or subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("it needs a PID namespace")
    with exdbsql.connect(tmp_path) as con:
        con.execute("CREATE TABLE t AS SELECT 1 AS n")
    program = [sys.executable, "-c", HOLD_START.format(event=event, ending=ending), "serve", tmp_path, "--port", "0"]
    with subprocess.Popen([*unshare, *program], stdout=subprocess.PIPE) as parent:
        try:
            assert parent.stdout.readline() == b"held\n"
            first = int(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text())
            os.kill(first, signal.SIGTERM)
            assert parent.wait(30) == 0
        finally:
            parent.kill()
    with exdbsql.connect(tmp_path) as con:
        assert con.execute("TABLE t").fetchall() == [(1,)]
