"""Generates the call that reads the rows of an access path."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from exdbsql.engine.mvcc.index import Index
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Expr, InArray, InSubquery
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.library.row_versions import RowFinder
from exdbsql.engine.query.runtime.ordered_rows import merged_ranges
from exdbsql.engine.query.runtime.ranges import KeyRanges, distinct_rows, row_keys
from exdbsql.engine.query.runtime.searches import Searcher
from exdbsql.engine.txn.index_scan import by_keys, by_values
from exdbsql.engine.txn.reads import primary_of
from exdbsql.schema.base.recursion import recursive


@immutable
class Demand:
    """What the consumer of a scan needs.

    Attributes:
        count: the source of the number of first rows that probably suffice, or empty.
        is_exact: the scan must end after `count` rows.
        any_order: all rows are read, and their order does not matter.
        is_changed: the statement changes the table, so a cached list of its rows would not be reused.
    """

    count: str = ""
    is_exact: bool = False
    any_order: bool = False
    is_changed: bool = False


@dataclass(slots=True)
class IndexReads:
    """Compiles the access paths of one scan. With `items`, they give (key, row) pairs instead of rows."""

    module: Module
    compiler: ExpressionCompiler
    table: str
    demand: Demand
    items: bool

    @recursive
    def source(self, access: p.Access | None) -> str:
        """Source of an iterable. A comparison with NULL finds nothing."""
        module, value = self.module, self.compiler.value
        match access:
            case p.PointAccess():
                return self._call("get_many", None, f"[{key_of(access.key, self.compiler)}]")
            case p.SeekAccess():
                call = self._call("seek", access.index, key_of(access.key, self.compiler))
                call = f"islice({call}, {self.demand.count})" if self.demand.is_exact else call
                return self._unless_null(call, access.key)
            case p.ListAccess():
                keys = self._keys(access.key, access.lists, access.fields)
                keys = f"list({keys})" if len(access.key) > 1 else keys
                call = self._lookups(access.index, keys)
                return self._unless_null(call, _single(access.key, access.lists))
            case p.RangeAccess():
                read = self._alternatives if access.alternatives else self._ranges if access.lists else self._range
                if access.lists and access.is_ordered:
                    read = self._merged
                return self._unless_null(read(access), [*_single(access.prefix, access.lists), access.low, access.high])
            case p.SearchAccess():
                store, operands = module.database.table(self.table), ", ".join(map(value, access.operands))
                searcher = Searcher(store, access.branches, bool(self.demand.count), self.items)
                return f"{module.bind('search', searcher.rows)}({module.reader}, txn, {operands})"
            case p.TidAccess():
                made = f"{module.bind('RowFinder', RowFinder)}({module.reader}, {module.store(self.table)})"
                values = self._keys([access.value], [access.is_list], [] if access.field is None else [access.field])
                return f"{module.root.assign('finder', made)}.rows({values}, {self.items})"
            case p.UnionAccess():
                branches = ", ".join(map(replace(self, demand=Demand(), items=True).source, access.branches))
                return f"{module.bind('distinct_rows', distinct_rows)}([{branches}], {self.items})"
        raise AssertionError(access)

    def _lookups(self, index: str | None, keys: str) -> str:
        module = self.module
        if not module.reads_disk:
            return self._call("get_many" if index is None else "seek_many", index, keys)
        lazily = module.bind("lookups", by_keys if index is None else by_values)
        method = ("get_many" if index is None else "seek") + "_items" * self.items
        return f"{lazily}({module.reader}.{method}, {module.index(self.table, index)}, {keys})"

    def _call(self, method: str, index: str | None, arguments: str) -> str:
        suffix = "_items" if self.items else ""
        return f"{self.module.reader}.{method}{suffix}({self.module.index(self.table, index)}, {arguments})"

    def _unless_null(self, call: str, parts: Sequence[Expr | None]) -> str:
        tests = [f"{self.compiler.value(e)} is not None" for e in parts if e is not None and e.nullable]
        return f"({call} if {' and '.join(tests)} else EMPTY)" if tests else call

    def _listed(self, condition: Expr) -> str:
        """Like `ExpressionCompiler.listed`, also for an array from an outer row."""
        if isinstance(condition, InArray) and p.used_rels(condition.array):
            return f"array_values({self.compiler.value(condition.array)}).values"
        return self.compiler.listed(condition)

    def _keys(self, key: Sequence[Expr], lists: Sequence[bool], fields: Sequence[int]) -> str:
        """Source of all values of a key of which some parts are lists: bare for one column, else tuples."""
        parts = list(zip(key, lists, strict=True))
        if fields:
            sources = list(dict.fromkeys(parts))
            places = list(zip(map(sources.index, parts), fields, strict=True))
            return f"{self.module.bind('row_keys', row_keys)}([{', '.join(self._rows(*s) for s in sources)}], {places})"
        values = [self._values(*part) for part in parts]
        return values[0] if len(key) == 1 else f"product({', '.join(values)})"

    def _values(self, part: Expr, is_list: bool) -> str:
        return self._listed(part) if is_list else f"({self.compiler.value(part)},)"

    def _rows(self, part: Expr, is_list: bool) -> str:
        if is_list and isinstance(part, InSubquery) and len(part.args) > 1:
            return self._listed(part)
        return f"zip({self._values(part, is_list)})"

    def _prefixes(self, access: p.RangeAccess) -> str:
        if not access.lists:
            return f"[({''.join(f'{self.compiler.value(part)}, ' for part in access.prefix)})]"
        keys = self._keys(access.prefix, access.lists, access.fields)
        return f"zip({keys})" if len(access.prefix) == 1 else keys

    def _index(self, access: p.RangeAccess) -> Index:
        store = self.module.database.table(self.table)
        return primary_of(store) if access.index is None else store.indexes[access.index]

    def _range(self, access: p.RangeAccess) -> str:
        demand, prefix = self.demand, [self.compiler.value(part) for part in access.prefix]
        low, high = (self._bound(bound, prefix, access) for bound in (access.low, access.high))
        hint = f", {demand.count}" if demand.is_exact else ", None, True" if demand.any_order else ""
        rest = f", {access.reverse}" if access.reverse or not access.nulls else ""
        rest += "" if access.nulls else ", False"
        if hint and not self.items:
            rest = f", {access.reverse}, {access.nulls}{hint}"
        return self._call(
            "range", access.index, f"{low}, {high}, {access.low_inclusive}, {access.high_inclusive}{rest}"
        )

    def _bound(self, bound: Expr | None, prefix: list[str], access: p.RangeAccess) -> str:
        if bound is None and not prefix:
            return "None"
        parts = [*prefix, *([self.compiler.value(bound)] if bound is not None else [])]
        return f"({', '.join(parts)},)" if self._index(access).width > 1 else parts[0]

    def _ranges(self, access: p.RangeAccess) -> str:
        index = self.module.index(self.table, access.index)
        low, high = (f"({self.compiler.value(e)},)" if e is not None else "()" for e in (access.low, access.high))
        flags = f"{access.low_inclusive}, {access.high_inclusive}, {access.nulls}, {self.items}"
        return f"ranges({self.module.reader}, {index}, {self._prefixes(access)}, {low}, {high}, {flags})"

    def _merged(self, access: p.RangeAccess) -> str:
        prefix = self.module.name("prefix")
        if access.alternatives:
            one = self._alternatives(access, f"[{prefix}]")
        else:
            low, high = (self._bound(bound, [f"*{prefix}"], access) for bound in (access.low, access.high))
            flags = f"{access.low_inclusive}, {access.high_inclusive}, {access.reverse}, {access.nulls}"
            one = self._call("range", access.index, f"{low}, {high}, {flags}")
        merge = self.module.bind("merged_ranges", partial(merged_ranges, self._index(access), access, self.items))
        return f"{merge}(map(lambda {prefix}: {one}, {self._prefixes(access)}))"

    def _alternatives(self, access: p.RangeAccess, prefixes: str = "") -> str:
        ranges = KeyRanges(self._index(access), access)
        values = ", ".join((self._listed if test.is_list else self.compiler.value)(test.value) for test in ranges.tests)
        read = self.module.bind("key_ranges", ranges.rows)
        return f"{read}({self.module.reader}, {prefixes or self._prefixes(access)}, [{values}], {self.items})"


def _single(key: Sequence[Expr], lists: Sequence[bool]) -> list[Expr]:
    return [part for at, part in enumerate(key) if not (lists and lists[at])]


def key_of(key: Sequence[Expr], compiler: ExpressionCompiler) -> str:
    """Source of a key: bare for one column, else a tuple."""
    codes = [compiler.value(k) for k in key]
    return codes[0] if len(codes) == 1 else f"({', '.join(codes)})"
