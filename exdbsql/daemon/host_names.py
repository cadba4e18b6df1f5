"""Checks the names of hosts that the commands take."""

import ipaddress
import re
from typing import Final

from exdbsql.daemon.generated_files import invalid

_LABEL: Final = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
HOST_NAME: Final = re.compile(rf"(?:{_LABEL}\.)*(?!\d+$){_LABEL}")


def checked_host(text: str) -> str:
    """The canonical form of a host, which is also safe as a folder name and in TOML."""
    host = text.strip().lower()
    if HOST_NAME.fullmatch(host) and len(host) <= 253:
        return host
    try:
        address = ipaddress.ip_address(host.removeprefix("[").removesuffix("]"))
    except ValueError:
        address = None
    if address is None or address.is_unspecified or "%" in host:
        hint = "Set ports with --sql-port and --cluster-port." if ":" in host else None
        raise invalid(f"{text!r} is not the name or IP address of a host", hint)
    return str(address)
