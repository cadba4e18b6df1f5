"""Finds the plan nodes that produce their rows on demand instead of as a list.

A series or a recursive query can be far larger than memory, and LIMIT and EXISTS stop reading early. A row that they do
not read must not be locked, call a volatile function or raise an error. Every node on the path between the two is
pipelined, unless a node on that path needs its whole input: a sort, an aggregate, a window, INTERSECT, EXCEPT, a full
join or the build side of a hash join. Other nodes build lists, which is faster.

Sorts, groups and windows with an ordered input need only a part of it. An aggregate and a top-N sort read all their
input, but do not keep it, so series and subqueries hand their rows on to them.

In the streaming form of a query, the client is such a reader too.

Counts, sums, averages, extremes and variances keep one running state for each group. Correlated subqueries in a select
list run after ORDER BY and LIMIT.
"""

from __future__ import annotations

from collections import Counter
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import Call, Exists, Expr, InSubquery, Quantified
from exdbsql.engine.query.ir.plan import (
    Aggregate,
    CteScan,
    Cut,
    Derived,
    Distinct,
    Filter,
    FunctionScan,
    GroupingSets,
    Join,
    Limit,
    LimitWithTies,
    OneRow,
    Plan,
    Project,
    ProjectSet,
    Recursive,
    Scan,
    SetOperation,
    Sort,
    Values,
    Window,
    With,
    provided_rels,
    used_rels,
    walk,
)
from exdbsql.engine.query.ir.setting_dependence import reads_settings
from exdbsql.engine.query.ir.statements import BoundStatement
from exdbsql.engine.query.ir.volatility import (
    differs_per_call,
    evaluated_parts,
    has_effects,
    is_observable,
    is_volatile,
)
from exdbsql.engine.query.library.series import ITERATORS
from exdbsql.schema.threads.recursion import recursive

_MOST_SUBQUERIES: Final = 100
"""Nested generators use the stack, so a statement with more pipelined subqueries than this builds lists instead."""
_FIRST_ROWS: Final = 32
_READERS: Final = frozenset((Limit, LimitWithTies, Aggregate, GroupingSets, Window, Distinct, Filter))


class Pipelining:
    """The pipelined nodes of one statement; ``node in pipelining`` tests a node.

    Attributes:
        spooled: the numbers of the common table expressions whose rows are in a `Spool`.
        fetched: the node whose rows a cursor returns. If it is a lock, it takes one batch for each fetch.
    """

    def __init__(self) -> None:
        self.spooled: set[int] = set()
        self.fetched: Plan | None = None
        self._ctes: dict[int, Plan] = {}
        self._decided: dict[int, bool] = {}
        self._partly_read: set[int] = set()
        self._read_once: set[int] = set()
        self._wanted: Expr | None = None
        self._settings_change = False

    def __contains__(self, plan: Plan) -> bool:
        return self._decided.get(id(plan), False) or id(plan) in self._partly_read

    def first_rows(self, plan: Plan) -> int:
        """How many rows of a pipelined node to read at first, or 0 if its reader takes all."""
        return _FIRST_ROWS if id(plan) in self._partly_read else 0

    def analyse(self, bound: BoundStatement, *, is_fetched: bool = False) -> None:
        """Find the nodes of a statement. They are remembered by identity, so the statement must stay alive.

        With `is_fetched`, the reader of the result may stop at any row.
        """
        self._ctes = {number: part for number, part in bound.tables if isinstance(part, Plan)}
        nodes = list(walk(evaluated_parts(bound) if bound.changes else bound.query))
        self._settings_change = is_fetched or bound.setting_changes == "expected"
        if is_fetched and (root := bound.query) is not None:
            self._visit(root)
            while isinstance(root, (Cut, With)):
                root = root.child if isinstance(root, Cut) else root.body
            self.fetched = root
        for node in nodes:
            self._wanted = node.limit if isinstance(node, Limit) else None
            if isinstance(node, With):
                self._define(node)
            elif isinstance(node, (Limit, LimitWithTies)) and node.limit is not None:
                self._visit(node.child)
            elif isinstance(node, (Exists, Quantified, InSubquery)) and _stops_at_match(node):
                self._visit(node.plan)
            elif isinstance(node, (Project, Aggregate)) and _alternates(node, bound):
                self._visit(node.child)
        for number, _, cte in (table for node in nodes if isinstance(node, With) for table in node.ctes):
            if number in self.spooled:  # A repeated subquery has several copies of its tables.
                self._visit_query(cte)
        if self._ctes and not bound.changes:
            self._read_once = _tables_read_once(nodes)
        has_sources = not {FunctionScan, ProjectSet, Derived}.isdisjoint(map(type, nodes))
        for node in nodes:
            if type(node) in _READERS:
                if source := _partly_read_input(node):
                    self._read_partly(source)
                elif has_sources and (source := _discarded_input(node)):
                    self._hand_on(source)
        if sum(node in self for node in nodes if isinstance(node, (Derived, CteScan))) > _MOST_SUBQUERIES:
            self._decided.clear()
            self._partly_read.clear()
            self.spooled.clear()
            self.fetched = None

    @recursive
    def _read_partly(self, plan: Plan) -> None:
        match plan:
            case Project(child=OneRow() | Aggregate(keys=())):
                return
            case Project() | Filter() | ProjectSet() | Cut() | Distinct() | Limit(limit=None, locks=()):
                self._read_partly(plan.child)
            case Window() if _only_counts(plan):
                self._read_partly(plan.child)
            case CteScan() if plan.cte in self._read_once and plan.cte not in self.spooled:
                self._read_partly(self._ctes[plan.cte])
                if self._ctes[plan.cte] not in self:
                    return
                self.spooled.add(plan.cte)
            case Sort():
                if plan.presorted:
                    self._read_partly(plan.child)
            case Derived(plan=source) | With(body=source) | Join(kind="inner" | "left", left=source):
                self._read_partly(source)
            case SetOperation(op="UNION"):
                self._read_partly(plan.left)
                self._read_partly(plan.right)
            case Limit(limit=None):
                self._read_partly(plan.child)
                return
            case _:
                return
        self._partly_read.add(id(plan))

    def on_demand(self, source: Plan) -> None:
        """After `analyse`, also pipeline the source of a change that takes its rows one by one."""
        self._visit(source)
        if isinstance(source, (Project, Values)):
            self._decided[id(source)] = True

    def stream(self, query: Plan) -> bool:
        """After `analyse`, also pipeline the nodes that hand rows on to the client. Return whether the root does.

        No node may collect rows meanwhile, because the memory limit applies to each batch separately.
        """
        nodes = list(walk(query))
        if any(self._decided.get(id(node)) and _collects(node) for node in nodes if isinstance(node, Plan)):
            return False
        return sum(isinstance(node, Derived) for node in nodes) <= _MOST_SUBQUERIES and self._hand_on(query)

    @recursive
    def _hand_on(self, plan: Plan) -> bool:
        match plan:
            case Project() | Filter() | ProjectSet():
                self._hand_on(plan.child)
                streams = not isinstance(plan.child, (Aggregate, GroupingSets, Window))
            case Limit() if any(id(node) in self._partly_read and _collects(node) for node in walk(plan)):
                streams = False
            case Cut() | Limit(locks=()):
                streams = self._hand_on(plan.child)
            case Derived(lateral=False):
                streams = self._hand_on(plan.plan)
            case Join(kind="inner" | "left"):
                streams = self._hand_on(plan.left)
                is_lateral = isinstance(plan.right, FunctionScan) and used_rels(plan.right) & provided_rels(plan.left)
                if is_lateral or plan.filters_right:
                    self._hand_on(plan.right)
            case SetOperation(op="UNION", every=True):
                streams = self._hand_on(plan.left) | self._hand_on(plan.right)
            case With():
                streams = self._hand_on(plan.body)
            case FunctionScan():
                streams = True
            case _:
                streams = False
        if streams:
            self._decided[id(plan)] = True
        return streams

    def _define(self, plan: With) -> None:
        self._ctes.update((number, cte) for number, _, cte in plan.ctes)

    @recursive
    def _visit(self, plan: Plan) -> bool:
        if id(plan) not in self._decided:
            self._decided[id(plan)] = self._reaches_source(plan)
        return plan in self

    def _visit_query(self, plan: Plan) -> bool:
        """Like `_visit`, for a subquery. Its list could also fail in a row that is never read."""
        if not self._visit(plan) and isinstance(plan, Project) and not isinstance(plan.child, (OneRow, Aggregate)):
            self._decided[id(plan)] = is_observable(plan)
        return plan in self

    def _reaches_source(self, plan: Plan) -> bool:
        match plan:
            case Recursive():
                return True
            case FunctionScan():
                return any(map(is_series, plan.calls))
            case ProjectSet():
                return self._visit(plan.child) or any(map(is_series, plan.calls))
            case Project(exprs=exprs) | Filter(conditions=exprs):
                return self._visit(plan.child) or self._is_timed(exprs)
            case Scan():
                return self._is_timed(plan.filters)
            case Values():
                return len(plan.rows) > 1 and self._is_timed(plan.rows)
            case Limit(locks=(_, *_)):
                self._visit(plan.child)
                return plan.limit is None or plan.limit != self._wanted  # With its reader's count, it locks a batch.
            case Cut() | Limit(locks=()) | Distinct(on=None):
                return self._visit(plan.child)
            case Derived():
                return self._visit_query(plan.plan)
            case SetOperation(op="UNION", every=True):
                return self._visit_query(plan.left) | self._visit_query(plan.right) or is_observable(plan.right)
            case Join(kind="inner", right_keys=()) | SetOperation(op="UNION"):
                return self._visit(plan.left) | self._visit(plan.right)
            case Join(kind="inner" | "left"):
                return self._visit(plan.left)
            case With():
                self._define(plan)
                return self._visit(plan.body)
            case CteScan() if plan.cte in self._ctes and not self._reads_working_table(plan):
                if self._visit_query(self._ctes[plan.cte]):
                    self.spooled.add(plan.cte)
                    return True
        return False

    def _is_timed(self, exprs: object) -> bool:
        """Whether it matters when expressions are evaluated."""
        return has_effects(exprs) or (self._settings_change and reads_settings(exprs))

    def reads_spool(self, scan: CteScan) -> bool:
        """Whether the variable that a scan reads holds a `Spool` instead of a list."""
        return scan.cte in self.spooled and not self._reads_working_table(scan)

    def _reads_working_table(self, scan: CteScan) -> bool:
        cte = self._ctes[scan.cte]
        return isinstance(cte, Recursive) and cte.table_rel == scan.table_rel


def _only_counts(window: Window) -> bool:
    """Whether all functions are ``row_number() OVER ()``, which needs no order and no other row."""
    return all(
        call.name == "row_number" and not (call.aggregate or call.spec.partition or call.spec.order)
        for call in window.calls
    )


def _tables_read_once(nodes: list[Any]) -> set[int]:
    """The numbers of the uncorrelated common tables that have one definition and one reader."""
    defined = Counter(number for node in nodes if isinstance(node, With) for number, _, _ in node.ctes)
    read = Counter(node.cte for node in nodes if isinstance(node, CteScan) and node.table_rel is None)
    return {number for number, readers in read.items() if readers == defined[number] == 1}


def _partly_read_input(reader: Plan) -> Plan | None:
    """The input of a node that may stop before its end."""
    match reader:
        case Limit(limit=None) | Limit(child=Sort(presorted=0)):
            return None
        case Limit(child=Sort(child=source) | source) | LimitWithTies(child=source):
            return source
        case Aggregate() | Window() if reader.presorted:
            return reader.child
    return None


def _discarded_input(reader: Plan) -> Plan | None:
    """The input of a node that may keep few of its rows."""
    match reader:
        case Limit(limit=Expr(), child=Sort(child=source)) | Limit(locks=(), child=source):
            return source
        case Aggregate() | GroupingSets() | Distinct(on=None) | Filter(child=FunctionScan(), is_one_time=False):
            return reader.child
    return None


def _alternates(plan: Project | Aggregate, bound: BoundStatement) -> bool:
    """Whether the calls of a query and of its subquery could notice if they did not take turns, row by row."""
    if bound.setting_changes != "none" and reads_settings(plan):
        return True
    has_subquery = isinstance(plan.child, (Derived, Filter, Join))
    return has_subquery and isinstance(plan, Project) and is_volatile(plan.exprs) and differs_per_call(plan.child)


def _stops_at_match(node: Exists | Quantified | InSubquery) -> bool:
    """Whether a subquery is read only up to its first match. PostgreSQL hashes all rows of an uncorrelated IN."""
    if isinstance(node, InSubquery) and not used_rels(node.plan):
        return False
    return isinstance(node, Exists) or has_effects(node.plan)


def _collects(plan: Plan) -> bool:
    """Whether a pipelined node remembers the rows that have passed it."""
    return isinstance(plan, (Distinct, CteScan, Recursive)) or (isinstance(plan, SetOperation) and not plan.every)


def is_series(call: Expr) -> bool:
    """Whether an expression is a call of ``generate_series``."""
    return isinstance(call, Call) and any(name in ITERATORS for name, _ in call.names)
