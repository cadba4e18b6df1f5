"""Property tests draw the same values in every run, unless another profile is asked for."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

DRAWS = """
from hypothesis import given, settings, strategies as st
drawn = []
@settings(max_examples=20)
@given(st.integers())
def test_it(number):
    drawn.append(number)
def test_told():
    print("drawn:", drawn)
"""


def drawn() -> list[int]:
    values: list[int] = []

    @given(st.integers())
    def draw(value: int) -> None:
        values.append(value)

    draw()
    return values


def test_the_profile_is_loaded(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--hypothesis-profile") not in (None, "reproducible"):
        pytest.skip("another profile was asked for")
    assert settings().derandomize
    assert drawn() == drawn()


RUNS = """
import os, sys
import hypothesis.strategies, pytest
import exdbsql
for options in ([], [], ["--hypothesis-profile=soak"], ["--hypothesis-profile=soak"]):
    child = os.fork()  # a process each, which need not import all that once more
    if not child:
        os._exit(pytest.main([*sys.argv[1:], *options]))
    if os.waitpid(child, 0)[1]:
        sys.exit("a run failed")
"""


@pytest.mark.slow
def test_two_runs_draw_the_same_and_two_of_a_soak_do_not(tmp_path: Path) -> None:
    for name in ("conftest.py", "advisory_failures.py", "hang_watchdog.py", "sampling.py", "tiny_batches.py"):
        (tmp_path / name).write_text(Path(__file__).with_name(name).read_text())
    (tmp_path / "test_draws.py").write_text(DRAWS)
    plugins = ["-p", "no:cacheprovider", "-p", "_hypothesis_pytestplugin"]
    command = [sys.executable, "-c", RUNS, "-q", "-s", *plugins, str(tmp_path)]
    examples = Path(__file__).parent.parent / "examples"
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(examples)}
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True, env=environment)
    lines = [line for line in done.stdout.splitlines() if "drawn:" in line]
    assert len(lines) == 4
    assert lines[0].count(",") > 10
    assert lines[0] == lines[1]
    assert lines[2] != lines[3]
