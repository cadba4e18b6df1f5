"""The events of a real pytest, and the end of its processes."""

import os
import signal
import subprocess
import sys
from contextlib import closing

import pytest

from waiting import eventually

from .kinds import PYTEST, ROOT, Kind
from .launching import launch
from .state import State

TESTS = """
import os, subprocess, time, pytest

def test_passes():
    assert "PYTEST_PLUGINS" not in os.environ

def test_fails():
    assert 1 == 2

def test_skips():
    pytest.skip("no server")

def test_crashes():
    os._exit(1)

@pytest.fixture
def daemon(request):
    yield subprocess.Popen(["sleep", "600"], start_new_session=True)
    (request.path.parent / "torn down").touch()

def test_hangs(daemon, request):
    (request.path.parent / "pids").write_text(f"{os.getpid()} {daemon.pid}\\n")
    time.sleep(600)
"""
HANGS = "test_it.py::test_hangs"
on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux lets a process adopt orphans")


@pytest.fixture
def command(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)
    return f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {PYTEST} --rootdir {tmp_path} {tmp_path}"


def hanging(folder):
    """The IDs of the processes of `test_hangs`, once it hangs."""
    text = (folder / "pids").read_text() if (folder / "pids").exists() else ""
    return text.split() if text.endswith("\n") else []


def have_ended(folder):
    return not any(os.path.exists(f"/proc/{pid}") for pid in hanging(folder))


def test_outcomes(command):
    listed, *events, finished = launch(command, 600, "", ["test_it.py::test_crashes", HANGS])
    assert (listed[0], len(listed[2]), finished[0]) == ("listed", 5, "finished")
    assert [what for what, _, _ in events] == ["started", "passed", "started", "failed", "started", "skipped"]
    assert "assert 1 == 2" in events[3][2]
    assert events[5][1:] == ["test_it.py::test_skips", "no server"]


def test_a_crash(command):
    events = launch(command, 600, "test_it.py::test_crashes", [])
    assert [what for what, _, _ in events] == ["listed", "started", "crashed"]


def test_an_error_in_the_collection(command, tmp_path):
    (tmp_path / "test_other.py").write_text("import no_such_module")
    *_, (what, _, output) = launch(command, 600, "", [])
    assert what == "crashed"
    assert "no_such_module" in output


@pytest.mark.slow
@on_linux
def test_the_end_of_a_turn_ends_all_processes(command, tmp_path):
    with closing(launch(command, 1, HANGS, [], clock=lambda: len(hanging(tmp_path)))) as events:
        assert not {what for what, _, _ in events} - {"listed", "started"}
    assert hanging(tmp_path)
    assert have_ended(tmp_path)
    assert (tmp_path / "torn down").exists()


@pytest.mark.slow
@on_linux
def test_a_kill_of_the_run_ends_all_processes(command, tmp_path):
    program = f"from tests.soak.launching import launch; list(launch({command!r}, 600, {HANGS!r}, []))"
    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, env=os.environ | {"TMPDIR": str(tmp_path)}) as run:
        try:
            eventually(lambda: hanging(tmp_path))
        finally:
            run.kill()
    eventually(lambda: have_ended(tmp_path))


@pytest.mark.slow
@on_linux
def test_ctrl_c_prints_the_summary_and_keeps_the_progress(command, tmp_path):
    kind = Kind("tiny", f"{command} -k 'passes or hangs'")
    program = f"""
import pathlib, sys
from tests.soak import __main__ as soak
from tests.soak.kinds import Kind
soak.STATE, soak.all_kinds = pathlib.Path({str(tmp_path / "state.json")!r}), lambda: [{kind!r}]
sys.exit(soak.main())"""
    with subprocess.Popen([sys.executable, "-c", program, "10"], cwd=ROOT, stdout=subprocess.PIPE, text=True) as run:
        try:
            eventually(lambda: hanging(tmp_path) and State.load(tmp_path / "state.json").passes["tiny"].done)
        finally:
            run.send_signal(signal.SIGINT)
        assert "1 of 2 done in pass 1" in run.stdout.read()
    assert run.returncode == 130
    assert have_ended(tmp_path)


@pytest.mark.slow
def test_a_round_names_the_command_that_failed():
    from .rounds import SEED, run

    with pytest.raises(pytest.fail.Exception, match=f"python -m tests.hostile {SEED + 2} {SEED + 4} surplus"):
        run("hostile", 2, 3, "surplus")
