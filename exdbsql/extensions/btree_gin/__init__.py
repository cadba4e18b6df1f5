"""Scalar columns in GIN indexes."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

INDEXED_TYPES: Final = {
    f"{name.removeprefix('any')}_ops": name
    for name in (
        *("anyenum", "bool", "bpchar", "bytea", "cidr", "date", "float4", "float8", "inet", "int2", "int4", "int8"),
        *("interval", "name", "numeric", "oid", "text", "time", "timestamp", "timestamptz", "uuid", "varchar"),
        *("macaddr", "macaddr8", "money"),
    )
}
"""The short name of the type of each operator class."""

MANIFEST: Final = Manifest(
    __name__,
    "btree_gin",
    "1.3",
    "scalar columns in GIN indexes",
    operator_classes=tuple(INDEXED_TYPES),
    scalar_method="gin",
)
