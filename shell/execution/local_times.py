"""Converts the timestamptz values of a result, which arrive in UTC, to the session's time zone."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from exdbsql.common.result import Result
from exdbsql.schema.errors import Error
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.schema.values.session_zone import displayed, parse_zone
from exdbsql.shell.connection.link import Link


def in_local_time(link: Link, result: Result) -> Sequence[tuple[Any, ...]]:
    """The rows to display. They stay in UTC if the session's zone is unknown on this machine."""
    if not any(column.type_name.endswith("with time zone") for column in result.columns or ()):
        return result.rows
    try:
        _, zone = parse_zone(link.execute("SHOW timezone").rows[0][0])
    except Error:
        zone = None
    return result.rows if zone is None else replace(DEFAULT, zone=zone).run(_converted, result.rows)


def _converted(rows: Sequence[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
    return [tuple(displayed(value) if isinstance(value, datetime) else value for value in row) for row in rows]
