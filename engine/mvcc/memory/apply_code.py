"""Generates the function that applies committed rows to one table and its indexes.

Local commits, followers and log replay all use it. It takes steps 1 to 3 of :mod:`exdbsql.engine.mvcc.memory.rows`, and
skips each index whose columns keep their values.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from exdbsql.engine.mvcc.base.generated_code import define_cached, indented
from exdbsql.engine.mvcc.base.sharing import SAMPLE_EVERY, shared_positions
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.memory.recent_commits import MANY_VERSIONS, with_commit
from exdbsql.engine.mvcc.memory.scan_cache import note_changes
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.memory.gc_untracking import untrack_source

_BATCH: Final = 8
"""More writes than this are applied as one batch."""

_KEEP_PREIMAGE: Final = f"""\
    if store._scans is None:
        store._changes_from = version
    else:
        note_changes(store, version, writes)
    if len(writes) > {_BATCH}:
        return store.apply_many(version, writes, changes_indexes)
    rows = store._rows
    chains = store._chains
    growth = 0
    for key in writes:
        old = rows.get(key)
        row = writes[key]
        if row is None and old is None:
            continue
        if key in chains:
            chain = chains[key]
            chains[key] = (version, old, chain, chain[3] + 1)
            store._rewrites.append(key)
        else:
            chains[key] = (version, old, None, 1)"""


def _compile_changes_indexes(table: StoredTable) -> Callable[..., bool]:
    """Generate a test of whether a batch of updates may change a secondary index."""
    indexes = table.secondary_indexes()
    if not indexes or any(index.is_computed or index.is_inverted for index in indexes):
        return lambda former, rows: True
    positions = sorted({at for index in indexes for at in index.positions})
    lines = [
        "def changes_indexes(former, rows):",
        "    for old, row in zip(former, rows):",
        f"        if {' or '.join(f'old[{at}] is not row[{at}]' for at in positions)}:",
        "            return True",
        "    return False",
    ]
    return define_cached("changes_indexes", lines, {})


def _index_lines(index: Index, name: str) -> tuple[list[str], list[str], list[str]]:
    """Lines that maintain an index for an insert, a deletion and an update of `key`, like `Index.replace`."""
    if index.is_primary:
        arguments = "key" if index.width == 1 else "key, key"
        return [f"{name}._sorted_part.add({arguments})"], [f"{name}._sorted_part.remove({arguments})"], []
    add = remove = move = ["store._has_gone = True", f"{name}.replace(key, old, row, version)"]
    if index.is_computed or index.is_inverted:
        return add, remove, move

    def value(row: str) -> str:
        return f"({', '.join(f'{row}[{at}]' for at in index.positions)})"

    if not index.order.may_be_nan:
        add = [f"{name}._entries.add({value('row')}, key)"]
        remove = [
            f"value = {value('old')}",
            "store._has_gone = True",
            f"{name}._gone.setdefault(value, {{}})[key] = version",
            f"{name}._entries.remove(value, key)",
        ]
        move = remove + add
    changed = " or ".join(f"old[{at}] is not row[{at}] and old[{at}] != row[{at}]" for at in index.positions)
    return add, remove, [f"if {changed}:", *indented(move)]


def compile_and_apply(table: StoredTable, version: int, writes: Mapping[Key, Row | None]) -> int:
    """Generate the function for the table's current indexes, and call it. The caller holds the commit lock."""
    scope: dict[str, Any] = {"note_changes": note_changes}
    scope["changes_indexes"] = _compile_changes_indexes(table)
    body: list[str] = []
    inserts, deletions, updates = cases = [[f"table.counts.{kind} += 1"] for kind in ("inserted", "deleted", "updated")]
    for number, index in enumerate([*table.indexes.values(), *filter(None, [table.primary])]):
        scope[f"index{number}"] = index
        for lines, more in zip(cases, _index_lines(index, f"index{number}"), strict=True):
            lines.extend(more)
    if table.retired:
        body += [
            "store._has_gone = True",
            "for index in table.retired_indexes():",
            "    index.replace(key, old, row, version)",
        ]
    if table.size_of is not None:
        body.append("growth += (0 if row is None else table.size_of(row)) - (0 if old is None else table.size_of(old))")
    keep = [untrack_source("row", scope), "rows[key] = row"]
    scope["sharing"] = table.sharing
    # The indexes get the original row, because they may know its computed values by its identity.
    share = [f"if not version % {SAMPLE_EVERY}:", "    store.note_growth()", "    sharing.examine(row)"]
    share += ["if (one := sharing.one) is not None:", "    row = one(row)"]
    changed = " or ".join(f"old[{at}] is not row[{at}]" for at in shared_positions(table.definition))
    inserts += share
    updates += [f"if {changed}:", *indented(share)] if changed else []
    body += ["if row is None:", *indented([*deletions, "del rows[key]"])]
    body += ["elif old is None:", *indented(inserts + keep), "else:", *indented(updates + keep)]
    # An exchange installs rows under a future version, while other commits continue.
    newest = "version" if table.distributed is None else "max(version, table.changed_at)"
    head = ["def apply(table, version, writes):", "    store = table.storage", f"    table.changed_at = {newest}"]
    if table.distributed is None:
        scope["with_commit"] = with_commit
        head[2:2] = [
            f"    if store._chains and len(store._chains) > {MANY_VERSIONS}:",
            "        store._recent = with_commit(store._recent, table.changed_at, version, writes)",
        ]
    if table._journals:
        head.append("    table._journals.note(writes)")
    tail = ["    return growth"] if table.size_of is None else ["    table.size += growth", "    return growth"]
    apply: Callable[..., int] = define_cached("apply", [*head, _KEEP_PREIMAGE, *indented(body, 2), *tail], scope)
    table.apply = apply
    return apply(table, version, writes)
