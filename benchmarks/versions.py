"""Runs the exdbsql of another commit."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PACKAGES = ("cluster", "engine", "schema", "shell")
"""The folders to which the package `exdbsql` has links."""


def releases() -> dict[str, str]:
    """Return the commits of the earlier releases by version, the oldest first."""
    guide = (ROOT / "docs/reference/upgrading.md").read_text(encoding="utf-8")
    return dict(re.findall(r"(?m)^\| ([\d.]+) \| `([0-9a-f]+)`", guide))


def extract(commit: str) -> Path:
    """Return a folder with the source of a commit or release. It stays, so that later runs find its bytecode."""
    commit = releases().get(commit, commit)
    command = ["git", "rev-parse", "--verify", "--end-of-options", f"{commit}^{{commit}}"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if found.returncode:
        raise SystemExit(f"{commit} is not a commit of this repository")
    folder = ROOT / ".venv/compared" / found.stdout.strip()
    folder.mkdir(parents=True, exist_ok=True)
    archive = subprocess.check_output(["git", "archive", folder.name, "exdbsql", *PACKAGES], cwd=ROOT)
    subprocess.run(["tar", "-xC", folder], input=archive, check=True)
    return folder


def program(source: Path, code: str = "from exdbsql.shell.cli import main; main()") -> list[str]:
    """Python's arguments to run `code`, by default the command line, with the exdbsql in `source`."""
    paths = [str(source), str(Path(__file__).parent), str(Path(sys.prefix, "released"))]
    check = "import exdbsql; assert exdbsql.__file__.startswith(sys.path[0])"
    return ["-c", f"import sys; sys.path[:0] = {paths!r}; {check}; {code}"]
