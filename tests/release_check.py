"""`make release`: builds the source package and the wheel of the commit HEAD, and uses them outside the checkout.

The wheel is built from the source package, so a file that either one lacks is noticed. It is installed as a user would
install it, with the newest allowed libraries. This program needs only git and the standard library.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LAYERS = ("cluster", "engine", "schema", "shell")
UNRELEASED = " (unreleased)"


def require_equal(subject: str, found: object, expected: object) -> None:
    if found != expected:
        raise SystemExit(f"{subject}: found {found!r}, expected {expected!r}")


def is_release(changelog: str, version: str) -> bool:
    """Check that the changelog's latest release is `version`, and return whether no unreleased changes follow it."""
    headings = re.findall(r"(?m)^## (.+)", changelog)
    released = [heading for heading in headings if not heading.endswith(UNRELEASED)]
    require_equal("the latest release in CHANGELOG.md", released[:1], [version])
    return headings[0] == version


def check_contents(wheel: Path, source: Path) -> None:
    """The wheel must have exactly the files of the source folders. It would otherwise lack, for example, a data file."""
    expected = {
        f"{'exdbsql/' if folder in LAYERS else ''}{(Path(parent) / name).relative_to(source).as_posix()}"
        for folder in ("exdbsql", *LAYERS)
        for parent, _, names in os.walk(source / folder)
        for name in names
    }
    with zipfile.ZipFile(wheel) as archive:
        found = {name for name in archive.namelist() if ".dist-info/" not in name}
    require_equal("files that only the wheel or only the source has", sorted(found ^ expected), [])


def run(*command: str | Path, cwd: Path) -> str:
    """Return the output of a command that cannot import from the checkout."""
    hidden = ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX")
    environment = {name: value for name, value in os.environ.items() if name not in hidden}
    done = subprocess.run(command, cwd=cwd, env=environment, input="", capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{done.stdout}{done.stderr}failed: {' '.join(map(str, command))}")
    return done.stdout.strip()


def build(source: Path, folder: Path) -> tuple[Path, Path]:
    """Return the source package and the wheel, which are built with the locked tools."""
    python, lock = folder / "bin/python", source / "constraints.txt"
    run(sys.executable, "-m", "venv", folder, cwd=source)
    run(python, "-m", "pip", "install", "--no-compile", "--constraint", lock, "build", "setuptools", cwd=folder)
    run(python, "-m", "build", "--no-isolation", "--outdir", folder, source, cwd=folder)
    (package,), (wheel,) = folder.glob("*.tar.gz"), folder.glob("*.whl")
    return package, wheel


def use(wheel: Path, version: str, source: Path, folder: Path) -> None:
    """Install the wheel, and run an embedded database, an import and the demo's cluster."""
    python, exdbsql = folder / "venv/bin/python", folder / "venv/bin/exdbsql"
    shutil.copytree(source / "examples", folder / "examples")
    run(sys.executable, "-m", "venv", "venv", cwd=folder)
    run(python, "-m", "pip", "install", "--no-compile", wheel, cwd=folder)
    require_equal("exdbsql --version", run(exdbsql, "--version", cwd=folder), f"exdbsql {version}")
    run(python, "-P", source / "tests/e2e/embedded_use.py", cwd=folder)
    (folder / "numbers.csv").write_text("n\n20\n22\n")
    run(exdbsql, "import", "numbers.csv", "./data", cwd=folder)
    total = run(exdbsql, "shell", "./data", "-tc", "SELECT sum(n) FROM numbers", cwd=folder)
    require_equal("the sum of the imported numbers", total, "42")
    run(python, "examples/demo.py", cwd=folder)


def main(scratch: Path) -> None:
    source = scratch / "source"
    source.mkdir()
    run("git", "archive", "--output", scratch / "source.tar", "HEAD", cwd=ROOT)
    run("tar", "-xf", scratch / "source.tar", cwd=source)
    if run("git", "status", "--porcelain", "--untracked-files=no", cwd=ROOT):
        print("uncommitted changes are left out")
    version = tomllib.loads((source / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"]
    is_final = is_release((source / "CHANGELOG.md").read_text(encoding="utf-8"), version)

    package, wheel = build(source, scratch / "build")
    check_contents(wheel, source)
    use(wheel, version, source, scratch / "use")
    print(f"{package.name} and {wheel.name} passed the checks on Python {sys.version.split()[0]}")
    if is_final:
        (ROOT / "dist").mkdir(exist_ok=True)
        for file in (package, wheel):
            print(shutil.copy(file, ROOT / "dist"))
    else:
        print("they are not kept, because CHANGELOG.md has unreleased changes")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="exdbsql-release-") as temporary:
        main(Path(temporary))
