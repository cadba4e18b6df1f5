"""Makes the statement that explains another one. Each run plans that statement again, for the tables as they are."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from time import perf_counter
from typing import Any

from exdbsql.engine.query.explain.formats import formatted, summary_lines
from exdbsql.engine.query.explain.nodes import Actuals, Properties
from exdbsql.engine.query.explain.tree import plan_tree
from exdbsql.engine.query.parser.explain_options import ExplainOptions
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.prepared import Bound, PreparedStatement, ResultColumn
from exdbsql.engine.query.questions import Execution
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.syntax.parse import Placeholders
from exdbsql.schema.types.sql_types import JSON, TEXT


def explaining(
    inner: Bound, options: ExplainOptions, prepare_typed: Callable[[str, ParameterTypes], Bound]
) -> PreparedStatement:
    """The EXPLAIN of `inner`. It takes the same parameters, or none with GENERIC_PLAN."""

    def run(txn: Any, parameters: tuple[Any, ...]) -> list[tuple[str]]:
        return [(line,) for line in _explain(inner, options, txn, parameters)]

    explained = inner.statement
    statement = PreparedStatement(
        kind="explain",
        columns=(
            ResultColumn("PYTHON" if options.python else "QUERY PLAN", JSON if options.format == "json" else TEXT),
        ),
        parameters=explained.parameters,
        listing=explained.listing,
        writes=options.analyze and explained.writes,
        calls_routines=explained.calls_routines,
        calls_volatile=options.analyze and explained.calls_volatile,
        tables=explained.tables,
        requirements=explained.requirements,
        dependencies=explained.dependencies,
        kinds=explained.kinds,
        written_table=explained.written_table if options.analyze else None,
        converters=explained.converters,
        generic_converters=explained.generic_converters,
        slots=explained.slots,
        prepare_typed=lambda _, text, types: prepare_typed(text, types),
        call=run,
        table_locks=explained.table_locks,
        partition_locks=() if options.generic_plan else explained.partition_locks,
        locks_late=explained.locks_late,
    )
    if options.generic_plan:
        return replace(statement, parameters=Placeholders(), converters=(), generic_converters=(), slots=())
    return statement


def _explain(inner: Bound, options: ExplainOptions, txn: Any, values: tuple[Any, ...]) -> list[str]:
    assert inner.statement.plan_for is not None
    lacks_values = options.generic_plan and inner.statement.slots
    start = perf_counter()
    with inner.statement.dependencies.planning_again():
        plan = inner.statement.plan_for(None if lacks_values else Execution(txn, txn.by_table, values))
        times = {"Planning Time": _ms_since(start)}
        root = deeply(lambda: plan_tree(plan.bound, inner.dictionary, plan.statistics))
    summary: Properties = {"Settings": _changed_settings(txn)} if options.settings else {}
    if options.analyze:
        start = perf_counter()
        outcome = plan.call(txn, values)
        times["Execution Time"] = time_ms = _ms_since(start)
        summary["Rows"] = outcome if isinstance(outcome, int) else len(outcome)
        root.actuals = Actuals(0 if isinstance(outcome, int) else len(outcome), time_ms if options.timing else None)
    if options.summary:
        summary |= times
    if options.python:
        return [*without_prefixes(plan.listing()).rstrip().split("\n"), *summary_lines(summary)]
    return deeply(lambda: formatted(root, summary, options))


def _ms_since(start: float) -> float:
    return round((perf_counter() - start) * 1000, 3)


def _changed_settings(txn: Any) -> dict[str, str]:
    """The search path is the only setting that affects plans."""
    settings = txn.given_values.settings
    path = None if settings is None else settings.get("search_path")
    return {} if path is None or path == '"$user", public' else {"search_path": path}
