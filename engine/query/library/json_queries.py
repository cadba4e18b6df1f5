"""Evaluates JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE (PostgreSQL's manual, sections 9.16.3 and 9.16.4)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from datetime import date, time
from typing import Any, Final

from exdbsql.engine.query.library import jsonpath_datetimes as moments
from exdbsql.engine.query.library.json_values import node_of
from exdbsql.engine.query.library.jsonb_reading import typed_node
from exdbsql.engine.query.library.jsonpath import PathRun, is_of_the_document
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, Error, IntegrityError, ProgrammingError, invalid_argument
from exdbsql.schema.memory.size_limits import OBJECT_BYTES, check_memory
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.jsonpath_syntax import parse_path
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, JSONB, SqlType
from exdbsql.schema.values.json_text import write
from exdbsql.schema.values.jsonb import Jsonb
from exdbsql.schema.values.typed_value import TypedValue

Variables = dict[str, Any]
Behavior = Callable[[], Any] | None
"""Computes the value of ON EMPTY or ON ERROR. None means ERROR."""

CONSTANTS: Final[dict[str, Any]] = {"true": True, "false": False, "empty array": [], "empty object": {}}
"""The behaviors that stand for a JSON value."""

_EMPTY: Final = object()
_SEVERAL_ITEMS: Final = "22034"
_NO_ITEM: Final = "22035"
_SCALAR_REQUIRED: Final = "2203F"


def path_variables(names: Sequence[str], *values: Any) -> Variables:
    """The items for PASSING. The first of equal names counts."""
    return dict(zip(reversed(names), map(_item, reversed(values)), strict=True))


def _item(value: Any) -> Any:
    if isinstance(value, (date, time)):
        return value
    is_timetz = isinstance(value, TypedValue) and value.type_name == "time with time zone"
    return moments.read_moment(str(value)) if is_timetz else node_of(value)


def _node(item: Any) -> Any:
    return moments.as_string(item) if isinstance(item, (date, time)) else item


def _items(root: Any, path: str, variables: Variables) -> list[Any]:
    strict, expression = parse_path(path)
    return list(PathRun(root, variables, strict, uses_zone=True).items(expression, root))


def _unfit_behavior(cause: Error) -> ProgrammingError:
    message = "could not coerce the ON EMPTY or ON ERROR expression to the RETURNING type"
    return ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH, detail=str(cause))


@lazy_dataclass(frozen=True)
class PathQuery:
    """A call of JSON_EXISTS, JSON_VALUE or JSON_QUERY, which is `function`.

    Attributes:
        column: the column of JSON_TABLE that it computes, for messages.
        check: tests a value against the domains of the result type. It also takes the transaction.
    """

    function: str
    type: SqlType
    wrapper: str
    omits_quotes: bool
    column: str
    domain: str | None
    check: Callable[[Any, Any], Any] | None = field(compare=False)

    def __call__(
        self, document: Jsonb | None, path: str | None, variables: Variables, behaviors: Sequence[Any], txn: Any = None
    ) -> Any:
        """The result. `behaviors` has the `Behavior` on empty and the one on error."""
        if document is None or path is None:
            return self._checked(None, txn)
        on_empty, on_error = behaviors
        try:
            if (value := self._value(document.root, path, variables)) is not _EMPTY:
                return self._checked(value, txn)
        except Error as error:
            if on_error is None or not (is_of_the_document(error) or isinstance(error, IntegrityError)):
                raise
            return self._fallback(on_error, txn)
        if on_empty is None:
            place = f' of column "{self.column}"' * bool(self.column)
            raise DataError(f"no SQL/JSON item found for specified path{place}", sqlstate=_NO_ITEM)
        return self._fallback(on_empty, txn)

    def _fallback(self, behavior: Callable[[], Any], txn: Any) -> Any:
        value = behavior()
        try:
            return self._checked(value, txn)
        except IntegrityError as error:
            raise _unfit_behavior(error) from None

    def _checked(self, value: Any, txn: Any) -> Any:
        if self.check is not None:
            self.check(value, txn)
        return value

    def _value(self, root: Any, path: str, variables: Variables) -> Any:
        if self.function == "json_exists":
            strict, expression = parse_path(path)
            return self.converted(PathRun(root, variables, strict, uses_zone=True).has_item(expression, root))
        items = _items(root, path, variables)
        if not items:
            return _EMPTY
        if self.function == "json_value":
            if len(items) > 1 or isinstance(items[0], (list, dict)):
                raise self._must_return("single scalar item", _SEVERAL_ITEMS if len(items) > 1 else _SCALAR_REQUIRED)
            return self._scalar(items[0])
        if len(items) > 1 and self.wrapper == "without":
            raise self._must_return("single item when no wrapper is requested", _SEVERAL_ITEMS)
        return self.converted(list(map(_node, items)) if len(items) > 1 or self.wrapper == "with" else _node(items[0]))

    def _must_return(self, what: str, state: str) -> DataError:
        place = f'for column "{self.column}"' if self.column else f"in {self.function.upper()}"
        return DataError(f"JSON path expression {place} must return {what}", sqlstate=state)

    def _scalar(self, item: Any) -> Any:
        if item is None:
            return None
        if self.type.is_json:
            return self.converted(_node(item))
        if isinstance(item, bool) and self.domain is None:
            return self.type.parse("t" if item else "f")
        if isinstance(item, (date, time)):
            return self.type.parse(moments.as_sql_text(item))
        return self.type.parse(item if isinstance(item, str) else write(item))

    def constant(self, behavior: str) -> Any:
        """The value of one of the `CONSTANTS`."""
        try:
            return self.converted(CONSTANTS[behavior])
        except DataError as error:
            raise _unfit_behavior(error) from None

    def converted(self, node: Any) -> Any:
        """A JSON value as the result type."""
        target = self.type
        if self.function == "json_exists" and target in (BOOLEAN, INTEGER):
            return node if target == BOOLEAN else int(node)
        if self.omits_quotes:
            return target.parse(node if isinstance(node, str) else write(node))
        if target.is_array and not isinstance(node, list):
            raise DataError("expected JSON array", sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION)
        if target.is_composite and not isinstance(node, dict):
            raise invalid_argument("expected JSON object")
        if target.is_array or target.is_composite:
            return typed_node(node, target)
        return Jsonb.of_root(node) if target == JSONB else target.parse(write(node))


@lazy_dataclass(frozen=True)
class RowPattern:
    """A path of JSON_TABLE whose items are rows.

    Attributes:
        first: the position of its first column. The columns of the `nested` patterns follow its own.
        columns: the query and the path of each column. FOR ORDINALITY has no query.
        raises: whether the table has ERROR ON ERROR.
    """

    path: str
    first: int
    columns: tuple[tuple[PathQuery | None, str], ...]
    nested: tuple[RowPattern, ...]
    raises: bool

    def __call__(
        self, document: Jsonb | None, variables: Variables, behaviors: Sequence[Any], txn: Any = None
    ) -> list[tuple[Any, ...]]:
        """The rows of the table. `behaviors` has a pair for each of its columns."""
        rows: list[tuple[Any, ...]] = []
        if document is not None:
            for row in self._table_rows(document.root, [None] * len(behaviors), variables, behaviors, txn):
                rows.append(row)
                check_memory(OBJECT_BYTES * len(rows))
        return rows

    def _table_rows(
        self, root: Any, parent: list[Any], variables: Variables, behaviors: Sequence[Any], txn: Any
    ) -> Iterator[tuple[Any, ...]]:
        """Each item is outer-joined to the union of the nested patterns."""
        try:
            items = _items(root, self.path, variables)
        except Error as error:
            if self.raises or not is_of_the_document(error):
                raise
            return
        for number, item in enumerate(yielding(items), 1):
            row, document, is_joined = parent.copy(), Jsonb.of_root(_node(item)), False
            for at, (query, path) in enumerate(self.columns, self.first):
                row[at] = number if query is None else query(document, path, variables, behaviors[at], txn)
            for pattern in self.nested:
                for joined in pattern._table_rows(document.root, row, variables, behaviors, txn):
                    is_joined = True
                    yield joined
            if not is_joined:
                yield tuple(row)
