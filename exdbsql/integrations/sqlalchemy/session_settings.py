"""Gives a new session the settings that it would have over PostgreSQL's protocol."""

from exdbsql import Connection, DatabaseError, NotSupportedError, ProgrammingError
from exdbsql.common.startup_options import parse_options
from exdbsql.pgwire.settings import client_defaults
from exdbsql.schema.sqlstate import FEATURE_NOT_SUPPORTED, INVALID_PARAMETER_VALUE, UNDEFINED_COLUMN, UNDEFINED_OBJECT


def apply_settings(connection: Connection, options: str, application_name: str | None) -> None:
    """`options` has libpq's syntax. It overrides the settings of the role and database, which override the defaults."""
    stored = _stored_settings(connection)
    hub_only = connection.execute("SELECT current_setting('hub_only', true)").fetchone() == ("on",)
    for name, value in client_defaults(hub_only=hub_only).items():
        if name not in stored:
            _set_if_known(connection, name, value)
    settings = dict(parse_options(options))
    if application_name is not None:
        settings["application_name"] = application_name
    for setting in settings.items():
        connection.execute("SELECT set_config(?, ?, false)", setting)
    connection.commit()


def _set_if_known(connection: Connection, name: str, value: str) -> None:
    """An older server may lack a setting or one of its values. It then keeps its own default."""
    try:
        connection.execute("SELECT set_config(?, ?, false)", (name, value))
    except DatabaseError as error:
        if error.sqlstate not in (UNDEFINED_OBJECT, INVALID_PARAMETER_VALUE):
            raise
        connection.rollback()
    connection.commit()


def _stored_settings(connection: Connection) -> set[str]:
    try:
        rows = connection.execute(
            "SELECT rolconfig FROM pg_catalog.pg_roles WHERE rolname = session_user UNION ALL "
            "SELECT setconfig FROM pg_catalog.pg_db_role_setting JOIN pg_catalog.pg_database d ON d.oid = setdatabase "
            "WHERE datname = current_database()"
        )
    except (NotSupportedError, ProgrammingError) as error:
        if error.sqlstate in (FEATURE_NOT_SUPPORTED, UNDEFINED_COLUMN):
            raise NotSupportedError("the SQLAlchemy dialect needs a newer version of the server") from error
        raise
    return {entry.partition("=")[0] for (entries,) in rows for entry in entries or ()}
