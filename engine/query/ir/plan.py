"""Plan nodes, which the binder creates, the optimizer rewrites and code generation compiles.

A *stream* node (Scan, Filter, Join, ...) produces rows of one or more numbered relations. A *rows* node (Project,
Distinct, Sort, Limit, SetOperation, Values) produces a list of tuples. Derived turns a rows node into a stream. Access
paths and join methods are attributes that the optimizer sets, so logical and physical plans share their classes.

`RELATIONS` lists the stream nodes that produce one relation. Window and ProjectSet add one to those of their child.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from dataclasses import field, fields, replace
from functools import partial
from itertools import chain
from operator import attrgetter, is_
from typing import Any, Final, overload

from exdbsql.engine.query.ir.expressions import Column, Expr, Node
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType

Origin = tuple[int, int]
"""The OID of a table or view, and the number of one of its columns, from 1."""


@immutable
class OutputColumn:
    """Name, type and nullability of an output column. It has an origin if it only repeats a column of a relation."""

    name: str
    type: SqlType | None
    nullable: bool
    origin: Origin | None = None
    domain: Domain | None = field(default=None, compare=False)
    """The catalogs show it for a column of a view. The values have `type`."""


@immutable
class Plan(Node):
    """Base of all plan nodes."""


@immutable
class PointAccess:
    """The row with this primary key; `key` has one expression for each key column."""

    key: tuple[Expr, ...]


@immutable
class SeekAccess:
    """The rows whose whole index key equals `key`."""

    index: str
    key: tuple[Expr, ...]


@immutable
class ListAccess:
    """Index lookups for several complete keys. `index` is None for the primary key.

    `key` has one expression per column. It is a value, or an IN or = ANY condition if flagged in `lists`. Several
    columns may share a row IN. `fields` then has the position of each column's value in the rows of its list.
    """

    index: str | None
    key: tuple[Expr, ...]
    lists: tuple[bool, ...]
    fields: tuple[int, ...] = ()


@immutable
class KeyTest:
    """``key[part] op value``. `op` is a comparison, a pattern operator, IS (an equality that matches NULL) or IS NOT.

    With `is_list`, `value` is an IN or = ANY condition, and one of its values must match. `cast` is the template of a
    conversion of the key part, which the lookup inverts. `padding` is the length of a char(n) part.
    """

    part: int
    op: str
    value: Expr
    is_list: bool = False
    cast: str = ""
    padding: int = 0


@immutable
class RangeAccess:
    """A forward or backward index range scan. `index` is None for the primary key.

    The leading columns equal `prefix`. The next column lies between the bounds. A prefix part flagged in `lists` is a
    value list. Without `nulls`, rows with NULL in the next column are
    omitted. `fields` is as in `ListAccess`.

    `alternatives` is an OR of ANDs that narrows the range to several smaller ones. These may hold rows that fail the
    tests and bounds, so the scan's filters decide. With `skips`, each value of the next column gets its own ranges.

    With `is_ordered`, the plan relies on the order of the columns after the prefix, so the ranges of lists are merged.
    With `nulls_swapped`, `alternatives` gives the NULLs of the next column at the other end than the index does.
    """

    index: str | None
    low: Expr | None
    high: Expr | None
    low_inclusive: bool
    high_inclusive: bool
    reverse: bool = False
    prefix: tuple[Expr, ...] = ()
    lists: tuple[bool, ...] = ()
    nulls: bool = True
    fields: tuple[int, ...] = ()
    alternatives: tuple[tuple[KeyTest, ...], ...] = ()
    skips: bool = False
    is_ordered: bool = False
    nulls_swapped: bool = False


@immutable
class HashAccess:
    """The rows whose columns equal expressions of outer relations: a hash table built once for the statement."""

    columns: tuple[int, ...]
    key: tuple[Expr, ...]


@immutable
class SearchAccess:
    """At least the rows that match all probes of some branch. The scan's filters decide.

    A branch is an inverted index with its probes. A probe is the position of a key part and an operator of its class.
    `operands` has one value for each probe. `implied` has the filters that hold for the rows of an exact search.
    """

    branches: tuple[tuple[str, tuple[tuple[int, str], ...]], ...]
    operands: tuple[Expr, ...]
    implied: tuple[object, ...] = ()


@immutable
class TidAccess:
    """The rows whose ``ctid`` is `value`. With `is_list`, `value` is an IN or = ANY condition.

    For a row IN, `field` is the position of ``ctid`` in the row.
    """

    value: Expr
    is_list: bool
    field: int | None = None


@immutable
class UnionAccess:
    """The rows of several access paths, each row once. The scan's filters decide."""

    branches: tuple[Access, ...]


@immutable
class Pruning:
    """The leaves that can pass all `tests`, and one arm of each disjunction. Tests are on `PartitionTree.parts`."""

    tests: tuple[KeyTest, ...] = ()
    disjunctions: tuple[tuple[Pruning, ...], ...] = ()


@immutable
class PartitionedAccess:
    """The rows of those leaves of a partitioned table that `pruning` selects at run time.

    `own` has paths for some leaves, by their names. A leaf takes the first one whose leaf has no index that it lacks
    itself, and otherwise the `common` path.
    """

    common: Access | None
    pruning: Pruning
    own: tuple[tuple[str, Access], ...] = ()


Access = (
    PointAccess | SeekAccess | ListAccess | RangeAccess | HashAccess | SearchAccess | TidAccess | UnionAccess
) | PartitionedAccess


@immutable
class Scan(Plan):
    """The rows of a table that pass `filters`, as relation `rel`. `access` is None for a full scan.

    With `keyed`, each row ends with the hidden key of a table without a primary key. A keyed row of a partitioned table
    always ends with two values: the number of its leaf, and its key in that leaf.
    `ensured` has the conditions that `access` guarantees. Only a recheck evaluates them, so `walk` omits them.
    `is_barrier` means that the first filters hide rows. No filter may then leave the scan or overtake another.
    """

    rel: int
    table: str
    alias: str
    width: int
    filters: tuple[Expr, ...] = ()
    access: Access | None = None
    keyed: bool = False
    ensured: tuple[Expr, ...] = ()
    is_barrier: bool = False

    def by(self, access: Access, ensured: Container[Expr]) -> Scan:
        """The scan with an access path that guarantees some of its filters."""
        filters, absorbed = list[Expr](), list[Expr]()
        for one in self.filters:
            (absorbed if one in ensured else filters).append(one)
        return replace(self, filters=tuple(filters), access=access, ensured=tuple(absorbed))


@immutable
class OneRow(Plan):
    """One row without columns: what SELECT without FROM reads."""


@immutable
class Derived(Plan):
    """The rows of a query as relation `rel`; `lateral`: they may depend on the relations before it.

    `is_barrier` marks a ``security_barrier`` view. Only leakproof conditions may see the rows that it hides.
    """

    rel: int
    plan: Plan
    alias: str
    width: int
    lateral: bool = False
    is_barrier: bool = False


@immutable
class CteScan(Plan):
    """The rows of common table expression number `cte` as relation `rel`.

    `table_rel` is set for a recursive working table or a correlated CTE, which are computed more than once. It is the
    relation number of the whole row set, on which the enclosing nodes depend. `is_materialized` is None if the
    definition says neither MATERIALIZED nor NOT MATERIALIZED.
    `definition` is the bound query, or the base of a working table. Only estimates read it, and `walk` omits it.
    """

    rel: int
    cte: int
    alias: str
    width: int
    table_rel: int | None = None
    is_materialized: bool | None = None
    definition: object = field(default=None, compare=False, repr=False)


@immutable
class FunctionScan(Plan):
    """The zipped rows of set-returning functions as relation `rel`, numbered if `ordinality` is set.

    Each call returns a list of tuples whose width is in `widths`. Calls may refer to earlier relations.
    """

    rel: int
    calls: tuple[Expr, ...]
    widths: tuple[int, ...]
    alias: str
    ordinality: bool

    @property
    def width(self) -> int:
        """How many columns the rows have."""
        return sum(self.widths) + self.ordinality


@immutable
class ParamRows(Plan):
    """Relation `rel`: the rows in the parameter at `slot`. There are about `count`, and at most `most`."""

    rel: int
    count: int
    most: int
    width: int
    slot: int


@immutable
class ProjectSet(Plan):
    """Set-returning functions in a select list, as relation `rel`. Each input row repeats for the longest result.

    `discarded` is computed after the last repetition of each input row, only for its effects.
    """

    rel: int
    child: Plan
    calls: tuple[Expr, ...]
    discarded: tuple[Expr, ...] = ()


@immutable
class Filter(Plan):
    """The rows of `child` for which all conditions are true.

    With `is_one_time`, the conditions read no row of `child`. They run once, and `child` runs only if they hold.
    """

    child: Plan
    conditions: tuple[Expr, ...]
    is_one_time: bool = False


@immutable
class Join(Plan):
    """An inner, left or full join. The binder converts right joins to left joins.

    The optimizer moves hash join equalities from `conditions` to `left_keys` and `right_keys`. `right_unique` means
    that the right keys are unique. `left_rows` estimates the left rows that are read, and is 0 before joins are ordered.
    With `is_lazy`, a left join finds the matches of a row on demand, because a LIMIT needs few of many.
    """

    kind: str
    left: Plan
    right: Plan
    conditions: tuple[Expr, ...]
    left_keys: tuple[Expr, ...] = ()
    right_keys: tuple[Expr, ...] = ()
    right_unique: bool = False
    left_rows: float = 0.0
    is_lazy: bool = False
    filters_right: bool = False
    """Whether the hash table gets only the keys that occur on the left side."""


@immutable
class SortKey:
    """One key of ORDER BY."""

    expr: Expr
    descending: bool
    nulls_first: bool


@immutable
class StateMachine:
    """The functions of an aggregate from CREATE AGGREGATE. `walk` does not enter it.

    They read relation `rel`, which has the state and then the `width` arguments. `is_strict` applies to `step`.
    """

    rel: int
    width: int
    initial: Any
    step: Expr
    is_strict: bool
    final: Expr


@immutable
class AggregateCall:
    """One aggregate of an Aggregate node; `args` empty is count(*).

    `template` (where it is not that of `aggregates.find_aggregate`) takes the list of values, and after it the values of `direct`;
    `nulls`: "skip" rows whose first argument is NULL, "skip_any", or "keep" them. `names` are objects in the template.
    """

    name: str
    args: tuple[Expr, ...]
    type: SqlType
    distinct: bool = False
    condition: Expr | None = None
    order: tuple[SortKey, ...] = ()
    template: str = ""
    nulls: str = "skip"
    direct: tuple[Expr, ...] = ()
    names: tuple[tuple[str, Any], ...] = ()
    machine: StateMachine | None = None


@immutable
class Aggregate(Plan):
    """Groups of `child`: relation `rel` with the keys first, then one column for each call; `scalar`: one group always.

    With `per_row`, no group spans two rows of the child's leading scan. The groups then follow that scan on demand.
    `presorted` has the positions of keys by which the child is ordered. The groups then keep that order, on demand.
    """

    rel: int
    child: Plan
    keys: tuple[Expr, ...]
    calls: tuple[AggregateCall, ...]
    scalar: bool
    per_row: bool = False
    presorted: tuple[int, ...] = ()


@immutable
class GroupingSets(Plan):
    """Grouping by several key sets. Relation `rel` has the keys, the calls and a mask of the ungrouped keys.

    `sets` holds key positions. If key i is not in a set, it is NULL and bit i of the mask is set.
    """

    rel: int
    child: Plan
    keys: tuple[Expr, ...]
    calls: tuple[AggregateCall, ...]
    sets: tuple[tuple[int, ...], ...]


@immutable
class Gathered(Plan):
    """A stream that code generation has materialized for repeated scans."""

    child: Plan


@immutable
class FrameBound:
    """A frame bound. `kind` is ``unbounded``, ``offset`` or ``current``. `before` means PRECEDING."""

    kind: str
    before: bool
    offset: Expr | None = None


@immutable
class WindowFrame:
    """A window frame: its mode (ROWS, RANGE or GROUPS), its bounds and its EXCLUDE option."""

    mode: str
    start: FrameBound
    end: FrameBound
    exclude: str = "no others"


@immutable
class WindowSpec:
    """Partition, order and frame of window functions; `frame` None is the default one."""

    partition: tuple[Expr, ...]
    order: tuple[SortKey, ...]
    frame: WindowFrame | None


@immutable
class WindowCall:
    """One window function: an aggregate (`aggregate` is its call), or one by name with arguments."""

    name: str
    args: tuple[Expr, ...]
    type: SqlType
    spec: WindowSpec
    aggregate: AggregateCall | None = None


@immutable
class Window(Plan):
    """The rows of `child` with one column for each window function, as relation `rel`. They keep their order.

    If the child is ordered by `presorted`, the rows are computed on demand. They may then end after a row that fails
    `run_condition`, because all later rows would fail it too.
    """

    rel: int
    child: Plan
    calls: tuple[WindowCall, ...]
    presorted: tuple[Expr, ...] = ()
    run_condition: Expr | None = None


@immutable
class Project(Plan):
    """The output tuples of a stream. The first `visible` columns are the result, and the rest are sort keys."""

    child: Plan
    exprs: tuple[Expr, ...]
    columns: tuple[OutputColumn, ...]
    visible: int


@immutable
class Values(Plan):
    """A VALUES list."""

    rows: tuple[tuple[Expr, ...], ...]
    columns: tuple[OutputColumn, ...]


@immutable
class Distinct(Plan):
    """Each row once; `on` is the count of leading hidden key columns for DISTINCT ON, or None."""

    child: Plan
    on: tuple[int, ...] | None = None


@immutable
class OrderColumn:
    """A sort key by position among the output columns."""

    index: int
    descending: bool
    nulls_first: bool
    nullable: bool
    ignores_collation: bool = False


@immutable
class Sort(Plan):
    """Rows in order. The child's rows are already ordered by the first `presorted` keys."""

    child: Plan
    keys: tuple[OrderColumn, ...]
    presorted: int = 0


@immutable
class Cut(Plan):
    """Rows without the hidden columns at their end."""

    child: Plan
    visible: int


LOCK_STRENGTHS: Final = ("KEY SHARE", "SHARE", "NO KEY UPDATE", "UPDATE")
"""The strengths of row locks, the weakest first."""


@immutable
class RowLock:
    """A locking clause for one table.

    `rel` is the relation of its scan, which may lie in a subquery. `strength` is one of `LOCK_STRENGTHS`. `option` is
    NOWAIT, SKIP LOCKED or empty.
    """

    table: str
    rel: int
    strength: str
    option: str

    @property
    def skips(self) -> bool:
        """Whether locked rows are omitted."""
        return self.option == "SKIP LOCKED"


@immutable
class Limit(Plan):
    """At most `limit` rows after the first `offset`. With `locks`, it locks each row that it counts."""

    child: Plan
    limit: Expr | None
    offset: Expr | None
    locks: tuple[RowLock, ...] = ()


@immutable
class LimitWithTies(Plan):
    """Like `Limit`, but includes further rows that tie with the last row on the sort columns `keys`."""

    child: Plan
    limit: Expr
    offset: Expr | None
    keys: tuple[int, ...]


@immutable
class SetOperation(Plan):
    """UNION, INTERSECT or EXCEPT; `every` is ALL. A UNION with an `order` merges inputs that have this order."""

    op: str
    every: bool
    left: Plan
    right: Plan
    columns: tuple[OutputColumn, ...]
    order: tuple[OrderColumn, ...] = ()


@immutable
class With(Plan):
    """Common table expressions, computed once each in order, and the query that uses them.

    `table_rels` has for each the relation number of its rows as a whole, where they depend on an outer query; else None.
    """

    ctes: tuple[tuple[int, str, Plan], ...]
    body: Plan
    table_rels: tuple[int | None, ...] = ()


@immutable
class Recursive(Plan):
    """WITH RECURSIVE: evaluates `base`, then repeats `step` until it produces no rows.

    `step` reads the previous iteration as relation `table_rel`. `distinct` discards rows already seen (UNION).
    """

    cte: int
    table_rel: int
    base: Plan
    step: Plan
    distinct: bool
    columns: tuple[OutputColumn, ...]


@recursive
def output_columns(plan: Plan) -> tuple[OutputColumn, ...]:
    """The visible columns of a rows node."""
    match plan:
        case Project() | Values() | SetOperation() | Recursive():
            return plan.columns
        case Cut(child=child, visible=visible):
            return output_columns(child)[:visible]
        case Distinct(child=child) | Sort(child=child) | Limit(child=child) | LimitWithTies(child=child):
            return output_columns(child)
        case With(body=body):
            return output_columns(body)
    raise AssertionError(plan)


@overload
def rewrite(value: Expr, change: Callable[[Expr], Expr | None]) -> Expr: ...
@overload
def rewrite[T](value: T, change: Callable[[Expr], Expr | None]) -> T: ...
@recursive
def rewrite(value: Any, change: Callable[[Expr], Expr | None]) -> Any:
    """`value` (an expression, a plan, or a tuple of them) with every expression for which `change` gives another replaced.

    `change` is asked from the top; None means "look inside". What it gives is not looked into again.
    """
    if isinstance(value, Expr):
        changed = change(value)
        if changed is not None:
            return changed
    elif isinstance(value, tuple):
        new = tuple([rewrite(item, change) if type(item) not in _LEAVES else _leaf(item, change) for item in value])
        return value if all(map(is_, value, new)) else new
    names = CHILD_FIELDS.get(type(value))
    if not names:
        return value
    changes = {}
    for name in names:
        old = getattr(value, name)
        new_part = rewrite(old, change) if old else old
        if new_part is not old:
            changes[name] = new_part
    return replace(value, **changes) if changes else value


def _leaf(node: Any, change: Callable[[Expr], Expr | None]) -> Any:
    return (isinstance(node, Expr) and change(node)) or node


def walk(value: Any) -> Iterator[Any]:
    """Every expression, plan node and helper value inside `value`, itself first.

    Planning asks many questions about the same small trees, so their nodes are listed once. A large tree is visited
    on demand.
    """
    if type(value) in _LEAVES:
        return iter((value,))
    if (below := getattr(value, "_below", None)) is not None:
        return iter((value, *below))
    todo = [value]
    found = _next_nodes(todo)
    if todo:
        return chain(found, chain.from_iterable(iter(partial(_next_nodes, todo), [])))
    if isinstance(value, Node):
        value._below = found[1:]
    return iter(found)


def _next_nodes(todo: list[Any]) -> list[Any]:
    """Continue a walk for about `_SMALL_TREE` nodes. `todo` is its stack."""
    if preempted:
        give_way()
    found: list[Any] = []
    while todo:
        item = todo.pop()
        if (kind := type(item)) in _LEAVES:
            found.append(item)
        elif kind in _CHILDREN:
            if len(found) > _SMALL_TREE:
                todo.append(item)
                break
            found.append(item)
            if (below := getattr(item, "_below", None)) is not None and len(below) <= _SMALL_TREE:
                found += below
            elif type(children := _CHILDREN[kind](item)) is tuple:
                todo += children[::-1]
            else:
                todo.append(children)
        elif item and isinstance(item, tuple):
            if _LEAVES.issuperset(map(type, item)):
                found += item
            else:
                todo += item[::-1]
    return found


def holds_plan(value: Any) -> bool:
    """Whether `value` is a plan node, or has one inside."""
    if (kind := type(value)) in _PLANS:
        return True
    if kind is tuple:
        return not _LEAF_EXPRESSIONS.issuperset(map(type, value)) and any(map(holds_plan, value))
    if kind not in HOLDERS or getattr(value, "_plan_fields", None) == ():
        return False
    if not _PLANS.isdisjoint(map(type, walk(value))):
        return True
    if isinstance(value, Node):
        value._plan_fields = ()
    return False


def plan_fields(node: Any) -> tuple[str, ...]:
    """The names of the fields of a node that hold a plan."""
    found: tuple[str, ...] | None = getattr(node, "_plan_fields", None)
    if found is None:
        found = ()
        for name in CHILD_FIELDS.get(type(node), ()):
            if (part := getattr(node, name)) and holds_plan(part):
                found += (name,)
        if isinstance(node, Node):
            node._plan_fields = found
    return found


def provided_rels(plan: Plan) -> frozenset[int]:
    """The relations that a stream node gives to the nodes above it."""
    if isinstance(plan, Join):
        return provided_rels(plan.left) | provided_rels(plan.right)
    if isinstance(plan, (Window, ProjectSet)):
        return provided_rels(plan.child) | {plan.rel}
    if isinstance(plan, RELATIONS):
        return frozenset((plan.rel,))
    return provided_rels(plan.child) if isinstance(plan, (Filter, Gathered)) else frozenset()


def leading_relation(plan: Plan) -> Plan:
    """The node whose rows a stream follows, one after the other."""
    while True:
        match plan:
            case Filter(child=child) | ProjectSet(child=child) | Join(kind="inner" | "left", left=child):
                plan = child
            case _:
                return plan


def leading_scan(plan: Plan) -> Scan | None:
    """The `leading_relation` of a stream, if it is a table."""
    first = leading_relation(plan)
    return first if isinstance(first, Scan) else None


def used_rels(value: Any) -> set[int]:
    """The relations whose columns are used in `value` and not provided inside it: what it depends on."""
    if type(value) is Column:
        return {value.rel}
    if (known := getattr(value, "_used_rels", None)) is not None:
        return set(known)
    used: set[int] = set()
    provided: set[int] = set()
    for item in walk(value):
        if type(item) is Column:
            used.add(item.rel)
        elif type(item) not in _PLANS:
            continue
        elif isinstance(item, RELATIONS):
            provided.add(item.rel)
            if isinstance(item, CteScan) and item.table_rel is not None:
                used.add(item.table_rel)
        elif isinstance(item, Recursive):
            provided.add(item.table_rel)
        elif isinstance(item, With):
            provided.update(rel for rel in item.table_rels if rel is not None)
    used -= provided
    if isinstance(value, Node):
        value._used_rels = tuple(used)
    return used


def relation_widths(plan: Plan) -> list[int]:
    """Widths of the relations that a stream provides, by relation number."""
    provided = provided_rels(plan)
    widths = {item.rel: _width(item) for item in walk(plan) if isinstance(item, RELATIONS) and item.rel in provided}
    return [widths[rel] for rel in sorted(widths)]


def _width(item: Any) -> int:
    match item:
        case Aggregate():
            return len(item.keys) + len(item.calls)
        case GroupingSets():
            return len(item.keys) + len(item.calls) + 1
        case Window() | ProjectSet():
            return len(item.calls)
    return int(item.width)


RELATIONS: Final = (Scan, Derived, CteScan, FunctionScan, Aggregate, GroupingSets, Window, ProjectSet, ParamRows)
"""The nodes that have a relation number."""


def _all_classes(base: type) -> list[type[Any]]:
    below: list[type] = base.__subclasses__()
    return [base, *[c for sub in below for c in _all_classes(sub)]]


_NODE_WORDS: Final = (
    *("Expr", "Plan", "Access", "SortKey", "KeyTest", "Pruning"),
    *("AggregateCall", "Values", "Window", "FrameBound"),
)

CHILD_FIELDS: Final[dict[type, tuple[str, ...]]] = {
    cls: tuple(f.name for f in fields(cls) if any(word in str(f.type) for word in _NODE_WORDS))
    for cls in [
        *_all_classes(Plan),
        *_all_classes(Expr),
        *(PointAccess, SeekAccess, ListAccess, RangeAccess, HashAccess, SearchAccess, SortKey, AggregateCall),
        *(WindowCall, WindowSpec, WindowFrame, FrameBound, KeyTest, TidAccess, UnionAccess, PartitionedAccess, Pruning),
    ]
}
"""For each class of nodes the fields in which there may be other nodes; by their annotations."""

HOLDERS: Final = frozenset((tuple, *(cls for cls, names in CHILD_FIELDS.items() if names)))
"""The classes of values in which there may be other nodes."""

_SMALL_TREE: Final = 200
_PLANS: Final = frozenset(_all_classes(Plan))
_LEAVES: Final = frozenset(CHILD_FIELDS) - HOLDERS
_LEAF_EXPRESSIONS: Final = _LEAVES - _PLANS
_WALKED_FIELDS: Final = CHILD_FIELDS | {Scan: ("filters", "access")}
_CHILDREN: Final = {cls: attrgetter(*names) for cls, names in _WALKED_FIELDS.items() if names}


def _cached_hash(compute: Callable[[Any], int]) -> Callable[[Node], int]:
    def cached(node: Node) -> int:
        if not hasattr(node, "_hash"):
            node._hash = compute(node)
        return node._hash

    return cached


# The comparison and hash methods that dataclasses generate recurse over the whole tree.
for _holder in HOLDERS - {tuple}:
    for _method in ("__eq__", "__hash__"):
        if vars(_holder).get(_method) is not None:
            _deep = recursive(getattr(_holder, _method))
            _is_cached = _method == "__hash__" and issubclass(_holder, Node)
            setattr(_holder, _method, _cached_hash(_deep) if _is_cached else _deep)
