"""Runs a script or ``-m exdbsql`` without the interfaces that another platform lacks.

Usage: ``python hidden_interfaces.py WHAT PROGRAM...``. WHAT lists ``rocksdict``, ``macos`` and ``windows`` with commas.
"""

import importlib
import os
import runpy
import selectors
import shutil
import sys
import types
import zoneinfo
from contextlib import suppress

ONLY_LINUX = {
    "os": "fdatasync posix_fadvise posix_fallocate sched_getaffinity pipe2 eventfd memfd_create pidfd_open",
    "select": "epoll EPOLLIN EPOLLOUT",
    "socket": "SO_PEERCRED TCP_INFO TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_QUICKACK MSG_NOSIGNAL",
    "time": "CLOCK_BOOTTIME pthread_getcpuclockid",
}
ONLY_UNIX = {
    "os": "O_NONBLOCK O_CLOEXEC O_DIRECTORY pread pwrite writev fchmod chown geteuid getuid fork register_at_fork "
    "sysconf uname getloadavg killpg setsid",
    "select": "poll POLLIN POLLOUT",
    "signal": "SIGHUP SIGPIPE SIGALRM SIGSTOP SIGCONT SIGUSR1 setitimer pthread_kill pthread_sigmask",
    "socket": "AF_UNIX MSG_DONTWAIT SO_REUSEPORT",
    "time": "CLOCK_MONOTONIC clock_gettime tzset",
}
LIBRARIES = (
    "asyncio click ctypes.util multiprocessing.connection platformdirs pydantic.main subprocess tempfile tqdm uuid"
)
"""These choose their own interfaces when they are imported, so they must see the real platform."""


def remove(names_by_module):
    for module, names in names_by_module.items():
        for name in names.split():
            vars(importlib.import_module(module)).pop(name, None)


def refuse_proc(path):
    if str(path).startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", path)


def hide_linux():
    for name in LIBRARIES.split():
        importlib.import_module(name)
    remove(ONLY_LINUX)
    selectors.DefaultSelector = selectors.SelectSelector
    stat = os.stat
    os.stat = lambda path, **options: refuse_proc(path) or stat(path, **options)
    sys.addaudithook(lambda event, arguments: event == "open" and refuse_proc(arguments[0]))
    sys.platform = "darwin"


def follow_windows_rules(event, arguments):
    """Windows cannot load the program as a library, open a folder, or rename or delete an open file."""
    if event == "ctypes.dlopen" and arguments[0] is None:
        raise TypeError("a library needs a name")
    if event == "open" and isinstance(arguments[0], str) and os.path.isdir(arguments[0]):
        is_temporary_file = arguments[1] is not None or arguments[2] & os.O_TMPFILE == os.O_TMPFILE
        if not is_temporary_file:
            raise PermissionError(13, "Permission denied", arguments[0])
    if event in ("os.remove", "os.rename") and sys._getframe(1).f_globals["__name__"] != "tempfile":
        paths = [os.path.abspath(path) + "/" for path in arguments if not isinstance(path, int)]
        for descriptor in os.listdir("/proc/self/fd"):
            with suppress(FileNotFoundError):
                if (os.readlink(f"/proc/self/fd/{descriptor}") + "/").startswith(tuple(paths)):
                    raise PermissionError(13, "The file is open", arguments[0])


def hide_unix():
    import fcntl

    def locking(descriptor, mode, size):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)

    remove(ONLY_UNIX)
    shutil._use_fd_functions, shutil._rmtree_impl = False, shutil._rmtree_unsafe
    sys.modules.update(dict.fromkeys(["fcntl", "resource", "pwd", "grp", "termios"]))
    sys.modules["msvcrt"] = types.SimpleNamespace(LK_NBLCK=2, locking=locking)
    zoneinfo.reset_tzpath([])
    sys.addaudithook(follow_windows_rules)
    sys.platform = "win32"


if __name__ == "__main__":
    hidden, sys.argv = sys.argv[1].split(","), sys.argv[2:]
    if "rocksdict" in hidden:
        sys.modules["rocksdict"] = None
    if "macos" in hidden or "windows" in hidden:
        hide_linux()
    if "windows" in hidden:
        hide_unix()
    if sys.argv[0] == "-m":
        del sys.argv[0]
        runpy.run_module(sys.argv[0], run_name="__main__")
    else:
        runpy.run_path(sys.argv[0], run_name="__main__")
