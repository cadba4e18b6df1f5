"""Reads the items of FROM: tables, functions, subqueries and joins."""

from typing import Final

from exdbsql.schema.lexer.identifiers import FUNCTION_NAME_WORDS
from exdbsql.schema.syntax import nodes, operands, operators, queries, type_names
from exdbsql.schema.syntax.nodes import FromItem
from exdbsql.schema.syntax.reader import STRING, Reader
from exdbsql.schema.threads.recursion import recursive

_OUTER: Final[dict[str, nodes.JoinKind]] = {"left": "left", "right": "right", "full": "full"}
_JOIN_WORDS: Final = frozenset({"join", "inner", "cross", "natural", "outer", *_OUTER})
_NEEDS_CONDITION: Final = "JOIN needs ON or USING; for all pairs use CROSS JOIN"


@recursive
def read_from_item(reader: Reader) -> FromItem:
    """Read the part of FROM between two commas.

    In ``a JOIN b JOIN c ON x ON y``, a condition belongs to the nearest join that has none. In stored text, a plain
    JOIN that gets no condition is a cross join.
    """
    open_joins: list[tuple[nodes.Join, bool]] = []
    item = _primary(reader)
    while True:
        if reader.key in _JOIN_WORDS:
            join, is_cross, is_plain = _join(reader, item)
            item = _primary(reader)
            if join.is_natural or (is_cross and (open_joins or reader.key != "on" or _is_conflict_clause(reader))):
                join.right, join.end, item = item, reader.end, join
            else:
                open_joins.append((join, is_plain))
        elif open_joins and reader.key in ("on", "using") and not _is_conflict_clause(reader):
            item = _with_condition(reader, open_joins.pop()[0], item)
        else:
            break
    for join, is_plain in reversed(open_joins):
        if not is_plain:
            raise reader.error(_NEEDS_CONDITION)
        reader.refuse_if_new(join.start, "JOIN has no condition", _NEEDS_CONDITION, (join.start, join.start, "CROSS "))
        item = _crossed(join, item)
    return item


def _is_conflict_clause(reader: Reader) -> bool:
    return reader.peek() == "conflict" and reader.peek(2) in ("(", "do", "on")


def _join(reader: Reader, left: FromItem) -> tuple[nodes.Join, bool, bool]:
    """Read the keywords of a join. Returns it, whether it says CROSS, and whether it says only JOIN."""
    start, is_plain = reader.start, reader.key == "join"
    is_natural = reader.accept("natural")
    kind = _OUTER.get(reader.key, "inner")
    word = reader.accept_one_of("inner", *_OUTER, *(() if is_natural else ("cross",)))
    if kind != "inner":
        reader.accept("outer")
    reader.expect("join")
    return nodes.Join(start, None, kind, left, left, is_natural=is_natural), word == "cross", is_plain


def _with_condition(reader: Reader, join: nodes.Join, right: FromItem) -> nodes.Join:
    join.right = right
    if reader.take().value == "on":
        join.on = operators.read_expression(reader)
    elif reader.key != "(":
        join.using = [reader.name()]
        reader.require_parentheses(reader.at - 1, "the column of USING")
    else:
        join.using = reader.in_parentheses(_common_column)
        join.using_alias = reader.name() if reader.accept("as") else None
    return join


def _common_column(reader: Reader) -> str:
    first, name = reader.at, reader.name()
    while reader.accept("."):
        reader.refuse_extra(first, "a column of USING cannot be qualified")
        first, name = reader.at, reader.label()
    return name


def _crossed(join: nodes.Join, right: FromItem) -> FromItem:
    """Complete a join without a condition. The joins that were read after it apply to both of its sides."""
    parent, first = None, right
    while isinstance(first, nodes.Join) and not first.is_parenthesized:
        parent, first = first, first.left
    join.right = first
    if parent is None:
        return join
    parent.left = join
    return right


def _primary(reader: Reader) -> FromItem:
    start, lateral = reader.start, reader.accept("lateral")
    if reader.key == "(":
        return _parenthesized(reader, lateral)
    if reader.key == "values" and reader.peek() == "(":
        first, values = reader.at, queries.read_values(reader)
        reader.require_parentheses(first, "VALUES in FROM")
        return nodes.DerivedTable(start, read_alias(reader), values, lateral)
    if reader.accept("rows", "from"):
        return _functions(reader, start, reader.in_parentheses(_defined_function), is_rows_from=True)
    if lateral or _is_function(reader):
        function = nodes.TableFunction(reader.start, operands.read_operand(reader))
        return _functions(reader, start, [function], is_rows_from=False)
    table = read_table(reader)
    table.alias = read_alias(reader)
    if reader.accept("tablesample"):
        table.sample = _sample(reader)
    return table


def _sample(reader: Reader) -> nodes.TableSample:
    sample = nodes.TableSample(
        reader.start, reader.dotted_name(), reader.in_parentheses(operators.read_expression), None
    )
    if reader.accept("repeatable", "("):
        sample.seed = operators.read_expression(reader)
        reader.expect(")")
    return sample


def _is_function(reader: Reader) -> bool:
    if not reader.is_name():
        is_call = reader.peek() == "(" and (reader.key == "cast" or reader.key in FUNCTION_NAME_WORDS)
        return is_call or reader.key in operands.VALUE_KEYWORDS
    at = reader.at + 1
    while reader.keys[at] == ".":
        at += 2
    return reader.keys[at] == "("


def read_table(reader: Reader) -> nodes.TableRef:
    """Read the name of a table, with ONLY before it or ``*`` after it."""
    only = reader.accept("only")
    is_wrapped = only and reader.accept("(")
    start = reader.start
    parts = (reader.string_as_name(),) if reader.key == STRING else reader.dotted_name()
    table = nodes.TableRef(start, None, parts, reader.end, only)
    if is_wrapped:
        reader.expect(")")
    elif not only:
        reader.accept("*")
    return table


def _parenthesized(reader: Reader, lateral: bool) -> FromItem:
    start = reader.take().start
    item: FromItem
    if queries.starts_query(reader):
        query = queries.read_query(reader)
        item = nodes.DerivedTable(
            start, read_alias(reader) if isinstance(query, nodes.Values) else None, query, lateral
        )
    else:
        item = read_from_item(reader)
        if isinstance(item, nodes.DerivedTable) and item.alias is None:
            item = nodes.DerivedTable(start, None, queries.continue_query(reader, item.query), lateral)
        elif lateral:
            raise reader.error("LATERAL must be followed by a subquery or a function")
    reader.expect(")")
    if isinstance(item, nodes.Join):
        item.is_parenthesized = True
    if item.alias is None:
        item.alias = read_alias(reader)
    return item


def _functions(reader: Reader, start: int, functions: list[nodes.TableFunction], *, is_rows_from: bool) -> FromItem:
    with_ordinality = reader.accept("with", "ordinality")
    alias: nodes.Alias | None
    if reader.key == "as" and reader.peek() == "(":
        alias = nodes.Alias(reader.take().start, None, reader.in_parentheses(_column), reader.end)
    else:
        alias = read_alias(reader, has_types=True)
    return nodes.FunctionTable(start, alias, functions, with_ordinality, is_rows_from)


def _defined_function(reader: Reader) -> nodes.TableFunction:
    start, call = reader.start, operands.read_operand(reader)
    return nodes.TableFunction(start, call, reader.in_parentheses(_column) if reader.accept("as") else ())


def read_alias(reader: Reader, *, has_types: bool = False) -> nodes.Alias | None:
    """Read an alias, if one comes next."""
    start = reader.start
    if reader.accept("as"):
        name = reader.string_as_name() if reader.key == STRING else reader.label()
    elif reader.is_name() or reader.key == "user":
        name = reader.label()
    else:
        return None
    columns = reader.in_parentheses(_column if has_types else _plain_column) if reader.key == "(" else ()
    return nodes.Alias(start, name, columns, reader.end)


def _plain_column(reader: Reader) -> nodes.ColumnDefinition:
    return nodes.ColumnDefinition(reader.start, reader.label())


def _column(reader: Reader) -> nodes.ColumnDefinition:
    column = _plain_column(reader)
    if reader.key not in (",", ")"):
        column.type = type_names.read_type_name(reader)
    return column
