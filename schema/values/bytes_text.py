"""The text of a bytea value, in the format that the setting `bytea_output` selects."""

from typing import Final

from exdbsql.schema.values import date_style

_ESCAPES: Final = {code: f"\\{code:03o}" for code in range(256) if not 32 <= code < 127} | {ord("\\"): "\\\\"}


def format_bytes(value: bytes) -> str:
    """The hex format, or the escape format, which leaves printable ASCII characters unchanged."""
    if date_style.current.get().escapes_bytes:
        return value.decode("latin-1").translate(_ESCAPES)
    return "\\x" + value.hex()
