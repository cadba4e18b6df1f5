"""Follows ``xmin`` through a bound statement, and rejects the uses that need a real transaction ID.

1. A version may be returned, stored, and tested for equality with a given value. What is computed from it is a version.
2. It may be compared with another version only if both belong to the same row.
3. It may be sorted or grouped only beside a key of its row, where it decides nothing.
4. It takes part in no inequality except a test of its sign, and never meets a transaction ID.
5. Only a constant may be subtracted from it. The sign of the result is an inequality.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from itertools import count, product, zip_longest
from typing import Any, Final

from exdbsql.engine.query.binder.versions.row_identity import CTID, XMIN, Cell, Row, RowIdentity
from exdbsql.engine.query.binder.versions.version_values import (
    NOTHING,
    TRANSACTION,
    Trace,
    Value,
    as_document,
    field,
    json_result,
    nested,
    record,
    versions,
)
from exdbsql.engine.query.ir import expressions as e
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.statements import Change, Insert, as_tuple
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.txn.routine_host import RoutineCall
from exdbsql.schema.lexer.stored_names import stored_name
from exdbsql.schema.model.objects.row_types import system_table
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import BOOLEAN, XID, SqlType

_TRANSACTION_FUNCTIONS: Final = re.compile("txid|(?<!advisory_)xact|snapshot")
_ORDERING: Final = re.compile(r"[<>]=?( A..)?|age|greatest|least|width_bucket|(int.|num)range")
_SIZES: Final = re.compile(r".*length|cardinality|array_(upper|lower|ndims)|pg_column_size|.*positions?|strpos")
_KEEP_IDENTITY: Final = ("cast", "rtrim", "btrim", "lower", "upper", "md5")
_GIVE_ROWS: Final = frozenset({"record_fields", "record_names"})
_IGNORE_ORDER: Final = re.compile("count|sum|bit_xor|.*agg.*")
"""The aggregates that do not compare their inputs. A sum of versions serves as a checksum."""


def _computed(*values: Value) -> Value:
    """A result equals none of its inputs, but still reveals their versions."""
    return frozenset(one for value in values for one in value if one.cell.column == XMIN)


def _elements(value: Value, kind: SqlType) -> Value:
    """Forget the positions in an array, which is a `record` only for sorting."""
    has_positions = kind.element is not None and not kind.element.is_record
    return frozenset(Trace(cell) for cell, _ in value) if has_positions else value


class VersionFlow:
    """The analysis of one statement. `called` gives the result of a routine for its arguments."""

    def __init__(
        self,
        context: StatementContext,
        called: Callable[[VersionFlow, RoutineCall, list[Value]], Value],
        caller: VersionFlow | None = None,
        parameters: Sequence[Value] = (),
    ) -> None:
        self.context, self._called, self._caller = context, called, caller
        self._parameters = dict(enumerate(parameters))
        self._identity: RowIdentity = caller._identity if caller else RowIdentity(context)
        self._lowered: set[Row] = caller._lowered if caller else set()
        self._uses: count[int] = caller._uses if caller else count()
        self._compared: list[tuple[Row, Row]] = []
        self._rels: dict[int, Sequence[Value]] = {}
        self._rows: dict[int, Row] = {}
        self._ctes: dict[int, Sequence[Value]] = {}
        self._accumulator = NOTHING

    def statement(self, main: p.Plan | Change, ctes: Iterable[tuple[int, p.Plan | Change]]) -> Sequence[Value]:
        """Check a statement, and return its output columns."""
        for number, part in ctes:
            self._ctes[number] = self._outputs(part)
        outputs = self._outputs(main)
        if self._caller is None:
            self._require(all(self._identity.may_be_same(*pair) for pair in self._compared))
        elif self.context.inlining[-1].language == "sql":  # In PL/pgSQL, control flow decides which rows meet.
            self._caller._compared += self._compared
        else:
            self._require(all(bool(one.table) == bool(other.table) for one, other in self._compared))
        return outputs

    def _require(self, is_valid: bool) -> None:
        if not is_valid:
            error = self.context.unsupported(None, "this use of xmin")
            error.hint = (
                "xmin is a version of one row, not a transaction ID. Compare it only with a value read from that row."
            )
            raise error

    def _group(self, keys: Sequence[Value]) -> None:
        cells = [cell for key in keys for cell, _ in key]
        self._require(all(self._identity.identifies(cells, row) for row in versions(*keys)))

    def _sort(self, keys: Sequence[Value], group: Sequence[Value] = ()) -> None:
        """Check an order within each group. A record sorts by its fields."""
        self._group(group)
        earlier, whole = list(group), record(keys)
        for path in sorted({one.path for one in whole}):
            key = frozenset(one for one in whole if one.path == path)
            self._require(bool(earlier) or len(versions(key)) <= 1)
            earlier.append(key)
            self._group(earlier)

    def _distinct(self, columns: Sequence[Value]) -> None:
        """Beside other columns, duplicates usually come from a join, and then have equal versions."""
        if len(columns) == 1:
            (self._group if any(one.path for one in columns[0]) else self._sort)(columns)

    def _equal(self, left: Value, right: Value) -> None:
        pairs = [(a.cell, b.cell) for a, b in product(left, right) if a.path == b.path]
        for one, other in pairs:
            if XMIN not in (one.column, other.column):
                self._identity.equate(one, other)
        rows = [(a.row, b.row) for a, b in pairs if a.column == b.column == XMIN]
        # The branches of a UNION meet those of their own tables.
        self._compared += [(a, b) for a, b in rows if a.table == b.table] or rows

    # Plans

    @recursive
    def _outputs(self, node: p.Plan | Change) -> Sequence[Value]:
        match node:
            case p.Project():
                self._stream(node.child)
                return self._values(node.exprs)
            case p.Values():
                return _merged(map(self._values, node.rows))
            case p.With():
                for number, _, query in node.ctes:
                    self._ctes[number] = self._outputs(query)
                return self._outputs(node.body)
            case p.Recursive():
                columns = self._outputs(node.base)
                for _ in range(2):  # The second pass sees the versions that only the step reads.
                    self._ctes[node.cte] = columns
                    columns = _merged((columns, self._outputs(node.step)))
            case p.SetOperation():
                left, right = self._outputs(node.left), self._outputs(node.right)
                if node.op.upper() != "UNION":
                    self._equal(record(left), record(right))
                    return left
                columns = _merged((left, right))
                self._distinct(() if node.every else columns)
            case p.Sort():
                columns = self._outputs(node.child)
                self._sort([columns[key.index] for key in node.keys])
            case p.Distinct():
                columns = self._outputs(node.child)
                self._distinct(columns if node.on is None else ())
                self._group([columns[at] for at in node.on or ()])
            case p.Cut():
                return self._outputs(node.child)[: node.visible]
            case p.Limit() | p.LimitWithTies():
                self._parts((node.limit, node.offset))
                return self._outputs(node.child)
            case p.Plan():
                self._stream(node)
                return ()
            case _:
                return self._change(node)
        return columns

    def _change(self, node: Change) -> Sequence[Value]:
        self._outputs(node.source)
        if not node.row.is_view:
            row = Row(node.row.table.name, ()) if isinstance(node, Insert) else self._rows[node.target_rel]
            self._identity.single.add(row)
            conflict = node.conflict if isinstance(node, Insert) else None
            for rel in (node.row.row_rel, *((conflict.old_rel, conflict.excluded_rel) if conflict else ())):
                self._scan(rel, row)
        self._parts(tuple(part for part in as_tuple(node) if part is not node.source))
        return self._values(node.returning.exprs if node.returning else ())

    def _scan(self, rel: int, row: Row) -> None:
        names = self._identity.table(row).column_names
        self._rows[rel], self._rels[rel] = row, [frozenset({Trace(Cell(row, name))}) for name in names]

    @recursive
    def _stream(self, node: p.Plan) -> None:
        if (child := getattr(node, "child", None)) is not None:
            self._stream(child)
        match node:
            case p.Scan():
                self._scan(node.rel, Row(node.table, (next(self._uses),)))
                self._filter(node.filters)
            case p.Filter():
                self._filter(node.conditions)
            case p.Join():
                self._stream(node.left)
                self._stream(node.right)
                (self._filter if node.kind == "inner" else self._values)(node.conditions)
            case p.Derived():
                self._rels[node.rel] = self._outputs(node.plan)
            case p.CteScan():
                self._rels[node.rel] = self._ctes.get(node.cte, ())
                self._ctes[node.cte] = [frozenset(map(self._in_next_use, one)) for one in self._rels[node.rel]]
            case p.FunctionScan(calls=[e.Call(name="system_rows")]) if catalog := system_table(
                stored_name("", "pg_catalog", node.alias)
            ):
                self._scan(node.rel, Row(catalog.name, (next(self._uses),)))
            case p.FunctionScan():
                self._rels[node.rel] = [
                    field(value, at)
                    if width > 1 or _GIVE_ROWS.intersection(dict(getattr(call, "names", ())))
                    else value
                    for call, value, width in zip(node.calls, self._values(node.calls), node.widths, strict=True)
                    for at in range(width)
                ]
            case p.ProjectSet():
                self._rels[node.rel] = self._values(node.calls)
            case p.Aggregate() | p.GroupingSets():
                keys = self._values(node.keys)
                for chosen in node.sets if isinstance(node, p.GroupingSets) else (range(len(keys)),):
                    self._group([keys[at] for at in chosen])
                self._rels[node.rel] = [*keys, *(self._aggregate(call, keys) for call in node.calls)]
            case p.Window():
                self._rels[node.rel] = list(map(self._window, node.calls))

    def _in_next_use(self, trace: Trace) -> Trace:
        """The same column of another row, unless there is only one."""
        row = trace.cell.row
        if not row.use or self._identity.identifies((), row):
            return trace
        return Trace(Cell(Row(row.table, (*row.use, 0)), trace.cell.column), trace.path)

    def _filter(self, conditions: Sequence[e.Expr]) -> None:
        for one in (part for condition in conditions for part in e.conjuncts(condition)):
            if not (isinstance(one, e.Compare) and one.op == "=="):
                self._value(one)
                match one:
                    case e.InList(arg=arg) | e.Call(name="== ANY", args=(arg, _)):
                        self._identity.listed |= {cell for cell, _ in self._value(arg)}
                continue
            left, right = self._value(one.left), self._value(one.right)
            self._equal(left, right)
            for value, other, expr in ((left, right, one.right), (right, left, one.left)):
                if not (p.used_rels(expr) or (self._caller and other)):
                    for cell, _ in value:
                        self._identity.fix(cell, None if self._caller else expr)

    def _aggregate(self, call: p.AggregateCall, keys: Sequence[Value]) -> Value:
        args = self._values(call.args)
        self._parts((call.condition, call.direct))
        order = self._values(key.expr for key in call.order)
        if call.name != "string_agg" or order != args[:1] or order != [_computed(*args)]:  # A checksum of versions.
            self._sort(order, keys)
        if call.distinct or not _IGNORE_ORDER.fullmatch(call.name):
            self._group([*keys, *args])
        if call.name in ("json_agg", "jsonb_agg"):
            return nested(None, as_document(args[0], call.args[0].known_type))
        return NOTHING if call.name == "count" or "json" in call.name else _elements(_computed(*args), call.type)

    def _window(self, call: p.WindowCall) -> Value:
        keys = self._values(call.spec.partition)
        self._sort(self._values(key.expr for key in call.spec.order), keys)
        value = self._aggregate(call.aggregate, keys) if call.aggregate else _computed(*self._values(call.args))
        return frozenset(map(self._in_next_use, value))

    # Expressions

    def _values(self, exprs: Iterable[e.Expr]) -> list[Value]:
        return list(map(self._value, exprs))

    def _parts(self, part: Any) -> None:
        if isinstance(part, e.Expr):
            self._value(part)
        elif isinstance(part, p.Plan):
            self._outputs(part)
        elif isinstance(part, tuple):
            for one in part:
                self._parts(one)

    @recursive
    def _value(self, node: e.Expr) -> Value:
        match node:
            case e.Column():
                columns = self._rels.get(node.rel, ())
                if 0 <= node.index < len(columns):
                    return columns[node.index]
                return frozenset({Trace(TRANSACTION)}) if node.type == XID else NOTHING  # xmax
            case e.Param():
                return self._parameters.get(node.slot, NOTHING)
            case e.Call():
                return self._call(node, self._values(node.args))
            case e.Accumulator():
                return self._accumulator
            case e.Fold():
                outer, value = self._accumulator, self._value(node.first)
                for step in node.steps:
                    self._accumulator = value
                    value = self._value(step)
                self._accumulator = outer
                return value
            case e.Case():
                self._values(condition for condition, _ in node.whens)
                return self._value(node.default).union(*self._values(result for _, result in node.whens))
            case e.Coalesce():
                return NOTHING.union(*self._values(node.args))
            case e.ScalarSubquery():
                value = self._outputs(node.plan)[0]
                if isinstance(node.plan, p.Project) and not node.whole:
                    self._identity.single |= versions(value)
                return value
            case e.RowSubquery():
                return record(self._outputs(node.plan))
            case e.Compare():
                left, right = self._value(node.left), self._value(node.right)
                if node.op[0] not in "<>" or not self._tests_sign((node.left, node.right), left, right):
                    self._compare(node.op, left, right)
            case e.IsDistinct():
                self._compare("==" if node.negated else "!=", self._value(node.left), self._value(node.right))
            case e.Quantified():
                self._compare(node.op, self._value(node.arg), self._outputs(node.plan)[0])
            case e.InList():
                self._equal(self._value(node.arg), NOTHING.union(*self._values(node.items)))
            case e.InArray():
                self._equal(self._value(node.arg), _elements(self._value(node.array), node.array.known_type))
            case e.InSubquery():
                self._equal(record(self._values(node.args)), record(self._outputs(node.plan)))
            case _:
                self._parts(tuple(getattr(node, name) for name in p.CHILD_FIELDS[type(node)]))
        return NOTHING

    def _compare(self, op: str, left: Value, right: Value) -> None:
        if op == "==":
            self._equal(left, right)
            return
        self._require(op == "!=" or not versions(left, right))
        self._equal(_computed(left), _computed(right))
        for (one, _), (other, _) in product(left, right):
            if one.column == other.column != XMIN:
                self._identity.apart.add(frozenset((one.row, other.row)))

    def _tests_sign(self, operands: Sequence[e.Expr], *values: Value) -> bool:
        """Whether a version meets only the constant 0, which is below all transaction IDs too."""
        rows = versions(*values)
        return bool(rows) and rows.isdisjoint(self._lowered) and len(operands) == 2 and "0" in map(self._text, operands)

    def _text(self, node: e.Expr) -> str | None:
        while isinstance(node, e.Call) and node.name == "cast":
            node = node.args[0]
        return str(node.value) if isinstance(node, e.Const) else self.context.constant_text(node)

    def _call(self, node: e.Call, args: list[Value]) -> Value:
        name, kind = node.name, node.known_type
        if node.routine is not None:
            return self._called(self, node.routine, args)
        if name in ("xmin", "ctid"):
            rows = filter(None, map(self._rows.get, p.used_rels(node.args[-1])))
            return frozenset(Trace(Cell(row, XMIN if name == "xmin" else CTID)) for row in rows)
        if name in ("field", "row") and (position := re.search(r"\[(\d+)\]$", node.template)):
            return field(args[0], int(position[1]))
        if name in ("record", "row", "||", "concat", "concat_ws") and not kind.is_json:
            return _elements(record(args), kind)
        if name == "array" and versions(*args) and not any(one.path for arg in args for one in arg):
            return record(args)
        if name in _KEEP_IDENTITY or "record_fields" in dict(node.names) or node.template == "[({0},)]":
            return args[0]
        if name == "subscript" and len(args) == 2 and versions(args[0]) and not kind.is_record:
            number = self._text(node.args[1]) or ""
            if number.isdecimal() and all(one.path for one in args[0]):
                return field(args[0], int(number) - 1)
        args = [_elements(value, arg.type or kind) for value, arg in zip(args, node.args, strict=True)]
        if _TRANSACTION_FUNCTIONS.search(name):
            self._require(not versions(*args))
            return frozenset({Trace(TRANSACTION)})
        if any(args) and (kind.is_json or "json" in name or name in ("->>", "#>>")):
            return json_result(node, args, self._text)
        if _SIZES.fullmatch(name):
            return NOTHING
        if name in ("+", "-") and versions(*args):
            has_number = [(self._text(arg) or "").isdigit() for arg in node.args]
            self._require(name == "+" or has_number[-1])
            self._lowered |= versions(*args) if name == "-" or not any(has_number) else set()
        if name in ("sign", "abs", "@"):
            self._require(self._lowered.isdisjoint(versions(*args)))
        if _ORDERING.fullmatch(name) and not self._tests_sign(node.args, *args):
            self._require(not versions(*args))
        if kind == BOOLEAN and len(args) == 2:
            self._equal(*map(_computed, args))
        return NOTHING if kind == BOOLEAN else _computed(*args)


def _merged(rows: Iterable[Sequence[Value]]) -> list[Value]:
    return [NOTHING.union(*column) for column in zip_longest(*rows, fillvalue=NOTHING)]
