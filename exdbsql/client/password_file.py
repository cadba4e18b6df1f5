"""Reads libpq's password file (PostgreSQL's manual, "The Password File")."""

import logging
import os
import re
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.common.address import Address

_LINE: Final = re.compile(r"(?!#)" + r"((?:\\.|[^\\:])*):" * 4 + r"((?:\\.?|[^\\:])*)")
_ESCAPE: Final = re.compile(r"\\(.)")
_DEFAULT_NAME: Final = "exdb"  # of the role and of the database


def stored_password(file: str, address: Address, database: str | None, user: str | None) -> str | None:
    """The password of the first matching line. The default host, 127.0.0.1, also matches ``localhost``."""
    default = os.path.expandvars("%APPDATA%/postgresql/pgpass.conf") if os.name == "nt" else "~/.pgpass"
    lines = _lines(Path(os.path.expanduser(file or os.environ.get("PGPASSFILE") or default)))
    hosts = [address.host, "localhost"] if address.host == "127.0.0.1" else [address.host]
    wanted = hosts, [str(address.port)], [database or _DEFAULT_NAME], [user or _DEFAULT_NAME]
    for line in filter(None, map(_LINE.match, lines)):
        if all(line[at] == "*" or _ESCAPE.sub(r"\1", line[at]) in names for at, names in enumerate(wanted, 1)):
            return _ESCAPE.sub(r"\1", line[5])
    return None


def _lines(path: Path) -> list[str]:
    with suppress(OSError, ValueError):
        mode = path.stat().st_mode
        if stat.S_ISREG(mode) and (os.name == "nt" or not mode & 0o077):
            return path.read_text("utf-8-sig", "replace").split("\n")
        logging.getLogger("exdbsql").warning('password file "%s" is ignored: it must be a file with mode 0600', path)
    return []
