"""Install third-party applications and run their journeys on three nodes. See docs/reference/applications.md.

The command needs Linux, unshare, ip, curl and jq. Applications come from PyPI, npm, conda-forge (with micromamba) and
Debian 12. Their versions are pinned, but not their indirect dependencies. Journeys that call from_debian install
packages system-wide. They and Gitea need root, and Directus needs a C++ compiler. Everything else, including the logs,
goes to --cache, by default /var/tmp/exdbsql-applications-UID. An unexpected failure gives the exit code 1.

--replay records a journey on PostgreSQL, adds 200,000 pages, issues or jobs (fill.sql), and copies the database to one
durable node. Each distinct statement runs on both servers and is rolled back. It must succeed within ten times
PostgreSQL's CPU time, measured as in benchmarks/statements.py. The log lists differing answers.

--upgrade runs a journey on three nodes of the latest release, upgrades them one by one, and restores their dump into a
new node. The dumps before the upgrade, after it and after the restore must be equal.

To add an application, copy a folder in journeys/. common.sh describes what its run.sh must do.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

from tests.applications import namespace

ROOT = Path(__file__).resolve().parents[2]
JOURNEYS = Path(__file__).resolve().parent / "journeys"
NAMES = sorted(script.parent.name for script in JOURNEYS.glob("*/run.sh"))
FILLED = sorted(script.parent.name for script in JOURNEYS.glob("*/fill.sql"))
INSTALL_TIMEOUT_S = 1200
RUN_TIMEOUT_S = 1800


def declared(name, variable):
    """The value of a variable at the head of an application's script, or the empty string."""
    lines = (JOURNEYS / name / "run.sh").read_text(encoding="utf-8").splitlines()
    return next((line.partition("=")[2].strip("'") for line in lines if line.startswith(f"{variable}=")), "")


def succeeds(command, log, timeout_s):
    with log.open("w", encoding="utf-8") as output:
        try:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            return subprocess.call(command, timeout=timeout_s, cwd=ROOT, **streams) == 0
        except subprocess.TimeoutExpired:
            print(f"timed out after {timeout_s} s", file=output)
            return False


def check(name, cache, server):
    """Return the result of one application, and the log of its last step."""
    script, folder = JOURNEYS / name / "run.sh", cache / name
    folder.mkdir(parents=True, exist_ok=True)
    log = folder / "install.log"
    if not succeeds(["env", f"PYTHON={sys.executable}", "bash", script, "install", folder], log, INSTALL_TIMEOUT_S):
        return "NOT INSTALLED", log
    log, servers = folder / f"{server}.log", "none" if declared(name, "OWN_NODES") else server
    command = namespace.isolated(sys.executable, "-m", "tests.applications.inside", servers, script, folder)
    if succeeds(command, log, RUN_TIMEOUT_S):
        return "passed", log
    return ("blocked" if server == "exdbsql" and declared(name, "BLOCKED_BY") else "FAILED"), log


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.applications", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"default: all of {', '.join(NAMES)}")
    parser.add_argument("--cache", type=Path, default=Path("/var/tmp") / f"exdbsql-applications-{os.geteuid()}")
    parser.add_argument("--postgresql", action="store_true", help="check the journeys on a private PostgreSQL")
    parser.add_argument("--replay", action="store_true", help="time their statements on full tables beside PostgreSQL")
    parser.add_argument("--upgrade", action="store_true", help="run them on the latest release, upgrade, dump, restore")
    options = parser.parse_args()
    server = next((mode for mode in ("replay", "postgresql", "upgrade") if getattr(options, mode)), "exdbsql")
    names = FILLED if options.replay else NAMES
    known = [name for name in names if server == "exdbsql" or not declared(name, "OWN_NODES")]
    if unknown := [name for name in options.names if name not in known]:
        parser.error(f"unknown application {unknown[0]}; choose from {', '.join(known)}")
    if not namespace.available():
        sys.exit("the applications run only in a network namespace, and unshare cannot create one")
    options.cache.mkdir(parents=True, exist_ok=True)
    if options.cache.stat().st_uid != os.geteuid():
        sys.exit(f"{options.cache} belongs to another user; choose a folder with --cache")
    failures = 0
    for name in options.names or known:
        start = time.monotonic()
        result, log = check(name, options.cache.resolve(), server)
        reason = f" by {declared(name, 'BLOCKED_BY')}" if result == "blocked" else ""
        print(f"{name:22}{declared(name, 'VERSION'):10}{time.monotonic() - start:5.0f} s  {result}{reason}", flush=True)
        if result.isupper():
            failures += 1
            last = log.read_text(encoding="utf-8", errors="replace").splitlines()[-30:]
            print(*(f"    {line[:300]}" for line in last), f"    (from {log})", sep="\n", flush=True)
        elif options.replay:
            print(f"    {log.read_text(encoding='utf-8', errors='replace').splitlines()[-1]}", flush=True)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
