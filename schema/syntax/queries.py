"""Reads queries: WITH, SELECT, VALUES, TABLE and set operations."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from exdbsql.schema.lexer.identifiers import NOT_A_BARE_LABEL
from exdbsql.schema.syntax import calls, changes, from_items, nodes, operands, operators
from exdbsql.schema.syntax.clauses import Clause, Contents, arranged, read_clauses
from exdbsql.schema.syntax.nodes import Expression, Query
from exdbsql.schema.syntax.reader import END, QUOTED, STRING, Reader, syntax_error
from exdbsql.schema.threads.recursion import recursive

_SET_OPERATORS: Final[dict[str, nodes.SetOperator]] = {"union": "UNION", "intersect": "INTERSECT", "except": "EXCEPT"}
_QUALIFIED_ITEMS: Final = ([QUOTED, ".", QUOTED, ","], [QUOTED, ".", QUOTED, "from"])
_OPTIONS: Final = frozenset({"order", "limit", "offset", "fetch", "for"})
_OPERAND: Final = "an operand of a set operation with WITH, ORDER BY, LIMIT, OFFSET or FOR"


def starts_query(reader: Reader) -> bool:
    """Whether a query without parentheses around it comes next."""
    return reader.key in ("select", "with", "table") or (reader.key == "values" and reader.peek() == "(")


@recursive
def read_statement(reader: Reader) -> nodes.Statement:
    """Read a query or a data change, with its WITH clause."""
    with_ = _with(reader) if reader.key == "with" else None
    read = changes.READERS.get(reader.key)
    if read is None:
        return _with_options(reader, _query_body(reader, None), {"with": with_} if with_ else {})
    change = read(reader)
    change.with_ = with_
    return change


def read_query(reader: Reader) -> Query:
    """Read a query."""
    at, statement = reader.at, read_statement(reader)
    if not isinstance(statement, Query):
        reader.move_to(at)
        raise reader.error(expected="a query")
    return statement


def continue_query(reader: Reader, first: Query) -> Query:
    """Read the set operations and options that follow a query in parentheses."""
    return _query_body(reader, first) if reader.key in _SET_OPERATORS or reader.key in _OPTIONS else first


def _query_body(reader: Reader, first: Query | None) -> Query:
    clauses: list[Clause] = []
    operations: list[tuple[int, nodes.SetOperator, bool]] = []
    while True:
        at, done = reader.at, len(clauses)
        head = first or _head(reader)
        clauses.append(Clause("select", at, head))
        is_open = first is None and reader.keys[at] == "select"
        _clauses(reader, _SELECT_CLAUSES if is_open else _OPTION_CLAUSES, clauses)
        if operations and reader.keys[at] == "with":
            reader.require_parentheses(at, _OPERAND)
        elif reader.key in _SET_OPERATORS and any(one.word in _OPTIONS for one in clauses[done:]):
            reader.require_parentheses(at if first is None else _opening(reader, at - 1), _OPERAND, reader.at)
        if reader.key not in _SET_OPERATORS:
            break
        clauses.append(Clause("union", reader.at, None))
        token, first = reader.take(), None
        operations.append((token.start, _SET_OPERATORS[token.value], reader.accept_one_of("all", "distinct") == "all"))
    parts, whole = arranged(reader, clauses)
    if operations and "for" in parts[-1]:
        whole["for"] = parts[-1].pop("for")
    return _with_options(reader, _combined([_operand(reader, part) for part in parts], operations), whole)


def _opening(reader: Reader, at: int) -> int:
    """The index of the parenthesis that the token `at` closes."""
    depth = 0
    while depth := depth + (reader.keys[at] == ")") - (reader.keys[at] == "("):
        at -= 1
    return at


def _clauses(reader: Reader, readers: dict[str, Callable[[Reader], Any]], clauses: list[Clause]) -> None:
    """FETCH and ``LIMIT offset, count`` become the LIMIT and OFFSET of the outline."""
    done = len(clauses)
    read_clauses(reader, readers, clauses)
    for i, (word, at, content) in enumerate(clauses[done:], done):
        if word == "fetch":
            clauses[i] = Clause("limit", at, content)
        elif word == "limit" and content[2] is not None:
            clauses.append(Clause("offset", at, content[2]))


def _combined(queries: list[Query], operations: list[tuple[int, nodes.SetOperator, bool]]) -> Query:
    """Group a chain of set operations from the left. INTERSECT binds first."""
    result = queries[0]
    last: nodes.SetOperation | None = None
    for (start, op, is_all), right in zip(operations, queries[1:], strict=True):
        if op == "INTERSECT" and last is not None:
            last.right = nodes.SetOperation(start, op=op, is_all=is_all, left=last.right, right=right)
        else:
            result = nodes.SetOperation(start, op=op, is_all=is_all, left=result, right=right)
            last = None if op == "INTERSECT" else result
    return result


def _operand(reader: Reader, contents: Contents) -> Query:
    query: Query = contents["select"]
    if isinstance(query, nodes.Select):
        query.into = contents.get("into", query.into)
        query.from_ = contents.get("from", query.from_)
        query.where = contents.get("where", query.where)
        query.is_group_distinct, query.group = contents.get("group", (query.is_group_distinct, query.group))
        query.having = contents.get("having", query.having)
        query.windows = contents.get("window", query.windows)
    return _with_options(reader, query, contents)


def _with_options(reader: Reader, query: Query, contents: Contents) -> Query:
    """Add WITH, ORDER BY, LIMIT, OFFSET and locks to a query.

    As in PostgreSQL, the options around a query in parentheses join its own. If it has one of them already, it becomes
    a subquery.
    """
    own = {"with": query.with_, "order": query.order, "limit": query.limit, "offset": query.offset}
    if any(value and word in contents for word, value in own.items()):
        query = _all_from(query.start, nodes.DerivedTable(query.start, None, query, False))
    query.with_ = contents.get("with", query.with_)
    query.order = contents.get("order", query.order)
    query.offset = contents.get("offset", query.offset)
    if "for" in contents:
        query.locks = [*query.locks, *contents["for"]]
    if "limit" in contents:
        query.limit, query.with_ties, _ = contents["limit"]
        if query.with_ties and not query.order:
            raise syntax_error(reader.text, query.start, "WITH TIES cannot be specified without ORDER BY clause")
    return query


def _all_from(start: int, item: nodes.FromItem) -> nodes.Select:
    """``SELECT * FROM item``. The star has no text, so it ends where it starts."""
    return nodes.Select(
        start, targets=[nodes.Target(start, nodes.Star(start, (), start), None, start, start)], from_=[item]
    )


# the beginning of an operand


def _head(reader: Reader) -> Query:
    start = reader.start
    if reader.accept("select"):
        return _select(reader, start)
    if reader.key == "values":
        return read_values(reader)
    if reader.accept("table"):
        return _all_from(start, from_items.read_table(reader))
    if reader.key == "with":
        return read_query(reader)
    if not reader.accept("("):
        raise reader.error(expected="a query")
    query = read_query(reader)
    reader.expect(")")
    return query


def _select(reader: Reader, start: int) -> nodes.Select:
    select = nodes.Select(start)
    select.is_distinct = reader.accept_one_of("distinct", "all") == "distinct"
    if select.is_distinct and reader.accept("on"):
        select.distinct_on = reader.in_parentheses(operators.read_expression)
    key = reader.key
    if select.is_distinct or not (
        key in (END, ")", "on", "returning") or key in _SELECT_CLAUSES or key in _SET_OPERATORS
    ):
        select.targets = read_targets(reader)
    return select


def read_targets(reader: Reader) -> list[nodes.Target]:
    """Read a select list."""
    return reader.list_of(_target)


def _target(reader: Reader) -> nodes.Target:
    start = reader.start
    if (column := _qualified_column(reader)) is not None:
        return nodes.Target(start, column, None, column.end, column.end)
    if reader.accept("*"):
        return nodes.Target(start, nodes.Star(start, (), reader.end), None, reader.end, reader.end)
    value, value_end, label = operators.read_expression(reader), reader.end, None
    if reader.accept("as"):
        label = reader.string_as_name() if reader.key == STRING else reader.label()
    elif reader.key not in NOT_A_BARE_LABEL and reader.is_label():
        label = reader.label()
    return nodes.Target(start, value, label, value_end, reader.end)


def _qualified_column(reader: Reader) -> nodes.ColumnRef | None:
    """Read ``"table"."column"`` if it is a whole item. Most of an ORM's statement consists of these."""
    at = reader.at
    if reader.keys[at : at + 4] not in _QUALIFIED_ITEMS:
        return None
    table, _, column = reader.tokens[at : at + 3]
    if not (table.value and column.value):
        return None
    reader.move_to(at + 3)
    return nodes.ColumnRef(table.start, (table.value, column.value), column.end)


def read_values(reader: Reader) -> nodes.Values:
    """Read VALUES and its rows."""
    return nodes.Values(reader.take().start, rows=reader.list_of(read_row))


def read_row(reader: Reader) -> nodes.Row:
    """Read a row of VALUES. In stored text, a single value needs no parentheses."""
    first, start = reader.at, reader.start
    if reader.accept("(", ")"):  # for a table without columns
        return nodes.Row(start, [], False)
    if reader.key == "(" and reader.peek() != "select":
        return nodes.Row(start, reader.in_parentheses(operators.read_expression), False)
    value = operands.read_operand(reader) if reader.key == "(" else operators.read_expression(reader)
    reader.require_parentheses(first, "a subquery in a row" if reader.keys[first] == "(" else "a row of VALUES")
    return nodes.Row(start, [value], False)


# WITH


def _with(reader: Reader) -> nodes.With:
    start = reader.take().start
    is_recursive = reader.peek() not in ("as", "(") and reader.accept("recursive")
    tables = [_common_table(reader)]
    while reader.key in (",", "with"):
        comma = "" if reader.accept(",") else ","
        if word := reader.accept_token("with"):
            reader.refuse_spelling(reader.at - 1, "write WITH once, and then commas", (word.start, word.end, comma))
        tables.append(_common_table(reader))
    return nodes.With(start, tables, is_recursive)


def _common_table(reader: Reader) -> nodes.CommonTable:
    start, name = reader.start, reader.name()
    columns: Sequence[str] = ()
    if reader.next_is("(", "select"):
        reader.expect_if_new("as")
    else:
        columns = reader.in_parentheses(Reader.label) if reader.key == "(" else ()
        reader.expect("as")
    materialized = True if reader.accept("materialized") else False if reader.accept("not", "materialized") else None
    reader.expect("(")
    statement = read_statement(reader)
    reader.expect(")")
    if reader.key in ("search", "cycle"):
        raise reader.unsupported(f"{reader.key.upper()} in WITH")
    return nodes.CommonTable(start, name, columns, statement, materialized)


# clauses


def _into(reader: Reader) -> nodes.Into:
    start = reader.tokens[reader.at - 1].start
    if reader.peek() in ("temp", "temporary"):
        reader.accept_one_of("local", "global")
    kind = reader.accept_one_of("temp", "temporary", "unlogged") if reader.peek() not in ("from", ".", END) else None
    reader.accept("table")
    table = nodes.TableRef(reader.start, None, reader.dotted_name(), reader.end)
    return nodes.Into(start, table, kind in ("temp", "temporary"), reader.end)


def read_from(reader: Reader) -> list[nodes.FromItem]:
    """Read the items of FROM."""
    return reader.list_of(from_items.read_from_item)


def _condition(reader: Reader) -> Expression:
    return operators.read_expression(reader)


def _group(reader: Reader) -> tuple[bool, list[Expression]]:
    reader.expect("by")
    return reader.accept_one_of("distinct", "all") == "distinct", reader.list_of(_group_item)


@recursive
def _group_item(reader: Reader) -> Expression:
    start = reader.start
    if reader.accept("(", ")"):
        return nodes.Row(start, [], False)
    if reader.accept("grouping", "sets"):
        return nodes.GroupingSet(start, "sets", reader.in_parentheses(_group_item))
    if reader.peek() == "(" and (word := reader.accept_one_of("rollup", "cube")):
        items = reader.in_parentheses(operators.read_expression)
        return nodes.GroupingSet(start, "cube" if word == "cube" else "rollup", items)
    return operators.read_expression(reader)


def _named_window(reader: Reader) -> nodes.NamedWindow:
    start, name = reader.start, reader.name()
    reader.expect("as")
    return nodes.NamedWindow(start, name, calls.read_window(reader))


def _order(reader: Reader) -> list[nodes.SortKey]:
    reader.expect("by")
    return reader.list_of(calls.read_sort_key)


def _limit(reader: Reader) -> tuple[Expression, bool, Expression | None]:
    """The count, whether it includes ties, and the offset of ``LIMIT offset, count``."""
    first = nodes.Null(reader.take().start) if reader.key == "all" else operators.read_expression(reader)
    return (operators.read_expression(reader), False, first) if reader.accept(",") else (first, False, None)


def _fetch(reader: Reader) -> tuple[Expression, bool, None]:
    start = reader.tokens[reader.at - 1].start
    reader.expect_if_new("first", "next")
    has_count = reader.key not in ("row", "rows")
    count = operators.read_expression(reader, operators.COLLATE) if has_count else nodes.Number(start, "1")
    reader.expect_if_new("rows", "row")
    if not (with_ties := reader.accept("with", "ties")):
        reader.expect_if_new("only")
    return count, with_ties, None


def _offset(reader: Reader) -> Expression:
    count = operators.read_expression(reader)
    reader.accept_one_of("row", "rows")
    return count


def _locks(reader: Reader) -> list[nodes.LockingClause]:
    if reader.accept("read", "only"):
        return []
    locks = [_lock(reader)]
    while reader.accept("for"):
        locks.append(_lock(reader))
    return locks


def _lock(reader: Reader) -> nodes.LockingClause:
    start = reader.tokens[reader.at - 1].start
    strengths = ("update", "no key update", "share", "key share")
    strength = next((one for one in strengths if reader.accept(*one.split())), None)
    if strength is None:
        raise reader.error(expected="UPDATE, NO KEY UPDATE, SHARE or KEY SHARE")
    tables = reader.list_of(from_items.read_table) if reader.accept("of") else []
    if reader.accept("nowait"):
        return nodes.LockingClause(start, strength, tables, "nowait")
    return nodes.LockingClause(start, strength, tables, "skip locked" if reader.accept("skip", "locked") else "wait")


_OPTION_CLAUSES: Final[dict[str, Callable[[Reader], Any]]] = {
    "order": _order,
    "limit": _limit,
    "fetch": _fetch,
    "offset": _offset,
    "for": _locks,
}
_SELECT_CLAUSES: Final[dict[str, Callable[[Reader], Any]]] = {
    "into": _into,
    "from": read_from,
    "where": _condition,
    "group": _group,
    "having": _condition,
    "window": lambda reader: reader.list_of(_named_window),
    **_OPTION_CLAUSES,
}
