"""Runs the files of ``/docker-entrypoint-initdb.d``.

They were written for PostgreSQL's image, so psql and bash read them here too. Those programs report the line of an
error.
"""

import os
import signal
import subprocess
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.engine.durability import progress
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

_CHECK_INTERVAL_S: Final = 0.2
# DISCARD ALL fails if a script ends inside a transaction, which would otherwise be rolled back silently.
_PSQL: Final = "psql --no-psqlrc --no-password --quiet --set ON_ERROR_STOP=1 --file {} --command 'DISCARD ALL'"
_COMMANDS: Final = {
    ".sql": _PSQL.format('"$0"'),
    ".sql.gz": 'gzip -dc "$0" | ' + _PSQL.format("-"),
    ".sql.xz": 'xz -dc "$0" | ' + _PSQL.format("-"),
    ".sql.zst": 'zstd -dc "$0" | ' + _PSQL.format("-"),
    ".sh": """if [ -x "$0" ]; then exec "$0"; fi; trap 'echo "$0:$LINENO: exit status $?" >&2' ERR; . "$0" """,
}


def run_scripts(folder: Path, environment: Mapping[str, str], check: Callable[[], object]) -> None:
    """Run the scripts in `folder`, if it exists. `check` is called several times a second, and its error ends them.

    Raises:
        OperationalError: a script has failed.
    """
    # Kubernetes keeps the files of a volume in hidden folders.
    paths = [path for path in folder.iterdir() if not path.name.startswith(".")] if folder.exists() else []
    for path in sorted(paths, key=_dictionary_order):
        command = next((command for suffix, command in _COMMANDS.items() if path.name.endswith(suffix)), None)
        if command is None:
            progress.log.warning("ignoring %s: the name ends in none of %s", path, ", ".join(_COMMANDS))
            continue
        progress.log.info("running %s", path)
        if path.suffix == ".sql":
            _check_text(path)
        if status := _run(["bash", "-Eeo", "pipefail", "-c", command, str(path.absolute())], environment, check):
            raise _failure(path, f"exit status {status}")


def _dictionary_order(path: Path) -> tuple[list[tuple[bool, str]], str]:
    """PostgreSQL's image sorts in the locale en_US, which ignores case and puts punctuation before digits."""
    return [(character.isalnum(), character) for character in path.name.lower()], path.name


def _check_text(path: Path) -> None:
    """psql skips a line from its first zero byte, so it would pass over a whole file in UTF-16."""
    with path.open("rb") as file:
        if b"\0" in file.read(4096):
            raise _failure(path, "it has zero bytes and may be UTF-16; save it as UTF-8")


def _run(command: list[str], environment: Mapping[str, str], check: Callable[[], object]) -> int:
    check()
    with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    return process.wait(_CHECK_INTERVAL_S)
                check()
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def _failure(path: Path, why: str) -> OperationalError:
    return OperationalError(
        f"initialization script {path} failed: {why}",
        sqlstate=sqlstate.CONFIG_FILE_ERROR,
        hint="Correct the script and restart. The server then empties the database and runs all scripts again.",
    )
