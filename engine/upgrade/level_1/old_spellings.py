"""Translates the spellings that only the releases accepted, so that stored definitions with them still bind.

The stored text stays as it is, because members compare its digest. `in_current_spelling` changes the tokens so that the
current grammar reads them, and `complete_tree` gives the resulting nodes their meaning. Tokens keep their offsets.
"""

from dataclasses import fields, replace
from typing import Any, Final

from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import walk

COALESCE: Final = "|`|"
"""An operator that does not exist. It stands for ``??``, which would be two placeholders."""
_AFTER_TARGETS: Final = (
    "where",
    "group",
    "having",
    "window",
    "order",
    "limit",
    "offset",
    "union",
    "intersect",
    "except",
)


def in_current_spelling(tokens: list[Token]) -> list[Token]:
    """The tokens in the current grammar."""
    return _with_select_first(_with_array_suffixes(_with_coalescing_operators(_without_extra_keywords(tokens))))


def complete_tree(tree: nodes.Node) -> nodes.Node:
    """Replace the nodes that stand for an old spelling. The tree is modified."""
    root: nodes.Node = _current_node(tree)
    for node in walk(root):
        for field in fields(node):
            value = getattr(node, field.name)
            if isinstance(value, nodes.Node):
                setattr(node, field.name, _current_node(value))
            elif isinstance(value, list):
                value[:] = map(_current_node, value)
    return root


def _current_node(node: Any) -> Any:
    match node:
        case nodes.Operator() if node.op == COALESCE:
            return nodes.Call(node.start, "coalesce", [node.left, node.right], is_sql_form=True)
        case nodes.Call(name="like", schema=None, args=[pattern, operand, *escape]) if len(escape) < 2:
            return nodes.Like(node.start, "like", operand, pattern, next(iter(escape), None), False)
        case nodes.Join(right=nodes.Join() as inner) if _is_nested_join(node):
            return _current_node(replace(node, right=inner.left))  # The releases ignored the inner join.
        case nodes.TypeName() if node.text.endswith(">"):
            return replace(node, text=node.text.rstrip("> ") + "[]")
    return node


def _is_nested_join(node: nodes.Node) -> bool:
    """Whether the right side of a join is a join without parentheses, unless the order makes no difference."""
    if not isinstance(node, nodes.Join) or not isinstance(inner := node.right, nodes.Join) or inner.is_parenthesized:
        return False
    return bool(inner.on or inner.using or inner.is_natural or node.using or node.kind != "inner")


def closing(tokens: list[Token], at: int) -> int:
    """The index of the token that closes the bracket at `at`, or `at` for another token."""
    depth = 0
    for index in range(at, len(tokens)):
        depth += tokens[index].is_symbol("(", "[") - tokens[index].is_symbol(")", "]")
        if depth <= 0:
            return index
    return len(tokens) - 1


def _without_extra_keywords(tokens: list[Token]) -> list[Token]:
    """``ASC DESC`` is descending, and a bare ``OUTER JOIN`` is an inner join."""

    def is_extra(at: int, token: Token) -> bool:
        following = tokens[at + 1 : at + 2]
        if token.is_word("asc", "desc"):
            return any(one.is_word("desc") for one in following)
        is_outer = token.is_word("outer") and any(one.is_word("join") for one in following)
        return is_outer and not tokens[at - 1].is_word("left", "right", "full")

    return [token for at, token in enumerate(tokens) if not is_extra(at, token)]


def _with_coalescing_operators(tokens: list[Token]) -> list[Token]:
    """``a ?? b`` is ``coalesce(a, b)``, with the precedence of ``||``."""
    made: list[Token] = []
    for token in tokens:
        if made and _is_question_mark(made[-1]) and _is_question_mark(token):
            made[-1] = Token(TokenKind.SYMBOL, COALESCE, made[-1].start, token.end)
        else:
            made.append(token)
    return made


def _is_question_mark(token: Token) -> bool:
    return token.value == "?" and token.kind in (TokenKind.SYMBOL, TokenKind.PARAMETER)


def _with_array_suffixes(tokens: list[Token]) -> list[Token]:
    """The type ``ARRAY<t>`` is ``t ARRAY``."""
    made: list[Token] = []
    depth = 0
    for token in tokens:
        if token.is_symbol("<") and made and made[-1].is_word("array"):
            made.pop()
            depth += 1
        elif depth and token.is_symbol(">", ">>"):
            depth = max(depth - len(token.value), 0)
            made += [] if depth else [token._replace(kind=TokenKind.WORD, value="array")]
        else:
            made.append(token)
    return made


def _with_select_first(tokens: list[Token]) -> list[Token]:
    """A subquery may begin with FROM. Its select list follows the FROM clause, and ``*`` is the default."""
    for at in range(1, len(tokens)):
        if tokens[at].is_word("from") and tokens[at - 1].is_symbol("(") and not tokens[at - 2].is_word("trim"):
            select = _next_of(tokens, at, ("select", *_AFTER_TARGETS))
            if select < len(tokens) and tokens[select].is_word("select"):
                end = _next_of(tokens, select, _AFTER_TARGETS)
                moved = [*tokens[:at], *tokens[select:end], *tokens[at:select], *tokens[end:]]
            else:
                start = tokens[at].start
                head = Token(TokenKind.WORD, "select", start, start), Token(TokenKind.SYMBOL, "*", start, start)
                moved = [*tokens[:at], *head, *tokens[at:]]
            return _with_select_first(moved)
    return tokens


def _next_of(tokens: list[Token], at: int, words: tuple[str, ...]) -> int:
    """The index of the next of these keywords in the same parentheses, or else of their end."""
    while at < len(tokens) and not (tokens[at].is_word(*words) or tokens[at].is_symbol(")")):
        at = closing(tokens, at) + 1
    return at
