"""Reads, prints and matches ltxtquery, a Boolean condition on the labels of a path in any order."""

import re
from functools import lru_cache
from typing import Final

from exdbsql.extensions.ltree.lquery import LabelPattern
from exdbsql.extensions.ltree.value import Ltree, syntax_error
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.typed_value import CanonicalText

_TOKEN: Final = re.compile(r"[!&|()]|[^\s!&|()]+")
_PRECEDENCE: Final = {"(": 0, ")": 1, "|": 1, "&": 2, "!": 3}


@lru_cache(maxsize=64)
def parse(text: str) -> tuple[LabelPattern | str, ...]:
    """The patterns and operators in postfix order."""
    check_parsing(text)
    output: list[LabelPattern | str] = []
    waiting, needs_operand = ["("], True
    for token in yielding([*_TOKEN.findall(text), ")"]):
        if not waiting or needs_operand == (token in ("&", "|", ")")):
            raise syntax_error("ltxtquery", text)
        while not needs_operand and _PRECEDENCE[waiting[-1]] >= _PRECEDENCE[token]:
            output.append(waiting.pop())
        if needs_operand := token in ("!", "&", "|", "("):
            waiting.append(token)
        elif token == ")":
            waiting.pop()
        else:
            output.append(LabelPattern.parse(token, "ltxtquery", text))
    if waiting:
        raise syntax_error("ltxtquery", text)
    return tuple(output)


def canonical(text: str) -> CanonicalText:
    """A condition as PostgreSQL prints it."""
    stack: list[tuple[str, str]] = []  # texts, each with its outermost operator

    def operand(*enclosed: str) -> str:
        printed, operator = stack.pop()
        return f"( {printed} )" if operator in enclosed else printed

    for step in yielding(parse(text)):
        if isinstance(step, LabelPattern):
            stack.append((str(step), ""))
        elif step == "!":
            stack.append((f"!{operand('!', '&', '|')}", step))
        else:
            right = operand("|")
            stack.append((f"{operand('|')} {step} {right}", step))
    return CanonicalText("ltxtquery", operand())


def matches(path: Ltree, condition: CanonicalText) -> bool:
    """Whether the labels of a path satisfy a condition."""
    labels, stack = path.labels, []
    for step in yielding(parse(condition.text)):
        if isinstance(step, LabelPattern):
            stack.append(any(map(step.matches, labels)))
        elif step == "!":
            stack[-1] = not stack[-1]
        else:
            stack.append(stack.pop() & stack.pop() if step == "&" else stack.pop() | stack.pop())
    return stack[0]
