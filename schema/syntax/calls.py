"""Reads function calls, SQL's special forms of them, sort keys and windows."""

from collections.abc import Callable
from typing import Final

from exdbsql.schema.lexer.identifiers import FUNCTION_NAME_WORDS, RESERVED_WORDS
from exdbsql.schema.lexer.stored_names import OVERLOAD_ID, PUBLIC_SCHEMA
from exdbsql.schema.lexer.tokens import is_operator_symbol
from exdbsql.schema.syntax import literals, nodes, operands, operators, queries, sql_json
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.reader import STRING, Reader

_UNITS: Final = ("rows", "range", "groups")
_TRIMS: Final = {"both": "btrim", "leading": "ltrim", "trailing": "rtrim"}


def read_call(reader: Reader, start: int, parts: list[str]) -> nodes.Call:
    """Read the arguments of the function with a qualified name, and the clauses after them."""
    if len(parts) > 3:
        raise reader.error(f"improper qualified name (too many dotted names): {'.'.join(parts)}")
    *_, database, schema = None, None, *parts[:-1]
    call = nodes.Call(start, parts[-1], [], schema, database=database)
    if schema and OVERLOAD_ID.fullmatch(schema):
        call.schema, call.overload = PUBLIC_SCHEMA, schema
    reader.expect("(")
    if reader.accept("*"):
        call.is_star = True
    elif reader.key != ")":
        if schema is None and call.name in sql_json.SQL_JSON_NAMES:
            sql_json.read_arguments(reader, call)
        else:
            read_arguments(reader, call, read_argument)
    reader.expect(")")
    if reader.accept("within", "group"):
        if call.order:
            raise reader.error("a call cannot have both ORDER BY and WITHIN GROUP")
        reader.expect("(", "order", "by")
        call.order, call.is_within_group = reader.list_of(read_sort_key), True
        reader.expect(")")
    if reader.accept("filter", "("):
        reader.expect_if_new("where")
        call.filter = operators.read_expression(reader)
        reader.expect(")")
    if reader.accept("over"):
        is_named = reader.key != "("
        call.over = nodes.Window(reader.start, reader.name(), is_reference=True) if is_named else read_window(reader)
    return call


def read_arguments(reader: Reader, call: nodes.Call, read: Callable[[Reader], Expression]) -> None:
    """Read the arguments, each with `read`, and their DISTINCT and ORDER BY."""
    call.is_distinct = reader.accept_one_of("distinct", "all") == "distinct"
    while True:
        call.is_variadic = reader.accept("variadic")
        call.args.append(read(reader))
        if call.is_variadic or not reader.accept(","):
            break
    if reader.accept("order"):
        reader.expect("by")
        call.order = reader.list_of(read_sort_key)


def read_argument(reader: Reader) -> Expression:
    """Read an argument, which may have a name."""
    start = reader.start
    if reader.peek() in ("=>", ":=") and (reader.is_name() or reader.key in FUNCTION_NAME_WORDS):
        name = reader.label()
        reader.take()
        return nodes.NamedArgument(start, name, operators.read_expression(reader))
    if reader.key == "select":
        first, query = reader.at, queries.read_query(reader)
        reader.require_parentheses(first, "a subquery as an argument")
        return nodes.Subquery(start, query)
    return operators.read_expression(reader)


# special forms


def read_sql_form(reader: Reader) -> Expression | None:
    """Read a keyword and its parentheses, if they have a syntax of their own."""
    word, start = reader.key, reader.start
    read = _FORMS.get(word)
    if read is None:
        if word.startswith("xml") and word in RESERVED_WORDS:
            raise reader.unsupported(word.upper())
        return None
    reader.move_to(reader.at + 2)
    return read(reader, start, word)


def _form(reader: Reader, start: int, name: str, args: list[Expression]) -> nodes.Call:
    reader.expect(")")
    return nodes.Call(start, name, args, is_sql_form=True)


def _rest(reader: Reader) -> list[Expression]:
    return reader.list_of(read_argument) if reader.accept(",") else []


def _listed(reader: Reader, start: int, word: str) -> Expression:
    args = [read_argument(reader), *_rest(reader)]
    if word == "nullif" and len(args) != 2:
        raise reader.error("NULLIF takes two arguments")
    return _form(reader, start, word, args)


def _row(reader: Reader, start: int, word: str) -> Expression:
    fields = [] if reader.key == ")" else reader.list_of(operators.read_expression)
    reader.expect(")")
    return nodes.Row(start, fields, True)


def _exists(reader: Reader, start: int, word: str) -> Expression:
    query = queries.read_query(reader)
    reader.expect(")")
    return nodes.Exists(start, query)


def _extract(reader: Reader, start: int, word: str) -> Expression:
    field = literals.read_string(reader) if reader.key == STRING else nodes.String(reader.start, reader.name())
    if not reader.accept(","):
        reader.expect("from")
    return _form(reader, start, word, [field, operators.read_expression(reader)])


def _position(reader: Reader, start: int, word: str) -> Expression:
    sought = operators.read_expression(reader, operators.PREDICATE)
    if not reader.accept(","):
        reader.expect("in")
    return _form(reader, start, word, [operators.read_expression(reader), sought])


def _substring(reader: Reader, start: int, word: str) -> Expression:
    args = [read_argument(reader)]
    if reader.accept("similar"):
        args.append(operators.read_expression(reader))
        reader.expect("escape")
        return _form(reader, start, word, [*args, operators.read_expression(reader)])
    first = operators.read_expression(reader) if reader.accept("from") else None
    if reader.accept("for"):
        length = operators.read_expression(reader)
        if first is None and reader.accept("from"):
            first = operators.read_expression(reader)
        return _form(reader, start, word, [*args, first or nodes.Number(start, "1"), length])
    return _form(reader, start, word, args + ([first] if first else _rest(reader)))


def _overlay(reader: Reader, start: int, word: str) -> Expression:
    args = [read_argument(reader)]
    if not reader.accept("placing"):
        return _form(reader, start, word, args + _rest(reader))
    args.append(operators.read_expression(reader))
    reader.expect("from")
    args.append(operators.read_expression(reader))
    return _form(reader, start, word, args + ([operators.read_expression(reader)] if reader.accept("for") else []))


def _trim(reader: Reader, start: int, word: str) -> Expression:
    name = _TRIMS[reader.accept_one_of(*_TRIMS) or "both"]
    args = [] if reader.key == "from" else [operators.read_expression(reader)]
    if reader.accept("from"):
        return _form(reader, start, name, reader.list_of(operators.read_expression) + args)
    return _form(reader, start, name, args + _rest(reader))


def _normalize(reader: Reader, start: int, word: str) -> Expression:
    args = [operators.read_expression(reader)]
    if reader.accept(","):
        is_form = reader.key in operators.NORMAL_FORMS
        args.append(nodes.String(reader.start, reader.take().value.upper()) if is_form else read_argument(reader))
    return _form(reader, start, word, args)


def _convert(reader: Reader, start: int, word: str) -> Expression:
    """``convert(x, type)`` is a cast. PostgreSQL's function of that name has three arguments."""
    opening = reader.at - 1
    depth, commas = 0, 0
    for key in reader.keys[opening:]:
        depth += (key in ("(", "[")) - (key in (")", "]"))
        commas += depth == 1 and key == ","
        if depth == 0:
            break
    if commas == 1:
        return operands.read_cast(reader, start, ",")
    reader.move_to(opening)
    return read_call(reader, start, [word])


_FORMS: Final[dict[str, Callable[[Reader, int, str], Expression]]] = {
    **dict.fromkeys(("coalesce", "nullif", "greatest", "least", "grouping"), _listed),
    "row": _row,
    "exists": _exists,
    "extract": _extract,
    "position": _position,
    "substring": _substring,
    "overlay": _overlay,
    "trim": _trim,
    "normalize": _normalize,
    "convert": _convert,
}


# sort keys and windows


def read_sort_key(reader: Reader) -> nodes.SortKey:
    """Read an item of ORDER BY."""
    start, value = reader.start, operators.read_expression(reader)
    using = schema = None
    if reader.accept("using"):
        if reader.key != "operator" and not is_operator_symbol(reader.key):
            raise reader.error(expected="an operator")
        symbol, name, _ = operators.read_operator(reader)
        schema = name[0] if len(name) > 1 else None
        descending, using = ">" in symbol, None if symbol in ("<", ">") else symbol
    else:
        descending = reader.accept_one_of("asc", "desc") == "desc"
    nulls_first = reader.expect_one_of("first", "last") == "first" if reader.accept("nulls") else None
    return nodes.SortKey(start, value, descending, nulls_first, using, schema)


def read_window(reader: Reader) -> nodes.Window:
    """Read the definition of a window, in parentheses."""
    window = nodes.Window(reader.start, None)
    reader.expect("(")
    if reader.is_name() and reader.key not in ("partition", *_UNITS):
        window.base = reader.name()
    if reader.accept("partition"):
        reader.expect("by")
        window.partition = reader.list_of(operators.read_expression)
    if reader.accept("order"):
        reader.expect("by")
        window.order = reader.list_of(read_sort_key)
    if reader.key in _UNITS:
        window.frame = _frame(reader)
    reader.expect(")")
    return window


def _frame(reader: Reader) -> nodes.Frame:
    start, unit = reader.start, reader.take().value
    has_between = reader.accept("between")
    first = _bound(reader)
    last = nodes.FrameBound(first.start, "current row", None)
    if has_between or reader.key == "and":
        if not has_between:
            reader.refuse_spelling(reader.at, "two bounds need BETWEEN", (first.start, first.start, "BETWEEN "))
        reader.expect("and")
        last = _bound(reader)
    exclude = None
    if reader.accept("exclude") and not reader.accept("no", "others"):
        exclude = "current row" if reader.accept("current", "row") else reader.expect_one_of("group", "ties")
    return nodes.Frame(start, unit, first, last, exclude)


def _bound(reader: Reader) -> nodes.FrameBound:
    start = reader.start
    if reader.accept("current", "row"):
        return nodes.FrameBound(start, "current row", None)
    is_unbounded = reader.peek() in ("preceding", "following") and reader.accept("unbounded")
    offset = None if is_unbounded else operators.read_expression(reader)
    is_preceding = reader.expect_one_of("preceding", "following") == "preceding"
    return nodes.FrameBound(start, "preceding" if is_preceding else "following", offset)
