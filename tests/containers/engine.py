"""Stands in for a container engine, with bubblewrap.

An image has the system files of debian.py, and the package as the Dockerfile installs it. Python and its libraries are
those of the tests. A container has its own network, mounts, process IDs and host name, no capabilities, and a read-only
root.
"""

import http.client
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import sysconfig
from collections import defaultdict
from contextlib import closing, suppress
from pathlib import Path

from tests.containers.debian import DOCKERFILE
from tests.containers.network import GATEWAY, IPV6_GATEWAY, Network, run
from waiting import eventually

ROOT = Path(__file__).parents[2]
LIBRARIES = sysconfig.get_path("purelib")
SYSTEM_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
DEBIAN = Path(sys.prefix, "debian")
_OFFLINE = ("--no-index", "--no-build-isolation", "--no-compile")


def system_mounts(root: Path) -> dict:
    """The programs and libraries of a system. The engine adds files to /etc, so that is mounted in parts."""
    names = ("usr", "bin", "sbin", "lib", "lib64", "etc/alternatives", "etc/ld.so.cache", "etc/ssl")
    return {f"/{name}": root / name for name in names if (root / name).exists()}


class Image:
    """The settings of the Dockerfile, and the virtual environment that it builds."""

    def __init__(self, folder: Path) -> None:
        lines = defaultdict(list)
        for word, rest in re.findall(r"^([A-Z]+) (.+)", DOCKERFILE, re.MULTILINE):
            lines[word].append(rest)
        (self.volume,), (self.user,) = lines["VOLUME"], lines["USER"]
        self.entrypoint, self.command = json.loads(*lines["ENTRYPOINT"]), json.loads(*lines["CMD"])
        self.health_check = json.loads(lines["HEALTHCHECK"][0].partition("CMD")[2])
        words = shlex.split(lines["ENV"][0].replace("$PATH", SYSTEM_PATH))
        self.environment = dict(word.split("=", 1) for word in words)
        prefix = lines["COPY"][-1].split()[-1]
        python = os.path.realpath(sys.base_prefix)
        assert not python.startswith("/usr"), "a Python in /usr would bring this machine's files into the image"
        self.mounts = system_mounts(DEBIAN) | {python: python, LIBRARIES: LIBRARIES}
        self.mounts[prefix] = folder / "environment"
        # The libraries have no bytecode, and compiling all of it would take longer than this shared cache.
        self.bytecode = volume(folder / "bytecode", self.user)
        self._build(folder, prefix, shlex.split(lines["RUN"][0].partition("/bin/pip ")[2]))

    def _build(self, folder: Path, prefix: str, pip_arguments: list[str]) -> None:
        source, environment = folder / "source", self.mounts[prefix]
        source.mkdir()
        for name in re.findall(r"^!(.+)", (ROOT / ".dockerignore").read_text(), re.MULTILINE):
            run("cp", "-a", ROOT / name, source)
        run(sys.executable, "-m", "venv", "--without-pip", environment)
        (environment / "bin/python").unlink()
        (environment / "bin/python").symlink_to(os.path.realpath(sys.executable))
        (next(environment.glob("lib/*/site-packages")) / "libraries.pth").write_text(LIBRARIES)
        run(
            *("bwrap", "--dev", "/dev", "--tmpfs", "/tmp", *_binds("--ro-bind", self.mounts)),
            *(*_binds("--bind", {prefix: environment, "/source": source}), "--chdir", "/source"),
            *(f"{prefix}/bin/python", "-Pm", "pip", *pip_arguments, *_OFFLINE),
            env={"PATH": SYSTEM_PATH, "HOME": "/tmp"},
        )
        shutil.rmtree(source)


def _binds(option: str, mounts: dict) -> list[str]:
    """Without --dir, only root could enter the folders above a mount point."""
    parts = [("--dir", os.path.dirname(target), option, str(source), target) for target, source in mounts.items()]
    return [word for part in parts for word in part]


def volume(path: Path, user: str) -> Path:
    """A folder that `user` can write, with the lost+found of a formatted disk."""
    (path / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
    os.chown(path, *map(int, user.split(":")))
    return path


class Container:
    """A container that keeps its address until `remove`. Each mapping of mounts goes from the inner path to the outer."""

    def __init__(
        self, image: Image, network: Network, folder: Path, hostname: str, user: str | None = None, *, ipv6=False
    ) -> None:
        self.image, self.hostname, self.user = image, hostname, user or image.user
        self.environment: dict[str, str] = {}
        self.writable, self.read_only = {}, {}
        self.process: subprocess.Popen | None = None
        self._folder = folder
        folder.mkdir(parents=True)
        self._namespace = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=-1, stdout=-1)
        self._namespace.stdout.readline()
        self.address = network.attach(self._namespace.pid, ipv6=ipv6)
        self._name_server = IPV6_GATEWAY if ipv6 else GATEWAY

    def start(self, command: list[str] | None = None) -> Container:
        """Start the image's command, or another one, as process 1."""
        files = {
            "hosts": f"127.0.0.1 localhost\n{self.address} {self.hostname} {self.hostname.partition('.')[0]}\n",
            "resolv.conf": f"nameserver {self._name_server}\n",
            "passwd": f"exdbsql:x:{self.image.user}::/tmp:/bin/sh\n",
        }
        for name, text in files.items():
            (self._folder / name).write_text(text)
        read_only = self.image.mounts | {f"/etc/{name}": self._folder / name for name in files} | self.read_only
        writable = self.writable | {"/bytecode": self.image.bytecode}
        reader, writer = os.pipe()
        with open(reader) as information, (self._folder / "log").open("a") as log:
            self.process = subprocess.Popen(
                [
                    *("nsenter", "--target", str(self._namespace.pid), "--net", "bwrap", "--info-fd", str(writer)),
                    *("--unshare-pid", "--as-pid-1", "--unshare-uts", "--hostname", self.hostname.partition(".")[0]),
                    *("--proc", "/proc", "--dev", "/dev", *_binds("--bind", writable)),
                    *(*_binds("--ro-bind", read_only), "--remount-ro", "/", "--chdir", "/"),
                    *self._as_user(command or self.image.entrypoint + self.image.command),
                ],
                env=self._variables(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=[writer],
                start_new_session=True,
            )
            os.close(writer)
            self._pid = json.load(information)["child-pid"]
        return self

    def _variables(self) -> dict[str, str]:
        given = {"HOME": "/tmp", "PYTHONPYCACHEPREFIX": "/bytecode", "PYTHONTZPATH": "/usr/share/zoneinfo"}
        return given | self.image.environment | self.environment

    def _as_user(self, command: list[str]) -> list[str]:
        user, group = self.user.split(":")
        return ["setpriv", "--reuid", user, "--regid", group, "--clear-groups", "--no-new-privs", *command]

    def execute(self, *command: str) -> subprocess.CompletedProcess:
        """Like `docker exec`."""
        words = ["nsenter", "--target", str(self._pid), "--all", *self._as_user(list(command))]
        return subprocess.run(words, env=self._variables(), capture_output=True, text=True, timeout=100, check=False)

    def answers(self, path: str, port: int = 5700, timeout_s: float = 5) -> bool:
        """Like a probe of Kubernetes."""
        connection = http.client.HTTPConnection(self.address, port, timeout=timeout_s)
        with suppress(OSError, http.client.HTTPException), closing(connection):
            connection.request("GET", path)
            return 200 <= connection.getresponse().status < 400
        return False

    def wait_ready(self) -> Container:
        eventually(lambda: self.answers("/ready") or not self.is_running, f"{self.hostname} is ready", 90)
        assert self.is_running, self.log
        return self

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def log(self) -> str:
        return (self._folder / "log").read_text() if self.process else ""

    def signal(self, number: int) -> None:
        if self.is_running:
            with suppress(ProcessLookupError):
                os.kill(self._pid, number)

    def stop(self, grace_s: float = 10) -> int:
        """Like `docker stop`. Returns the exit status."""
        self.signal(signal.SIGTERM)
        with suppress(subprocess.TimeoutExpired):
            return self.process.wait(grace_s)
        return self.kill()

    def kill(self) -> int:
        self.signal(signal.SIGKILL)
        return self.process.wait(30)

    def remove(self) -> None:
        if self.process is not None:
            self.kill()
        if self._namespace.poll() is None:
            self._namespace.communicate()
