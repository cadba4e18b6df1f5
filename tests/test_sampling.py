"""The sample of `make test` follows the commit, and `make test-slow` runs the other cases."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
import sampling

pytestmark = pytest.mark.slow

CASES = """
import pytest

@pytest.mark.sampled
@pytest.mark.parametrize("number", range(52))
def test_case(number):
    pass
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(sampling.VARIABLE)
    monkeypatch.delenv(sampling.STRIDE_VARIABLE, raising=False)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    Path("test_cases.py").write_text(CASES)


def run(selection, *options, **variables):
    """Return the printed seed and the cases that ran."""
    command = [sys.executable, "-m", "pytest", "-qrp", "-p", "sampling", "-m", selection, *options]
    output = subprocess.check_output(command, text=True, env=os.environ | variables)
    (seed,) = re.findall(rf"{sampling.VARIABLE}=(\w+)", output)
    return seed, {int(number) for number in re.findall(r"PASSED .*\[(\d+)\]", output)}


def test_a_seed_divides_the_cases_alike_for_all_workers():
    seed, quick = run("not deferred", "-p", "xdist", "-n", "2", EXDBSQL_TEST_SEED="a")
    assert (seed, len(quick)) == ("a", 10)
    assert run("deferred", EXDBSQL_TEST_SEED="a") == ("a", set(range(52)) - quick)
    assert run("not deferred", EXDBSQL_TEST_SEED="b")[1] != quick


def test_a_stride_omits_only_slow_and_deferred_tests_and_other_seeds_run_those():
    assert len(run("not deferred", EXDBSQL_TEST_STRIDE="3")[1]) == 10
    assert len(run("deferred", EXDBSQL_TEST_STRIDE="3")[1]) == 14
    cases = "[0, *(pytest.param(one, marks=pytest.mark.slow) for one in range(1, 10))]"
    Path("test_cases.py").write_text(CASES.replace("@pytest.mark.sampled", "").replace("range(52)", cases))
    samples = [run("", EXDBSQL_TEST_SEED=seed, EXDBSQL_TEST_STRIDE="3")[1] for seed in "abcdef"]
    assert set(map(frozenset, samples)) == {frozenset({0, *range(first, 10, 3)}) for first in (1, 2, 3)}


def test_the_seed_is_the_commit():
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
    subprocess.run([*git, "init", "--quiet"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message", "first"], check=True)
    assert run("not deferred")[0] == subprocess.check_output([*git, "rev-parse", "HEAD"], text=True)[:8]


@pytest.mark.parametrize("variables", [{}, {"PATH": ""}], ids=["no repository", "no git"])
def test_without_a_commit_the_seed_is_0(variables):
    seed, quick = run("not deferred", **variables)
    assert (seed, len(quick)) == ("0", 10)
