"""Finds the *footprint* of a statement: all tables whose rows can affect its outcome.

A current read waits only for the commits to these tables (R12), so a missing table would make it stale. The footprint
has the tables that the statement names, also through views and policies, their partitions, and the other ends of the
foreign keys that it checks. It is unknown if the statement does one of the following:

- It may fire a trigger or a referential action.
- It calls a routine, a function of the program, or a built-in function that can read more than its arguments and the
  session's settings. The system catalogs are such functions.
- It uses a node-local table, which a commit changes without naming it in the log.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from exdbsql.engine.query.ir.expressions import Call
from exdbsql.engine.query.ir.plan import AggregateCall, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Update, events_of
from exdbsql.engine.query.ir.volatility import evaluated_parts
from exdbsql.engine.query.short_statements import is_referred_to
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ONLY_CHECKS, REPLICATED, Table
from exdbsql.schema.model.partitioning.partition_tree import keys_from_rows, keys_to_rows, with_partitions

_READ_NO_TABLE: Final = frozenset(
    (
        *("nextval", "random", "gen_random_uuid", "uuidv4", "uuidv7", "clock_timestamp"),
        *("current_setting", "current_user", "session_user"),
    )
)
"""Built-in functions that get the transaction, but read no table."""


def footprint(bound: BoundStatement, named: Iterable[str], dictionary: Dictionary) -> frozenset[int] | None:
    """The table ids of a statement's footprint, or None if it is unknown. The binder has resolved the tables `named`."""
    if bound.has_triggers or any(map(_may_read_any_table, walk(evaluated_parts(bound)))):
        return None
    tables = [dictionary.tables[name] for name in named]
    for change in bound.changes:
        tables += _parents(dictionary, change.row.table)
        if _may_remove_keys(change, dictionary):
            for child, key in keys_to_rows(dictionary, change.row.table.name):
                if not {key.on_delete, key.on_update} <= ONLY_CHECKS:
                    return None
                tables.append(child)
    return _ids(dictionary, tables)


def footprint_of_checks(dictionary: Dictionary, written: Iterable[Table]) -> frozenset[int] | None:
    """Like `footprint`, for the deferred constraints of the written tables."""
    tables: list[Table] = []
    for table in written:
        tables += table, *_parents(dictionary, table), *(child for child, _ in keys_to_rows(dictionary, table.name))
    return _ids(dictionary, tables)


def _may_read_any_table(part: object) -> bool:
    if isinstance(part, AggregateCall):
        return part.machine is not None or _is_opaque(part.template)
    if not isinstance(part, Call):
        return False
    if part.name in _READ_NO_TABLE and part.routine is None and not part.template.startswith("own_"):
        return False
    return part.volatility == "volatile" or _is_opaque(part.template)


def _is_opaque(template: str) -> bool:
    """Whether generated code calls the program, or passes the transaction on for more than a setting."""
    return "own_" in template or "txn" in template.replace("setting(txn)", "")


def _may_remove_keys(change: Change, dictionary: Dictionary) -> bool:
    if isinstance(change, Update) and not change.row.generated:
        return is_referred_to(change, dictionary)
    return events_of(change) != ("INSERT",)


def _parents(dictionary: Dictionary, table: Table) -> Iterator[Table]:
    return (dictionary.tables[key.parent] for key in keys_from_rows(dictionary, table))


def _ids(dictionary: Dictionary, tables: Iterable[Table]) -> frozenset[int] | None:
    found = with_partitions(dictionary, tables)
    return frozenset(table.id for table in found) if all(table.kind is REPLICATED for table in found) else None
