"""The module that Django loads for ``ENGINE``.

The database's process can be replaced, which ends its connections. Health checks are therefore always on. Within a
request, a lost connection is replaced only after its error, because it may have held a lock or a temporary table.
"""

from copy import copy
from typing import Any, Final

from django.db import DEFAULT_DB_ALIAS, OperationalError
from django.db.backends.postgresql import base, client

from exdbsql.integrations.django.creation import DatabaseCreation
from exdbsql.integrations.django.folders import TEST_FOLDER, Settings, database_of, django_errors, postgresql_settings

_RETRIES: Final = 2


class DatabaseClient(client.DatabaseClient):  # type: ignore[misc]  # Django has no type annotations
    """Runs psql for ``dbshell``."""

    @classmethod
    def settings_to_cmd_args_env(cls, settings_dict: Settings, parameters: list[str]) -> Any:
        return super().settings_to_cmd_args_env(postgresql_settings(settings_dict), parameters)


class DatabaseWrapper(base.DatabaseWrapper):  # type: ignore[misc]  # Django has no type annotations
    """Opens the folder for the first connection."""

    client_class = DatabaseClient
    creation_class = DatabaseCreation

    def __init__(self, settings_dict: Settings, alias: str = DEFAULT_DB_ALIAS) -> None:
        settings_dict["CONN_HEALTH_CHECKS"] = True
        if pool := settings_dict["OPTIONS"].get("pool"):
            settings_dict["OPTIONS"]["pool"] = {"check": _check_pooled} | ({} if pool is True else pool)
        super().__init__(settings_dict, alias)

    def get_connection_params(self) -> Any:
        translated = copy(self)
        translated.settings_dict = postgresql_settings(self.settings_dict)
        return base.DatabaseWrapper.get_connection_params(translated)

    def connect(self) -> None:
        """Try again if a dying process has accepted the connection. libpq gives no SQLSTATE that would tell."""
        if self.pool is None:  # A pool tries again by itself.
            with django_errors():
                database = database_of(self.settings_dict)
            for _ in range(_RETRIES):
                try:
                    with self.wrap_database_errors:
                        super().connect()
                    return
                except OperationalError:
                    self.close()
                with django_errors():
                    database.connect().close()  # This waits for the next owner, or tells why there is none.
        super().connect()

    def close_if_health_check_failed(self) -> None:
        """Also drop a connection whose loss was reported, because a job runner has no request that would end."""
        if self.connection is not None and self.connection.closed and self.autocommit and not self.in_atomic_block:
            self.close()
        super().close_if_health_check_failed()

    def close_pool(self) -> None:
        """Django would first create a missing pool, which opens the folder."""
        if (pool := self._connection_pools.pop(self.alias, None)) is not None:
            pool.close()

    def _configure_role(self, connection: Any) -> bool:
        return TEST_FOLDER not in self.settings_dict and super()._configure_role(connection)


def _check_pooled(connection: Any) -> None:
    """Replace all lost connections at once. The pool would pause twice as long after each one."""
    pool = connection._pool
    try:
        pool.check_connection(connection)
    except base.Database.OperationalError:
        pool.check()
        raise
