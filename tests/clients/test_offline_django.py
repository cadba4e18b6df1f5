"""The story of examples/field_inspections, whose program checks the agreement of the nodes and the written values."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.applications import namespace

pytest.importorskip("django")

PROGRAM = Path(__file__).parents[2] / "examples" / "offline_django.py"
VALUES = r"Of \d+ written values, \d+ are present, \d+ are superseded, [1-9]\d* are listed\."


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_a_stock_application_migrates_while_a_site_is_offline():
    command = [sys.executable, PROGRAM]
    if namespace.available():
        command = namespace.isolated("sh", "-c", 'PATH=$PATH:/usr/sbin ip link set lo up && exec "$@"', "sh", *command)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
    *story, resets = re.sub(VALUES, "No value is lost.", done.stdout).splitlines()
    assert story == [
        "The first release is installed.",
        "East has the users ed eve",
        "East is offline. Ed has logged in there after the office disabled him.",
        "The hub has 11 migrations, and east has 1.",
        "North has got the water tower with its 4 steps.",
        "East is back. No value is lost.",
        "East's rows violate 23502 23514",
        "The hub has quarantined 23502 23503 23505 23514 42501 42501",
        "East keeps the referenced rows of inspections_instrument inspections_job",
        "5 of 5 planned visits are finished and backfilled.",
        "Ed is active: False. The hub has his login: True.",
        "North has east's finding: The leg is rusty.",
        "All nodes agree, and no quarantine has an entry. No value is lost.",
    ]
    assert re.fullmatch(r"The links of north and south were reset [1-9]\d* times\.", resets)
