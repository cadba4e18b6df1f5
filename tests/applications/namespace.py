"""Network namespaces with only a loopback interface, for third-party programs."""

import os
import shutil
import subprocess


def isolated(*command):
    """The command in a network namespace of its own. Its processes end with it."""
    as_root = ["--map-root-user"] if os.geteuid() else []
    return ["unshare", *as_root, "--net", "--pid", "--mount-proc", "--kill-child", *command]


def available():
    return bool(shutil.which("unshare")) and subprocess.call(isolated("true")) == 0


def start_loopback():
    subprocess.run([shutil.which("ip") or "/usr/sbin/ip", "link", "set", "lo", "up"], check=True)
