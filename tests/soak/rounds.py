"""One round of the programs that draw from seeds. EXDBSQL_SOAK_SEED is the first seed.

pytest collects this file only if the command line names it.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parents[1] / "simulation"))

from exdbsim.runs import KINDS

SEED = int(os.environ.get("EXDBSQL_SOAK_SEED", "1"))

pytestmark = pytest.mark.timeout(1800)
needs_postgresql = pytest.mark.skipif(not os.environ.get("EXDBSQL_POSTGRESQL"), reason="EXDBSQL_POSTGRESQL is not set")


def run(program, offset, count, *options):
    command = ["-m", f"tests.{program}", str(SEED + offset), str(SEED + offset + count - 1), *options]
    with subprocess.Popen([sys.executable, *command]) as process:
        try:
            process.wait()
        except KeyboardInterrupt:
            process.wait()  # The program also got the signal, and removes its databases.
            raise
        finally:
            process.kill()
    if process.returncode:
        pytest.fail(f"python {' '.join(command)}", pytrace=False)


@pytest.mark.parametrize("program", ["differential", "hostile"])
def test_statements(program):
    run(program, 0, 5)


@pytest.mark.parametrize("offset", range(0, 400, 50))
def test_simulator(offset):
    run("simulation", offset, 50)


@pytest.mark.parametrize("mode", [mode for mode in KINDS if mode])
def test_simulator_mode(mode):
    run("simulation", 0, 60 if mode == "exchange" else 4, mode)


@pytest.mark.parametrize("offset", range(0, 32, 8))
@pytest.mark.parametrize(
    "target",
    ["sites", "hub", *(pytest.param(one, marks=needs_postgresql) for one in ("node", "disk", "cluster", "releases"))],
)
def test_programs(target, offset):
    run("programs", offset, 8, "--target", target)
