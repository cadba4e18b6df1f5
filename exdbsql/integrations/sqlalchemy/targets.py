"""Translates SQLAlchemy's URL and `connect_args` to a target of `exdbsql.connect`."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from sqlalchemy import URL, exc

from exdbsql.schema.files.local_paths import local_path


def url_arguments(url: URL) -> dict[str, Any]:
    """The keyword arguments of `target_of`. Hosts in the query string follow the URL's own host."""
    arguments = {**url.translate_connect_args(username="user"), **url.query}
    if url.host and "host" in url.query:
        arguments["host"] = (url.host, *url.normalized_query["host"])
    return arguments


def target_of(host: str | Sequence[str] = (), database: str | Path | None = None, **options: Any) -> str | Path | None:
    """An ``exdb://`` URL, a directory, or None for the in-memory database."""
    if not host:
        if options:
            raise exc.ArgumentError(f"an exdbsql URL without a host does not accept {', '.join(options)}")
        return local_path("database", database) if database and database != ":memory:" else None
    port = options.pop("port", None)
    hosts = (host if isinstance(host, str) else ",".join(host)).split(",")
    user, password = (quote(options.pop(name, None) or "", safe="") for name in ("user", "password"))
    addresses = ",".join(_address(name, port) for name in hosts)
    return f"exdb://{user}:{password}@{addresses}/{quote(str(database or ''), safe='')}?{urlencode(options)}"


def _address(host: str, port: int | str | None) -> str:
    if host.count(":") > 1 and not host.startswith("["):
        host = f"[{host}]"
    has_port = ":" in host.rpartition("]")[2]
    return host if has_port or port is None else f"{host}:{port}"
