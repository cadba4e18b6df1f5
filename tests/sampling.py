"""A pytest plugin that takes two samples. The seed is the abbreviated commit, so each commit has other ones.

1. It marks four fifths of the cases of each `sampled` test as `deferred`. `make test` and `make test-slow` divide the
   cases between them. The size of this sample does not depend on the seed.
2. With `STRIDE_VARIABLE` set to n, it runs only every nth `slow` or `deferred` test of each file. That shortens CI.
"""

import os
import random
import subprocess
from collections import defaultdict
from pathlib import Path

import pytest

VARIABLE = "EXDBSQL_TEST_SEED"
STRIDE_VARIABLE = "EXDBSQL_TEST_STRIDE"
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
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    defer_cases(items)
    if omitted := omitted_tests(items, int(os.environ.get(STRIDE_VARIABLE) or 1)):
        items[:] = [item for item in items if item not in omitted]
        config.hook.pytest_deselected(items=list(omitted))


def omitted_tests(items: list[pytest.Item], stride: int) -> set[pytest.Item]:
    files = defaultdict(list)
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        if marks & {"slow", "deferred"} and "soak" not in marks:
            files[item.nodeid.partition("::")[0]].append(item)
    return {
        test
        for file, tests in files.items()
        for number, test in enumerate(tests, random.Random(f"{os.environ[VARIABLE]} {file}").randrange(stride))
        if number % stride
    }


def defer_cases(items: list[pytest.Item]) -> None:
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
    if stride := os.environ.get(STRIDE_VARIABLE):
        terminalreporter.write_line(f"sampled tests: {VARIABLE}={os.environ[VARIABLE]} {STRIDE_VARIABLE}={stride}")
    elif "deferred" in config.getoption("-m"):
        terminalreporter.write_line(f"sampled tests: {VARIABLE}={os.environ[VARIABLE]}")
