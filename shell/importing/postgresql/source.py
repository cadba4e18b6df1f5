"""Obtains the script of a PostgreSQL database from a file, from pg_restore or from pg_dump."""

import io
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from urllib.parse import quote

from exdbsql.auth.tls import SYSTEM_ROOTS
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.shell.importing.postgresql.parameters import read_parameters, split_password, system_roots
from exdbsql.shell.importing.postgresql.script import read_script
from exdbsql.shell.importing.steps import Options, Plan
from exdbsql.shell.importing.translation.values import noting_losses

_FLAGS = ("--no-tablespaces", "--create")  # only --create writes the database's settings, which the report lists
# By default, libpq waits for two hours if the server's machine vanishes.
_KEEPALIVES = "keepalives_idle=10&keepalives_interval=10&keepalives_count=3"


@contextmanager
def open_source(path: Path, options: Options) -> Iterator[Plan]:
    """Opens a dump in any format of pg_dump."""
    is_archive = _is_archive(path)
    restore = ["pg_restore", *_FLAGS, "--file=-", str(path.absolute())]
    with TemporaryFile() as spool:
        with _output(restore, {}) if is_archive else path.open(encoding="utf-8") as lines:
            plan = read_script(lines, str(path), spool, options.encoding, is_generated=is_archive)
        yield noting_losses(plan, options)


@contextmanager
def open_server(url: str, options: Options, flags: Sequence[str] = ()) -> Iterator[Plan]:
    """Dumps a running database, with further `flags` of pg_dump. The dump is complete before the target changes."""
    address, password = split_password(url)
    address, _, query = address.partition("?")
    address += f"?{_KEEPALIVES}&{query}".rstrip("&")  # The URL's own values come last, so they win.
    values = read_parameters(url)
    if values.get("sslrootcert") == SYSTEM_ROOTS and "service" not in values and _pg_dump_version() < 16:
        address += f"&sslmode=verify-full&sslrootcert={quote(system_roots())}"
    dump = ["pg_dump", *_FLAGS, *flags, f"--dbname={address}", *([] if options.encoding else ["--encoding=UTF8"])]
    with TemporaryFile() as spool:
        with _output(dump, {"PGPASSWORD": password} if password else {}) as lines:
            plan = read_script(lines, "the output of pg_dump", spool, options.encoding, is_generated=True)
        yield noting_losses(plan, options)


def _pg_dump_version() -> int:
    with _output(["pg_dump", "--version"], {}) as lines:
        return int(found[0]) if (found := re.search(r"\d+", "".join(lines))) else 0


def _is_archive(path: Path) -> bool:
    if strict_paths.is_dir(path):
        return True
    with path.open("rb") as file:
        return file.read(8).startswith((b"PGDMP", b"toc.dat\0"))


@contextmanager
def _output(command: list[str], environment: Mapping[str, str]) -> Iterator[Iterable[str]]:
    """Yields the lines of a program's output. At their end, a failure of the program raises its message."""
    if shutil.which(command[0]) is None:
        raise OperationalError(f"{command[0]} is not in PATH", hint="Install the PostgreSQL client programs.")
    with (
        TemporaryFile() as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, env={**os.environ, **environment}) as process,
    ):
        assert process.stdout is not None
        text = io.TextIOWrapper(process.stdout, "utf-8", "surrogateescape", newline="\n")

        def lines() -> Iterator[str]:
            yield from text
            if process.wait():
                errors.seek(0)
                raise _failure(command[0], process.returncode, errors.read().decode(errors="replace").strip())

        try:
            yield lines()
        finally:
            process.kill()


def _failure(program: str, code: int, message: str) -> OperationalError:
    is_old = "version mismatch" in message or "unsupported version" in message
    hint = f"Put a {program} in PATH that is at least as new as the source." if is_old else None
    return OperationalError(f"{program} failed with exit code {code}", detail=message, hint=hint)
