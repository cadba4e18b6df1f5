"""Workers come and go, and any process of a folder is killed. No acknowledged commit is lost or repeated."""

import json
import os
import signal
import sys
import time
from contextlib import ExitStack, suppress
from random import Random

import pytest
from long_runs import soak

import exdbsql
import forked
import loopback
from exdbsql.common.address import SharedName
from exdbsql.common.shared_socket import shared_file

from . import worker

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("nodes", "seconds"), [(0, 8), soak(3, 120), soak(0, 120)])
def test_random_kills(tmp_path, nodes, seconds):
    join = [f"127.0.0.1:{port}" for port in loopback.free_ports(nodes)] if nodes else []
    places = {tmp_path / f"node{at}": {"join": join, "advertise": own} for at, own in enumerate(join)}
    places, rng, output = places or {tmp_path / "data": {}}, Random(nodes), (tmp_path / "acknowledged").open("a")

    def start(folder):
        command = [sys.executable, worker.__file__, str(folder), json.dumps(places[folder]), str(rng.randrange(1, 40))]
        return folder, forked.Popen(command, stdout=output)

    def kill_owner(folder):
        with suppress(OSError, ValueError):
            os.kill(int(shared_file(SharedName(str(folder), is_folder=True), "lock").read_text()), signal.SIGKILL)

    workers, end = [start(folder) for folder in places for _ in range(3)], time.monotonic() + seconds
    with output, ExitStack() as stack:
        stack.callback(lambda: [(process.kill(), process.wait()) for _, process in workers])
        while time.monotonic() < end:
            time.sleep(0.1)
            folder, process = rng.choice(workers)
            if (draw := rng.random()) < 0.04:
                kill_owner(folder)
            elif draw < 0.1:
                process.kill()
            for at, (folder, process) in enumerate(workers):
                if (code := process.poll()) is not None:
                    assert code in (0, -signal.SIGKILL)
                    workers[at] = start(folder)
        databases = [stack.enter_context(exdbsql.open(one, schema=worker.SCHEMA, **places[one])) for one in places]
        assert all(process.wait() in (0, -signal.SIGKILL) for _, process in workers)
        acknowledged = (tmp_path / "acknowledged").read_text().split()
        for database in databases:
            with database.connect() as con:
                keys = [key for (key,) in con.execute("TABLE done")]
                assert con.execute("TABLE total").fetchall() == [(len(keys),)]
            assert len(set(keys)) == len(keys) and set() < set(acknowledged) <= set(keys)
        print(len(acknowledged), "commits")
