"""Checks the operator classes that a new btree or hash index names. Such an index always compares as its types do."""

import re
from collections.abc import Sequence
from typing import Final

from exdbsql.engine.mvcc.indexing.index_methods import missing_class
from exdbsql.engine.query.definitions.index_functions import part_types
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import IndexDef
from exdbsql.schema.types.sql_types import SqlType

_CORE_TYPES: Final = """
    aclitem array bit bool bpchar bytea char cid cidr date enum float4 float8 inet int2 int4 int8 interval jsonb macaddr
    macaddr8 money multirange name numeric oid oidvector pg_lsn range record record_image text tid time timestamp
    timestamptz timetz tsquery tsvector uuid varbit varchar xid xid8"""
"""PostgreSQL's own btree and hash classes, without ``_ops`` and ``_pattern``."""
_AFFIXES: Final = re.compile(r"^(?:btree|hash)_|(?:_pattern)?_ops$")
_EQUALITIES: Final = {"text": "text", "varchar": "text", "bpchar": "character", "citext": "citext"}
"""The string type whose equality a class has. These classes also accept each other's types."""


def class_error(dictionary: Dictionary, index: IndexDef, classes: Sequence[str | None]) -> Error | None:
    """42704 for an unknown class among those of the key parts, or 0A000 if one would change a unique index's equality."""
    if index.method not in ("btree", "hash") or not any(classes) or index.table not in dictionary.tables:
        return None
    for name, kind in zip(classes, part_types(dictionary.tables[index.table], index, dictionary), strict=True):
        if name is None:
            continue
        stem = _AFFIXES.sub("", name)
        if stem not in _CORE_TYPES.split() and not listing("types", stem):
            return missing_class(index.method, name, kind)
        if index.unique and _changes_equality(stem, kind):
            return NotSupportedError(
                f'operator class "{name}" is not supported for type {kind.name} in a unique index',
                hint="Omit the class, or index a cast of the column to the type whose equality you need.",
            )
    return None


def _changes_equality(stem: str, kind: SqlType) -> bool:
    own = kind.name if kind.name in _EQUALITIES.values() else "text"
    return stem == "record_image" or _EQUALITIES.get(stem, own) != own
