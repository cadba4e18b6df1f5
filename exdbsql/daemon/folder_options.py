"""The configuration of ``exdbsql serve DIR``. Options override variables, which override the defaults."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from exdbsql.backup.information import WithoutArchive
from exdbsql.common.address import Address, parse_address
from exdbsql.daemon.config import NodeConfig, check_config
from exdbsql.daemon.environment import apply_overrides, is_service_link, variable_error
from exdbsql.database.folder_settings import NODE_VARIABLES
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError

SQL_VARIABLE: Final = "EXDBSQL_SQL_LISTEN"


@dataclass(frozen=True, slots=True)
class FolderOptions:
    """The directory, and the options that a standalone server and a node share.

    Attributes:
        http: the address of the status page, "" for the default one, or None for no choice.
        is_embedded: only the ports that an option or a variable names are opened.
        working_directory: where the relative paths in the variables begin.
    """

    folder: Path
    listen: str | None = None
    port: int | None = None
    schema: Path | None = None
    archive: str | None = None
    without_archive: WithoutArchive | None = None
    http: str | None = None
    is_embedded: bool = False
    environment: Mapping[str, str] = field(default_factory=lambda: os.environ)
    working_directory: Path = field(default_factory=Path)

    @property
    def has_sql_port(self) -> bool:
        """Whether clients can connect over TCP."""
        is_named = self.listen is not None or self.port is not None or bool(self.environment.get(SQL_VARIABLE))
        return is_named or not self.is_embedded

    def values(self, *, refused: tuple[str, ...], reason: str) -> dict[str, Any]:
        """The unchecked sections. Raises InterfaceError, also for a variable whose name begins as in `refused`."""
        environment = {name: text for name, text in self.environment.items() if name not in NODE_VARIABLES}
        for name in [name for name in environment if name.upper().startswith(refused)]:
            if (text := environment.pop(name)) and not is_service_link(name, text):
                raise variable_error(name, reason, "Unset it, or use a configuration file: exdbsql serve -c FILE")
        database: dict[str, Any] = {"name": "exdb", "schema": os.devnull, "memory": "100%"}
        values: dict[str, Any] = {"database": database, "sql": {}}
        apply_overrides(values, NodeConfig, environment)
        if database.get("is_disk", True) is not True:
            hint = "Unset it. A server in memory needs a configuration file: exdbsql serve -c FILE"
            raise variable_error("EXDBSQL_DATABASE_IS_DISK", "contradicts serve DIR, which is always durable", hint)
        state_dir = self.working_directory / Path(database.get("state_dir") or self.folder).expanduser()
        if state_dir.resolve() != self.folder.resolve():
            hint = "Unset it, or give it the same directory."
            raise variable_error("EXDBSQL_DATABASE_STATE_DIR", f"names another directory than {self.folder}", hint)
        if self.archive is not None:
            values.setdefault("archive", {})["url"] = self.archive
        if self.http is not None:
            values.setdefault("http", {}).update({"listen": self.http} if self.http else {})
        if self.without_archive is not None:
            database["without_archive"] = self.without_archive
        database |= {"schema": str(self.schema or database["schema"]), "is_disk": True, "state_dir": str(self.folder)}
        return values

    def choose_sql_address(self, sql: dict[str, Any], default: Address) -> None:
        """Set ``listen`` in the section `sql`. Raises InterfaceError."""
        address = default
        for text in filter(None, (sql.get("listen"), self.listen)):
            address = parse_address(text, default_port=address.port, lowest_port=0)
        sql["listen"] = str(address if self.port is None else Address(address.host, self.port))
        if not address.is_loopback:
            require_password(sql, parse_address(sql["listen"], lowest_port=0))

    def checked(self, values: dict[str, Any]) -> NodeConfig:
        """The configuration with these sections. Raises InterfaceError."""
        return check_config(values, self.working_directory / "environment")


def require_password(sql: dict[str, Any], address: Address) -> None:
    """Loopback clients need it too, because a proxy or a container's port mapping makes remote clients look local."""
    if not (sql.get("admin_password") or sql.get("admin_password_file")):
        hint = "Set EXDBSQL_SQL_ADMIN_PASSWORD or EXDBSQL_SQL_ADMIN_PASSWORD_FILE for the user exdb."
        raise exposed(address, "a password", hint)
    if sql.setdefault("auth", "password") != "password":
        raise exposed(address, "a password", "Unset EXDBSQL_SQL_AUTH.")


def exposed(address: Address, missing: str, hint: str) -> InterfaceError:
    """The error for an address beyond loopback that lacks a protection."""
    message = f"{address} is reachable from the network, so the server requires {missing}"
    return InterfaceError(message, sqlstate=sqlstate.CONFIG_FILE_ERROR, hint=hint)
