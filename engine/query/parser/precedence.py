"""The precedence of the prefix operators ``~``, ``@``, ``|/`` and ``||/``.

In PostgreSQL they bind less tightly than arithmetic: ``~5 + 3`` is ``~(5 + 3)``. sqlglot binds them like a sign.
Each stretch of arithmetic that contains one is therefore listed in the order of the text and grouped again.
sqlglot has no ``@``, so ``@ x`` is parsed as ``~ marker + x`` and becomes ``abs(x)`` after the grouping.
"""

from collections import deque
from typing import Final

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from exdbsql.engine.query.parser.tokens import MARK
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.base.recursion import recursive

_INFIX: Final[dict[type, int]] = {exp.Add: 1, exp.Sub: 1, exp.Mul: 2, exp.Div: 2, exp.Mod: 2, exp.Pow: 3}
_PREFIX: Final[dict[type, int]] = {exp.BitwiseNot: 0, exp.Sqrt: 0, exp.Cbrt: 0, exp.Neg: 4}
_OPERATORS: Final = _INFIX | _PREFIX
_TOKENS: Final = frozenset({TokenType.TILDE, TokenType.RLIKE, TokenType.PIPE_SLASH, TokenType.DPIPE_SLASH})
_ABSOLUTE: Final = MARK + "@"


def absolute_value_tokens(token: Token) -> list[Token]:
    """The tokens that replace the prefix operator ``@``."""
    parts = [(TokenType.TILDE, "~"), (TokenType.VAR, _ABSOLUTE), (TokenType.PLUS, "+")]
    return [Token(*part, token.line, token.col, token.start, token.end) for part in parts]


def regroup_prefix_operators(tree: exp.Expr, tokens: list[Token]) -> None:
    """Correct the tree of `tokens` in place."""
    if uses_old_rules() or not any(token.token_type in _TOKENS for token in tokens):
        return
    for root in [node for node in tree.walk() if type(node) in _INFIX and type(node.parent) not in _OPERATORS]:
        parts = _in_text_order(root, deque())
        if any(_PREFIX.get(type(part)) == 0 for part in parts):
            place = root.replace(exp.Null())
            place.replace(_grouped(parts, 0))


@recursive
def _in_text_order(node: exp.Expr, parts: deque[exp.Expr]) -> deque[exp.Expr]:
    if type(node) in _INFIX:
        _in_text_order(node.this, parts).append(node)
        return _in_text_order(node.args["expression"], parts)
    parts.append(node)
    return _in_text_order(node.this, parts) if type(node) in _PREFIX else parts


@recursive
def _grouped(parts: deque[exp.Expr], precedence: int) -> exp.Expr:
    """Take an operand from `parts`, with all following operators that bind more tightly than `precedence`."""
    left = parts.popleft()
    if type(left) is exp.BitwiseNot and len(parts) > 2 and type(parts[0]) is exp.Column and parts[0].name == _ABSOLUTE:
        del parts[1], parts[0]
        left = exp.Paren(this=exp.Anonymous(this=MARK + "abs", expressions=[_grouped(parts, 0)]))
        left.meta["operator"] = True  # the output column is not named "abs"
    elif type(left) in _PREFIX:
        left.set("this", _grouped(parts, _PREFIX[type(left)]))
    while parts and _INFIX[type(parts[0])] > precedence:
        operator = parts.popleft()
        operator.set("this", left)
        operator.set("expression", _grouped(parts, _INFIX[type(operator)]))
        left = operator
    return left
