"""A pytest plugin that marks four fifths of the cases of each `sampled` test as `deferred`.

The seed is the abbreviated commit, so each commit has another sample, and `make test` and `make test-slow` divide its
cases between them. The size of the sample does not depend on the seed.
"""

import os
import random
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

VARIABLE = "EXDBSQL_TEST_SEED"
STEP = 5


def seed_of(folder: Path) -> str:
    """The commit that is checked out in the folder, or "0" if git cannot tell."""
    try:
        return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=folder, text=True, stderr=subprocess.PIPE)[:8]
    except OSError, subprocess.CalledProcessError:
        return "0"


def pytest_configure(config: pytest.Config) -> None:
    # The workers of pytest-xdist inherit the variable, so they agree even if somebody commits while they start.
    os.environ[VARIABLE] = os.environ.get(VARIABLE) or seed_of(config.rootpath)


@pytest.hookimpl(tryfirst=True)  # before -m selects by the marker
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    functions = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sampled"):
            functions[item.nodeid.partition("[")[0]].append(item)
    for function, cases in functions.items():
        start = random.Random(f"{os.environ[VARIABLE]} {function}").randrange(len(cases))
        for number, case in enumerate(cases[start:] + cases[:start], 1):
            if number % STEP:
                case.add_marker(pytest.mark.deferred)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if "deferred" in config.getoption("-m"):
        terminalreporter.write_line(f"sampled tests: {VARIABLE}={os.environ[VARIABLE]}")
