"""A program ends, whatever it has left open."""

import subprocess
import sys

import pytest

from waiting import DEADLINE_S

PROGRAM = """
import exdbsql
con = exdbsql.connect()
con.execute("CREATE TABLE t (id int PRIMARY KEY)")
for n in range(20):  # each wakes the thread that watches statements
    con.execute(f"SET statement_timeout = {1000 + n}")
"""


@pytest.mark.sampled
def test_a_program_with_a_statement_timeout_ends_though_its_connection_is_open() -> None:
    """The thread that watches statements ends with the interpreter at any place, with a lock in its hands for example."""
    for _ in range(2):
        subprocess.run([sys.executable, "-c", PROGRAM], check=True, timeout=DEADLINE_S)


@pytest.mark.sampled
def test_a_frozen_connection_prints_nothing_at_exit() -> None:
    program = "import gc, exdbsql\ncon = exdbsql.connect()\ncon.execute('SELECT 1')\ngc.freeze()"
    assert subprocess.check_output([sys.executable, "-c", program], stderr=subprocess.STDOUT) == b""
