"""Generates the lines that complete the variable ``row`` with its generated columns, and test it."""

from collections.abc import Sequence

from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.query.codegen.harmless import is_harmless
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.streams import StreamCompiler
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.statements import CheckedRow
from exdbsql.engine.txn.integrity.constraints import partition_violation
from exdbsql.schema.model.objects.table import Table


def row_checks(
    streams: StreamCompiler,
    row: CheckedRow,
    nullable: Sequence[bool] = (),
    assigned: frozenset[int] | None = None,
    event: str = "",
) -> list[str]:
    """The lines. If they are known, `nullable` tells which values may be NULL, and `assigned` which have changed.

    If `event` is UPDATE and `assigned` is unknown, the variable ``old`` must hold the former row or None.
    """
    module, table, generated, lines = streams.module, row.table, dict(row.generated), generated_columns(streams, row)
    compiler = streams.expressions(Frame(module, module.root.lines, {row.row_rel: "row"}))
    lines += write_checks(streams, row, "policy", event)
    name = module.constant(table.name)
    for at, column in enumerate(table.columns):
        if (column.not_null or at in table.key_positions) and (not nullable or nullable[at] or at in generated):
            lines += [f"if row[{at}] is None:", f"    null_violation({name}, {module.constant(column.name)})"]
    validated = {check.name for check in table.checks if check.is_valid and not table.has_late_constraints}
    zoned = _zoned_domain_checks(module, table) if event == "UPDATE" else set()
    for constraint, check in row.checks:
        read = _columns(check)
        if constraint in zoned:  # A generated column keeps its value if its inputs do.
            read = {source for at in read for source in (_columns(generated[at]) if at in generated else [at])}
        is_unchanged = assigned is not None and assigned.isdisjoint(read) and read.isdisjoint(generated)
        if not (is_unchanged and (constraint in zoned or (constraint in validated and is_harmless(check)))):
            fails = compiler.false(check)
            if assigned is None and constraint in zoned:
                # Compare identities, because a check can tell equal values apart, such as '1 day' and '24 hours'.
                changes = "".join(f" or row[{at}] is not old[{at}]" for at in sorted(read))
                fails = f"(old is None{changes}) and ({fails})"
            lines += [f"if {fails}:", f"    check_violation({name}, {module.constant(constraint)}, row)"]
    return lines


def _columns(expr: Expr) -> set[int]:
    return {part.index for part in walk(expr) if isinstance(part, Column)}


def _zoned_domain_checks(module: Module, table: Table) -> set[str]:
    """The names of the checks that test a value only in the time zone of the session that assigns it."""
    declared = module.database.dictionary.tables.get(table.name, table).checks
    return {one.name for one in table.checks if one.uses_session_zone} - {one.name for one in declared}


def generated_columns(streams: StreamCompiler, row: CheckedRow) -> list[str]:
    """The line that computes the generated columns, if there are any."""
    if not (generated := dict(row.generated)):
        return []
    compiler = streams.expressions(Frame(streams.module, streams.module.root.lines, {row.row_rel: "row"}))
    parts = [compiler.value(generated[at]) if at in generated else f"row[{at}]" for at in range(len(row.table.columns))]
    return [f"row = ({', '.join(parts)},)"]


def partition_check(module: Module, table: Table) -> list[str]:
    """The lines for the bounds of a partition. Unlike its other constraints, they depend on its siblings."""
    if table.partition_of is None:
        return []
    test = module.bind("admits", admits(module.database.dictionary, table.name))
    return [
        f"if not {test}(row):",
        f"    {module.bind('partition_violation', partition_violation)}({module.constant(table.name)})",
    ]


def write_checks(streams: StreamCompiler, row: CheckedRow, kind: str, event: str) -> list[str]:
    """The lines for the write checks of one kind. Those of an existing row test the variable ``old``."""
    module, variable, lines = streams.module, "old" if kind in ("conflict", "merge") else "row", []
    for check in row.write_checks:
        if check.kind == kind and event in check.events:
            test = streams.expressions(Frame(module, module.root.lines, {row.row_rel: variable})).true(check.condition)
            names = ", ".join(map(module.constant, (kind, check.name, row.table.name)))
            lines += [f"if not ({test}):", f"    write_check_violation({names})"]
    return lines
