"""Generates the lines that complete the variable ``row`` with its generated columns, and test it.

The order is PostgreSQL's: the domains by column, the policies, NOT NULL, and then the checks by name.
"""

from collections.abc import Container, Iterator, Sequence
from operator import itemgetter

from exdbsql.engine.partitions.bounds import admits
from exdbsql.engine.query.codegen.harmless import is_harmless
from exdbsql.engine.query.codegen.module import Frame, Module
from exdbsql.engine.query.codegen.streams import StreamCompiler
from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.statements import CheckedRow
from exdbsql.engine.txn.integrity.constraints import partition_violation
from exdbsql.schema.model.objects.domains import InheritedCheck, domain_violation
from exdbsql.schema.model.objects.table import Check, Table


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
    module, table, generated = streams.module, row.table, dict(row.generated)
    given = set(range(len(table.columns))).difference(generated)
    lines = _domain_checks(streams, row, given, nullable, assigned, event) + generated_columns(streams, row)
    lines += _domain_checks(streams, row, generated, (), assigned, event)
    lines += write_checks(streams, row, "policy", event)
    name, tested = module.constant(table.name), dict(row.required)
    for at, column in enumerate(table.columns):
        is_required = (column.not_null or at in table.key_positions) and at not in tested
        if is_required and (not nullable or nullable[at] or at in generated):
            lines += [f"if row[{at}] is None:", f"    null_violation({name}, {module.constant(column.name)})"]
    for check, condition in sorted(_checks(row), key=lambda pair: pair[0].name):
        if not isinstance(check, InheritedCheck) and (
            fails := _failure(streams, row, check, condition, assigned, event)
        ):
            lines += [f"if {fails}:", f"    check_violation({name}, {module.constant(check.name)}, row)"]
    return lines


def domain_checks(
    streams: StreamCompiler, row: CheckedRow, nullable: Sequence[bool], assigned: frozenset[int] | None, event: str
) -> list[str]:
    """The lines that test only the values that a statement assigns, before a trigger sees them."""
    given = set(range(len(row.table.columns)) if assigned is None else assigned).difference(dict(row.generated))
    return _domain_checks(streams, row, given, nullable, assigned, event)


def _domain_checks(
    streams: StreamCompiler,
    row: CheckedRow,
    positions: Container[int],
    nullable: Sequence[bool],
    assigned: frozenset[int] | None,
    event: str,
) -> list[str]:
    module = streams.module
    tests: list[tuple[int, str, str, str | None]] = [
        (at, f"row[{at}] is None", domain, None)
        for at, domain in row.required
        if at in positions and (not nullable or nullable[at])
    ]
    for check, condition in _checks(row):
        if isinstance(check, InheritedCheck) and (at := min(_columns(condition), default=0)) in positions:
            tests.append((at, _failure(streams, row, check, condition, assigned, event), check.domain, check.name))
    lines = []
    for _, fails, domain, constraint in sorted(filter(itemgetter(1), tests), key=itemgetter(0)):
        violation = module.bind("domain_violation", domain_violation)
        lines += [f"if {fails}:", f"    {violation}({module.constant(domain)}, {module.constant(constraint)})"]
    return lines


def _checks(row: CheckedRow) -> Iterator[tuple[Check, Expr]]:
    return zip(row.table.checks, (condition for _, condition in row.checks), strict=False)


def _failure(
    streams: StreamCompiler, row: CheckedRow, check: Check, condition: Expr, assigned: frozenset[int] | None, event: str
) -> str:
    """The code that tells whether a row violates a check, or "" if the change cannot make it do so.

    A domain's check in the session's time zone tests only the values that this session assigns.
    """
    module, read, generated = streams.module, _columns(condition), dict(row.generated)
    is_zoned = event == "UPDATE" and isinstance(check, InheritedCheck) and check.uses_session_zone
    if is_zoned:  # A generated column keeps its value if its inputs do.
        read = {source for at in read for source in (_columns(generated[at]) if at in generated else [at])}
    is_unchanged = assigned is not None and assigned.isdisjoint(read) and read.isdisjoint(generated)
    if is_unchanged and (
        is_zoned or (check.is_valid and not row.table.has_late_constraints and is_harmless(condition))
    ):
        return ""
    fails = streams.expressions(Frame(module, module.root.lines, {row.row_rel: "row"})).false(condition)
    if assigned is None and is_zoned:
        # Compare identities, because a check can tell equal values apart, such as '1 day' and '24 hours'.
        changes = "".join(f" or row[{at}] is not old[{at}]" for at in sorted(read))
        fails = f"(old is None{changes}) and ({fails})"
    return fails


def _columns(expr: Expr) -> set[int]:
    return {part.index for part in walk(expr) if isinstance(part, Column)}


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
