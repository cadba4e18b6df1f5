"""Evaluates jsonpath for ``jsonb_path_query``, ``@?``, ``@@`` and others (PostgreSQL's manual, section 9.16.2).

An expression produces a sequence of items. In lax mode, an object accessor unwraps an array, an array accessor wraps a
non-array, and a missing item produces nothing. In strict mode these cases are errors. A predicate is true, false or
unknown (None). An error inside a predicate makes it unknown.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import date, time
from decimal import Decimal, localcontext
from typing import Any, Final

from exdbsql.engine.query.ir.expressions import COMPARATORS
from exdbsql.engine.query.library import jsonpath_datetimes as moments
from exdbsql.engine.query.library.jsonpath_methods import apply_method, is_number
from exdbsql.engine.query.runtime.arithmetic import NUMERIC_CONTEXT, numeric_divide, numeric_modulo
from exdbsql.engine.query.runtime.regular_expressions import Matcher, regular_expression
from exdbsql.schema.errors import DataError, Error, NotSupportedError
from exdbsql.schema.threads.decimal_context import negated
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.jsonpath_syntax import Node, parse_path
from exdbsql.schema.values.jsonb import Jsonb, kind
from exdbsql.schema.versioning.overrides import overridable

_MEMBER_NOT_FOUND: Final = "2203A"
_NUMBER_NOT_FOUND: Final = "2203B"
_OBJECT_NOT_FOUND: Final = "2203C"
_ARRAY_NOT_FOUND: Final = "22039"
_SINGLETON_REQUIRED: Final = "22038"
_BAD_SUBSCRIPT: Final = "22033"


def _error(message: str, state: str) -> DataError:
    return DataError(message, sqlstate=state)


class PathRun:
    """One evaluation: the document, the variables and the mode.

    Attributes:
        object_ids: the ``id`` of ``.keyvalue()`` for each object. The entry keeps the object alive.
    """

    def __init__(self, root: Any, variables: dict[str, Any], strict: bool, uses_zone: bool) -> None:
        self.root, self.variables, self.strict, self.uses_zone = root, variables, strict, uses_zone
        self.object_ids: dict[int, tuple[int, Any]] = {id(root): (0, root)}
        self.lasts: list[int] = []
        self.forgiving = 0

    @property
    def complains(self) -> bool:
        """Whether what is not there is an error."""
        return self.strict and not self.forgiving

    def items(self, node: Node, current: Any) -> Iterator[Any]:
        """The items that an expression gives."""
        evaluate = _EVALUATORS.get(node[0])
        return evaluate(self, node, current) if evaluate else map(self.truth, (node,), (current,))

    def _value(self, node: Node, current: Any) -> Iterator[Any]:
        yield node[1]

    def _variable(self, node: Node, current: Any) -> Iterator[Any]:
        if node[1] not in self.variables:
            raise _error(f'could not find jsonpath variable "{node[1]}"', "42704")
        yield self.variables[node[1]]

    def _root(self, node: Node, current: Any) -> Iterator[Any]:
        yield self.root

    def _current(self, node: Node, current: Any) -> Iterator[Any]:
        yield current

    def _last(self, node: Node, current: Any) -> Iterator[Any]:
        yield self.lasts[-1] - 1

    # accessors

    def _unwrapped(self, node: Node, current: Any) -> Iterator[Any]:
        """The items, in lax mode the elements in the place of an array."""
        for item in self.items(node, current):
            if preempted:
                give_way()
            if isinstance(item, list) and not self.strict:
                yield from yielding(item)
            else:
                yield item

    def _member(self, node: Node, current: Any) -> Iterator[Any]:
        _, inner, name = node
        for item in self._unwrapped(inner, current):
            if isinstance(item, dict):
                if name in item:
                    yield item[name]
                elif self.complains:
                    raise _error(f'JSON object does not contain key "{name}"', _MEMBER_NOT_FOUND)
            elif self.complains:
                raise _error("jsonpath member accessor can only be applied to an object", _MEMBER_NOT_FOUND)

    def _members(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self._unwrapped(node[1], current):
            if isinstance(item, dict):
                yield from item.values()
            elif self.complains:
                raise _error("jsonpath wildcard member accessor can only be applied to an object", _OBJECT_NOT_FOUND)

    def _elements(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self.items(node[1], current):
            if isinstance(item, list):
                yield from item
            elif not self.strict:
                yield item
            elif self.complains:
                raise _error("jsonpath wildcard array accessor can only be applied to an array", _ARRAY_NOT_FOUND)

    def _subscripts(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self.items(node[1], current):
            if not isinstance(item, list):
                if self.complains:
                    raise _error("jsonpath array accessor can only be applied to an array", _ARRAY_NOT_FOUND)
                if self.strict:
                    continue
                item = [item]
            self.lasts.append(len(item))
            try:
                chosen = [e for low, high in node[2] for e in self._range(item, low, high, current)]
            finally:
                self.lasts.pop()
            yield from chosen

    def _range(self, items: list[Any], low: Node, high: Node | None, current: Any) -> list[Any]:
        first = self._index(low, current)
        last = first if high is None else self._index(high, current)
        if self.complains and (first < 0 or first > last or last >= len(items)):
            raise _error("jsonpath array subscript is out of bounds", _BAD_SUBSCRIPT)
        return items[max(first, 0) : max(last + 1, 0)]

    def _index(self, node: Node, current: Any) -> int:
        found = list(self.items(node, current))
        if len(found) != 1 or not is_number(found[0]):
            raise _error("jsonpath array subscript is not a single numeric value", _BAD_SUBSCRIPT)
        if not -(2**31) <= found[0] < 2**31:
            raise _error("jsonpath array subscript is out of integer range", _BAD_SUBSCRIPT)
        return int(found[0])

    def _everything(self, node: Node, current: Any) -> Iterator[Any]:
        _, inner, low, high = node
        self.forgiving += 1
        try:
            for item in self.items(inner, current):
                yield from _descend(item, 0, low, high)
        finally:
            self.forgiving -= 1

    def _filter(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self._unwrapped(node[1], current):
            if self.truth(node[2], item) is True:
                yield item

    # methods and arithmetic

    def _method(self, node: Node, current: Any) -> Iterator[Any]:
        _, inner, name, args = node
        if name == "keyvalue":
            yield from self._keyvalue(node, current)
        elif name == "type":
            for item in self.items(inner, current):
                yield moments.type_name(item) if isinstance(item, (date, time)) else kind(Jsonb.of_root(item))
        elif name == "size":
            for item in self.items(inner, current):
                if not isinstance(item, list) and self.complains:
                    raise _error("jsonpath item method .size() can only be applied to an array", _ARRAY_NOT_FOUND)
                yield len(item) if isinstance(item, list) else 1
        else:
            for item in self._unwrapped(inner, current):
                yield apply_method(name, args, item, self.uses_zone)

    def _keyvalue(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self._unwrapped(node[1], current):
            if not isinstance(item, dict):
                raise _error("jsonpath item method .keyvalue() can only be applied to an object", _OBJECT_NOT_FOUND)
            number, _ = self.object_ids.setdefault(id(item), (len(self.object_ids), item))
            yield from ({"id": number, "key": key, "value": value} for key, value in item.items())

    def _sign(self, node: Node, current: Any) -> Iterator[Any]:
        for item in self._unwrapped(node[2], current):
            if not is_number(item):
                raise _error(f"operand of unary jsonpath operator {node[1]} is not a numeric value", _NUMBER_NOT_FOUND)
            yield negated(item) if node[1] == "-" else item

    def _arithmetic(self, node: Node, current: Any) -> Iterator[Any]:
        _, op, left, right = node
        a = self._operand("left", op, left, current)
        b = self._operand("right", op, right, current)
        yield Jsonb(_calculated(op, a, b)).root

    def _operand(self, side: str, op: str, node: Node, current: Any) -> Any:
        found = list(self._unwrapped(node, current))
        if len(found) != 1 or not is_number(found[0]):
            raise _error(f"{side} operand of jsonpath operator {op} is not a single numeric value", _SINGLETON_REQUIRED)
        return found[0]

    # predicates

    def truth(self, node: Node, current: Any) -> bool | None:
        """True, False, or None for unknown."""
        name = node[0]
        if name in ("and", "or"):
            left, right = self.truth(node[1], current), self.truth(node[2], current)
            decisive = name == "or"
            return decisive if decisive in (left, right) else None if None in (left, right) else not decisive
        if name == "not":
            inner = self.truth(node[1], current)
            return None if inner is None else not inner
        if name == "unknown":
            return self.truth(node[1], current) is None
        if name == "exists":
            return self._exists(node[1], current)
        return self._some_pair(node, current)

    def has_item(self, node: Node, current: Any) -> bool:
        """Whether an expression gives an item. Lax mode stops at the first, and a sign then skips non-numbers."""
        if self.strict:
            return bool(list(self.items(node, current)))
        if node[0] == "sign":
            return any(map(is_number, self._unwrapped(node[2], current)))
        return any(True for _ in self.items(node, current))

    def _exists(self, node: Node, current: Any) -> bool | None:
        try:
            return self.has_item(node, current)
        except Error as error:
            if not is_of_the_document(error):
                raise
            return None

    def _some_pair(self, node: Node, current: Any) -> bool | None:
        """Whether a test is true of some item, or some pair of items."""
        name = node[0]
        left_node = node[2] if name == "compare" else node[1]
        try:
            left = list(self._unwrapped(left_node, current))
            other = {"compare": 3, "starts": 2}.get(name)
            right = [None] if other is None else list(self._unwrapped(node[other], current))
        except Error as error:
            if not is_of_the_document(error):
                raise
            return None
        test: Callable[[Any, Any], bool | None]
        if name == "compare":
            op = node[1]
            test = lambda a, b: _compared(op, a, b, self.uses_zone)
        elif name == "starts":
            test = _starts
        else:
            matcher = _matcher(node[2], node[3])
            test = lambda a, b: None if not isinstance(a, str) else matcher.is_found_in(a)
        return self._any_true(test, left, right)

    def _any_true(self, test: Callable[[Any, Any], bool | None], left: list[Any], right: list[Any]) -> bool | None:
        found, unknown = False, False
        for a in left:
            for b in yielding(right):
                outcome = test(a, b)
                if outcome is None:
                    if self.strict:
                        return None
                    unknown = True
                elif outcome:
                    if not self.strict:
                        return True
                    found = True
        return True if found else None if unknown else False


_EVALUATORS: Final[dict[str, Callable[[PathRun, Node, Any], Iterator[Any]]]] = {
    name: getattr(PathRun, f"_{name}")
    for name in (
        *("value", "variable", "root", "current", "last", "member", "members", "elements", "subscripts"),
        *("everything", "filter", "method", "sign", "arithmetic"),
    )
}


def _descend(item: Any, level: int, low: int, high: int) -> Iterator[Any]:
    """The item and all below it, at levels from `low` to `high`; -1 is the last: for `low` only what holds nothing."""
    below = list(item.values()) if isinstance(item, dict) else item if isinstance(item, list) else None
    if (not below if low == -1 else level >= low) and (high == -1 or level <= high):
        yield item
    if below and (high == -1 or level < high):
        for part in yielding(below):
            yield from _descend(part, level + 1, low, high)


def _calculated(op: str, a: Any, b: Any) -> Any:
    if op == "/":
        return numeric_divide(a, b)
    if op == "%":
        return numeric_modulo(a, b)
    with localcontext(NUMERIC_CONTEXT):
        return a + b if op == "+" else a - b if op == "-" else a * b


def _compared(op: str, a: Any, b: Any, uses_zone: bool) -> bool | None:
    if type(a) is type(b) and type(a) in (int, str):
        return COMPARATORS[op](a, b)
    if a is None or b is None:
        if a is None and b is None:
            return op in ("==", "<=", ">=")
        return op == "!="
    for classes in (bool, str, (int, Decimal)):
        if isinstance(a, classes) and isinstance(b, classes) and isinstance(a, bool) is isinstance(b, bool):
            return COMPARATORS[op](a, b)
    if isinstance(a, (date, time)) and isinstance(b, (date, time)):
        keys = moments.comparable(a, b, uses_zone=uses_zone)
        return None if keys is None else COMPARATORS[op](*keys)
    return None


def _starts(item: Any, beginning: Any) -> bool | None:
    if not isinstance(item, str) or not isinstance(beginning, str):
        return None
    return item.startswith(beginning)


def _matcher(pattern: str, flags: str) -> Matcher:
    for flag in flags:
        if flag not in "isx" + "mq":
            raise _error(f'invalid input syntax: unrecognized flag character "{flag}" in LIKE_REGEX predicate', "42601")
    if "x" in flags:
        raise NotSupportedError('XQuery "x" flag (expanded regular expressions) is not implemented')
    newlines = ("w" if "s" in flags else "n") if "m" in flags else "s" if "s" in flags else "p"
    return regular_expression(pattern, "".join(flag for flag in "iq" if flag in flags) + newlines)


# the functions


def is_of_the_document(error: Error) -> bool:
    """Whether an error comes from what a document holds, which predicates and `silent` suppress."""
    return (error.sqlstate or "").startswith("22")


@overridable
def start_run(document: Jsonb, path: str, variables: Jsonb | None, uses_zone: bool) -> tuple[PathRun, Node]:
    """Parse a path, and return its evaluation and its root."""
    parsed = parse_path(path)
    given = {} if variables is None else variables.root
    if not isinstance(given, dict):
        raise _error('"vars" argument is not an object', "22023")
    return PathRun(document.root, given, parsed.strict, uses_zone), parsed.root


def _evaluated(document: Jsonb, path: str, variables: Jsonb | None, silent: bool, uses_zone: bool) -> list[Any]:
    """The items; those before an error that was suppressed."""
    found: list[Any] = []
    run, node = start_run(document, path, variables, uses_zone)
    try:
        found.extend(run.items(node, run.root))  # what came before an error stays
    except Error as error:
        if not silent or not is_of_the_document(error):
            raise
    return [moments.as_string(item) if isinstance(item, (date, time)) else item for item in found]


def jsonb_path_exists(
    document: Jsonb, path: str, variables: Jsonb | None = None, silent: bool = False, *, uses_zone: bool = False
) -> bool | None:
    """``jsonb_path_exists``: whether the path gives an item."""
    run, node = start_run(document, path, variables, uses_zone)
    try:
        return run.has_item(node, run.root)
    except Error as error:
        if not silent or not is_of_the_document(error):
            raise
        return None


def jsonb_path_match(
    document: Jsonb, path: str, variables: Jsonb | None = None, silent: bool = False, *, uses_zone: bool = False
) -> bool | None:
    """``jsonb_path_match``: what the predicate says."""
    found = _evaluated(document, path, variables, silent, uses_zone)
    if len(found) == 1 and (found[0] is None or isinstance(found[0], bool)):
        return found[0]
    if silent:
        return None
    raise _error("single boolean result is expected", _SINGLETON_REQUIRED)


def jsonb_path_query(
    document: Jsonb, path: str, variables: Jsonb | None = None, silent: bool = False, *, uses_zone: bool = False
) -> list[tuple[Jsonb]]:
    """``jsonb_path_query``: the items, one a row."""
    return [(Jsonb.of_root(item),) for item in yielding(_evaluated(document, path, variables, silent, uses_zone))]


def jsonb_path_query_array(
    document: Jsonb, path: str, variables: Jsonb | None = None, silent: bool = False, *, uses_zone: bool = False
) -> Jsonb:
    """``jsonb_path_query_array``: the items as an array."""
    return Jsonb.of_root(_evaluated(document, path, variables, silent, uses_zone))


def jsonb_path_query_first(
    document: Jsonb, path: str, variables: Jsonb | None = None, silent: bool = False, *, uses_zone: bool = False
) -> Jsonb | None:
    """``jsonb_path_query_first``: the first item."""
    found = _evaluated(document, path, variables, silent, uses_zone)
    return Jsonb.of_root(found[0]) if found else None
