"""The settings that ``current_setting`` knows without a session, by their lower-case names."""

from typing import Final

_SETTINGS: Final = (
    ("server_version", "15.0"),
    ("server_version_num", "150000"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("TimeZone", "UTC"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("search_path", '"$user", public'),
    ("standard_conforming_strings", "on"),
    ("integer_datetimes", "on"),
    ("max_identifier_length", "63"),
)
SETTINGS: Final = {name.lower(): value for name, value in _SETTINGS}
