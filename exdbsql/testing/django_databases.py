"""Points the databases of a Django project at a temporary server. Django then creates its test databases there."""

from typing import Any, Final
from urllib.parse import urlsplit

from django.db import DEFAULT_DB_ALIAS, connections

from exdbsql.opening import OPEN_OPTIONS

DEFAULT_NAME: Final = "exdb"
_ENGINE: Final = "django.db.backends.postgresql"
_FOLDER_ENGINE: Final = "exdbsql.integrations.django"
_SERVER_OPTIONS: Final = OPEN_OPTIONS | frozenset(
    {"service", "passfile", "host", "hostaddr", "port", "dbname", "user", "password", "assume_role"}
    | {"require_auth", "channel_binding", "gssencmode", "target_session_attrs"}
)
"""The keys of OPTIONS that describe the project's own server or folder, besides those that begin with "ssl"."""


def redirect_databases(url: str) -> None:
    """Redirect the default database and every PostgreSQL database. `url` is that of a database named DEFAULT_NAME."""
    server = urlsplit(url)
    targets = {alias: _target(connections[alias].settings_dict) for alias in connections if _is_redirected(alias)}
    # Aliases of one database must still share a database, and all others must not.
    names = {targets[DEFAULT_DB_ALIAS]: DEFAULT_NAME}
    for alias, target in targets.items():
        name = names.setdefault(target, f"{DEFAULT_NAME}_{len(names)}")
        connection = connections[alias]
        connection.close()
        settings = connection.settings_dict
        settings.update(HOST=server.hostname, PORT=str(server.port), USER=server.username, PASSWORD="", NAME=name)
        settings["TEST"] = {**settings["TEST"], "NAME": None}
        if connection.vendor == "postgresql":
            settings["OPTIONS"] = _client_options(settings["OPTIONS"])
            if settings["OPTIONS"].get("pool"):
                connection.close_pool()
            if settings["ENGINE"] == _FOLDER_ENGINE:
                settings["ENGINE"] = _ENGINE
                del connections[alias]
        else:
            settings.update(ENGINE=_ENGINE, OPTIONS=_client_options({}))
            settings["TEST"].update(CHARSET=None, COLLATION=None)
            del connections[alias]


def _is_redirected(alias: str) -> bool:
    connection = connections[alias]
    return connection.vendor == "postgresql" or DEFAULT_DB_ALIAS in (alias, connection.settings_dict["TEST"]["MIRROR"])


def _target(settings: dict[str, Any]) -> tuple[object, ...]:
    """The values that identify an alias's test database."""
    name = settings["TEST"]["NAME"] or settings["NAME"]
    return settings["HOST"], settings["PORT"], name, settings["OPTIONS"].get("service")


def _client_options(options: dict[str, Any]) -> dict[str, Any]:
    kept = {key: value for key, value in options.items() if key not in _SERVER_OPTIONS and not key.startswith("ssl")}
    return {**kept, "sslmode": "disable"}  # overrides PGSSLMODE
