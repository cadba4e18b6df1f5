"""Runs call_sweep.py and bad_sector_cases.py in processes whose file calls can fail."""

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

HERE, TESTS, ROOT = Path(__file__).parents[:3]
SAMPLE = (
    "standalone running read table always",
    "standalone running sync log once",
    "standalone running write spill always",
    "standalone running rename checkpoint always",
    "leader running sync manifest once",
)

pytestmark = [
    pytest.mark.rocksdb,
    pytest.mark.timeout(400),
    pytest.mark.skipif(platform.libc_ver()[0] != "glibc" or not shutil.which("cc"), reason="needs glibc and cc"),
]


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    library = tmp_path_factory.mktemp("preload") / "failing_calls.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-fno-builtin", "-o", library, HERE / "failing_calls.c"], check=True)
    environment = os.environ | {"LD_PRELOAD": str(library), "PYTHONPATH": f"{ROOT}:{TESTS}:{ROOT}/examples"}
    return lambda *arguments: subprocess.run([sys.executable, *arguments], env=environment, check=False).returncode


@pytest.mark.parametrize(
    "marks", [pytest.param("not soak", marks=pytest.mark.slow), pytest.param("soak", marks=pytest.mark.soak)]
)
def test_bad_sectors(python, marks):
    assert python("-m", "pytest", "-q", "-m", marks, "-p", "no:cacheprovider", HERE / "bad_sector_cases.py") == 0


@pytest.mark.slow
def test_a_sample_of_the_sweep(python, tmp_path):
    assert python(HERE / "call_sweep.py", tmp_path, *SAMPLE) == 0


@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_the_whole_sweep(python, tmp_path):
    assert python(HERE / "call_sweep.py", tmp_path, "*") == 0
