"""Builds ``pg_rewrite``. The action of a view's rule is a node tree with only the origins of its columns."""

import re
from typing import Final
from zlib import crc32

from exdbsql.engine.query.catalog.source import CatalogSource, Rows

_ESCAPED: Final = re.compile(r'[ \n\t(){}\\]|^[<"0-9]|^[+-](?=[0-9.])')
"""The characters that would end a token of a node tree, or make it a number, a string or a null."""


def _action(source: CatalogSource, view: str) -> str:
    entries = []
    for number, (name, (table, column)) in enumerate(source.column_origins(view), 1):
        token = _ESCAPED.sub(r"\\\g<0>", name)
        fields = f":resno {number} :resname {token} :resorigtbl {table} :resorigcol {column} :resjunk false"
        entries.append(f"{{TARGETENTRY {fields}}}")
    targets = f"({' '.join(entries)})" if entries else "<>"
    digest = crc32(source.queries[view].encode())  # The row's xmin must change with the query.
    return f"({{QUERY :commandType 1 :queryId {digest} :targetList {targets} :onConflict <>}})"


def pg_rewrite(source: CatalogSource) -> Rows:
    """The rows of ``pg_rewrite``."""
    oid_of = source.oid_of
    for name in source.queries:
        yield oid_of.rule(name), "_RETURN", oid_of.relation(name), "1", "O", True, "<>", _action(source, name)
