"""The syntax tree of queries, data changes and expressions.

A node records what the text says, before any name is resolved. Names are folded and truncated, and parentheses leave no
node. `start` is the offset that an error points to; for an operator it is the operator's own. Nodes compare by identity;
`tree.same` compares their structure. Code outside this package does not modify a node.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field, fields
from typing import Literal

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

LikeKind = Literal["like", "ilike", "similar"]
JoinKind = Literal["inner", "left", "right", "full"]
SetOperator = Literal["UNION", "INTERSECT", "EXCEPT"]


@lazy_dataclass(eq=False, repr=False)
class Node:
    """Any part of a statement."""

    start: int

    def __repr__(self) -> str:
        return f"{type(self).__name__}({', '.join(repr(getattr(self, field.name)) for field in fields(self)[1:])})"


# expressions


@lazy_dataclass(eq=False, repr=False)
class Expression(Node):
    """A node that has a value."""


@lazy_dataclass(eq=False, repr=False)
class String(Expression):
    """A string constant of any spelling. ``N'...'`` is a `Cast` of one."""

    value: str


@lazy_dataclass(eq=False, repr=False)
class Number(Expression):
    """An unsigned number as written. A sign is a `Prefix`."""

    text: str


@lazy_dataclass(eq=False, repr=False)
class BitString(Expression):
    """``B'01'`` or ``X'1f'``. `text` begins with ``b`` or ``x``."""

    text: str


@lazy_dataclass(eq=False, repr=False)
class Boolean(Expression):
    """TRUE or FALSE."""

    value: bool


@lazy_dataclass(eq=False, repr=False)
class Null(Expression):
    """NULL."""


@lazy_dataclass(eq=False, repr=False)
class Default(Expression):
    """DEFAULT. The parser accepts it wherever an expression may stand."""


@lazy_dataclass(eq=False, repr=False)
class Parameter(Expression):
    """A placeholder of any style. `number` counts from 0."""

    number: int


@lazy_dataclass(eq=False, repr=False)
class ColumnRef(Expression):
    """A column or a whole row: ``c``, ``t.c``, ``s.t.c``."""

    parts: tuple[str, ...]
    end: int


@lazy_dataclass(eq=False, repr=False)
class Star(Expression):
    """``*``, ``t.*`` or ``s.t.*``. `parts` is the qualifier."""

    parts: tuple[str, ...]
    end: int


@lazy_dataclass(eq=False, repr=False)
class CurrentOf(Expression):
    """``CURRENT OF cursor``, which is the whole WHERE clause of UPDATE or DELETE."""

    cursor: str


@lazy_dataclass(eq=False, repr=False)
class ValueKeyword(Expression):
    """A function that is written as a keyword, such as ``current_date``, ``localtimestamp(3)`` or ``user``."""

    name: str
    precision: Number | None = None


@lazy_dataclass(eq=False, repr=False)
class Operation(Expression):
    """The base of the nodes that have the symbol of an operator.

    Attributes:
        name: what ``OPERATOR(...)`` holds: a schema and the symbol, or the stored name of a user-defined operator.
        overload: as in `Call`. It qualifies a stored name.
    """

    op: str
    name: tuple[str, ...] = field(default=(), kw_only=True)
    overload: str | None = field(default=None, kw_only=True)


@lazy_dataclass(eq=False, repr=False)
class Operator(Operation):
    """An operator with two operands. ``!=`` is ``<>``, and ``OPERATOR(pg_catalog.+)`` is ``+`` with `in_catalog`."""

    left: Expression
    right: Expression
    in_catalog: bool = False


@lazy_dataclass(eq=False, repr=False)
class Prefix(Operation):
    """An operator before its operand: ``-``, ``+``, ``~``, ``@``, ``|/``."""

    operand: Expression


@lazy_dataclass(eq=False, repr=False)
class Quantified(Operation):
    """``left op ANY (right)`` or ALL. LIKE and ILIKE are ``~~`` and ``~~*``, after NOT ``!~~`` and ``!~~*``."""

    left: Expression
    right: Expression | Query
    is_all: bool
    in_catalog: bool = False


@lazy_dataclass(eq=False, repr=False)
class Logical(Expression):
    """A chain of AND or of OR."""

    op: Literal["and", "or"]
    args: list[Expression]


@lazy_dataclass(eq=False, repr=False)
class Not(Expression):
    """NOT before an operand."""

    operand: Expression


@lazy_dataclass(eq=False, repr=False)
class IsNull(Expression):
    """IS [NOT] NULL, ISNULL or NOTNULL."""

    operand: Expression
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class IsTruth(Expression):
    """IS [NOT] TRUE or FALSE, or UNKNOWN if `value` is None."""

    operand: Expression
    value: bool | None
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class IsDistinct(Expression):
    """IS [NOT] DISTINCT FROM. With `is_symbol` it is written ``<=>``, which an extension may define."""

    left: Expression
    right: Expression
    negated: bool
    is_symbol: bool = False


@lazy_dataclass(eq=False, repr=False)
class TwoGroupings(Expression):
    """An expression with ``<=>`` next to a comparison. The types of the operands decide which binds first.

    Attributes:
        tight: ``<=>`` binds first, as a distance does.
        loose: ``<=>`` binds as ``=`` does. Traversals skip this tree, which has the same operands.
    """

    tight: Expression
    loose: Expression


@lazy_dataclass(eq=False, repr=False)
class IsJson(Expression):
    """IS [NOT] JSON. `kind` is ``value``, ``scalar``, ``array`` or ``object``."""

    operand: Expression
    kind: str
    unique_keys: bool
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class Like(Expression):
    """[NOT] LIKE, ILIKE or SIMILAR TO."""

    kind: LikeKind
    operand: Expression
    pattern: Expression
    escape: Expression | None
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class Between(Expression):
    """[NOT] BETWEEN [SYMMETRIC]."""

    operand: Expression
    low: Expression
    high: Expression
    symmetric: bool
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class InList(Expression):
    """[NOT] IN with a list, which may be empty."""

    operand: Expression
    items: list[Expression]
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class InQuery(Expression):
    """[NOT] IN with a query."""

    operand: Expression
    query: Query
    negated: bool


@lazy_dataclass(eq=False, repr=False)
class Subquery(Expression):
    """A query as a value."""

    query: Query


@lazy_dataclass(eq=False, repr=False)
class Exists(Expression):
    """EXISTS (query)."""

    query: Query


@lazy_dataclass(eq=False, repr=False)
class ArrayQuery(Expression):
    """ARRAY(query)."""

    query: Query


@lazy_dataclass(eq=False, repr=False)
class Array(Expression):
    """``ARRAY[...]``, or an inner pair of its brackets."""

    elements: list[Expression]


@lazy_dataclass(eq=False, repr=False)
class Row(Expression):
    """``ROW(...)`` if `is_explicit`, or else two or more expressions in parentheses."""

    fields: list[Expression]
    is_explicit: bool


@lazy_dataclass(eq=False, repr=False)
class When(Node):
    """One branch of a `Case`."""

    condition: Expression
    result: Expression


@lazy_dataclass(eq=False, repr=False)
class Case(Expression):
    """CASE. With an `operand`, each condition is a value to compare with it."""

    operand: Expression | None
    whens: list[When]
    default: Expression | None


@lazy_dataclass(eq=False, repr=False)
class TypeName(Node):
    """A type.

    Attributes:
        text: the whole type as `type_names.parse_declared_type` reads it, such as ``numeric(5,2)[]``.
        parts: the qualified name. Of a name with several words it holds the first.
        modifiers: the constants in its parentheses and brackets, which `text` includes.
    """

    text: str
    parts: tuple[str, ...]
    modifiers: Sequence[Expression]
    is_array: bool


@lazy_dataclass(eq=False, repr=False)
class Cast(Expression):
    """``x::t``, ``CAST(x AS t)``, or with `is_literal` a type before a string: ``interval '1' day``."""

    operand: Expression
    type: TypeName
    is_literal: bool = False


@lazy_dataclass(eq=False, repr=False)
class Collate(Expression):
    """``operand COLLATE name``. An unquoted ``pg_catalog.`` before the name is omitted."""

    operand: Expression
    name: str
    schema: str | None = None

    @property
    def parts(self) -> tuple[str, ...]:
        """The name with its qualifier."""
        return (self.name,) if self.schema is None else (self.schema, self.name)


@lazy_dataclass(eq=False, repr=False)
class Index(Node):
    """``[upper]``, or the slice ``[lower:upper]``, in which both bounds are optional."""

    lower: Expression | None
    upper: Expression | None
    is_slice: bool


@lazy_dataclass(eq=False, repr=False)
class Subscript(Expression):
    """An operand with adjacent brackets."""

    operand: Expression
    indexes: list[Index]


@lazy_dataclass(eq=False, repr=False)
class Field(Expression):
    """``(operand).name``, or ``(operand).*`` if `name` is None."""

    operand: Expression
    name: str | None


@lazy_dataclass(eq=False, repr=False)
class NamedArgument(Expression):
    """``name => value`` or ``name := value`` among the arguments of a `Call`."""

    name: str
    value: Expression


@lazy_dataclass(eq=False, repr=False)
class SortKey(Node):
    """An item of ORDER BY. `nulls_first` is None unless the text states it."""

    value: Expression
    descending: bool
    nulls_first: bool | None
    using: str | None = None
    """The operator after USING, unless it is < or >."""
    schema: str | None = None
    """The schema in ``USING OPERATOR(schema.<)``."""


@lazy_dataclass(eq=False, repr=False)
class FrameBound(Node):
    """One end of a window frame. PRECEDING or FOLLOWING without an `offset` is UNBOUNDED."""

    kind: Literal["preceding", "current row", "following"]
    offset: Expression | None


@lazy_dataclass(eq=False, repr=False)
class Frame(Node):
    """A window frame. `exclude` is ``current row``, ``group``, ``ties`` or None."""

    unit: str
    first: FrameBound
    last: FrameBound
    exclude: str | None


@lazy_dataclass(eq=False, repr=False)
class Window(Node):
    """A window that may extend the one named `base`. ``OVER name`` has `is_reference`, unlike ``OVER (name)``."""

    base: str | None
    partition: Sequence[Expression] = ()
    order: Sequence[SortKey] = ()
    frame: Frame | None = None
    is_reference: bool = False


@lazy_dataclass(eq=False, repr=False)
class Call(Expression):
    """A call of a function, an aggregate or a window function.

    SQL's special forms have `is_sql_form` and become the calls that PostgreSQL makes of them:

    - ``extract(f FROM x)`` is ``extract('f', x)``, and ``position(a IN b)`` is ``position(b, a)``.
    - ``substring(x FROM a FOR b)`` and ``substring(x SIMILAR a ESCAPE b)`` are ``substring(x, a, b)``.
    - ``trim`` is ``btrim``, ``ltrim`` or ``rtrim`` with the string first. ``overlay`` keeps its order.
    - ``x AT TIME ZONE z`` is ``timezone(z, x)``, and ``(a, b) OVERLAPS (c, d)`` is ``overlaps(a, b, c, d)``.
    - ``normalize(x, NFC)`` and ``x IS NFC NORMALIZED`` are ``normalize(x, 'NFC')`` and ``is_normalized(x, 'NFC')``.
    - COALESCE, NULLIF, GREATEST, LEAST and GROUPING keep their names.

    Attributes:
        schema: the qualifier, if there is one.
        is_star: the argument is ``*``, and `args` is empty.
        is_variadic: VARIADIC stands before the last argument.
        order: the ORDER BY among the arguments, or with `is_within_group` that of WITHIN GROUP.
        json: the clauses of an SQL/JSON function, unless it is written like an ordinary call.
        overload: the `overload_id` of the only routine that a stored call may mean.
    """

    name: str
    args: list[Expression]
    schema: str | None = None
    is_sql_form: bool = False
    is_star: bool = False
    is_distinct: bool = False
    is_variadic: bool = False
    is_within_group: bool = False
    order: Sequence[SortKey] = ()
    filter: Expression | None = None
    over: Window | None = None
    database: str | None = None
    json: JsonClauses | None = None
    overload: str | None = None


@lazy_dataclass(eq=False, repr=False)
class GroupingSet(Expression):
    """ROLLUP, CUBE or GROUPING SETS in GROUP BY. The empty set ``()`` is a `Row` without fields."""

    kind: Literal["rollup", "cube", "sets"]
    items: list[Expression]


# SQL/JSON


@lazy_dataclass(eq=False, repr=False)
class JsonFormatted(Expression):
    """``operand FORMAT JSON``. `encoding` is empty unless the text states it."""

    operand: Expression
    encoding: str


@lazy_dataclass(eq=False, repr=False)
class JsonMember(Expression):
    """``key : value`` or ``key VALUE value``."""

    key: Expression
    value: Expression


@lazy_dataclass(eq=False, repr=False)
class JsonBehavior(Node):
    """The keywords before ON EMPTY or ON ERROR. Only ``default`` has a `value`."""

    kind: str
    value: Expression | None


@lazy_dataclass(eq=False, repr=False)
class JsonClauses(Node):
    """What follows the arguments of an SQL/JSON function, or the name of a column of JSON_TABLE.

    Attributes:
        encoding: as in `JsonFormatted` if the result has FORMAT JSON.
        wrapper: ``with``, ``conditional`` or ``without``. `quotes` and `on_null` hold their first keyword too.
        is_query: the only argument is the query of ``JSON_ARRAY(query)``.
    """

    passing: Sequence[NamedArgument] = ()
    returning: TypeName | None = None
    encoding: str | None = None
    wrapper: str | None = None
    quotes: str | None = None
    on_empty: JsonBehavior | None = None
    on_error: JsonBehavior | None = None
    on_null: str | None = None
    unique_keys: bool = False
    is_query: bool = False
    path_name: str | None = None
    columns: Sequence[JsonColumn] = ()


@lazy_dataclass(eq=False, repr=False)
class JsonColumn(Node):
    """An item of COLUMNS in JSON_TABLE. NESTED has an empty `name`."""

    kind: Literal["value", "exists", "ordinality", "nested"]
    name: str
    path: String | None
    clauses: JsonClauses


# FROM


@lazy_dataclass(eq=False, repr=False)
class ColumnDefinition(Node):
    """A name in an alias's column list. Only the alias of a function can give it a type."""

    name: str
    type: TypeName | None = None


@lazy_dataclass(eq=False, repr=False)
class Alias(Node):
    """``AS name (columns)``. `name` is None in ``f() AS (a integer)``."""

    name: str | None
    columns: Sequence[ColumnDefinition]
    end: int


@lazy_dataclass(eq=False, repr=False)
class FromItem(Node):
    """A source of rows."""

    alias: Alias | None


@lazy_dataclass(eq=False, repr=False)
class TableSample(Node):
    """``TABLESAMPLE method (args) REPEATABLE (seed)``."""

    method: tuple[str, ...]
    args: Sequence[Expression]
    seed: Expression | None


@lazy_dataclass(eq=False, repr=False)
class TableRef(FromItem):
    """A table, view or common table by its qualified name, which ends at `end`."""

    parts: tuple[str, ...]
    end: int
    only: bool = False
    sample: TableSample | None = None


@lazy_dataclass(eq=False, repr=False)
class DerivedTable(FromItem):
    """A query in FROM."""

    query: Query
    lateral: bool


@lazy_dataclass(eq=False, repr=False)
class TableFunction(Node):
    """One function in FROM. Only ROWS FROM gives it `columns` of its own."""

    call: Expression
    columns: Sequence[ColumnDefinition] = ()


@lazy_dataclass(eq=False, repr=False)
class FunctionTable(FromItem):
    """A function in FROM, or those of ROWS FROM. It is lateral with or without the keyword."""

    functions: list[TableFunction]
    with_ordinality: bool
    is_rows_from: bool


@lazy_dataclass(eq=False, repr=False)
class Join(FromItem):
    """A join. CROSS JOIN, and JOIN without a condition, are inner joins without `on`, `using` and `is_natural`.

    Only a natural join has an `end`.
    """

    kind: JoinKind
    left: FromItem
    right: FromItem
    on: Expression | None = None
    using: Sequence[str] = ()
    using_alias: str | None = None
    is_natural: bool = False
    is_parenthesized: bool = False
    end: int = 0


# statements


@lazy_dataclass(eq=False, repr=False)
class Target(Node):
    """An item of a select list or of RETURNING. `value_end` is the end of the value, and `end` that of the label."""

    value: Expression
    label: str | None
    value_end: int
    end: int


@lazy_dataclass(eq=False, repr=False)
class CommonTable(Node):
    """One query of WITH. `materialized` is None unless the text states it."""

    name: str
    columns: Sequence[str]
    statement: Statement
    materialized: bool | None


@lazy_dataclass(eq=False, repr=False)
class With(Node):
    """A WITH clause."""

    tables: list[CommonTable]
    is_recursive: bool


@lazy_dataclass(eq=False, repr=False)
class NamedWindow(Node):
    """An item of the WINDOW clause."""

    name: str
    window: Window


@lazy_dataclass(eq=False, repr=False)
class LockingClause(Node):
    """FOR UPDATE and its kin. `strength` is ``update``, ``no key update``, ``share`` or ``key share``."""

    strength: str
    tables: Sequence[TableRef]
    wait: Literal["wait", "nowait", "skip locked"]


@lazy_dataclass(eq=False, repr=False)
class Into(Node):
    """The INTO clause of SELECT, which ends at `end`."""

    table: TableRef
    is_temporary: bool
    end: int


@lazy_dataclass(eq=False, repr=False)
class Statement(Node):
    """A query or a data change."""

    with_: With | None = None


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class ProcedureCall(Statement):
    """CALL."""

    call: Call


@lazy_dataclass(eq=False, repr=False)
class Query(Statement):
    """A statement that only returns rows. LIMIT ALL is a `Null`, and FETCH FIRST is a `limit`."""

    order: Sequence[SortKey] = ()
    limit: Expression | None = None
    offset: Expression | None = None
    with_ties: bool = False
    locks: Sequence[LockingClause] = ()


@lazy_dataclass(eq=False, repr=False)
class Select(Query):
    """SELECT, or ``TABLE t``. `from_` has one item for each part between commas."""

    targets: Sequence[Target] = ()
    is_distinct: bool = False
    distinct_on: Sequence[Expression] = ()
    into: Into | None = None
    from_: Sequence[FromItem] = ()
    where: Expression | None = None
    group: Sequence[Expression] = ()
    is_group_distinct: bool = False
    having: Expression | None = None
    windows: Sequence[NamedWindow] = ()


@lazy_dataclass(eq=False, repr=False)
class Values(Query):
    """VALUES."""

    rows: Sequence[Row] = ()


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class SetOperation(Query):
    """UNION, INTERSECT or EXCEPT."""

    op: SetOperator
    is_all: bool
    left: Query
    right: Query


@lazy_dataclass(eq=False, repr=False)
class TargetColumn(Node):
    """A column that a statement writes, with the subscripts and field names that follow it."""

    name: str
    path: Sequence[Index | str] = ()


@lazy_dataclass(eq=False, repr=False)
class Assignment(Node):
    """``column = value``, or with `is_list` ``(columns) = value``."""

    columns: list[TargetColumn]
    value: Expression
    is_list: bool


@lazy_dataclass(eq=False, repr=False)
class IndexElement(Node):
    """An item of a conflict target. A plain column is a `ColumnRef`, and a collation is a `Collate` around the value."""

    value: Expression
    operator_class: str | None


@lazy_dataclass(eq=False, repr=False)
class OnConflict(Node):
    """ON CONFLICT. DO NOTHING has no `assignments`."""

    elements: Sequence[IndexElement]
    index_where: Expression | None
    constraint: str | None
    assignments: Sequence[Assignment]
    where: Expression | None


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class Change(Statement):
    """A statement that writes to `table`."""

    table: TableRef
    returning: Sequence[Target] = ()


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class Insert(Change):
    """INSERT. DEFAULT VALUES has no `source`. `overriding` is ``system``, ``user`` or None."""

    columns: Sequence[TargetColumn]
    overriding: str | None
    source: Query | None
    conflict: OnConflict | None


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class Update(Change):
    """UPDATE."""

    assignments: Sequence[Assignment]
    from_: Sequence[FromItem]
    where: Expression | None


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class Delete(Change):
    """DELETE. `from_` is the USING clause."""

    from_: Sequence[FromItem]
    where: Expression | None


@lazy_dataclass(eq=False, repr=False)
class MergeWhen(Node):
    """A WHEN clause of MERGE. INSERT DEFAULT VALUES has no `values`."""

    match: Literal["matched", "not matched", "not matched by source"]
    condition: Expression | None
    action: Literal["update", "insert", "delete", "nothing"]
    assignments: Sequence[Assignment] = ()
    columns: Sequence[TargetColumn] = ()
    overriding: str | None = None
    values: Row | None = None


@lazy_dataclass(eq=False, repr=False, kw_only=True)
class Merge(Change):
    """MERGE."""

    source: FromItem
    on: Expression
    whens: Sequence[MergeWhen]
