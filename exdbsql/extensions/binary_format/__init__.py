"""The functions that show the binary format of a value and its size."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

SEND_FUNCTIONS: Final = {
    **{name: f"{name}send" for name in ("bool", "int2", "int4", "int8", "float4", "float8", "oid", "text", "bytea")},
    **{name: f"{name}_send" for name in ("numeric", "uuid", "date", "time", "timestamp", "timestamptz", "interval")},
    **{name: f"{name}_send" for name in ("json", "jsonb", "inet")},
}
"""By the short name of the type."""
MANIFEST: Final = Manifest(
    __name__,
    "binary_format",
    None,
    "the binary format of values",
    functions=(*SEND_FUNCTIONS.values(), "pg_column_size"),
)
