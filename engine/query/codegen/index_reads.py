"""Generates the call that reads the rows of an access path."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.codegen.expressions import ExpressionCompiler
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.ir import plan as p
from exdbsql.engine.query.ir.expressions import Expr, InArray, InSubquery
from exdbsql.engine.query.ir.immutable import immutable
from exdbsql.engine.query.library.row_versions import RowFinder
from exdbsql.engine.query.runtime.ordered_rows import merged_ranges
from exdbsql.engine.query.runtime.ranges import KeyRanges, distinct_rows, distinct_tests, row_keys
from exdbsql.engine.query.runtime.searches import Searcher
from exdbsql.engine.txn.reading.index_scan import by_keys, by_values
from exdbsql.engine.txn.reading.reads import primary_of
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.recursion import recursive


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


@lazy_dataclass()
class IndexReads:
    """Compiles the access paths of one scan. With `items`, they give (key, row) pairs instead of rows.

    Values outside `columns` may be None.
    """

    module: Module
    compiler: ExpressionCompiler
    table: str
    demand: Demand
    items: bool
    columns: frozenset[int] | None

    @recursive
    def source(self, access: p.Access | None) -> str:
        """Source of an iterable. A comparison with NULL finds nothing."""
        module, value = self.module, self.compiler.value
        match access:
            case p.PointAccess():
                return self._call("get_many", access, f"[{key_of(access.key, self.compiler)}]")
            case p.SeekAccess():
                call = self._call("seek", access, key_of(access.key, self.compiler) + self._columns(access))
                call = f"islice({call}, {self.demand.count})" if self.demand.is_exact else call
                return self._unless_null(call, access.key)
            case p.ListAccess():
                keys = self._keys(access.key, access.lists, access.fields)
                keys = f"list({keys})" if len(access.key) > 1 else keys
                call = self._lookups(access, keys)
                return self._unless_null(call, _single(access.key, access.lists))
            case p.RangeAccess():
                read = self._alternatives if access.alternatives else self._ranges if access.lists else self._range
                if access.lists and access.is_ordered:
                    read = self._merged
                return self._unless_null(read(access), [*_single(access.prefix, access.lists), access.low, access.high])
            case p.SearchAccess():
                flags = bool(self.demand.count), self.items
                search = self._global("search", access, lambda store, one: Searcher(store, one.branches, *flags).rows)
                return f"{search}({module.reader}, txn, {', '.join(map(value, access.operands))})"
            case p.TidAccess():
                values = self._keys([access.value], [access.is_list], [] if access.field is None else [access.field])
                return f"{self._finder()}.rows({values}, {self.items})"
            case p.UnionAccess():
                branches = ", ".join(self._branch(at).source(one) for at, one in enumerate(access.branches))
                return f"{module.bind('distinct_rows', distinct_rows)}([{branches}], {self.items})"
        raise AssertionError(access)

    def tested_values(self, tests: Sequence[p.KeyTest]) -> str:
        """Source of the value of each test, separated by commas."""
        return ", ".join((self._listed if test.is_list else self.compiler.value)(test.value) for test in tests)

    def _global(self, label: str, access: p.Access, make: Callable[[StoredTable, Any], Any]) -> str:
        """Source of an object that is made from the store and an access path."""
        return self.module.bind(label, make(self.module.database.table(self.table), access))

    def _branch(self, at: int) -> IndexReads:
        """The compiler of one branch of a union."""
        return replace(self, demand=Demand(), items=True)

    def _finder(self) -> str:
        module = self.module
        made = f"{module.bind('RowFinder', RowFinder)}({module.reader}, {module.store(self.table)})"
        return module.root.assign("finder", made)

    def _target(self, access: p.Access) -> str:
        """Source of the index of an access path, or of the store for its primary key."""
        if (name := getattr(access, "index", None)) is None:
            return self._global(f"table_{self.table}", access, lambda store, _: store)
        return self._global(f"index_{name}", access, index_of)

    def _lookups(self, access: p.ListAccess, keys: str) -> str:
        module, index = self.module, access.index
        if not module.reads_disk:
            return self._call("get_many" if index is None else "seek_many", access, keys)
        lazily = module.bind("lookups", by_keys if index is None else by_values)
        method = ("get_many" if index is None else "seek") + "_items" * self.items
        return f"{lazily}({module.reader}.{method}, {self._target(access)}, {keys}{self._columns(access) if index else ''})"

    def _columns(self, access: p.Access) -> str:
        """Source of the further argument that names the used columns. A merge of ordered ranges also reads the key."""
        if (columns := self.columns) is None:
            return ""
        if isinstance(access, p.RangeAccess) and access.is_ordered:
            index = index_of(self.module.database.table(self.table), access)
            columns = columns.union(index.inputs)
        return f", columns={self.module.constant(columns)}"

    def _call(self, method: str, access: p.Access, arguments: str) -> str:
        suffix = "_items" if self.items else ""
        return f"{self.module.reader}.{method}{suffix}({self._target(access)}, {arguments})"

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

    def _range(self, access: p.RangeAccess) -> str:
        demand, prefix = self.demand, [self.compiler.value(part) for part in access.prefix]
        low, high = (self._bound(bound, prefix, access) for bound in (access.low, access.high))
        hint = f", {demand.count}" if demand.is_exact else ", None, True" if demand.any_order else ""
        rest = f", {access.reverse}" if access.reverse or not access.nulls else ""
        rest += "" if access.nulls else ", False"
        if hint and not self.items:
            rest = f", {access.reverse}, {access.nulls}{hint}"
        rest += self._columns(access)
        return self._call("range", access, f"{low}, {high}, {access.low_inclusive}, {access.high_inclusive}{rest}")

    def _bound(self, bound: Expr | None, prefix: list[str], access: p.RangeAccess) -> str:
        if bound is None and not prefix:
            return "None"
        parts = [*prefix, *([self.compiler.value(bound)] if bound is not None else [])]
        return (
            f"({', '.join(parts)},)" if index_of(self.module.database.table(self.table), access).width > 1 else parts[0]
        )

    def _ranges(self, access: p.RangeAccess) -> str:
        index = self._target(access)
        low, high = (f"({self.compiler.value(e)},)" if e is not None else "()" for e in (access.low, access.high))
        flags = f"{access.low_inclusive}, {access.high_inclusive}, {access.nulls}, {self.items}{self._columns(access)}"
        return f"ranges({self.module.reader}, {index}, {self._prefixes(access)}, {low}, {high}, {flags})"

    def _merged(self, access: p.RangeAccess) -> str:
        prefix = self.module.name("prefix")
        if access.alternatives:
            one = self._alternatives(access, f"[{prefix}]")
        else:
            low, high = (self._bound(bound, [f"*{prefix}"], access) for bound in (access.low, access.high))
            flags = f"{access.low_inclusive}, {access.high_inclusive}, {access.reverse}, {access.nulls}"
            one = self._call("range", access, f"{low}, {high}, {flags}{self._columns(access)}")
        merge = self._global(
            "merged_ranges", access, lambda store, one: partial(merged_ranges, index_of(store, one), one, self.items)
        )
        return f"{merge}(map(lambda {prefix}: {one}, {self._prefixes(access)}))"

    def _alternatives(self, access: p.RangeAccess, prefixes: str = "") -> str:
        values = self.tested_values(distinct_tests(access))
        read = self._global("key_ranges", access, lambda store, one: KeyRanges(index_of(store, one), one).rows)
        rest = f"[{values}], {self.items}{self._columns(access)}"
        return f"{read}({self.module.reader}, {prefixes or self._prefixes(access)}, {rest})"


def index_of(store: StoredTable, access: p.Access | None) -> Index:
    """The one index that an access path reads."""
    assert isinstance(access, (p.SeekAccess, p.ListAccess, p.RangeAccess))
    return primary_of(store) if access.index is None else store.indexes[access.index]


def _single(key: Sequence[Expr], lists: Sequence[bool]) -> list[Expr]:
    return [part for at, part in enumerate(key) if not (lists and lists[at])]


def key_of(key: Sequence[Expr], compiler: ExpressionCompiler) -> str:
    """Source of a key: bare for one column, else a tuple."""
    codes = [compiler.value(k) for k in key]
    return codes[0] if len(codes) == 1 else f"({', '.join(codes)})"
