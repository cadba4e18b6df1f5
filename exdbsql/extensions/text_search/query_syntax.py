"""Reads the syntax of tsquery and of web searches, and removes stop words from the result."""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from exdbsql.extensions.text_search.characters import LETTER, classified
from exdbsql.extensions.text_search.tsquery import (
    AND,
    NOT,
    OR,
    PHRASE,
    Node,
    Operand,
    Operator,
    TsQuery,
    followed_by,
)
from exdbsql.extensions.text_search.tsvector import (
    QUOTED,
    SPACES,
    WEIGHTS,
    checked_lexeme,
    skip_blanks,
    syntax_error,
    unquoted,
)
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

type Expansion = Callable[[Operand], Iterable[Node | None]]
"""Turns a written operand into a subquery in postfix order. None stands for a stop word."""

_OPERAND: Final = re.compile(
    rf"({QUOTED}|(?!')(?>[^{SPACES}!&|()<:\\]|\\.)++)(?::([a-dA-D*]*))?",
    re.DOTALL,
)
_OPERATOR: Final = re.compile(r"[&|]|<->|<0*([0-9]+)>")
_WEB_OPERAND: Final = re.compile(r'[\s!&|()<]*+(?:(-)|"([^"]*)"?|(.[^\s!&|()<:"]*)|)', re.ASCII | re.DOTALL)
_WEB_OPERATOR: Final = re.compile(rf"[\s!&|()<]*+([oO][rR](?=[^-\w{LETTER}]\s*\S))?", re.ASCII)


def _as_written(operand: Operand) -> list[Node | None]:
    checked_lexeme(operand.lexeme)
    return [operand]


def parse_query(text: str, expand: Expansion = _as_written) -> TsQuery:
    """Read the text form of a tsquery. Raises 42601, 22023 or 54000."""
    return without_stop_words(_postfix(_tokens(text), expand))


def parse_web_search(text: str, expand: Expansion) -> TsQuery:
    """Read words, quoted phrases, ``or`` and ``-``. No text is a syntax error."""
    return without_stop_words(_postfix(_web_tokens(text), expand))


def _tokens(text: str) -> Iterator[Node | str]:
    at, depth, wants_operand = skip_blanks(text, 0), 0, True
    if at == len(text):
        return
    while at < len(text):
        if preempted:
            give_way()
        first, end = text[at], at + 1
        if wants_operand and first in "!(":
            depth += first == "("
            yield NOT if first == "!" else first
        elif not wants_operand and first == ")" and depth:
            depth -= 1
            yield first
        elif found := (_OPERAND if wants_operand else _OPERATOR).match(text, at):
            if wants_operand:
                labels = (found[2] or "").upper()
                weights = sum(1 << n for n, label in enumerate(WEIGHTS) if label in labels)
                yield Operand(unquoted(found[1]), weights, "*" in labels)
            else:
                yield AND if first == "&" else OR if first == "|" else followed_by(int((found[1] or "1")[:6]))
            end, wants_operand = found.end(), not wants_operand
        else:
            raise syntax_error("tsquery", text)
        at = skip_blanks(text, end)
    if wants_operand or depth:
        raise syntax_error("tsquery", text)


def _web_tokens(text: str) -> Iterator[Node]:
    classes, at = classified(text), 0
    while operand := _WEB_OPERAND.match(classes, at):
        if preempted:
            give_way()
        at = operand.end()
        if operand[1]:
            yield NOT
            continue
        yield Operand(text[slice(*operand.span(operand.lastindex))] if operand.lastindex else "")
        operator = _WEB_OPERATOR.match(classes, at)
        if operator is None or (at := operator.end()) == len(text):
            return
        yield OR if operator[1] else AND


def _postfix(tokens: Iterable[Node | str], expand: Expansion) -> Iterator[Node | None]:
    """Dijkstra's shunting yard. A string is a parenthesis."""
    waiting: list[Operator | None] = []
    for token in yielding(tokens):
        if isinstance(token, Operand):
            yield from expand(token)
        elif isinstance(token, Operator):
            while token != NOT and waiting and (last := waiting[-1]) and last.priority >= token.priority:
                yield waiting.pop()
            waiting.append(token)
        elif token == "(":
            waiting.append(None)
        else:
            yield from iter(waiting.pop, None)
    yield from reversed(waiting)


def without_stop_words(nodes: Iterable[Node | None]) -> TsQuery:
    """Drop the stop words and their operators. A phrase operator widens by the distance of the dropped ones."""
    kept: list[Node] = []
    subtrees: list[tuple[bool, int, int]] = []  # whether it remains, and the dropped distance at its left and right
    for node in yielding(nodes):
        if not isinstance(node, Operator):
            subtrees.append((node is not None, 0, 0))
            kept += [node] if node else []
        elif node == NOT:
            kept += [node] if subtrees[-1][0] else []
        else:
            right, left = subtrees.pop(), subtrees.pop()
            (has_left, before, left_gap), (has_right, right_gap, after) = left, right
            if node.code != PHRASE:
                kept += [node] if has_left and has_right else []
                subtrees.append((has_left, 0, 0) if has_left == has_right else left if has_left else right)
                continue
            gap = left_gap + node.distance + right_gap
            if has_left and has_right:
                kept.append(Operator(PHRASE, (gap + 0x8000) % 0x10000 - 0x8000))  # The binary form has 16 bits.
            subtrees.append((has_left or has_right, before if has_left else gap, after if has_right else gap))
    return TsQuery(kept)
