"""The disk of one server: a tmpfs in a private mount namespace, behind `disk_gate`."""

import errno
import os
import shutil
import subprocess
import sys
from pathlib import Path

from exdbsql.engine.log.padding import unpadded_size

from . import disk_gate

UNSHARE = ["unshare", "--mount", *(["--map-root-user"] if os.geteuid() else [])]
NSENTER = ["nsenter", "--mount", *(["--user", "--preserve-credentials"] if os.geteuid() else [])]


class Disk:
    """The server finds the disk at `folder`, and this process at `files`. `prefix` begins the server's command line."""

    def __init__(self, folder, megabytes, sync_s):
        folder.mkdir()
        self.folder, self._control = folder, folder.with_suffix(".gate")
        self._control.touch()
        self.set_sync_time(sync_s)
        # This process keeps the files while the server is down. It ends when its input closes.
        script = f'mount -t tmpfs -o size={megabytes}m,mode=700 none "$0" && echo && exec cat'
        command = [*UNSHARE, "sh", "-c", script, folder]
        self._keeper = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        if not self._keeper.stdout.readline():
            raise RuntimeError(f"could not mount a tmpfs on {folder}")
        self.files = Path(f"/proc/{self._keeper.pid}/root{folder}")
        gate = [sys.executable, "-IS", disk_gate.__file__, self._control, folder]
        self._enter, self._megabytes = [*NSENTER, f"--target={self._keeper.pid}"], megabytes
        self.prefix = [*self._enter, *gate]

    def close(self):
        self._keeper.kill()
        self._keeper.communicate()

    def set_sync_time(self, seconds):
        with self._control.open("r+b") as control:
            control.write(disk_gate.SECONDS.pack(seconds))

    def fill(self):
        """Take all free space, as another program would. The server can reuse what it frees later."""
        self._resize((shutil.disk_usage(self.files).used >> 20) + 32)  # a large filler would cost time and memory
        with (self.files / "filler").open("ab") as filler:
            while free := shutil.disk_usage(self.files).free:
                try:
                    os.posix_fallocate(filler.fileno(), filler.seek(0, os.SEEK_END), min(free, 16 << 20))
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise

    def make_room(self):
        (self.files / "filler").unlink()
        self._resize(self._megabytes)

    def _resize(self, megabytes):
        remount = ["mount", "--options-mode=ignore", "-o", f"remount,size={megabytes}m", self.folder]
        subprocess.run([*self._enter, *remount], check=True)

    def flip_bit(self, pattern):
        """Flip a bit in the middle of the largest file that matches, and return its path."""
        path = max(self.files.glob(pattern), key=lambda path: path.stat().st_size)
        with path.open("r+b") as file:
            middle = file.seek(unpadded_size(path) // 2)
            os.pwrite(file.fileno(), bytes([file.read(1)[0] ^ 1]), middle)
        return path
