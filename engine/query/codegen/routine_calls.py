"""Generates the code that calls routines and runs the aggregates of CREATE AGGREGATE.

A routine is looked up when a run first calls it. A routine that is never called is therefore never compiled.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from exdbsql.engine.query.codegen.deferral import on_first_use
from exdbsql.engine.query.codegen.memo import MOST
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.ir.expressions import Call, Clock, Column, Const, Param
from exdbsql.engine.query.ir.plan import AggregateCall, Scan, walk
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import called_routines, evaluated_parts, is_volatile
from exdbsql.engine.query.runtime.routines import Callee, RoutineAggregate
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.names.search_path import note_names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.partitioning.partition_tree import with_partitions
from exdbsql.schema.types.sql_types import BOOLEAN, UUID

if TYPE_CHECKING:
    from exdbsql.engine.query.codegen.expressions import ExpressionCompiler

_CALLED_NAME: Final = re.compile(r'\b(\w+)"?\s*\(')


def use_statement_reads(module: Module, bound: BoundStatement) -> None:
    """Hide from a statement's scans all that is written after its start, or after that of the calling statement."""
    tables = {part.table for part in walk(evaluated_parts(bound)) if isinstance(part, Scan)}
    if tables and module.reader == "txn":
        dictionary = module.database.dictionary
        names = module.bind("tables", {one.name for one in with_partitions(dictionary, map(dictionary.table, tables))})
        module.reader = module.root.assign("reader", f"txn.statement_start.reader(txn, {names})")


def call_code(compiler: ExpressionCompiler, call: Call) -> str:
    """Source of the call of a routine. A stable call that reads no row runs again only after a change of settings."""
    module = compiler.module
    if not module.folds or any(_names_volatile(module, one) for one in called_routines(call)):
        return _each_call(compiler, call)
    if _is_test_of_keys(call):
        memo = on_first_use(module, "memo", lambda body: "{}", per_settings=module.follows_settings(call))
        key = f"({', '.join(compiler.value(arg) for arg in call.args if type(arg) is Column)})"
        keep = module.bind("memoized", _memoized)
        return f"({memo}[{key}] if {key} in {memo} else {keep}({memo}, {key}, {_each_call(compiler, call)}))"
    if is_volatile(call) or not all(isinstance(p, (Call, Param, Const, Clock)) for p in walk(call)):
        return _each_call(compiler, call)
    if call not in module.subqueries:
        module.subqueries[call] = on_first_use(
            module,
            "result",
            lambda body: _each_call(compiler.within(body), call),
            per_settings=module.follows_settings(call),
        )
    return module.subqueries[call]


def _names_volatile(module: Module, routine: Routine) -> bool:
    """Whether a STABLE routine seems to reach a volatile function at any depth. PostgreSQL runs it for each row."""
    if routine.volatility != "stable":
        return False
    dictionary, names, reached = module.database.dictionary, set[str](), [routine]
    for caller in reached:
        if caller.volatility == "volatile":
            return True
        new = set(_CALLED_NAME.findall(caller.body.lower())) - names
        names |= new
        for stored in (one for one in (dictionary.routines if new else ()) if bare_name(one).lower() in new):
            note_names(stored)
            reached += dictionary.routines[stored]
    installed = {bare_name(one.name) for one in dictionary.extensions.values()}
    return any(one.volatility == "volatile" for name in names for one in REGISTRY.all_functions(name, installed))


def _is_test_of_keys(call: Call) -> bool:
    """Whether a stable SQL function tests identifiers, as ``is_member(tenant_id)`` does in a policy."""
    varying = [arg for arg in call.args if not isinstance(arg, (Const, Param))]
    if not (varying and call.routine and call.routine.routine.language == "sql" and call.type == BOOLEAN):
        return False
    are_keys = all(type(arg) is Column and (arg.known_type.is_integer or arg.type == UUID) for arg in varying)
    return are_keys and not (is_volatile(call) or call.routine.routine.returns_set)


def _memoized(memo: dict[object, object], key: object, result: object) -> object:
    return memo.setdefault(key, result) if len(memo) < MOST else result


def _each_call(compiler: ExpressionCompiler, call: Call) -> str:
    module = compiler.module
    assert call.routine is not None
    callee = module.hoisted.get(("routine", call.routine))
    if callee is None:
        found = module.root.assign(f"routine_{call.name}", "[None]")
        finder = module.bind(f"find_{call.name}", Callee(call.routine, module.database.dictionary).find)
        role = "" if module.pipelined.fetched is None else ", txn.statement_start.opened_by"
        callee = module.hoisted["routine", call.routine] = f"({found}[0] or {finder}(txn, {found}{role}))"
    return compiler.call(replace(call, template=call.template.replace("routine(", f"{callee}(", 1)))


def aggregate_function(compiler: ExpressionCompiler, call: AggregateCall) -> str:
    """The variable of the `RoutineAggregate` of a call."""
    module: Module = compiler.module
    machine = call.machine
    assert machine is not None
    if ("aggregate", machine) not in module.hoisted:
        row = module.name("state")
        inner = compiler.within(Frame(module, module.root.lines, {machine.rel: row}))
        step, final = (f"lambda {row}: {inner.value(expr)}" for expr in (machine.step, machine.final))
        arguments = f"{machine.width}, {module.constant(machine.initial)}, {step}, {machine.is_strict}, {final}"
        made = f"{module.bind('RoutineAggregate', RoutineAggregate)}({arguments})"
        module.hoisted["aggregate", machine] = module.root.assign(f"aggregate_{call.name}", made)
    return module.hoisted["aggregate", machine]
