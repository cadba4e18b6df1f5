"""The values that the applications have written, and what has become of each."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from field_inspections.story.network import HUB, VOTERS, Network

RENAMED = {("inspections_step", "remark"): "finding"}
LISTED = """
    SELECT relname, losing_row FROM exdb_conflicts
    UNION ALL SELECT relname, row_data FROM exdb_quarantine
    UNION ALL SELECT relname, row_data FROM exdb_violations
"""


class Value(NamedTuple):
    table: str
    key: int
    column: str
    value: Any


def values_of(rows: Iterable[tuple[str, dict[str, Any] | None]]) -> Iterator[Value]:
    for table, row in rows:
        for column, value in (row or {}).items():
            yield Value(table, row["id"], RENAMED.get((table, column), column), value)


class Ledger:
    """A value is *superseded* if a user has replaced or deleted it on a node that had it."""

    def __init__(self) -> None:
        self.written: set[Value] = set()
        self.superseded: set[Value] = set()

    def note(self, table: str, key: int, column: str, old: Any, new: Any) -> None:
        """NULL stands for no value."""
        for values, value in ((self.superseded, old), (self.written, new)):
            if value is not None:
                values.update(values_of([(table, {column: value, "id": key})]))

    def account(self, network: Network) -> Counter[str]:
        """Count the values that are present on the hub, superseded and listed. Raises LookupError for any other."""
        listed = set()
        for node in network.nodes:
            listed.update(values_of(network.sql(node, LISTED)))
            for path in network.node_folders[node].glob("state/**/conflicts*.jsonl"):
                entries = map(json.loads, path.read_text(encoding="utf-8").splitlines())
                listed.update(values_of((entry["relname"], entry["losing_row"]) for entry in entries))
        present = set(values_of(network.rows(HUB)))
        fates, rest = Counter[str](), set(self.written)
        for fate, values in (("present", present), ("superseded", self.superseded), ("listed", listed)):
            fates[fate] = len(rest & values)
            rest -= values
        if rest:
            raise LookupError(f"{len(rest)} values are lost: {sorted(rest, key=str)[:20]}")
        return fates


def differences(network: Network, nodes: Iterable[int]) -> set[tuple[int, str, int]]:
    """The node, table and key of each row that differs from the hub's. A site must have the rows that its role sees."""
    found = set()
    for node in nodes:
        expected = network.rows(HUB, "exdb" if node in VOTERS else f"site_{node}")
        found |= {(node, one.table, one.key) for one in set(values_of(expected)) ^ set(values_of(network.rows(node)))}
    return found
