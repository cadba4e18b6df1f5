"""Generates lists of tuples for rows nodes: projection, sorting, LIMIT, DISTINCT and set operations."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import count

from exdbsql.engine.query.codegen.aggregates import AggregateCompiler
from exdbsql.engine.query.codegen.column_scan import ColumnScan, column_lists, column_scan
from exdbsql.engine.query.codegen.deferral import must_wait, on_first_use, only_if
from exdbsql.engine.query.codegen.iterators import IteratorCompiler, united
from exdbsql.engine.query.codegen.locking import LockCompiler
from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.codegen.nearest import nearest_clauses
from exdbsql.engine.query.codegen.sequence_calls import batch_draw, batch_template, draws, late_draws
from exdbsql.engine.query.codegen.spilling import SpillingCompiler
from exdbsql.engine.query.codegen.streams import StreamCompiler
from exdbsql.engine.query.codegen.subqueries import SubqueryCompiler
from exdbsql.engine.query.codegen.yield_points import YIELD_LINE
from exdbsql.engine.query.ir.expressions import Accumulator, Column, Expr, RowSubquery
from exdbsql.engine.query.ir.plan import (
    Cut,
    Distinct,
    Limit,
    LimitWithTies,
    OrderColumn,
    Plan,
    PointAccess,
    Project,
    Recursive,
    Scan,
    SetOperation,
    Sort,
    Values,
    Window,
    With,
    holds_plan,
    leading_scan,
    provided_rels,
    relation_widths,
    rewrite,
    walk,
)
from exdbsql.engine.query.ir.volatility import gives_the_same, has_effects
from exdbsql.engine.query.runtime.pipelines import Spool
from exdbsql.schema.threads.recursion import recursive


class RowsCompiler:
    """Compiles the rows nodes of one module."""

    def __init__(self, module: Module) -> None:
        self.module = module
        self.subqueries = SubqueryCompiler(module, self)
        self.streams = StreamCompiler(module, self)
        self.iterators = IteratorCompiler(module, self)
        self.spilling = SpillingCompiler(module, self)
        self.locks = LockCompiler(module, self)
        self.aggregates = AggregateCompiler(module, self.streams)

    @recursive
    def rows(self, plan: Plan, frame: Frame) -> str:
        """Source of the list of output tuples; lines that it needs are added to `frame`."""
        if self.spilling.applies(plan):
            return f"list({self.spilling.iterator(plan, frame)})"
        match plan:
            case Project() if self.locks.is_traced(plan):
                return f"[{self.generator(plan, frame)[1:-1]}]"
            case Cut() if self.locks.is_traced(plan):
                return self.rows(plan.child, frame)
            case Project():
                return self._project(plan, frame)
            case Values():
                return self._values(plan, frame)
            case Sort():
                return self._sort(plan, frame)
            case Distinct(on=None, child=Project(exprs=(only,)) as project) if project not in self.module.pipelined:
                return self._distinct_values(project, only, frame)
            case Distinct(on=None):
                return f"list(dict.fromkeys(yielding({self.iterators.iterator(plan.child, frame)})))"
            case Distinct():
                assert plan.on is not None
                return f"distinct_on({self.rows(plan.child, frame)}, itemgetter({', '.join(map(str, plan.on))}))"
            case Cut():
                rows = self.rows(plan.child, frame)
                if ":=" in rows:
                    rows = frame.assign("wide_rows", rows)
                return f"[row[:{plan.visible}] for row in {rows}]"
            case Limit():
                return self.limited(plan, frame, self._first_rows)
            case LimitWithTies():
                return self._limit_with_ties(plan, frame)
            case SetOperation():
                return self._set_operation(plan, frame)
            case With():
                self.define_common_tables(plan, frame)
                return self.rows(plan.body, frame)
            case Recursive():
                return self._recursive(plan, frame)
        raise AssertionError(plan)

    def on_demand(self, plan: Plan, frame: Frame) -> str:
        """Source of an iterable of all output tuples, for one reader. It avoids lists of intermediate rows."""
        if not isinstance(plan, Project) or not self.module.pipelined.stream(plan):
            return self.spilling.iterator(plan, frame) if self.spilling.applies(plan) else self.rows(plan, frame)
        return self.drawing_generator(plan, frame)

    def drawing_generator(self, plan: Project, frame: Frame) -> str:
        """Like `generator`, for a reader of all rows. It takes sequence values in batches."""
        clauses = self.streams.stream(plan.child, frame, once=True)
        if clauses and (late := late_draws(plan)):
            return f"({self._drawing_last(plan, late, clauses, frame)})"
        return f"({self.element(plan, frame)} {self.streams.joined(clauses)})"

    def _project(self, plan: Project, frame: Frame) -> str:
        bare = self._bare_columns(plan)
        if bare is not None:
            return f"list(zip({', '.join(column_lists(bare, frame))}))"
        if isinstance(plan.child, Window) and (
            rows := self.streams.windows.over_columns(plan.child, plan.exprs, frame)
        ):
            return rows
        clauses = self.streams.stream(plan.child, frame)
        if clauses and (late := late_draws(plan)):
            return f"[{self._drawing_last(plan, late, clauses, frame)}]"
        element = self.element(plan, frame)
        if len(clauses) == 1 and clauses[0].startswith(f"for {element} in "):
            source = clauses[0].removeprefix(f"for {element} in ")
            shared = source in self.module.hoisted.values() or plan.child in self.module.pipelined
            return source if source.isidentifier() and not shared else f"list({source})"
        if not clauses:
            return f"[{element}]"
        return f"[{element} {self.streams.joined(clauses)}]"

    def _drawing_last(self, plan: Project, late: set[int], clauses: list[str], frame: Frame) -> str:
        """The inside of a comprehension that computes the other columns of a batch before it takes sequence values."""
        early = [expr for at, expr in enumerate(plan.exprs) if at not in late]
        source = frame.assign("unnumbered", f"({self.tuple_of(early, frame)} {self.streams.joined(clauses)})")
        rows = self.module.name("batch")
        row, compiler, positions = self.module.name("unnumbered_row"), self.streams.expressions(frame), count()
        exprs, loop = plan.exprs, f"for {row} in {rows}"
        if len(late) == 1 and (call := batch_draw(exprs[min(late)])):
            values = self.module.fill(batch_template(call), [compiler.value(call.args[0]), f"len({rows})"])
            number = self.module.name("number")
            loop = f"for {row}, {number} in zip({rows}, {values})"
            compiler = self.streams.expressions(Frame(self.module, frame.lines, frame.env, accumulator=number))
            exprs = rewrite(exprs, lambda part: Accumulator(part.type, False) if part is call else None)
        codes = [compiler.value(e) if at in late else f"{row}[{next(positions)}]" for at, e in enumerate(exprs)]
        return f"({', '.join(codes)},) for {rows} in txn.sequences.batches({source}) {loop}"

    def _bare_columns(self, plan: Project) -> ColumnScan | None:
        """The columns of a whole table, in their order, where they are the output."""
        found = column_scan(self.module, plan.child, plan.exprs)
        if found is None or found.scan.filters or self._whole_row(plan) is not None:
            return None
        positions = [e.index if isinstance(e, Column) and e.rel == found.scan.rel else None for e in plan.exprs]
        return found if positions == list(found.positions) else None

    def _distinct_values(self, plan: Project, only: Expr, frame: Frame) -> str:
        """Distinct rows of one column: bare values are quicker to compare than tuples."""
        bare = self._bare_columns(plan)
        if bare is not None:
            return f"list(zip(dict.fromkeys({column_lists(bare, frame)[0]})))"
        clauses = self.streams.stream(plan.child, frame)
        value = self.streams.expressions(frame).value(only)
        return f"list(zip(dict.fromkeys([{value} {self.streams.joined(clauses)}])))"

    def element(self, plan: Project, frame: Frame) -> str:
        """The output tuple; the row itself where the output is just all columns of one relation."""
        if self.locks.is_traced(plan):
            return self.locks.traced_row(plan, frame)
        whole = self._whole_row(plan)
        if whole is not None:
            return frame.env[whole]
        return self.tuple_of(plan.exprs, frame)

    def tuple_of(self, exprs: Sequence[Expr], frame: Frame) -> str:
        """Source of a tuple."""
        compiler = self.streams.expressions(frame)
        codes = [compiler.value(e) for e in exprs]
        return f"({', '.join(codes)}{',' if len(codes) == 1 else ''})"

    def new_row(self, values: Sequence[Expr], frame: Frame) -> str:
        """Like `tuple_of`, for the values of SET. The subquery of a column list runs first, and once."""
        if not holds_plan(tuple(values)):
            return self.tuple_of(values, frame)
        queries: dict[int, RowSubquery] = {}

        def as_column(part: Expr) -> Expr | None:
            if not isinstance(part, RowSubquery) or part.assignment is None:
                return None
            queries[part.assignment] = part
            return Column(part.type, True, part.assignment, 0, "row")

        values = rewrite(tuple(values), as_column)
        names = {rel: self.module.name("assigned") for rel in sorted(queries)}
        row = self.tuple_of(values, replace(frame, env=frame.env | names))
        runs = [f"({name} := ({self.subqueries.row(queries[rel], frame)},)) and " for rel, name in names.items()]
        return f"({''.join(runs)}{row})"

    def _whole_row(self, plan: Project) -> int | None:
        rels = provided_rels(plan.child)
        if len(rels) != 1 or self.locks.is_traced(plan):
            return None
        (rel,) = rels
        same = all(isinstance(e, Column) and e.rel == rel and e.index == i for i, e in enumerate(plan.exprs))
        return rel if same and relation_widths(plan.child) == [len(plan.exprs)] else None

    def _values(self, plan: Values, frame: Frame) -> str:
        rows = "[" + ", ".join(self.tuple_of(row, frame) for row in plan.rows) + "]"
        drawing = sum(map(draws, plan.rows))
        return f"(txn.sequences.expect({drawing}) or {rows})" if drawing > 1 else rows

    # order

    def _sort(self, plan: Sort, frame: Frame) -> str:
        scan = self._plain_scan(plan.child)
        rows = self.rows(plan.child, frame) if scan is None else self.streams.scans.all_rows(scan.table)
        return f"sorted_rows({rows}, {self.order_keys(plan.keys)})"

    def _plain_scan(self, plan: Plan) -> Scan | None:
        """The scan of a table whose rows a plan gives as they are: whoever does not change the list may share it."""
        if isinstance(plan, Project) and self._whole_row(plan) is not None and not self.module.reads_disk:
            scan = plan.child
            if isinstance(scan, Scan) and scan.access is None and not (scan.keyed or scan.filters):
                return scan
        return None

    def order_keys(self, keys: Sequence[OrderColumn]) -> str:
        """The global name of sort keys, in the form of `runtime.ordering`."""
        return self.module.bind("keys", tuple((k.index, k.descending, k.nulls_first) for k in keys))

    def _count(self, count: Expr, clause: str, frame: Frame) -> str:
        return self.streams.scans.checked_count(self.streams.expressions(frame).value(count), clause)

    def limited(self, plan: Limit, frame: Frame, sliced: Callable[[Limit, str, str, Frame], str]) -> str:
        """Source of the rows of a Limit, in any form. Every Limit passes here, so that none can lose its locks.

        `sliced` compiles a Limit without locks, given the source of the start and the end of its slice.
        """
        limit, offset = "None", "None"
        if plan.offset is not None:
            offset = frame.assign("offset", self._count(plan.offset, "OFFSET", frame))
        if plan.limit is not None:
            limit = frame.assign("limit", self._count(plan.limit, "LIMIT", frame))
        stop = f"None if {limit} is None else {limit} + ({offset} or 0)" if plan.offset is not None else limit
        rows = partial(self.locks.locked_rows if plan.locks else sliced, plan, offset, stop, frame)
        if plan.limit is None or not (plan.locks or self.module.defers):
            return rows()
        with only_if(f"{limit} != 0", frame):
            return f"({rows()} if {limit} != 0 else [])"

    def _first_rows(self, plan: Limit, offset: str, stop: str, frame: Frame) -> str:
        if isinstance(plan.child, Project):
            if plan.limit is not None and self.streams.scans.push_limit(plan.child.child, stop):
                return self._project(plan.child, frame) + ("" if plan.offset is None else f"[{offset}:]")
            return f"list(islice({self.generator(plan.child, frame)}, {offset}, {stop}))"
        if plan.child in self.module.pipelined:
            return f"list(islice({self.iterators.iterator(plan.child, frame)}, {offset}, {stop}))"
        if isinstance(plan.child, Sort) and plan.limit is not None:
            cut = f"[{offset}:]" if plan.offset is not None else ""
            return f"{self.top_rows(plan.child, stop, frame)}{cut}"
        return f"{self.rows(plan.child, frame)}[{offset if offset != 'None' else ''}:{stop if stop != 'None' else ''}]"

    def top_rows(self, plan: Sort, count: str, frame: Frame) -> str:
        """Return the source of the first `count` rows of a sort, which :mod:`..runtime.ordering` selects."""
        project, keys = plan.child, self.order_keys(plan.keys)
        if isinstance(project, Project):
            if clauses := nearest_clauses(self.streams, plan, count, frame):
                rows = f"[{self.element(project, frame)} {self.streams.joined(clauses)}]"
                return f"first_rows({rows}, {count}, {keys})"
            if plan.presorted:
                self.streams.scans.expect_first(project.child, count)
                return f"first_of_presorted({self.generator(project, frame)}, {count}, {keys}, {plan.presorted})"
            if rows := self.discarding(plan, top := self.module.name("top"), frame):
                frame.add(f"{top} = TopRows()")
                return f"{top}.select({rows}, {count}, {keys})"
        if project in self.module.pipelined:
            rows = self.iterators.iterator(project, frame)
            if plan.presorted:
                return f"first_of_presorted(iter({rows}), {count}, {keys}, {plan.presorted})"
            return f"TopRows().select(iter({rows}), {count}, {keys})"
        return f"first_rows({self.rows(project, frame)}, {count}, {keys})"

    def discarding(self, plan: Sort, top: str, frame: Frame) -> str:
        """Source of the input of a sort without the rows beyond the cutoff of `top`, or "" if none can be skipped."""
        if not isinstance(project := plan.child, Project):
            return ""
        column = project.exprs[plan.keys[0].index]
        if not (isinstance(column, Column) and _can_discard(project, column)):
            return ""
        self.streams.scans.ignore_order(project.child)
        clauses = self.streams.stream(project.child, frame, once=True)
        value = self.streams.expressions(frame).value(column)
        test = f"not {value} {'<' if plan.keys[0].descending else '>'} {top}.cutoff"
        leading = leading_scan(project.child)
        assert leading is not None
        is_leading = clauses[0].startswith(f"for {frame.env[column.rel]} in ")
        is_leading = is_leading and not isinstance(leading.access, PointAccess)
        if column.nullable or not is_leading:
            test = f"{value} is None or {test}"
        clauses.insert(1 if is_leading else len(clauses), f"if {test}")
        return f"({self.element(project, frame)} {self.streams.joined(clauses)})"

    def _limit_with_ties(self, plan: LimitWithTies, frame: Frame) -> str:
        offset = "None" if plan.offset is None else frame.assign("offset", self._count(plan.offset, "OFFSET", frame))
        limit = frame.assign("limit", self._count(plan.limit, "LIMIT", frame))
        with only_if(f"{limit} != 0", frame):
            rows = self.iterators.iterator(plan.child, frame)
        return f"(first_with_ties({rows}, {limit}, {offset}, {plan.keys!r}) if {limit} != 0 else [])"

    def generator(self, plan: Project, frame: Frame) -> str:
        """Source of a generator expression over the output tuples."""
        clauses = self.streams.stream(plan.child, frame, once=True)
        return f"({self.element(plan, frame)} {self.streams.joined(clauses)})"

    # several queries

    def _set_operation(self, plan: SetOperation, frame: Frame) -> str:
        if plan.order:
            return f"list({self.iterators.merged(plan, frame)})"
        if plan.op == "UNION":
            parts = [self._listed(part, frame) for part in united(plan)]
            every = f"[{', '.join('*' + part for part in parts)}]"
            return every if plan.every else f"list(dict.fromkeys(yielding({every})))"
        left, right = self._listed(plan.left, frame), self.rows(plan.right, frame)
        function = {"INTERSECT": "intersect", "EXCEPT": "except_"}[plan.op]
        return f"{function}({left}, {right}, {plan.every})"

    def _listed(self, plan: Plan, frame: Frame) -> str:
        """The rows of a part of a union; of one of many, under a name."""
        rows = self.rows(plan, frame)
        may_wait = isinstance(plan, (Project, Values)) and not (has_effects(plan) or self.module.follows_settings(plan))
        return rows if may_wait else frame.assign("part", rows)

    def define_common_tables(self, plan: With, frame: Frame) -> None:
        """Add the lines that define the tables of a WITH clause."""
        rels = plan.table_rels or (None,) * len(plan.ctes)
        for (number, _, cte), rel in zip(plan.ctes, rels, strict=True):
            if rel is None:
                self.define_common_table(number, cte)
            elif must_wait(self.module, cte):
                self.module.pipelined.spooled.add(number)
                rows = self.iterators.in_turn([cte], frame)
                frame.env[rel] = frame.assign(f"table_{number}", f"{self.module.bind('Spool', Spool)}({rows})")
            else:
                frame.env[rel] = frame.assign(f"table_{number}", self.iterators.spool(cte, frame))

    def define_common_table(self, number: int, plan: Plan) -> None:
        """Define an uncorrelated common table. It is deferred, so that every other deferred function can read it."""
        rows = partial(self.iterators.spool, plan)
        self.module.common_tables[number] = on_first_use(self.module, f"cte_{number}", rows)

    def _recursive(self, plan: Recursive, frame: Frame) -> str:
        """Lines that repeat the step over the newest rows until it gives none."""
        rows = self.rows(plan.base, frame)
        newest = frame.assign("newest", f"list(dict.fromkeys({rows}))" if plan.distinct else rows)
        every = frame.assign("every_row", f"dict.fromkeys({newest})" if plan.distinct else f"list({newest})")
        body = Frame(self.module, [], {**frame.env, plan.table_rel: newest})
        step = self.rows(plan.step, body)
        frame.add(f"while {newest}:")
        frame.lines += indented([YIELD_LINE, *body.lines])
        if plan.distinct:
            frame.add(f"    {newest} = dict.fromkeys({step})")
            frame.add(f"    {newest} = [row for row in {newest} if row not in {every}]")
            frame.add(f"    {every}.update(dict.fromkeys({newest}))")
            return f"list({every})"
        frame.add(f"    {newest} = {step}")
        frame.add(f"    {every} += {newest}")
        return every


def _can_discard(project: Project, column: Column) -> bool:
    """Whether the sort key is a stored value, and skipping the work for a row has no side effect."""
    is_stored = any(isinstance(node, Scan) and node.rel == column.rel for node in walk(project.child))
    return is_stored and leading_scan(project.child) is not None and gives_the_same(project)
