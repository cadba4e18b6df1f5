"""Runs a program whose disk can become slow or hang: `disk_gate.py CONTROL FOLDER PROGRAM [ARGUMENT...]`.

The file CONTROL holds the seconds that a sync takes. While that is infinite, writes to FOLDER hang too. A seccomp
filter reports these system calls to a child process, which lets each continue when it is due. Unlike LD_PRELOAD, that
also works for programs in Go. See seccomp_unotify(2).
"""

import ctypes
import fcntl
import math
import mmap
import os
import select
import socket
import struct
import sys
import time
from contextlib import suppress

SYNCS = b"fsync", b"fdatasync"
WRITES = b"write", b"writev", b"pwrite64", b"pwritev", b"pwritev2", b"ftruncate", b"fallocate"
ALLOW, NOTIFY = 0x7FFF0000, 0x7FC00000
RECEIVE, SEND, CONTINUE = 0xC0502100, 0xC0182101, 1
NOTIFICATION, RESPONSE, SECONDS = struct.Struct("QI4xi12xQ40x"), struct.Struct("Q12xI"), struct.Struct("d")
RECHECK_S = 0.02


def install_filter(seccomp):
    """Return the descriptor that receives the calls."""
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
    calls = map(seccomp.seccomp_syscall_resolve_name, SYNCS + WRITES)
    if any(seccomp.seccomp_rule_add(rules, NOTIFY, call, 0) for call in calls) or seccomp.seccomp_load(rules):
        raise SystemExit("could not install the seccomp filter")
    return seccomp.seccomp_notify_fd(rules)


def delay_calls(listener, control, folder, syncs):
    """Answer calls until the program has ended."""
    events, held, wait_s = select.poll(), {}, None
    events.register(listener, select.POLLIN)
    while True:
        select.select([listener], [], [], wait_s)  # poll would round the time up to milliseconds
        (sync_s,) = SECONDS.unpack(control)
        for _, event in events.poll(0):
            if event & select.POLLHUP:
                return
            with suppress(FileNotFoundError):  # a signal has interrupted the call
                notification = fcntl.ioctl(listener, RECEIVE, bytes(NOTIFICATION.size))
                call, thread, number, descriptor = NOTIFICATION.unpack(notification)
                if number in syncs or (sync_s == math.inf and is_inside(folder, thread, descriptor)):
                    held[call] = time.monotonic()
                else:
                    release(listener, call)
        now = time.monotonic()
        for call in [call for call, since in held.items() if since + sync_s <= now]:
            del held[call]
            release(listener, call)
        wait_s = min(RECHECK_S, min(held.values()) + sync_s - now) if held else None


def is_inside(folder, thread, descriptor):
    with suppress(OSError):
        return os.readlink(f"/proc/{thread}/fd/{descriptor}").startswith(folder + os.sep)
    return False


def release(listener, call):
    with suppress(FileNotFoundError):
        fcntl.ioctl(listener, SEND, RESPONSE.pack(call, CONTINUE))


def main(control, folder, *command):
    seccomp = ctypes.CDLL("libseccomp.so.2")
    parent, child = socket.socketpair()
    if os.fork():
        socket.send_fds(parent, [b"."], [install_filter(seccomp)])
        os.execvp(command[0], command)
    parent.close()
    (listener,) = socket.recv_fds(child, 1, 1)[1]
    with open(control, "r+b") as file, mmap.mmap(file.fileno(), 0) as shared:
        delay_calls(listener, shared, folder, set(map(seccomp.seccomp_syscall_resolve_name, SYNCS)))


if __name__ == "__main__":
    main(*sys.argv[1:])
