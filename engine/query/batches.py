"""Rewrites a change of one row into a change of many, for COPY and `executemany`.

The parameters become the columns of a relation, as if the statement had a VALUES list with a row for each run.

`executemany` runs separate statements if one could depend on the previous one.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.codegen.change_steps import final_checks, has_one_row, queues_events
from exdbsql.engine.query.codegen.function import compile_statement
from exdbsql.engine.query.ir.expressions import Column, Expr, Param, ParamList
from exdbsql.engine.query.ir.plan import Join, ParamRows, Plan, PointAccess, Project, Scan, Values, rewrite, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, Update, as_tuple
from exdbsql.schema.model.partitioning.partition_tree import keys_to_rows

_REL: Final = 1_000_000
"""The relation of the parameters. A change of one row has only a few others."""

_EXPECTED_ROWS: Final = 1000


class Batch(NamedTuple):
    """A rewritten change.

    Attributes:
        call: its function. The only parameter is an iterable of the original parameter tuples.
        key_of: for UPDATE and DELETE, reads the key of the target row from such a tuple.
        is_interleaved: whether a subquery or a check of one run can read the rows of another.
    """

    call: Callable[[Any, tuple[Any, ...]], int]
    key_of: Callable[[tuple[Any, ...]], Any] | None
    is_interleaved: bool

    def equals_separate_runs(self, values: Sequence[tuple[Any, ...]]) -> bool:
        """Whether no run could depend on an earlier one."""
        return not self.is_interleaved and (self.key_of is None or len({*map(self.key_of, values)}) == len(values))


def compile_batch(bound: BoundStatement, width: int, catalog: Catalog) -> Batch | None:
    """The batch of a statement with `width` parameters, or None if it has none."""
    change = bound.change
    if change is None or bound.tables or change.returning or not has_one_row(change.source):
        return None
    parts = [part for part in walk(as_tuple(change)) if part is not change.source]
    is_interleaved = any(isinstance(part, Plan) for part in parts)
    if any(isinstance(part, (ParamList, ParamRows)) for part in parts):
        return None
    given, key_of = ParamRows(_REL, _EXPECTED_ROWS, _EXPECTED_ROWS, width, 0), None
    rewritten: Change
    match change, change.source:
        case Insert(conflict=conflict) as insert, Values(rows=(values,), columns=columns):
            if any(isinstance(part, Param) for part in walk(as_tuple(conflict))):
                return None
            is_interleaved |= conflict is not None and _checks_other_runs(insert, catalog)
            rewritten = replace(insert, source=Project(given, rewrite(values, _as_column), columns, len(columns)))
        case (Update() | Delete()) as by_key, Scan(access=PointAccess(key=key)) as scan:
            slots = [part.slot for part in key if isinstance(part, Param)]
            if len(slots) < len(key) or queues_events(change, catalog) or "check_keys" in final_checks(change, catalog):
                return None
            rewritten = replace(by_key, source=Join("inner", given, rewrite(scan, _as_column), ()))
            if isinstance(rewritten, Update):
                rewritten = replace(rewritten, new_row=rewrite(rewritten.new_row, _as_column))
            key_of = itemgetter(*slots)
        case _:
            return None
    return Batch(
        compile_statement(replace(bound, change=rewritten, is_batch=True), catalog).call, key_of, is_interleaved
    )


def _checks_other_runs(insert: Insert, catalog: Catalog) -> bool:
    """Whether a later run of an upsert could hide a violation: it adds a referenced row or updates a checked column."""
    name = insert.row.table.name
    if any(table.name == name for table, _ in keys_to_rows(catalog.dictionary, name)):
        return True
    return queues_events(insert, catalog) or bool(final_checks(insert, catalog, only_updates=True))


def _as_column(expr: Expr) -> Expr | None:
    return Column(expr.type, expr.nullable, _REL, expr.slot, "parameter") if isinstance(expr, Param) else None
