"""The settings of a startup packet, and those that ParameterStatus reports."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from exdbsql.common.startup_options import parse_options
from exdbsql.schema.errors import NotSupportedError

if TYPE_CHECKING:
    from exdbsql.session.session import Session

SERVER_VERSION: Final = "15.0"
EXTENSION_PREFIX: Final = "_pq_."

_NOT_SETTINGS: Final = ("user", "database", "options", "replication")
_REPORTED: Final = (
    *("application_name", "client_encoding", "DateStyle", "default_transaction_read_only", "integer_datetimes"),
    *("IntervalStyle", "server_encoding", "session_authorization", "standard_conforming_strings", "TimeZone"),
    *("is_superuser", "server_version", "in_hot_standby"),
)


def apply_startup(session: Session, parameters: Mapping[str, str]) -> None:
    """Set the session's defaults.

    The client's values override those of the role and the database, which override the protocol's.
    """
    if parameters.get("replication", "off").lower() not in ("off", "false", "no", "0", "database"):
        raise NotSupportedError("physical replication connections are not supported", hint="Use replication=database.")
    given = dict(parse_options(parameters.get("options", "")))
    for name, value in parameters.items():
        if name not in _NOT_SETTINGS and not name.startswith(EXTENSION_PREFIX):
            given[name.lower()] = value
    session.use_postgresql_defaults()
    session.settings.start_with(given)
    session.settings.report(server_version=SERVER_VERSION)
    session.autocommit = True


def reported(session: Session) -> dict[str, str]:
    """The values that a client must be told when they change."""
    settings = session.settings
    return {name: settings.get(name.lower()) for name in _REPORTED}
