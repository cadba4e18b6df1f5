"""The interface of an outside test suite, and its installation."""

import json
import subprocess
import sys
import tarfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

PLUGINS = Path(__file__).with_name("plugins")


@dataclass(frozen=True)
class Outcome:
    status: str
    """passed, skipped, failed (an assertion) or error (any other exception)."""
    sqlstate: str = ""
    message: str = ""
    detail: str = ""


@dataclass(frozen=True)
class Suite:
    package: str
    version: str
    requirements: tuple[str, ...]
    run: Callable[[Path, dict[str, str], Sequence[str]], None]
    """Takes the source folder, the environment and the tests to run (all if empty).

    CONFORMANCE_DSN in the environment is the server's connection string. The suite appends one JSON object per test to
    the file CONFORMANCE_RESULTS, with the key `test` and the fields of `Outcome`. CONFORMANCE_DRIVER is one of
    `drivers`.
    """
    drivers: tuple[str, ...] = ("psycopg",)
    needs_namespace: bool = False
    """Whether the tests and their servers must run in a network namespace that has only loopback."""

    def install(self, folder: Path) -> Path:
        """Unpack the source package into `folder`, with the requirements in its `site` folder. Return its path."""
        source = folder / f"{self.package}-{self.version}"
        marker = source / ".installed"
        if not marker.exists():
            _pip("download", "--no-deps", "--no-binary", self.package, "-d", folder, f"{self.package}=={self.version}")
            with tarfile.open(f"{source}.tar.gz") as archive:
                archive.extractall(folder, filter="data")
            if self.requirements:
                _pip("install", "--upgrade", "--no-compile", "--target", source / "site", *self.requirements)
            marker.touch()
        return source


def _pip(*arguments: str | Path) -> None:
    subprocess.run([sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments], check=True)


def read_outcomes(path: Path) -> dict[str, Outcome]:
    """Return the last recorded outcome of each test."""
    lines = path.read_text(encoding="utf-8").splitlines() if path.exists() else []
    return {record.pop("test"): Outcome(**record) for record in map(json.loads, lines)}
