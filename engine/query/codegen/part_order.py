"""Orders the parts of a statement that has data-modifying common tables, as PostgreSQL does.

A table runs before its first reader. The changes that the main statement does not need run after it, the last first.
"""

from exdbsql.engine.query.ir.plan import CteScan, Plan, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, Update, as_tuple, events_of
from exdbsql.schema.threads.recursion import recursive


def parts_in_order(bound: BoundStatement, *, frees_keys_first: bool) -> list[tuple[int | None, Plan | Change]]:
    """The parts that run, with their table numbers. The main statement has the number None.

    With `frees_keys_first`, an INSERT may use a key that an unread part frees. PostgreSQL raises 23505 there, but
    existing programs rely on it.
    """
    waiting = dict(bound.tables)
    ordered: list[tuple[int | None, Plan | Change]] = []

    @recursive
    def add(number: int | None, part: Plan | Change) -> None:
        for node in walk(as_tuple(part)) if waiting else ():
            if type(node) is CteScan and node.cte in waiting:
                add(node.cte, waiting.pop(node.cte))
        ordered.append((number, part))

    main = bound.change or bound.query
    assert main is not None
    inserts = (change for change in bound.changes if isinstance(change, Insert) and change.conflict is None)
    inserted = {change.row.table.name for change in inserts if frees_keys_first}
    for number, part in bound.tables:
        if number in waiting and isinstance(part, (Update, Delete)) and part.row.table.name in inserted:
            add(number, waiting.pop(number))
    add(None, main)
    for number, part in reversed(bound.tables):
        if number in waiting and not isinstance(part, Plan):
            add(number, waiting.pop(number))
    return ordered


def may_change_a_row_twice(bound: BoundStatement) -> bool:
    """Whether two parts update or delete in one table. The later one must skip the rows that the earlier one changed."""
    changed = (change.row.table for change in bound.changes if events_of(change) != ("INSERT",))
    tables = [None if table.partition_key or table.partition_of else table.name for table in changed]  # may be one tree
    return len(set(tables)) < len(tables)
