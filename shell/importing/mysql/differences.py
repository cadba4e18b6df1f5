"""Finds the constructs that are translated, but whose answers can differ for some values.

Constants and some columns lack MySQL's collations, so comparisons and sort keys also ignore case with upper(). Grouping
does not, because MySQL does not define which spelling stands for a group.
"""

import re
from collections.abc import Iterator
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.mysql.constants import TEXT_TYPES
from exdbsql.shell.importing.mysql.functions import has_quotient
from exdbsql.shell.importing.mysql.operands import (
    ignores_case,
    is_enum,
    output_columns,
    sort_key,
    sorts_distinct_values,
)
from exdbsql.shell.importing.translation.expressions import Node

COMPARISONS: Final = ("eq", "neq", "gt", "gte", "lt", "lte", "nullsafeeq", "between", "in")


def find_differences(node: Node, *, only_utf8: bool, keeps_collations: bool) -> Iterator[str]:
    """Yields the reasons for a node whose children are translated. The flags describe the columns of the dump."""

    def loses_collation(operands: list[Node]) -> bool:
        is_kept = keeps_collations and not is_stored_order(node) and not any(one.find(exp.Collate) for one in operands)
        return ignores_case(operands) and not is_kept

    if any(loses_collation(key) and not all(map(is_enum, key)) for key in _unfolded_keys(node)):
        yield "case, accents and trailing spaces now count where it groups, deduplicates or merges text"
    if loses_collation(_compared(node)):
        yield "accents and trailing spaces now count where it compares or sorts text"
    if node.key == "order" and isinstance(node.this, exp.Distinct) and not sorts_distinct_values(node):
        yield "group_concat with DISTINCT places a repeated value by its first sort key"
    keeps_digits = node.meta.get("stored as", "").startswith(("double", "real", *TEXT_TYPES))
    keeps_digits |= bool(re.fullmatch(r"numeric\(\d+,(9|\d\d)\)", node.meta.get("stored as", "")))  # MySQL computes 9.
    if (keeps_digits or node.key in {"add", "sub", "mul", "div", "sum", "avg"}) and has_quotient(node):
        yield "it calculates with unrounded quotients, so the last digits can differ"
    if node.key == "anonymous" and node.name.lower().endswith(("fromtext", "fromwkb")) and node.expressions[1:]:
        yield "coordinates keep their written order, while MySQL 8 swaps latitude and longitude"
    if (
        node.key == "anonymous"
        and node.name.lower() in {"length", "octet_length", "md5", "sha", "sha1", "sha2"}
        and not only_utf8
    ):
        yield "length and md5 now read all text as UTF-8"


def is_stored_order(node: Node) -> bool:
    """Whether the node compares by order in the definition of a table, where the target has only code point order."""
    return node.key in ("gt", "gte", "lt", "lte", "between") and not node.parent_select


def _unfolded_keys(node: Node) -> list[list[Node]]:
    """Returns the expressions of each key that the target compares by code point."""
    if isinstance(node, exp.Query) and node.args.get("distinct"):
        return output_columns(node)
    if isinstance(node, exp.SetOperation) and (node.key != "union" or node.args.get("order")):
        return output_columns(node)
    keys = node.expressions if node.key in {"group", "distinct"} else node.args.get("partition_by") or ()
    return [[key] for key in keys]


def _compared(node: Node) -> list[Node]:
    if node.key in {*COMPARISONS, "like", "nullif", "min", "max"}:
        return list(node.iter_expressions())
    if node.key == "case" and node.this:
        return [node.this]
    return [sort_key(node)] if node.key == "ordered" else []
