"""Runs the commands of docs/guide/application.md. Each machine is a network namespace with one shell."""

# The tests name imported fixtures as arguments.
# ruff: noqa: F811

import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).parents[1] / "e2e"))

from documents import ROOT, check_output
from waiting import eventually

from ..e2e.test_deployment_guide import HOSTS, Machines, sections
from ..exdbsql.sharing.conftest import sockets  # noqa: F401  fixtures
from ..histories import namespaces

pytest.importorskip("gunicorn")

END = "exit status "


@pytest.fixture
def machines(tmp_path):
    if not namespaces.available():
        pytest.skip("network namespaces need root and iproute2")
    with namespaces.namespace_network(tmp_path, 3) as network:
        yield Machines(network)


@pytest.fixture
def shells(machines, sockets):
    started = {}
    for host in HOSTS[:3]:
        shutil.copytree(ROOT / "examples/orders", machines.folder / host, dirs_exist_ok=True)
        arguments = machines.shell(host, "export -f scp ssh; exec bash")
        arguments["env"] |= {"no_proxy": "*", "XDG_RUNTIME_DIR": str(machines.folder / host)}
        arguments |= {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "process_group": 0}
        started[host] = subprocess.Popen(**arguments)
    yield started
    for host, shell in started.items():
        with shell, suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        with suppress(FileNotFoundError):
            print(f"--- {host}\n{(machines.folder / host / 'jobs.log').read_text()}")


def type_into(shell, line):
    line = line.removesuffix("&") + ">>jobs.log 2>&1 &" if line.endswith("&") else line
    print(f"{line}\nprintf '\\n{END}%d\\n' $?", file=shell.stdin, flush=True)
    printed = ""
    while not (last := shell.stdout.readline()).startswith(END):
        assert last, printed
        printed += last
    assert last == f"{END}0\n", (line, printed)
    return printed


@pytest.mark.timeout(240)
def test_the_guide_takes_the_service_to_three_machines(shells):
    for steps in sections("guide/application.md").values():
        for machine, line, expected in steps:
            for host in shells if machine == "all" else [machine]:
                check_output(expected, type_into(shells[host], line), line)
    type_into(shells["db2"], "curl -fs -X POST 'db1:8000/orders?item=jam'")
    invoiced = 'exdbsql shell ./node -t -c "SELECT item FROM invoices JOIN orders o ON o.id = order_id ORDER BY 1"'
    eventually(lambda: type_into(shells["db3"], invoiced).split() == ["jam", "tea"])
