"""Scalar columns in GiST indexes and exclusion constraints."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

INDEXED_TYPES: Final = {
    f"gist_{name.removeprefix('any')}_ops": name
    for name in (
        *("anyenum", "bool", "bpchar", "bytea", "cidr", "date", "float4", "float8", "inet", "int2", "int4", "int8"),
        *("interval", "numeric", "oid", "text", "time", "timestamp", "timestamptz", "uuid"),
        *("macaddr", "macaddr8"),
    )
} | {"gist_cash_ops": "money"}
"""The short name of the type of each operator class."""

MANIFEST: Final = Manifest(
    __name__,
    "btree_gist",
    "1.7",
    "scalar columns in GiST indexes and exclusion constraints",
    operator_classes=tuple(INDEXED_TYPES),
    scalar_method="gist",
)
