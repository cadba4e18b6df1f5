"""Generates the function that applies committed rows to one table and its indexes.

Local commits, followers and log replay all use it. It takes steps 1 to 3 of :mod:`exdbsql.engine.mvcc.table`, and skips
each index whose columns keep their values.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.gc_tuning import untrack
from exdbsql.engine.mvcc.generated_code import define_cached, indented
from exdbsql.engine.mvcc.index import Index, add_to_bucket, remove_from_bucket
from exdbsql.engine.mvcc.scan_cache import note_changes
from exdbsql.engine.mvcc.versions import Key, Row, wants_thinning

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.table import TableStore

Apply = Callable[[Any, int, Mapping[Key, Row | None]], int]
"""``apply(store, version, writes)`` returns the growth in estimated bytes. A row of None is a deletion."""

_BATCH: Final = 8
"""More writes than this are applied as one batch."""

_KEEP_PREIMAGE: Final = f"""\
def apply(store, version, writes):
    store.changed_at = version
    if store.scans is None:
        store.changes_from = version
    else:
        note_changes(store, version, writes)
    if len(writes) > {_BATCH}:
        return store.apply_many(version, writes, changes_indexes)
    rows = store.rows
    chains = store.chains
    growth = 0
    for key in writes:
        old = rows.get(key)
        row = writes[key]
        if old is None and row is None:
            continue
        if key in chains:
            chain = chains[key]
            chain = chains[key] = (version, old, chain, chain[3] + 1)
            if wants_thinning(chain):
                store.deep.append(key)
        else:
            chains[key] = (version, old, None, 1)"""

_STORE_ROW: Final = """\
        if row is None:
            del rows[key]
        else:
            untrack(row)
            rows[key] = row
    return growth"""


def _compile_changes_indexes(store: "TableStore") -> Callable[..., bool]:
    """Generate a test of whether a batch of updates may change a secondary index."""
    indexes = store.secondary_indexes()
    if not indexes or any(index.is_computed for index in indexes):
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


def _index_lines(index: Index, name: str) -> list[str]:
    """Lines that move `key` from its entry for `old` to its entry for `row`, like `Index.replace`."""
    if index.is_primary:
        return [
            "if old is None:",
            f"    {name}.sorted_part.add(key)",
            "elif row is None:",
            f"    {name}.sorted_part.remove(key)",
        ]
    lines = ["store.has_gone = True", f"{name}.replace(key, old, row, version)"]
    if index.is_computed:
        return lines

    def read(row: str) -> str:
        return f"    value = {', '.join(f'{row}[{at}]' for at in index.positions)}"

    def reorder(method: str, row: str) -> list[str]:
        present = " and ".join(f"{row}[{at}] is not None" for at in index.positions)
        call = f"    {name}.sorted_part.{method}"
        with_null = ["else:", f"{call}({name}.order.entry(value))"] if index.width > 1 else []
        return indented([f"if {present}:", f"{call}(value)", *with_null], 2)

    if not index.order.may_be_nan:
        lines = [
            "if old is not None:",
            read("old"),
            "    store.has_gone = True",
            f"    {name}.gone.setdefault(value, {{}})[key] = version",
            f"    if remove_from_bucket({name}.buckets, value, key):",
            *reorder("remove", "old"),
            "if row is not None:",
            read("row"),
            f"    if {name}.buckets.setdefault(value, key) is key:",
            *reorder("add", "row"),
            "    else:",
            f"        add_to_bucket({name}.buckets, value, key)",
        ]
    changed = " or ".join(f"old[{at}] != row[{at}]" for at in index.positions)
    return [f"if old is None or row is None or {changed}:", *indented(lines)]


def compile_and_apply(store: "TableStore", version: int, writes: Mapping[Key, Row | None]) -> int:
    """Generate the function for the table's current indexes, and call it. The caller holds the commit lock."""
    scope: dict[str, Any] = {"note_changes": note_changes, "untrack": untrack, "wants_thinning": wants_thinning}
    scope["changes_indexes"] = _compile_changes_indexes(store)
    scope.update(add_to_bucket=add_to_bucket, remove_from_bucket=remove_from_bucket)
    body = []
    for number, index in enumerate([*store.indexes.values(), *filter(None, [store.primary])]):
        scope[f"index{number}"] = index
        body += _index_lines(index, f"index{number}")
    if store.retired:
        body += [
            "store.has_gone = True",
            "for index in store.retired_indexes():",
            "    index.replace(key, old, row, version)",
        ]
    if store.size_of is not None:
        body.append("growth += (0 if row is None else store.size_of(row)) - (0 if old is None else store.size_of(old))")
    apply: Apply = define_cached("apply", [_KEEP_PREIMAGE, *indented(body, 2), _STORE_ROW], scope)
    store.apply = apply
    return apply(store, version, writes)
