"""Assembles and compiles a generated function, and names it for tracebacks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextvars import Context, copy_context
from decimal import getcontext, setcontext
from functools import partial
from itertools import batched, chain
from typing import Any, Final

from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.codegen.change_statements import StatementCompiler
from exdbsql.engine.query.codegen.disk_reads import expect_disk, scanned_stores, switch_lines
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.routine_calls import use_statement_reads
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.codegen.spilling import is_transition_table
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.ir.per_dictionary import visible_dictionary
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts, has_effects, locks_rows
from exdbsql.engine.query.runtime.arithmetic import NUMERIC_CONTEXT
from exdbsql.engine.txn.statement_start import with_statement_start
from exdbsql.schema.threads.decimal_context import NumericContext
from exdbsql.schema.values import date_style

_MANY: Final = 20
_SLOTS_PER_LINE: Final = 1000
_NUMERIC: Final = NumericContext(NUMERIC_CONTEXT)


@immutable
class CompiledFunction:
    """A function ``run(txn, p)``, the length of its source, and what makes its listing for EXPLAIN PYTHON."""

    length: int
    listing: Callable[[], str]
    call: Callable[[Any, tuple[Any, ...]], Any]


def compile_statement(
    bound: BoundStatement, database: Catalog, *, spills: bool = False, spools: bool = False
) -> CompiledFunction:
    """Generate and compile the function of a bound statement.

    `spills` asks for the spilling form even if all tables are in memory. With `spools`, a query may return a `RowFile`.
    """
    module, switch = _module(bound, database, spills, lambda: compile_statement(bound, database, spills=True).call)
    module.pipelined.analyse(bound)
    routines = list(called_routines(evaluated_parts(bound))) if database.dictionary.routines else []
    # Any routine may call a volatile one, and so move the snapshot under a statement that writes or locks.
    acts = bool(routines and (bound.changes or locks_rows(evaluated_parts(bound))))
    acts = acts or bound.uses_system_tables
    needs_start = acts or any(routine.volatility == "volatile" for routine in routines)
    if needs_start or bound.reads_statement_start:
        use_statement_reads(module, bound)
    rows = RowsCompiler(module)
    if bound.changes:
        result = StatementCompiler(module, rows, bound).compile()
    else:
        assert bound.query is not None
        if (spools or module.below_locks) and module.spills:
            result = rows.spilling.buffered(rows.iterators.iterator(bound.query, module.root))
        else:
            result = rows.rows(bound.query, module.root)
    compiled = _compiled(module, switch, result)
    if module.reader != "txn" or bound.has_triggers or needs_start:
        return CompiledFunction(compiled.length, compiled.listing, with_statement_start(compiled.call))
    return compiled


def compile_stream(
    bound: BoundStatement, database: Catalog, *, spills: bool = False
) -> Callable[[Any, tuple[Any, ...]], Any] | None:
    """Compile a query to a function that returns an iterator, or return None if its plan builds the result whole.

    The caller must read the iterator `with_exact_numerics`.
    """
    assert bound.query is not None
    module, switch = _module(bound, database, spills, partial(compile_stream, bound, database, spills=True))
    module.pipelined.analyse(bound)
    if not module.pipelined.stream(bound.query):
        return None
    return _compiled(module, switch, RowsCompiler(module).iterators.iterator(bound.query, module.root)).call


def compile_on_demand(
    bound: BoundStatement, database: Catalog, *, spills: bool = False
) -> Callable[[Any, tuple[Any, ...]], Any]:
    """Like `compile_stream`, for any query. An `OpenQuery` runs the function."""
    assert bound.query is not None
    module, switch = _module(bound, database, spills, partial(compile_on_demand, bound, database, spills=True))
    module.settings_may_change = True
    module.pipelined.analyse(bound, is_fetched=True)
    if not has_effects(bound.query):
        module.pipelined.stream(bound.query)
    use_statement_reads(module, bound)
    return _compiled(module, switch, RowsCompiler(module).iterators.iterator(bound.query, module.root)).call


def _module(
    bound: BoundStatement, database: Catalog, spills: bool, compile_spilling: Callable[[], Any]
) -> tuple[Module, list[str]]:
    """The module that suits the places of a statement's tables, and the first lines of its function."""
    module, stores = Module(database, folds=True, defers=True), scanned_stores(bound, database)
    module.settings_may_change = bound.setting_changes != "none"
    if spills or any(store.is_on_disk for store in stores):
        expect_disk(module, bound)
        return module, []
    has_events = bool(database.dictionary.triggers) and any(map(is_transition_table, walk(evaluated_parts(bound))))
    return module, switch_lines(module, stores, compile_spilling, has_events) if stores or has_events else []


def _compiled(module: Module, switch: list[str], result: str) -> CompiledFunction:
    """The listing shows one form, so it omits the `switch` to the other."""
    body = _body(module, result)
    head = parameter_lines(module.slots)
    if module.numeric:
        head = ["if type(getcontext()) is not NumericContext:", "    return in_numeric_context(run, txn, p)", *head]
    lines = ["def run(txn, p):", *indented([*head, *body])]
    source = [lines[0], *indented(switch), *lines[1:]]
    call = module.function(
        "run", source, getcontext=getcontext, NumericContext=NumericContext, in_numeric_context=in_numeric_context
    )
    return CompiledFunction(sum(map(len, lines)), partial(module.listing, lines), call)


def with_exact_numerics(variables: Context) -> Context:
    """Install the decimal context of generated code in a set of context variables, and return the set."""
    variables.run(setcontext, _NUMERIC)
    return variables


def in_numeric_context(run: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function in the decimal context of generated code."""
    return date_style.run_in(with_exact_numerics(copy_context()), run, *arguments)


def parameter_lines(slots: Collection[int]) -> list[str]:
    """Lines that put the parameters into variables."""
    if len(slots) > _MANY and max(slots) < 2 * len(slots):
        runs = batched(range(max(slots) + 1), _SLOTS_PER_LINE, strict=False)
        return [f"{', '.join(f'p{slot}' for slot in run)}, = p[{run[0] or ''}:{run[-1] + 1}]" for run in runs]
    return [f"p{slot} = p[{slot}]" for slot in sorted(slots)]


def expression_compiler(catalog: Catalog, rows: dict[int, str]) -> tuple[Module, ExpressionCompiler]:
    """A new module for `compile_function`, and its compiler. `rows` has the variable of each relation's row."""
    module = Module(catalog)
    return module, RowsCompiler(module).streams.expressions(Frame(module, module.root.lines, rows))


def compile_function(module: Module, arguments: Sequence[str], result: str) -> Callable[..., Any]:
    """Compile a function of other arguments that gives `result`, source of an expression; ``txn``, which the clock needs, may be None."""
    return module.function("run", [f"def run({', '.join(arguments)}):", *exact_body(module, result)])


def exact_body(module: Module, result: str, head: Sequence[str] = ()) -> list[str]:
    """The indented lines of a function that sets its own decimal context."""
    body = indented([*head, *_body(module, result)])
    return indented(["with localcontext(NUMERIC_CONTEXT):", *body]) if module.numeric else body


def _body(module: Module, result: str) -> list[str]:
    """The lines of a function. It first reads the clocks and the dictionary, if it uses them."""
    body: list[str] = []
    if module.of_dictionary:
        seen = module.name("dictionary")
        body.append(f"{seen} = {module.bind('visible_dictionary', visible_dictionary)}(txn)")
        body += [f"{variable} = {name}.at({seen})" for variable, name in module.of_dictionary.items()]
    if "statement_start" in module.clocks:
        body.insert(0, "statement_start = now() if txn is None else txn.statement_timestamp()")
    if "transaction_start" in module.clocks:  # comes first: no statement starts before its transaction
        body.insert(0, "transaction_start = now() if txn is None else txn.now()")
    return [*body, *chain.from_iterable(module.deferred), *module.root.lines, f"return {result}"]
