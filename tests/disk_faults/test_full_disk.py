"""Runs full_disk_cases.py in a private mount namespace, where it can mount small file systems."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_full_file_systems():
    unshare = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], capture_output=True, check=False).returncode:
        pytest.skip("needs a mount namespace")
    cases = Path(__file__).with_name("full_disk_cases.py")
    command = [*unshare, sys.executable, "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", cases]
    environment = os.environ | {"OUTER_MOUNT_NAMESPACE": os.readlink("/proc/self/ns/mnt")}
    assert subprocess.run(command, env=environment, check=False).returncode == 0
