"""Describes a table scan with its access path."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.mvcc.tables.inverted_index import COMPANION
from exdbsql.engine.query.explain.expressions import show, show_all
from exdbsql.engine.query.explain.nodes import Estimates, PlanNode
from exdbsql.engine.query.ir.expressions import Const, Expr, InArray
from exdbsql.engine.query.ir.plan import (
    Access,
    HashAccess,
    KeyTest,
    ListAccess,
    PointAccess,
    RangeAccess,
    Scan,
    SearchAccess,
    SeekAccess,
    TidAccess,
    UnionAccess,
)
from exdbsql.schema.lexer.stored_names import bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary


def scan_node(scan: Scan, dictionary: Dictionary, bitmap: Estimates) -> PlanNode:
    """The node of a scan. `bitmap` has the estimates for the index scans below a heap scan."""
    node = _access_node(scan, dictionary, bitmap)
    _, node.schema, name = split_name(scan.table)
    node.identity = {"Node Type": node.label, **node.identity, "Relation Name": name, "Alias": bare_name(scan.alias)}
    node.label += f" on {scan.table}" if bare_name(scan.alias) == name else f" on {scan.table} {scan.alias}"
    node.details["Filter"] = show_all(scan.filters)
    return node


def _access_node(scan: Scan, dictionary: Dictionary, bitmap: Estimates) -> PlanNode:
    match access := scan.access:
        case None:
            return PlanNode("Seq Scan")
        case HashAccess():
            names = [dictionary.tables[scan.table].columns[at].name for at in access.columns]
            return PlanNode("Hash Scan", {"Hash Cond": _conditions(names, access.key, ())})
        case TidAccess():
            return PlanNode("Tid Scan", {"TID Cond": _conditions(["ctid"], [access.value], [access.is_list])})
        case SearchAccess() | UnionAccess():
            return PlanNode(
                "Bitmap Heap Scan", children=[_bitmap(_index_reads(scan.table, access, dictionary), bitmap)]
            )
    ((index, condition),) = _index_reads(scan.table, access, dictionary)
    is_backward = isinstance(access, RangeAccess) and access.reverse
    direction = "Backward" if is_backward else "Forward"
    identity = {"Node Type": "Index Scan", "Scan Direction": direction, "Index Name": bare_name(index)}
    return PlanNode(f"Index Scan{' Backward' * is_backward} using {index}", {"Index Cond": condition}, identity)


def _bitmap(reads: list[tuple[str, str]], estimates: Estimates) -> PlanNode:
    if len(reads) > 1:
        share = Estimates(0.0, round(estimates.total_cost / len(reads), 2), max(1, estimates.rows // len(reads)), 0)
        node = PlanNode("BitmapOr", children=[replace(_bitmap([one], share), relationship="Member") for one in reads])
    else:
        ((index, condition),) = reads
        identity = {"Node Type": "Bitmap Index Scan", "Index Name": bare_name(index), "Relation Name": bare_name(index)}
        node = PlanNode(f"Bitmap Index Scan on {index}", {"Index Cond": condition}, identity)
    return replace(node, relationship="Outer", estimates=estimates)


def _index_reads(table: str, access: Access, dictionary: Dictionary) -> list[tuple[str, str]]:
    """The name and the condition of each index that an access path reads."""
    match access:
        case PointAccess():
            index, parts = _index(table, None, dictionary)
            return [(index, _conditions(parts, access.key, ()))]
        case SeekAccess() | ListAccess():
            index, parts = _index(table, access.index, dictionary)
            return [(index, _conditions(parts, access.key, access.lists if isinstance(access, ListAccess) else ()))]
        case RangeAccess():
            index, parts = _index(table, access.index, dictionary)
            return [(index, _range(parts, access))]
        case SearchAccess():
            operands, reads = iter(access.operands), []
            for name, probes in access.branches:
                index, parts = _index(table, name.removesuffix(COMPANION), dictionary)
                reads.append((index, " AND ".join(f"({parts[at]} {op} {show(next(operands))})" for at, op in probes)))
            return reads
        case TidAccess():
            return [("ctid", _conditions(["ctid"], [access.value], [access.is_list]))]
        case UnionAccess():
            return [read for branch in access.branches for read in _index_reads(table, branch, dictionary)]
    raise AssertionError(access)


def _index(table: str, index: str | None, dictionary: Dictionary) -> tuple[str, list[str]]:
    """The name and the key parts of an index."""
    definition = dictionary.tables[table]
    if index is None:
        assert definition.primary_key is not None
        return definition.primary_key.name, list(definition.primary_key.columns)
    found = dictionary.indexes.get(index)
    if found is not None and found.table == table:
        return index, [f"({c.expression})" if c.expression is not None else c.name for c in found.columns]
    return index, next(list(key.columns) for key in definition.uniques if key.name == index)


def _conditions(columns: Sequence[str], key: Sequence[Expr], lists: Sequence[bool]) -> str:
    flags = lists or (False,) * len(key)
    parts = []
    for column, value, is_list in zip(columns, key, flags, strict=False):
        if is_list:
            parts.append(show(value))
        elif isinstance(value, Const) and value.value is None and not value.nullable:
            parts.append(f"{column} IS NULL")
        else:
            parts.append(f"{column} = {show(value)}")
    return " AND ".join(dict.fromkeys(parts))


def _range(columns: Sequence[str], access: RangeAccess) -> str:
    parts = [_conditions(columns, access.prefix, access.lists)] if access.prefix else []
    if access.alternatives:
        arms = [" AND ".join(_test(columns[test.part], test) for test in tests) for tests in access.alternatives]
        parts.append(arms[0] if len(arms) == 1 else f"({' OR '.join(f'({arm})' for arm in arms)})")
    elif len(access.prefix) < len(columns):
        column = columns[len(access.prefix)]
        if access.low is not None:
            parts.append(f"{column} {'>=' if access.low_inclusive else '>'} {show(access.low)}")
        if access.high is not None:
            parts.append(f"{column} {'<=' if access.high_inclusive else '<'} {show(access.high)}")
        if not access.nulls:
            parts.append(f"{column} IS NOT NULL")
    return " AND ".join(parts)


def _test(column: str, test: KeyTest) -> str:
    if isinstance(test.value, InArray) and test.op == "LIKE":
        return f"{column} LIKE ANY ({show(test.value.array)})"
    spellings = {"==": "=", "IS": "IS NOT DISTINCT FROM" if test.value.nullable else "IS"}
    return show(test.value) if test.is_list else f"{column} {spellings.get(test.op, test.op)} {show(test.value)}"
