"""Finds the text of operands. Nodes do not record their ends or their parentheses, so the text is read again."""

from bisect import bisect_left
from collections.abc import Iterator
from itertools import accumulate

from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.syntax import from_items, nodes, operators
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.tree import leftmost

Span = tuple[int, int]


def operand_start(text: str, node: nodes.Node) -> int:
    """The offset of the operand before an operator or a field name, including its parentheses."""
    tokens = tokenize(text[: node.start])
    first = bisect_left(tokens, leftmost(node), key=lambda token: token.start)
    depths = accumulate((one.is_symbol("(") - one.is_symbol(")") for one in tokens[first:]), initial=0)
    return tokens[first + min(depths)].start


def table_span(text: str, table: nodes.TableRef) -> Span:
    """The span of a table's name with its ONLY, parentheses or ``*``."""
    start = table.start
    if table.only:
        start = next(one.start for one in reversed(tokenize(text[:start])) if one.is_word("only"))
    from_items.read_table(reader := _reader_at(text, start))
    return start, reader.end


def operator_site(text: str, node: nodes.Operation) -> tuple[Span, int, Span]:
    """The span of an operator, its precedence, and the span of what follows it as an operand."""
    reader = _reader_at(text, node.start)
    level = operators.next_precedence(reader)
    if isinstance(node, nodes.Prefix):
        level = operators.SIGN if level == operators.SUM else operators.OTHER
    operators.read_operator(reader)
    span = node.start, reader.end
    if isinstance(node, nodes.Quantified):
        reader.take()
    return span, level, _expression(reader, operators.SIGN if isinstance(node, nodes.Quantified) else level)


def operand_spans(text: str, node: nodes.Call | nodes.Operation) -> Iterator[Span]:
    """The spans of the arguments of an ordinary call, or of the operands of an operator."""
    if isinstance(node, nodes.Operation):
        if not isinstance(node, nodes.Prefix):
            yield operand_start(text, node), node.start
        start, end = operator_site(text, node)[2]
        yield (start + 1, end - 1) if isinstance(node, nodes.Quantified) else (start, end)
        return
    reader = _reader_at(text, node.start)
    opening = reader.keys.index("(", reader.at)
    for argument in node.args:
        start = leftmost(argument.value if isinstance(argument, nodes.NamedArgument) else argument)
        at = bisect_left(reader.tokens, start, key=lambda token: token.start)
        while at - 1 > opening and reader.keys[at - 1] == "(":
            at -= 1
        reader.move_to(at)
        yield _expression(reader, 0)


def expression_span(text: str, start: int, level: int) -> Span:
    """The span of the expression at an offset, up to the first operator that binds no tighter than `level`."""
    return _expression(_reader_at(text, start), level)


def _reader_at(text: str, start: int) -> Reader:
    reader = Reader(text)
    reader.move_to(bisect_left(reader.tokens, start, key=lambda token: token.start))
    return reader


def _expression(reader: Reader, level: int) -> Span:
    start = reader.start
    operators.read_expression(reader, level)
    return start, reader.end
